package peer

import (
	"context"
	"time"
)

// keeper sends the requests of a consumer in the background while the program works on its batches.
type keeper struct {
	// measureIdleTime returns the time until a request is due.
	measureIdleTime func() time.Duration
	// send stops retrying when pauses ends, and aborts its request when requests ends.
	send    func(pauses, requests context.Context)
	wakeUps chan struct{}

	endPauses, endRequests func()
	// stopped is nil before the first start.
	stopped chan struct{}
}

// start goes on after ctx has ended, because the program may finish its work then.
func (keeper *keeper) start(ctx context.Context) {
	requests, endRequests := context.WithCancel(context.WithoutCancel(ctx))
	pauses, endPauses := context.WithCancel(requests)
	keeper.endPauses, keeper.endRequests, keeper.stopped = endPauses, endRequests, make(chan struct{})
	go func() {
		defer close(keeper.stopped)
		for pauses.Err() == nil {
			if idle := keeper.measureIdleTime(); idle <= 0 {
				keeper.send(pauses, requests)
			} else {
				select {
				case <-pauses.Done():
				case <-keeper.wakeUps:
				case <-time.After(idle):
				}
			}
		}
	}()
}

// stop waits for the answer to a running request, unless ctx ends first.
func (keeper *keeper) stop(ctx context.Context) {
	if keeper.stopped == nil {
		return
	}
	keeper.endPauses()
	defer keeper.endRequests()
	defer context.AfterFunc(ctx, keeper.endRequests)()
	<-keeper.stopped
}

// wake makes the keeper measure the idle time again. Any goroutine may call it.
func (keeper *keeper) wake() {
	select {
	case keeper.wakeUps <- struct{}{}:
	default:
	}
}
