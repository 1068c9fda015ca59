// The jobs for handlers, single fetches, many submissions and the administration of cursors.

package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	peer "sorcha.org/peer"
)

var errNoCustomer = errors.New("no such customer")

func awaitFile(path string, isWanted bool) {
	for exists(path) != isWanted {
		time.Sleep(50 * time.Millisecond)
	}
}

type handleJob struct {
	Registers, Slow                     []string
	Concurrency, ParkAfter, BadAttempts int
	Backoff, Lease, Seconds             float64
	Database, Hold, Stop                string
	Bad                                 *string
	Erasures, Swallow, Close            bool
}

func (job handleJob) process(ctx context.Context, event *peer.Transaction, tx *sql.Tx) error {
	content, err := event.Body(ctx)
	body := string(content)
	if err == nil && tx != nil {
		_, err = tx.ExecContext(ctx, "INSERT INTO handled VALUES ($1)", body)
	}
	if err != nil {
		return err
	}
	if slices.Contains(job.Slow, body) {
		fmt.Println("begun", body, event.Attempt)
		awaitFile(job.Hold, false)
	} else {
		time.Sleep(seconds(job.Seconds))
	}
	if job.Bad != nil && strings.HasPrefix(body, *job.Bad) && (job.BadAttempts == 0 || event.Attempt <= job.BadAttempts) {
		fmt.Println("failed", body, event.Attempt)
		if job.Swallow {
			_, _ = tx.ExecContext(ctx, "SELECT 1/0")
			return nil
		}
		if event.Attempt == 2 {
			panic(errNoCustomer)
		}
		return errNoCustomer
	}
	line := fmt.Sprintf("done %s %d", body, event.Attempt)
	for _, name := range slices.Sorted(maps.Keys(event.Headers)) {
		line += " " + name + "=" + event.Headers[name]
	}
	fmt.Println(line)
	return nil
}

