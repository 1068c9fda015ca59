package peer

import (
	"context"
	"sync"
)

// waitingBatchesMax is how many batches may wait for a backoff or for their report, beside one for each handler. Guess.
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

// handlerPool runs several handlers at a time. It takes a further batch as soon as a slot is free and no transaction is left for it.
type handlerPool struct {
	consumer       *consumer
	handler        Handler
	slots, batches semaphore
	// running counts handlers, and unreported counts batches.
	running, unreported sync.WaitGroup
}

func newHandlerPool(consumer *consumer, handler Handler, concurrency int) *handlerPool {
	return &handlerPool{
		consumer: consumer, handler: handler, slots: make(semaphore, concurrency), batches: make(semaphore, concurrency+waitingBatchesMax),
	}
}

// run returns after ctx has ended or an error has occurred, once all handlers have ended and their results are reported.
func (pool *handlerPool) run(ctx context.Context) error {
	consumer := pool.consumer
	defer pool.unreported.Wait()
	ctx, endBackoffs := context.WithCancel(ctx)
	defer endBackoffs()
	for pool.batches.acquire(ctx) && pool.slots.acquire(ctx) {
		pool.slots.release()
		consumer.connection.leaveLonePeer(ctx, nil)
		answer, lease, err := consumer.take(ctx, takeRequest{size: consumer.options.Size, isConcurrent: true, patience: forever})
		if lease == nil {
			pool.batches.release()
		} else {
			err = pool.dispatch(ctx, answer, lease)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// dispatch starts the handlers of a batch as slots become free. The batch is reported in the background when they have ended.
func (pool *handlerPool) dispatch(ctx context.Context, answer *taken, lease *lease) error {
	var unfinished sync.WaitGroup
	pool.consumer.held.Add(1)
	pool.unreported.Add(1)
	defer func() { go pool.report(ctx, lease, &unfinished) }()
	for index, event := range answer.Events {
		if !event.isTransaction() {
			if pool.running.Wait(); ctx.Err() != nil {
				break
			}
			if err := pool.consumer.notify(answer, lease, index); err != nil {
				return err
			}
			continue
		}
		if !pool.slots.acquire(ctx) {
			break
		}
		if index > 0 && lease.isAtRisk() {
			pool.slots.release()
			break
		}
		pool.running.Add(1)
		unfinished.Add(1)
		go func() {
			defer unfinished.Done()
			pool.handle(ctx, event.transaction(pool.consumer.newDelivery(answer, lease), index), lease)
		}()
	}
	return nil
}

// handle frees its slot before the backoff, in which the failed transaction stays leased.
func (pool *handlerPool) handle(ctx context.Context, transaction *Transaction, lease *lease) {
	result, reason := failed, "the handler has called runtime.Goexit"
	defer func() {
		pool.slots.release()
		pool.running.Done()
		if result == failed {
			_ = pool.consumer.backOff(ctx)
		}
		lease.results.settle(transaction.index, result, reason)
	}()
	if result, reason = pool.handler.call(ctx, transaction); result == unsettled {
		// The slot stays taken, which spares a database that is away.
		_ = sleep(ctx, pool.consumer.options.Backoff)
	}
}

func (pool *handlerPool) report(ctx context.Context, lease *lease, unfinished *sync.WaitGroup) {
	defer pool.unreported.Done()
	defer pool.batches.release()
	defer pool.consumer.held.Add(-1)
	unfinished.Wait()
	lease.stop()
	if _, _, err := pool.consumer.take(ctx, takeRequest{done: lease, patience: lease.duration}); err != nil {
		// A last attempt is made even after ctx has ended, and logs its failure.
		_ = pool.consumer.finish(ctx, lease)
	}
}
