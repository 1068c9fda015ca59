package peer

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// runningCalls has the contexts of a client's calls, which Shutdown cancels.
type runningCalls struct {
	mutex      sync.Mutex
	cancels    map[context.Context]context.CancelCauseFunc
	isShutDown atomic.Bool
}

// begin returns the context of a call, and the function that ends the call.
func (calls *runningCalls) begin(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	calls.mutex.Lock()
	defer calls.mutex.Unlock()
	if calls.isShutDown.Load() {
		cancel(ErrShutdown)
	}
	if calls.cancels == nil {
		calls.cancels = map[context.Context]context.CancelCauseFunc{}
	}
	calls.cancels[ctx] = cancel
	return ctx, func() {
		cancel(nil)
		calls.mutex.Lock()
		defer calls.mutex.Unlock()
		delete(calls.cancels, ctx)
	}
}

func (calls *runningCalls) cancelAll() {
	calls.mutex.Lock()
	defer calls.mutex.Unlock()
	calls.isShutDown.Store(true)
	for _, cancel := range calls.cancels {
		cancel(ErrShutdown)
	}
}

// contextError is ctx.Err(), or ErrShutdown if that has ended the context.
func contextError(ctx context.Context) error {
	if ctx.Err() != nil && context.Cause(ctx) == ErrShutdown {
		return ErrShutdown
	}
	return ctx.Err()
}

// withGrace returns a context that ends with its parent, but lasts at least for the grace period from now.
func withGrace(parent context.Context, grace time.Duration) (context.Context, func()) {
	if grace == 0 {
		return parent, func() {}
	}
	until := time.Now().Add(grace)
	ctx, cancel := context.WithCancel(context.WithoutCancel(parent))
	stop := context.AfterFunc(parent, func() { time.AfterFunc(time.Until(until), cancel) })
	return ctx, func() {
		stop()
		cancel()
	}
}

func sleep(ctx context.Context, pause time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(pause):
	}
	return contextError(ctx)
}
