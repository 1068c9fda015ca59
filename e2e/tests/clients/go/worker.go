// Command worker does what worker.py does: publish ADDRESS STATE COUNT, consume ADDRESS CURSOR DATABASE, or read or list ADDRESS CURSOR COUNT.
package main

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	_ "modernc.org/sqlite"
	peer "sorcha.org/peer"
)

func main() {
	client, ctx := peer.New(os.Args[2]), context.Background()
	work := consume
	switch os.Args[1] {
	case "publish":
		work = publish
	case "read":
		work = read
	case "list":
		work = list
	}
	if err := work(ctx, client, os.Args[3], os.Args[4]); err != nil {
		log.Fatal(err)
	}
}

func publish(ctx context.Context, client *peer.Client, state, last string) error {
	count, err := strconv.Atoi(last)
	if err != nil {
		return err
	}
	text, _ := os.ReadFile(state)
	begin, _ := strconv.Atoi(string(text))
	for number := begin; number < count; number++ {
		event := filepath.Base(state) + "-" + strconv.Itoa(number)
		options := peer.SubmitOptions{Register: "events", Key: event}
		if _, err := client.Submit(ctx, strings.NewReader(event), options); err != nil {
			return err
		}
		if err := os.WriteFile(state+".new", []byte(strconv.Itoa(number+1)), 0o600); err != nil {
			return err
		}
		if err := os.Rename(state+".new", state); err != nil {
			return err
		}
	}
	return nil
}

func read(ctx context.Context, client *peer.Client, cursor, count string) error {
	left, err := strconv.Atoi(count)
	if err != nil {
		return err
	}
	began := time.Now()
	for batch, err := range client.Batches(ctx, cursor, peer.SubscribeOptions{Registers: []string{"bulk"}}) {
		if err != nil {
			return err
		}
		for _, event := range batch {
			if _, err := event.Body(ctx); err != nil {
				return err
			}
		}
		if left -= len(batch); left == 0 {
			break
		}
	}
	fmt.Println(time.Since(began).Seconds())
	return nil
}

func list(ctx context.Context, client *peer.Client, cursor, count string) error {
	left, err := strconv.Atoi(count)
	if err != nil {
		return err
	}
	for event, err := range client.Subscribe(ctx, cursor, peer.SubscribeOptions{}) {
		if err != nil {
			return err
		}
		fmt.Println(event.Register, event.Private)
		if left--; left == 0 {
			break
		}
	}
	return nil
}

func consume(ctx context.Context, client *peer.Client, cursor, path string) error {
	database, err := sql.Open("sqlite", "file:"+path+"?_txlock=immediate&_pragma=busy_timeout(60000)")
	if err != nil {
		return err
	}
	if _, err := database.ExecContext(ctx, "CREATE TABLE IF NOT EXISTS handled (event TEXT)"); err != nil {
		return err
	}
	options := peer.SubscribeOptions{Registers: []string{"events"}, Lease: 3 * time.Second, Size: 200}
	for batch, err := range client.Batches(ctx, cursor, options) {
		if err != nil {
			return err
		}
		if err := count(ctx, database, batch); err != nil {
			return err
		}
	}
	return nil
}

func count(ctx context.Context, database *sql.DB, batch peer.Batch) error {
	tx, err := database.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	events, err := batch.Once(ctx, tx, "?")
	if err != nil {
		return err
	}
	for _, event := range events {
		body, err := event.Body(ctx)
		if err != nil {
			return err
		}
		if _, err := tx.ExecContext(ctx, "INSERT INTO handled VALUES (?)", string(body)); err != nil {
			return err
		}
	}
	return tx.Commit()
}