func handle(ctx context.Context, client *peer.Client, cursor, text string) error {
	job := handleJob{Registers: []string{"events"}}
	check(json.Unmarshal([]byte(text), &job))
	options := peer.ConsumeOptions{
		Registers: job.Registers, Concurrency: job.Concurrency, ParkAfter: job.ParkAfter, Backoff: seconds(job.Backoff), Lease: seconds(job.Lease),
		OnMissed: func(gap peer.Gap) { fmt.Println("gap", gap.First, gap.Last, gap.Reason) },
	}
	if job.Erasures {
		options.OnErasure = func(erasure peer.Erasure) error {
			_, err := fmt.Println("erasure", erasure.ID)
			return err
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var printing sync.Mutex
	go func() {
		awaitFile(job.Stop, true)
		printing.Lock()
		defer printing.Unlock()
		if job.Close {
			client.Shutdown()
		} else {
			cancel()
		}
		fmt.Println("stopping")
	}()
	if job.Database == "" {
		check(client.Consume(ctx, cursor, func(ctx context.Context, event *peer.Transaction) error { return job.process(ctx, event, nil) }, options))
	} else {
		database, _, err := openDatabase(job.Database)
		check(err)
		check(client.ConsumeTx(ctx, cursor, database, job.process, options))
	}
	printing.Lock()
	defer printing.Unlock()
	fmt.Println("stopped")
	return nil
}

func fetch(ctx context.Context, client *peer.Client, cursor, text string) error {
	var given struct {
		Rounds  []string
		Size    int
		Timeout float64
		Batches bool
	}
	check(json.Unmarshal([]byte(text), &given))
	settle := func(batch peer.Batch, round string) {
		line := "batch"
		for _, event := range batch {
			line += fmt.Sprintf(" %s:%d", must(event.Body(ctx)), event.Attempt)
		}
		fmt.Println(line)
		for index := range min(len(batch), len(round)) {
			switch round[index] {
			case 'a':
				batch[index].Ack()
			case 'f':
				batch[index].Fail(errNoCustomer)
			}
		}
	}
	registers := []string{"events"}
	if given.Batches {
		for batch, err := range client.Batches(ctx, cursor, peer.SubscribeOptions{Registers: registers, Size: given.Size}) {
			settle(must(batch, err), given.Rounds[0])
			return nil
		}
	}
	for _, round := range given.Rounds {
		fetched := must(client.Fetch(ctx, cursor, peer.FetchOptions{Registers: registers, Size: given.Size, Timeout: seconds(given.Timeout)}))
		settle(fetched.Transactions, round)
		check(fetched.Close())
	}
	return nil
}

func many(ctx context.Context, client *peer.Client, text, path string) error {
	var (
		given struct {
			Ack  int
			Wait float64
		}
		items []struct {
			Body, Register, Key string
			Headers             peer.Headers
			Private             bool
		}
		submissions []peer.Submission
	)
	check(json.Unmarshal([]byte(text), &given))
	check(json.Unmarshal(must(os.ReadFile(path)), &items))
	for _, item := range items {
		submissions = append(submissions, peer.Submission{
			Body: []byte(item.Body), Register: item.Register, Key: item.Key, Headers: item.Headers, Private: item.Private,
		})
	}
	results, _ := client.SubmitMany(ctx, submissions, peer.SubmitManyOptions{Ack: given.Ack, Wait: seconds(given.Wait)})
	described := make([]map[string]any, len(results))
	for index, result := range results {
		described[index] = map[string]any{"id": result.ID, "duplicate": result.Duplicate}
		if result.Err != nil {
			described[index] = describeResult(result.Receipt, result.Err)
			delete(described[index], "id")
		}
	}
	return json.NewEncoder(os.Stdout).Encode(described)
}

func showCursor(ctx context.Context, client *peer.Client, name, to string) error {
	if unixMs, err := strconv.ParseInt(to, 10, 64); err == nil {
		to = peer.At(time.UnixMilli(unixMs))
	}
	if to != "-" {
		must(client.MoveCursor(ctx, name, to))
	}
	cursor := must(client.Cursor(ctx, name))
	return json.NewEncoder(os.Stdout).Encode(map[string]any{
		"behind": cursor.Behind, "parked": cursor.Parked, "retrying": cursor.Retrying, "stuck": cursor.Stuck != "",
	})
}

func prune(ctx context.Context, client *peer.Client, cursor, text string) error {
	var given struct {
		Database  string
		OlderThan float64
	}
	check(json.Unmarshal([]byte(text), &given))
	database, _, err := openDatabase(given.Database)
	check(err)
	fmt.Println(must(client.Prune(ctx, database, cursor, seconds(given.OlderThan))))
	return nil
}

func closing(ctx context.Context, client *peer.Client, _, path string) error {
	var waits sync.WaitGroup
	long := seconds(3000)
	waits.Go(func() {
		for range client.Subscribe(ctx, "first", peer.SubscribeOptions{}) {
		}
	})
	waits.Go(func() { _, _ = client.Fetch(ctx, "second", peer.FetchOptions{Timeout: long}) })
	waits.Go(func() {
		_ = client.Consume(ctx, "third", func(context.Context, *peer.Transaction) error { return nil }, peer.ConsumeOptions{})
	})
	waits.Go(func() {
		_, _ = client.Submit(ctx, strings.NewReader("x"), peer.SubmitOptions{Register: "news", Ack: 1, Wait: long, Patience: long})
	})
	awaitFile(path, true)
	client.Shutdown()
	waits.Wait()
	fmt.Println("closed")
	return nil
}

func surviving(ctx context.Context, client *peer.Client, _, path string) error {
	go func() {
		awaitFile(path, true)
		client.Close()
		check(os.Remove(path))
	}()
	id, err := client.Submit(ctx, strings.NewReader("x"), peer.SubmitOptions{Patience: seconds(3000)})
	fmt.Println(id)
	return err
}
