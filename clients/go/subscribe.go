package peer

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

const (
	// takeWait is how long a peer without failover waits for the first transaction of a batch.
	takeWait = 20 * time.Second
	// leavePatience is how long a consumer that ends tries to return its batch.
	leavePatience = time.Second
)

// SubscribeOptions are those of Subscribe and Batches.
type SubscribeOptions struct {
	// Registers selects transactions; without any, all are delivered.
	Registers []string
	// Start is where a new cursor starts: earliest, latest, or a time such as 2026-01-31T12:00:00Z. Empty: earliest.
	Start string
	// OnMissed gets each gap. Without it, transactions that were removed end the iteration with a MissedError.
	OnMissed func(Gap)
	// OnErasure gets each erasure. If it returns an error, the iteration ends with that, and the erasure comes again.
	OnErasure func(Erasure) error
	// Lease is after what time the batch of a program that has died goes to another consumer of the cursor. It is extended while
	// the program works. 0: a minute.
	Lease time.Duration
	// Size is the largest batch. 0: 1,000.
	Size int
	// WorkMax is how long the lease is extended without progress, so that a program that hangs loses its batch. 0: an hour.
	WorkMax time.Duration
	// ParkAfter makes the peer retry a failed transaction alone, and park it after so many attempts. 0: it is repeated for ever.
	ParkAfter int
	// Backoff is the pause after a failure, which doubles with ParkAfter. 0: a second.
	Backoff time.Duration
}

// Subscribe delivers every transaction, one at a time, until ctx ends. The peer keeps the place under the name of the cursor.
// A transaction counts as processed when the next one is asked for, unless its Fail was called.
func (client *Client) Subscribe(ctx context.Context, cursor string, options SubscribeOptions) iter.Seq2[*Transaction, error] {
	options.Size = cmp.Or(options.Size, 100)
	return func(yield func(*Transaction, error) bool) {
		if err := newConsumer(client, cursor, options).run(ctx, 1, func(run Batch) bool { return yield(run[0], nil) }); err != nil {
			yield(nil, err)
		}
	}
}

// Batches delivers every transaction, in batches, until ctx ends. Several programs may use the same cursor: each batch goes to
// one of them, and to another one if that one fails.
func (client *Client) Batches(ctx context.Context, cursor string, options SubscribeOptions) iter.Seq2[Batch, error] {
	options.Size = cmp.Or(options.Size, 1000)
	return func(yield func(Batch, error) bool) {
		if err := newConsumer(client, cursor, options).run(ctx, options.Size, func(run Batch) bool { return yield(run, nil) }); err != nil {
			yield(nil, err)
		}
	}
}

// taken is the peer's answer to a take.
type taken struct {
	Batch, Cursor, Warning string
	Acknowledged           bool
	DuplicateWindowMs      int64
	Events                 []event
}

// event is a transaction, a gap, an origin-gap, or an erasure.
type event struct {
	Event string

	ID              string
	Register        string
	Private         bool
	Origin          string
	PublishedUnixMs int64
	Position        uint64
	BodyBytes       int64
	Late            bool
	Attempt         int
	IdempotencyHash string
	Body            []byte

	From, To uint64

	FromSequence, ToSequence uint64
	Removed                  bool

	Signer, Reason string
	IssuedUnixMs   int64
	Transactions   []string
}

// consumer takes the batches of a cursor, and acknowledges each with the next take.
type consumer struct {
	connection *connection
	cursor     string
	options    SubscribeOptions
	// takePath has the parameters that all takes share.
	takePath string
	// lease is that of the last batch; nil if it was empty.
	lease *lease
}

func newConsumer(client *Client, cursor string, options SubscribeOptions) *consumer {
	options.Lease, options.WorkMax = cmp.Or(options.Lease, time.Minute), cmp.Or(options.WorkMax, time.Hour)
	options.Backoff = cmp.Or(options.Backoff, time.Second)
	query := url.Values{"from": {cmp.Or(options.Start, "earliest")}, "register": options.Registers, "lease": {milliseconds(options.Lease)}}
	if options.ParkAfter != 0 {
		query.Set("parkAfter", strconv.Itoa(options.ParkAfter))
		query.Set("backoff", milliseconds(options.Backoff))
	}
	if options.OnErasure != nil {
		query.Set("erasures", "true")
	}
	return &consumer{
		connection: newConnection(client), cursor: cursor, options: options, takePath: cursorPath(cursor) + "/take?" + query.Encode(),
	}
}

func cursorPath(cursor string) string { return "/v1/cursors/" + url.PathEscape(cursor) }

// run passes runs of at most runMax transactions to yield, until that returns false.
func (consumer *consumer) run(ctx context.Context, runMax int, yield func(Batch) bool) error {
	defer consumer.leave(ctx)
	for {
		answer, err := consumer.take(ctx, consumer.options.Size, forever)
		if err != nil {
			if consumer.lease != nil && ctx.Err() != nil {
				// The peer has probably got the acknowledgement, and will refuse a second one.
				consumer.lease.isReported = true
			}
			return err
		}
		if len(answer.Events) == 0 {
			continue
		}
		consumer.lease = startLease(ctx, consumer.connection, consumer.cursor, answer, consumer.options)
		goesOn, err := consumer.process(ctx, answer, runMax, yield)
		consumer.lease.stop()
		if err != nil || !goesOn {
			return err
		}
	}
}

