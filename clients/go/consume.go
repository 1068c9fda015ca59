package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

var errNoHandler = errors.New("the handler is nil: give the function that processes a transaction")

// postponedError says that the database has failed before the handler began, which does not count as an attempt.
type postponedError struct{ error }

// Handler processes a transaction. Returning nil acknowledges it, and an error or a panic fails it. The context has the values of
// the one that Consume was given, but is not cancelled with it, so that the handler can finish.
type Handler func(ctx context.Context, transaction *Transaction) error

// ConsumeOptions are those of Consume and ConsumeTx.
type ConsumeOptions struct {
	// Registers selects registers by name. Without Registers and RegisterPatterns, all are read.
	Registers []string
	// RegisterPatterns adds the registers that match a pattern, in which * stands for any text. "sales.*" matches only open
	// registers, and "example.org/sales.*" only private ones.
	RegisterPatterns []string
	// Start is where a new cursor starts: earliest, latest, or a time such as 2026-01-31T12:00:00Z. Empty: earliest.
	Start string
	// Concurrency is how many handlers run at a time. 0: one.
	Concurrency int
	// ParkAfter makes the peer retry a failed transaction alone, and park it after so many attempts. 0: it is repeated for ever.
	ParkAfter int
	// Backoff is the pause after a failure, which doubles with ParkAfter. 0: a second.
	Backoff time.Duration
	// OnMissed gets each gap while no handler runs. Without it, transactions that were removed end Consume with a MissedError.
	OnMissed func(Gap)
	// OnErasure gets each erasure while no handler runs. If it returns an error, Consume ends with that, and the erasure comes again.
	OnErasure func(Erasure) error
	// Lease is after what time the batch of a program that has died goes to another consumer of the cursor. It is extended while
	// the program works. 0: 30 seconds.
	Lease time.Duration
	// Size is the largest batch. The peer gives smaller ones so that workers share the work. 0: 100.
	Size int
	// WorkMax is how long the lease is extended without progress, so that a program that hangs loses its batch. 0: an hour.
	WorkMax time.Duration
}

// Consume calls the handler for every transaction, and outlasts outages of the peers. The peer keeps the place under the name of
// the cursor. Without Concurrency and ParkAfter, the transactions of one origin keep their order: after a failure nothing later
// runs until the retry succeeds, and programs that share the cursor take turns.
//
// When ctx ends, Consume starts no further handler, waits for the running ones, reports their results, and returns nil.
func (client *Client) Consume(ctx context.Context, cursor string, handler Handler, options ConsumeOptions) error {
	if handler == nil {
		return errNoHandler
	}
	if options.Concurrency < 0 {
		return fmt.Errorf("the concurrency is %d: give the number of handlers that may run at a time", options.Concurrency)
	}
	if err := checkSelection(options.Registers, options.RegisterPatterns); err != nil {
		return err
	}
	ctx, end := client.calls.begin(ctx)
	defer end()
	consumer := newConsumer(newConnection(client), cursor, SubscribeOptions{
		Registers: options.Registers, RegisterPatterns: options.RegisterPatterns,
		Start: options.Start, OnMissed: options.OnMissed, OnErasure: options.OnErasure,
		Lease: cmp.Or(options.Lease, defaultLease), Size: cmp.Or(options.Size, defaultSize), WorkMax: options.WorkMax,
		ParkAfter: options.ParkAfter, Backoff: options.Backoff,
	}, newWorker(max(options.Concurrency, 1)))
	defer consumer.connection.close()
	defer consumer.leave(ctx)
	err := newDispatcher(consumer, handler).run(ctx)
	if errors.Is(err, ctx.Err()) || errors.Is(err, contextError(ctx)) {
		return nil
	}
	return err
}
