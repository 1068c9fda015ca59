package peer

import (
	"cmp"
	"context"
	"iter"
	"time"
)

// SubscribeOptions are those of Subscribe and Batches.
type SubscribeOptions struct {
	// Registers selects registers by name. Without Registers and RegisterPatterns, all are read.
	Registers []string
	// RegisterPatterns adds the registers that match a pattern, in which * stands for any text. "sales.*" matches only open
	// registers, and "example.org/sales.*" only private ones.
	RegisterPatterns []string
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
	options.Size = cmp.Or(options.Size, defaultSize)
	return func(yield func(*Transaction, error) bool) {
		if err := client.iterate(ctx, cursor, options, 1, func(run Batch) bool { return yield(run[0], nil) }); err != nil {
			yield(nil, err)
		}
	}
}

// Batches delivers every transaction, in batches, until ctx ends. Several programs may use the same cursor: each batch goes to
// one of them, and to another one if that one fails.
func (client *Client) Batches(ctx context.Context, cursor string, options SubscribeOptions) iter.Seq2[Batch, error] {
	options.Size = cmp.Or(options.Size, 1000)
	return func(yield func(Batch, error) bool) {
		if err := client.iterate(ctx, cursor, options, options.Size, func(run Batch) bool { return yield(run, nil) }); err != nil {
			yield(nil, err)
		}
	}
}

// iterate passes runs of at most runMax transactions to yield, until that returns false.
func (client *Client) iterate(ctx context.Context, cursor string, options SubscribeOptions, runMax int, yield func(Batch) bool) error {
	if err := checkSelection(options.Registers, options.RegisterPatterns); err != nil {
		return err
	}
	ctx, end := client.calls.begin(ctx)
	defer end()
	consumer := newConsumer(newConnection(client), cursor, options, nil)
	defer consumer.connection.close()
	defer consumer.leave(ctx)
	for {
		lease, err := consumer.take(ctx, time.Time{})
		if err != nil {
			return err
		}
		if goesOn, err := yieldRuns(ctx, lease, runMax, yield); err != nil || !goesOn {
			return err
		}
	}
}

// yieldRuns works on a batch up to its first failure, and returns whether the caller's loop goes on.
func yieldRuns(ctx context.Context, lease *lease, runMax int, yield func(Batch) bool) (bool, error) {
	for index := 0; index < len(lease.Events) && lease.begin(index); {
		if contextError(ctx) == ErrShutdown {
			return false, ErrShutdown
		}
		run := lease.newDelivery()
		run.settle = lease.results.settleInRun
		batch := lease.transactions(run, index, runMax)
		if len(batch) == 0 {
			if err := lease.notify(index); err != nil {
				return false, err
			}
			index++
			continue
		}
		lease.results.beginRun(index, len(batch))
		goesOn, reason := yield(batch), run.failure.Load()
		switch {
		case run.isErased.Load() && len(batch) == 1:
			// An erased transaction is processed whatever the caller reports: no attempt can succeed.
			lease.results.endRun(acknowledged)
			return goesOn, nil
		case reason != nil:
			logFailure(lease.client.cursor, batch, *reason)
			if goesOn {
				return true, lease.backOff(ctx)
			}
			return false, nil
		case !goesOn:
			if ctx.Err() != nil {
				lease.results.endRun(unsettled)
			}
			return false, nil
		}
		lease.results.endRun(acknowledged)
		index += len(batch)
	}
	return true, nil
}
