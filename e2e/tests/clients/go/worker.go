// Command worker does what worker.py does.
package main

import (
	"bytes"
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	_ "github.com/lib/pq"
	_ "modernc.org/sqlite"
	peer "sorcha.org/peer"
)

func main() {
	client, ctx := peer.New(os.Args[2]), context.Background()
	client.Token = os.Getenv("TOKEN")
	if os.Args[2] == "env" {
		var err error
		if client, err = peer.FromEnv(); err != nil {
			log.Fatal(err)
		}
	}
	job := map[string]func(context.Context, *peer.Client, string, string) error{
		"publish": publish, "stream": stream, "consume": consume, "work": work, "read": read, "list": list,
		"submit": submit, "copy": copyBodies, "gaps": gaps, "erasures": erasures, "uncounted": uncounted,
		"bodies": bodies, "again": again, "bill": bill, "measure": measure,
		"handle": handle, "fetch": fetch, "many": many, "cursor": showCursor, "prune": prune, "closing": closing, "surviving": surviving,
	}[os.Args[1]]
	if err := job(ctx, client, os.Args[3], os.Args[4]); err != nil {
		log.Fatal(err)
	}
}

func seconds(count float64) time.Duration { return time.Duration(count * float64(time.Second)) }

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func stream(ctx context.Context, client *peer.Client, name, stop string) error {
	for number := 0; !exists(stop); number++ {
		event := name + "-" + strconv.Itoa(number)
		if _, err := client.Submit(ctx, strings.NewReader(event), peer.SubmitOptions{Register: "events", Ack: 1}); err != nil {
			return err
		}
		fmt.Println(event)
		time.Sleep(30 * time.Millisecond)
	}
	return nil
}