func (consumer *consumer) take(ctx context.Context, size int, patience time.Duration) (*taken, error) {
	connection, wait := consumer.connection, takeWait
	if size == 0 {
		wait = 0
	} else if connection.client.tls != nil {
		wait = failoverWait
	}
	var answer taken
	err := connection.retry(ctx, patience, func() error {
		path := consumer.takePath + "&wait=" + milliseconds(wait) + "&max=" + strconv.Itoa(size) + consumer.lease.done()
		if connection.takesOver && size > 0 {
			path += "&takeOver=true"
		}
		answer = taken{}
		err := connection.call(ctx, request{method: http.MethodPost, path: path, wait: wait}, &answer)
		if err == nil && answer.Events == nil {
			return &UnavailableError{Reason: "the answer has no events: check that the address is that of a peer"}
		}
		return err
	})
	var refused *RefusedError
	if errors.As(err, &refused) && refused.Status == http.StatusBadRequest && strings.Contains(refused.Reason, "parameter 'erasures'") {
		refused.Reason = "this peer is older than 0.2.0 and reports no erasures: upgrade it"
	}
	if err != nil {
		return nil, err
	}
	if consumer.lease != nil && !answer.Acknowledged {
		consumer.lease.reportLoss()
	}
	if answer.Warning != "" {
		connection.client.warnRarely(answer.Warning)
	}
	consumer.lease = nil
	return &answer, nil
}

// process returns whether the caller wants more.
func (consumer *consumer) process(ctx context.Context, answer *taken, runMax int, yield func(Batch) bool) (bool, error) {
	lease := consumer.lease
	for events := answer.Events; len(events) > 0; {
		run := &delivery{
			client: consumer.connection.client, address: lease.address,
			cursor: cmp.Or(answer.Cursor, consumer.cursor), duplicateWindowMs: answer.DuplicateWindowMs,
		}
		var batch Batch
		for len(batch) < min(runMax, len(events)) && events[len(batch)].Event == "transaction" {
			batch = append(batch, events[len(batch)].transaction(run))
		}
		if events[0].Event == "erasure" {
			if err := reportErasure(events[0].erasure(), consumer.options.OnErasure); err != nil {
				return false, err
			}
		} else if len(batch) == 0 {
			if err := report(events[0].gap(), consumer.options.OnMissed); err != nil {
				return false, err
			}
		} else {
			lease.failed, lease.reason = len(batch), "the consumer has left its loop"
			goesOn := yield(batch)
			if run.isErased.Load() && len(batch) == 1 {
				// An erased transaction is processed whatever the caller reports: no attempt can succeed.
				lease.advance(1)
				return goesOn, nil
			}
			if reason := run.failure.Load(); reason != nil {
				lease.reason = *reason
				slog.Warn("transactions have failed, and come again", "cursor", consumer.cursor, "count", len(batch), "reason", loggedReason(batch, *reason))
				if goesOn && consumer.options.ParkAfter == 0 {
					return true, sleep(ctx, consumer.options.Backoff)
				}
				return goesOn, nil
			}
			if !goesOn {
				if ctx.Err() != nil {
					lease.failed = 0
				}
				return false, nil
			}
		}
		count := max(len(batch), 1)
		lease.advance(count)
		if events = events[count:]; lease.isAtRisk() {
			// The rest is asked for again, so that two consumers do not work on it.
			break
		}
	}
	return true, nil
}

// leave returns what is not processed, which then goes to another consumer at once instead of after the lease.
func (consumer *consumer) leave(ctx context.Context) {
	defer consumer.connection.close()
	if lease := consumer.lease; lease != nil {
		lease.stop()
		if _, err := consumer.take(context.WithoutCancel(ctx), 0, leavePatience); err != nil {
			lease.reportLoss()
		}
	}
}

func (event *event) transaction(run *delivery) *Transaction {
	return &Transaction{
		ID: event.ID, Register: event.Register, Origin: event.Origin, Published: time.UnixMilli(event.PublishedUnixMs),
		Position: event.Position, Size: event.BodyBytes, Late: event.Late, Private: event.Private, Attempt: event.Attempt,
		delivery: run, idempotencyHash: event.IdempotencyHash, body: event.Body,
	}
}

func (event *event) gap() Gap {
	if event.Event == "gap" {
		return Gap{First: event.From, Last: event.To, Final: true}
	}
	return Gap{
		First: event.FromSequence, Last: event.ToSequence, Origin: event.Origin, Register: event.Register, Final: event.Removed,
	}
}

func (event *event) erasure() Erasure {
	return Erasure{
		ID: event.ID, Register: event.Register, Signer: event.Signer, Issued: time.UnixMilli(event.IssuedUnixMs),
		Reason: event.Reason, Transactions: event.Transactions,
	}
}

func reportErasure(erasure Erasure, onErasure func(Erasure) error) error {
	if onErasure == nil {
		slog.Warn("an erasure is skipped: set OnErasure in all consumers of the cursor", "erasure", erasure.ID)
		return nil
	}
	return onErasure(erasure)
}

func report(gap Gap, onMissed func(Gap)) error {
	switch {
	case onMissed != nil:
		onMissed(gap)
	case gap.Final:
		return &MissedError{Gap: gap}
	default:
		slog.Warn("transactions are delayed, and perhaps lost", "origin", gap.Origin, "first", gap.First, "last", gap.Last)
	}
	return nil
}

// loggedReason hides the reason if it may quote a private body, because an erasure does not reach the log.
func loggedReason(batch Batch, reason string) string {
	for _, transaction := range batch {
		if transaction.Private {
			return "(private)"
		}
	}
	return reason
}
