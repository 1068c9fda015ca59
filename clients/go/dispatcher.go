package peer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"time"
)

// waitingBatchesMax is how many batches may wait for a backoff, beside one for each handler. Guess.
const waitingBatchesMax = 16

// semaphore has an element for each place that is in use.
type semaphore chan struct{}

// acquire returns false, and takes no place, if ctx has ended.
func (places semaphore) acquire(ctx context.Context) bool {
	select {
	case places <- struct{}{}:
		if ctx.Err() == nil {
			return true
		}
		places.release()
	case <-ctx.Done():
	}
	return false
}

func (places semaphore) release() { <-places }

// dispatcher runs the handlers of one call of Consume. It takes a further batch as soon as a slot is free and no transaction is left
// for it. Without concurrency, the handlers run on the caller's goroutine.
type dispatcher struct {
	consumer       *consumer
	handler        Handler
	slots, batches semaphore
	// running counts handlers, and unfinished counts batches.
	running, unfinished sync.WaitGroup
}

func newDispatcher(consumer *consumer, handler Handler) *dispatcher {
	slots := consumer.worker.slots
	return &dispatcher{consumer: consumer, handler: handler, slots: slots, batches: make(semaphore, cap(slots)+waitingBatchesMax)}
}

// run returns after ctx has ended or an error has occurred, once all handlers have ended.
func (dispatcher *dispatcher) run(ctx context.Context) error {
	defer dispatcher.unfinished.Wait()
	ctx, endBackoffs := context.WithCancel(ctx)
	defer endBackoffs()
	for dispatcher.batches.acquire(ctx) && dispatcher.slots.acquire(ctx) {
		dispatcher.slots.release()
		lease, err := dispatcher.consumer.take(ctx, time.Time{})
		if err == nil {
			err = dispatcher.dispatch(ctx, lease)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// dispatch starts the handlers of a batch as slots become free. Without concurrency, the batch ends with its first failure.
func (dispatcher *dispatcher) dispatch(ctx context.Context, lease *lease) error {
	var handlers sync.WaitGroup
	defer dispatcher.finishAfter(&handlers, lease)
	for index, event := range lease.Events {
		if !event.isTransaction() {
			if dispatcher.running.Wait(); ctx.Err() != nil || !lease.begin(index) {
				break
			}
			if err := lease.notify(index); err != nil {
				return err
			}
			continue
		}
		if !dispatcher.slots.acquire(ctx) {
			break
		}
		if !lease.begin(index) {
			dispatcher.slots.release()
			break
		}
		dispatcher.running.Add(1)
		if dispatcher.consumer.worker.isConcurrent() {
			handlers.Go(func() {
				dispatcher.handle(ctx, lease, index)
			})
		} else if dispatcher.handle(ctx, lease, index) != acknowledged {
			break
		}
	}
	return nil
}

// finishAfter lets the consumer report a batch when its handlers have ended.
func (dispatcher *dispatcher) finishAfter(handlers *sync.WaitGroup, lease *lease) {
	if !dispatcher.consumer.worker.isConcurrent() {
		// The next take carries the results, so the keeper is not woken.
		lease.finish()
		dispatcher.batches.release()
		return
	}
	dispatcher.unfinished.Go(func() {
		handlers.Wait()
		lease.finish()
		dispatcher.consumer.keeper.wake()
		dispatcher.batches.release()
	})
}

// handle frees its slot before the backoff, in which the failed transaction stays leased.
func (dispatcher *dispatcher) handle(ctx context.Context, lease *lease, index int) outcome {
	result, reason := failed, "the handler has called runtime.Goexit"
	defer func() {
		dispatcher.slots.release()
		dispatcher.running.Done()
		if result == failed {
			_ = lease.backOff(ctx)
		}
		lease.results.settle(index, result, reason)
	}()
	if result, reason = dispatcher.call(ctx, lease, index); result == unsettled {
		// The slot stays taken, which spares a database that is away.
		_ = sleep(ctx, dispatcher.consumer.options.Backoff)
	}
	return result
}

// call runs the handler for an event of a batch, and logs its failure. A postponed transaction stays unsettled.
func (dispatcher *dispatcher) call(ctx context.Context, lease *lease, index int) (result outcome, reason string) {
	run := lease.newDelivery()
	run.onDatabaseReady = dispatcher.endProblem
	transaction := lease.Events[index].transaction(run, index)
	defer func() {
		if cause := recover(); cause != nil {
			result, reason = failed, fmt.Sprint("panic: ", cause)
			slog.Error("a handler has panicked", "cursor", run.cursor, "stack", string(debug.Stack()))
		}
		if run.isErased.Load() {
			// An erased transaction is processed whatever the handler reports: no attempt can succeed.
			result, reason = acknowledged, ""
		} else if result == failed {
			logFailure(run.cursor, Batch{transaction}, reason)
		}
	}()
	if err := dispatcher.handler(context.WithoutCancel(ctx), transaction); errors.As(err, &postponedError{}) {
		run.client.warnRarely("the database cannot be used, so transactions wait: "+err.Error(), "cursor", run.cursor)
		dispatcher.consumer.worker.setProblem("the database fails: " + err.Error())
		lease.postpone(index)
		return unsettled, ""
	} else if err != nil {
		return failed, err.Error()
	}
	if reason := run.failure.Load(); reason != nil {
		return failed, *reason
	}
	return acknowledged, ""
}

func (dispatcher *dispatcher) endProblem() {
	worker := dispatcher.consumer.worker
	if worker.setProblem(""); worker.hasSolvedProblem() {
		dispatcher.consumer.keeper.wake()
	}
}