func work(ctx context.Context, client *peer.Client, cursor, text string) error {
	var given struct {
		Slow, Hold, Bad, Outage                  string
		Seconds, Lease, WorkMax, Backoff, Cancel float64
		ParkAfter                                int
		Leave, Batches                           bool
	}
	if err := json.Unmarshal([]byte(text), &given); err != nil {
		return err
	}
	options := peer.SubscribeOptions{
		Registers: []string{"events"}, Lease: seconds(given.Lease), WorkMax: seconds(given.WorkMax),
		ParkAfter: given.ParkAfter, Backoff: seconds(given.Backoff),
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(seconds(given.Cancel), time.Hour))
	defer cancel()
	fails := func(event *peer.Transaction) bool {
		body, _ := event.Body(ctx)
		if string(body) == given.Slow {
			fmt.Println("begun", string(body), event.Attempt)
			time.Sleep(seconds(given.Seconds))
			for exists(given.Hold) {
				time.Sleep(50 * time.Millisecond)
			}
		}
		fails := string(body) == given.Bad || exists(given.Outage)
		fmt.Println(map[bool]string{true: "failed", false: "done"}[fails], string(body), event.Attempt)
		if fails && given.Leave {
			panic("no such customer")
		}
		return fails
	}
	if given.Batches {
		for batch, err := range client.Batches(ctx, cursor, options) {
			if err != nil {
				return err
			}
			if slices.ContainsFunc(batch, fails) {
				batch.Fail(errors.New("no such customer"))
			}
		}
	}
	for event, err := range client.Subscribe(ctx, cursor, options) {
		if errors.Is(err, context.DeadlineExceeded) {
			break
		} else if err != nil {
			return err
		}
		if fails(event) {
			event.Fail(errors.New("no such customer"))
		}
	}
	return nil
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

func measure(ctx context.Context, client *peer.Client, call, path string) error {
	bodies := bytes.Split(must(os.ReadFile(path)), []byte("\n"))
	cursor, registers, left := os.Getenv("CURSOR"), []string{filepath.Base(path)}, len(bodies)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	handler := func(ctx context.Context, event *peer.Transaction) error {
		must(event.Body(ctx))
		if left--; left == 0 {
			cancel()
		}
		return nil
	}
	began := time.Now()
	switch call {
	case "submit":
		for _, body := range bodies {
			must(client.Submit(ctx, bytes.NewReader(body), peer.SubmitOptions{Register: "orders"}))
		}
	case "many":
		var submissions []peer.Submission
		for _, body := range bodies {
			submissions = append(submissions, peer.Submission{Body: body, Register: "orders"})
		}
		must(client.SubmitMany(ctx, submissions, peer.SubmitManyOptions{}))
	case "consume":
		check(client.Consume(ctx, cursor, handler, peer.ConsumeOptions{Registers: registers}))
	default:
		for batch, err := range client.Batches(ctx, cursor, peer.SubscribeOptions{Registers: registers}) {
			check(err)
			for _, event := range batch {
				check(handler(ctx, event))
			}
			if left == 0 {
				break
			}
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

func submit(ctx context.Context, client *peer.Client, text, path string) error {
	var given struct {
		Register, Key            string
		Ack                      any
		Wait, Patience           float64
		Private, Receipt, Buffer bool
		Headers                  *peer.Headers
	}
	if err := json.Unmarshal([]byte(text), &given); err != nil {
		return err
	}
	holders, _ := given.Ack.(float64)
	outside, _ := given.Ack.(string)
	options := peer.SubmitOptions{
		Register: given.Register, Key: given.Key, Ack: int(holders), AckOutside: peer.FailureDomain(outside), Private: given.Private,
		Wait: seconds(given.Wait), Patience: seconds(given.Patience), Headers: given.Headers,
	}
	var body io.Reader
	body, err := os.Open(path)
	if err != nil {
		return err
	}
	if given.Buffer {
		body = bytes.NewBuffer(must(io.ReadAll(body)))
	}
	var receipt peer.Receipt
	if given.Receipt {
		receipt, err = client.SubmitWithReceipt(ctx, body, options)
	} else {
		receipt.ID, err = client.Submit(ctx, body, options)
	}
	return json.NewEncoder(os.Stdout).Encode(describeResult(receipt, err))
}

func describeResult(receipt peer.Receipt, err error) map[string]any {
	var (
		pending     *peer.PendingError
		refused     *peer.RefusedError
		unavailable *peer.UnavailableError
	)
	result := map[string]any{}
	switch {
	case errors.As(err, &pending):
		result, receipt = map[string]any{"error": "Pending", "message": err.Error(), "key": pending.Key}, pending.Receipt
	case errors.As(err, &refused):
		result = map[string]any{"error": "Refused", "message": err.Error(), "status": refused.Status}
	case errors.As(err, &unavailable):
		result = map[string]any{"error": "Unavailable", "message": err.Error()}
	default:
		check(err)
	}
	result["id"], result["private"] = receipt.ID, receipt.Private
	result["duplicate"], result["holders"] = receipt.Duplicate, receipt.Holders
	return result
}

func copyBodies(ctx context.Context, client *peer.Client, how, path string) error {
	for film, err := range client.Subscribe(ctx, "archive", peer.SubscribeOptions{}) {
		if err != nil || film.Size == 0 {
			return err
		}
		if err := copyBody(ctx, film, how, path); err != nil {
			return err
		}
	}
	return nil
}

func copyBody(ctx context.Context, film *peer.Transaction, how, path string) error {
	if how == "whole" {
		body, err := film.Body(ctx)
		if err != nil {
			return err
		}
		return os.WriteFile(path, body, 0o600)
	}
	body, err := film.Open(ctx)
	if err != nil {
		return err
	}
	defer body.Close()
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	defer file.Close()
	for !exists(path + ".go") {
		time.Sleep(10 * time.Millisecond)
	}
	_, err = io.Copy(file, body)
	return err
}

func gaps(ctx context.Context, client *peer.Client, cursor, handler string) error {
	options := peer.SubscribeOptions{Registers: []string{"my orders"}}
	switch handler {
	case "prints":
		options.OnMissed = func(gap peer.Gap) { fmt.Println("gap", gap.First, gap.Last) }
	case "fails":
		options.OnMissed = func(peer.Gap) { panic("the archive is away") }
	}
	for event, err := range client.Subscribe(ctx, cursor, options) {
		if err != nil || event.Size == 0 {
			return err
		}
		body, err := event.Body(ctx)
		if err != nil {
			return err
		}
		fmt.Println(string(body))
	}
	return nil
}

func erasures(ctx context.Context, client *peer.Client, cursor, handler string) error {
	var options peer.SubscribeOptions
	switch handler {
	case "prints":
		options.OnErasure = func(erasure peer.Erasure) error {
			ids := strings.Join(erasure.Transactions, " ")
			_, err := fmt.Println(erasure.ID, erasure.Register, erasure.Signer, erasure.Issued.UnixMilli(), erasure.Reason, ids)
			return err
		}
	case "fails":
		options.OnErasure = func(peer.Erasure) error { return errors.New("the archive is away") }
	}
	for event, err := range client.Subscribe(ctx, cursor, options) {
		if err != nil || event.Size == 0 {
			return err
		}
		var refused *peer.RefusedError
		if body, err := event.Body(ctx); errors.As(err, &refused) {
			fmt.Println(refused.Status)
			event.Fail(err)
		} else if err != nil {
			return err
		} else {
			fmt.Println(string(body))
		}
	}
	return nil
}

// uncountedDriver is a driver, its connection and its transaction. It reports -1 changed rows.
type uncountedDriver struct{ driver.Conn }

func (uncountedDriver) Open(string) (driver.Conn, error) { return uncountedDriver{}, nil }
func (uncountedDriver) Begin() (driver.Tx, error)        { return uncountedDriver{}, nil }
func (uncountedDriver) Commit() error                    { return nil }
func (uncountedDriver) Rollback() error                  { return nil }
func (uncountedDriver) Exec(string, []driver.Value) (driver.Result, error) {
	return driver.RowsAffected(-1), nil
}

func uncounted(ctx context.Context, client *peer.Client, cursor, _ string) error {
	sql.Register("uncounted", uncountedDriver{})
	database, err := sql.Open("uncounted", "")
	if err != nil {
		return err
	}
	for batch, err := range client.Batches(ctx, cursor, peer.SubscribeOptions{}) {
		if err != nil {
			return err
		}
		return count(ctx, database, "?", batch)
	}
	return nil
}

// openDatabase also returns the placeholder of its driver.
func openDatabase(path string) (*sql.DB, string, error) {
	name, source, placeholder := "sqlite", "file:"+path+"?_txlock=immediate&_pragma=busy_timeout(60000)", "?"
	if strings.HasPrefix(path, "postgres:") {
		name, source, placeholder = "postgres", path, "$1"
	}
	database, err := sql.Open(name, source)
	if err == nil && name == "sqlite" {
		_, err = database.Exec("CREATE TABLE IF NOT EXISTS handled (event TEXT)")
	}
	return database, placeholder, err
}

func consume(ctx context.Context, client *peer.Client, cursor, path string) error {
	database, placeholder, err := openDatabase(path)
	if err != nil {
		return err
	}
	options := peer.SubscribeOptions{Registers: []string{"events"}, Lease: 3 * time.Second, Size: 200}
	for batch, err := range client.Batches(ctx, cursor, options) {
		if err != nil {
			return err
		}
		if err := count(ctx, database, placeholder, batch); err != nil {
			return err
		}
		fmt.Println(len(batch))
	}
	return nil
}

func count(ctx context.Context, database *sql.DB, placeholder string, batch peer.Batch) error {
	tx, err := database.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	events, err := batch.Once(ctx, tx, placeholder)
	if err != nil {
		return err
	}
	for _, event := range events {
		body, err := event.Body(ctx)
		if err != nil {
			return err
		}
		if _, err := tx.ExecContext(ctx, "INSERT INTO handled VALUES ("+placeholder+")", string(body)); err != nil {
			return err
		}
	}
	return tx.Commit()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func bodies(ctx context.Context, client *peer.Client, _, path string) error {
	file := must(os.Open(path))
	_, _ = client.Submit(ctx, file, peer.SubmitOptions{Register: "news", Private: true})
	for index, body := range []io.Reader{file, file, nil, (*strings.Reader)(nil)} {
		_, err := client.Submit(ctx, body, peer.SubmitOptions{})
		fmt.Println([]string{"good", "bad"}[min(index, 1)], cmp.Or(err, errors.New("published")))
	}
	return nil
}

func again(ctx context.Context, client *peer.Client, how, last string) error {
	events := client.Subscribe(ctx, how, peer.SubscribeOptions{})
	if batches := client.Batches(ctx, how, peer.SubscribeOptions{Size: 1}); how == "batches" {
		events = func(yield func(*peer.Transaction, error) bool) {
			batches(func(batch peer.Batch, err error) bool { return yield(must(batch, err)[0], nil) })
		}
	}
	loop := func() {
		defer func() { _ = recover() }()
		for event, err := range events {
			check(err)
			line := fmt.Sprintf("%s %d", must(event.Body(ctx)), event.Attempt)
			if line == "event-1 1" {
				panic("declined")
			} else if line == "event-2 1" {
				break
			}
			if fmt.Println(line); strings.HasPrefix(line, last) {
				return
			}
		}
	}
	for range 3 {
		loop()
	}
	return nil
}

func bill(ctx context.Context, client *peer.Client, ways, path string) error {
	database, placeholder, err := openDatabase(path)
	check(err)
	declined := errors.New("declined")
	for way := range strings.SplitSeq(ways, ",") {
		for batch, err := range client.Batches(ctx, way, peer.SubscribeOptions{Backoff: time.Millisecond}) {
			check(err)
			isFirst, tx := batch[0].Attempt == 1, must(database.Begin())
			for _, event := range must(batch.Once(ctx, tx, placeholder)) {
				if body := string(must(event.Body(ctx))); body != "2" || !isFirst {
					must(tx.Exec("INSERT INTO handled VALUES ("+placeholder+")", way+" "+body))
				} else if way == "savepoint" {
					must(tx.Exec("SAVEPOINT own"))
					event.Fail(declined)
					must(tx.Exec("ROLLBACK TO SAVEPOINT own"))
				} else if way == "batch" {
					batch.Fail(declined)
					break
				} else if way != "late" {
					if event.Fail(declined); way != "continue" {
						break
					}
				}
			}
			if isFirst && way == "rollback" {
				check(tx.Rollback())
				continue
			}
			if check(tx.Commit()); !isFirst {
				break
			} else if way == "late" {
				batch[2].Fail(declined)
			}
		}
	}
	return nil
}
