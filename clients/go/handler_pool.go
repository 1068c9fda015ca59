package peer

import (
	"context"
	"sync"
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

// handlerPool runs several handlers at a time. It takes a further batch as soon as a slot is free and no transaction is left for it.
type handlerPool struct {
	worker         *worker
	handler        Handler
	slots, batches semaphore
	// running counts handlers, and unfinished counts batches.
	running, unfinished sync.WaitGroup
}

func newHandlerPool(worker *worker, handler Handler) *handlerPool {
	return &handlerPool{
		worker: worker, handler: handler, slots: worker.slots, batches: make(semaphore, cap(worker.slots)+waitingBatchesMax),
	}
}

// run returns after ctx has ended or an error has occurred, once all handlers have ended.
func (pool *handlerPool) run(ctx context.Context) error {
	defer pool.unfinished.Wait()
	ctx, endBackoffs := context.WithCancel(ctx)
	defer endBackoffs()
	for pool.batches.acquire(ctx) && pool.slots.acquire(ctx) {
		pool.slots.release()
		batch, err := pool.worker.take(nil)
		if err == nil {
			err = pool.dispatch(ctx, batch)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// dispatch starts the handlers of a batch as slots become free. The worker reports the batch when they have ended.
func (pool *handlerPool) dispatch(ctx context.Context, batch *heldBatch) error {
	var handlers sync.WaitGroup
	pool.unfinished.Add(1)
	defer func() { go pool.finish(batch, &handlers) }()
	for index, event := range batch.answer.Events {
		if !event.isTransaction() {
			if pool.running.Wait(); ctx.Err() != nil || !batch.begin(index) {
				break
			}
			if err := pool.worker.consumer.notify(batch.answer, batch.lease, index); err != nil {
				return err
			}
			continue
		}
		if !pool.slots.acquire(ctx) {
			break
		}
		if !batch.begin(index) {
			pool.slots.release()
			break
		}
		pool.running.Add(1)
		handlers.Add(1)
		go func() {
			defer handlers.Done()
			pool.handle(ctx, batch, index)
		}()
	}
	return nil
}

// handle frees its slot before the backoff, in which the failed transaction stays leased.
func (pool *handlerPool) handle(ctx context.Context, batch *heldBatch, index int) {
	consumer := pool.worker.consumer
	result, reason := failed, "the handler has called runtime.Goexit"
	defer func() {
		pool.slots.release()
		pool.running.Done()
		if result == failed {
			_ = consumer.backOff(ctx)
		}
		batch.lease.results.settle(index, result, reason)
	}()
	if result, reason = pool.handler.call(ctx, pool.worker, batch, index); result == unsettled {
		// The slot stays taken, which spares a database that is away.
		_ = sleep(ctx, consumer.options.Backoff)
	}
}

func (pool *handlerPool) finish(batch *heldBatch, handlers *sync.WaitGroup) {
	defer pool.unfinished.Done()
	defer pool.batches.release()
	handlers.Wait()
	pool.worker.finish(batch)
}
