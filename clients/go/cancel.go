package peer

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// runningCalls has the contexts of a client's calls, which Shutdown cancels.
type runningCalls struct {
	// cancels has a context.CancelCauseFunc for each context.
	cancels    sync.Map
	isShutDown atomic.Bool
}

// begin returns the context of a call, and the function that ends the call.
func (calls *runningCalls) begin(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	// The call is stored first, so that a concurrent cancelAll either finds it or is noticed.
	calls.cancels.Store(ctx, cancel)
	if calls.isShutDown.Load() {
		cancel(ErrShutdown)
	}
	return ctx, func() {
		cancel(nil)
		calls.cancels.Delete(ctx)
	}
}

func (calls *runningCalls) cancelAll() {
	calls.isShutDown.Store(true)
	for _, cancel := range calls.cancels.Range {
		cancel.(context.CancelCauseFunc)(ErrShutdown)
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
