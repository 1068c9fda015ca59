package peer

import (
	"cmp"
	"context"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// defaultFetchTimeout is how long Fetch waits for the first transaction.
const defaultFetchTimeout = 5 * time.Second

// FetchOptions are those of Fetch.
type FetchOptions struct {
	// Registers selects registers by name. Without Registers and RegisterPatterns, all are read.
	Registers []string
	// RegisterPatterns adds the registers that match a pattern, in which * stands for any text. "sales.*" matches only open
	// registers, and "example.org/sales.*" only private ones.
	RegisterPatterns []string
	// Start is where a new cursor starts: earliest, latest, or a time such as 2026-01-31T12:00:00Z. Empty: earliest.
	Start string
	// Size is the largest batch. 0: 100.
	Size int
	// Timeout is how long Fetch waits for the first transaction. A failover can take up to 15 seconds longer. 0: 5 seconds.
	Timeout time.Duration
	// ParkAfter makes the peer retry a failed transaction alone, and park it after so many attempts. 0: it comes again at once.
	ParkAfter int
	// Backoff is the pause after the first failure with ParkAfter, and doubles. 0: a second.
	Backoff time.Duration
	// OnMissed gets each gap. Without it, Fetch returns a MissedError if transactions were removed.
	OnMissed func(Gap)
	// OnErasure gets each erasure. If it returns an error, Fetch returns that, and the erasure comes again.
	OnErasure func(Erasure) error
	// Lease is after what time the batch of a program that has died goes to another consumer of the cursor. It is extended until
	// the batch is closed. 0: 30 seconds.
	Lease time.Duration
	// WorkMax is how long the lease is extended without a call of Ack or Fail. 0: an hour.
	WorkMax time.Duration
}

// FetchedBatch is the result of Fetch. Call Ack or Fail on each of its transactions, and Close it.
type FetchedBatch struct {
	// Transactions is empty if none has come in time.
	Transactions Batch

	delivery *delivery
	finish   func() error
}

// Close reports the results to the peer, unless the last Ack or Fail has done so, and returns the error of that report.
// Transactions without a result come again, and no attempt is counted for them.
func (fetched *FetchedBatch) Close() error {
	if fetched.finish == nil {
		return nil
	}
	defer runtime.KeepAlive(fetched.delivery)
	return fetched.finish()
}

// Fetch takes one batch of a cursor. It returns as soon as there is a transaction, or with an empty batch after the timeout.
func (client *Client) Fetch(ctx context.Context, cursor string, options FetchOptions) (fetched *FetchedBatch, err error) {
	if err := checkSelection(options.Registers, options.RegisterPatterns); err != nil {
		return nil, err
	}
	ctx, end := client.calls.begin(ctx)
	defer end()
	consumer := newConsumer(client.acquire(), cursor, SubscribeOptions{
		Registers: options.Registers, RegisterPatterns: options.RegisterPatterns,
		Start: options.Start, OnMissed: options.OnMissed, OnErasure: options.OnErasure,
		Lease: cmp.Or(options.Lease, defaultLease), Size: cmp.Or(options.Size, defaultSize), WorkMax: options.WorkMax,
		ParkAfter: options.ParkAfter, Backoff: options.Backoff,
	}, nil)
	leave := func() error {
		defer client.release(consumer.connection)
		return consumer.leave(ctx)
	}
	defer func() {
		// A batch with transactions keeps the connection until it is closed.
		if fetched == nil || fetched.finish == nil {
			_ = leave()
		}
	}()
	for deadline := time.Now().Add(cmp.Or(options.Timeout, defaultFetchTimeout)); ; {
		lease, err := consumer.take(ctx, deadline)
		if err != nil && err != errStandby {
			return nil, err
		}
		// The gaps and erasures at the start of a batch are handled here.
		for index := 0; lease != nil && index < len(lease.Events); index++ {
			if lease.Events[index].isTransaction() {
				return newFetchedBatch(lease, index, leave), nil
			}
			if err := lease.notify(index); err != nil {
				return nil, err
			}
		}
		if hasPassed(deadline) {
			return &FetchedBatch{}, nil
		}
	}
}

// newFetchedBatch has the transactions from first up to the next gap or erasure.
func newFetchedBatch(lease *lease, first int, leave func() error) *FetchedBatch {
	var (
		isClosed atomic.Bool
		left     atomic.Int64
	)
	finish := sync.OnceValue(func() error {
		isClosed.Store(true)
		if err := leave(); err != nil || lease.isAccepted {
			return err
		}
		return ErrLeaseLost
	})
	run := lease.newDelivery()
	run.isFetched = true
	batch := lease.transactions(run, first, len(lease.Events))
	left.Store(int64(len(batch)))
	run.settle = func(index int, result outcome, reason string) {
		switch {
		case !lease.results.settle(index, result, reason):
		case isClosed.Load():
			run.client.warnRarely("Ack or Fail was called after the batch was closed, so the transaction comes again", "cursor", lease.client.cursor)
		case left.Add(-1) == 0:
			_ = finish()
		}
	}
	runtime.AddCleanup(run, func(cursor string) {
		if !isClosed.Load() {
			slog.Warn("a fetched batch was not closed, which has held up its transactions: call Close", "cursor", cursor)
			go finish()
		}
	}, lease.client.cursor)
	return &FetchedBatch{Transactions: batch, delivery: run, finish: finish}
}
