package peer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"
)

const (
	// extendPauseMax bounds the work that is repeated after a crash, because each extension saves the progress.
	extendPauseMax = 2 * time.Second
	// reasonCharsMax is what the peer keeps of a reason.
	reasonCharsMax = 200
)

// lease is a batch that a consumer works on. It is extended in the background, which has the connection until stop returns.
type lease struct {
	cursor, batch string
	// address is that of the peer that gave the batch.
	address  string
	duration time.Duration
	stop     func()

	// countsAttempts says that the peer accepts failed and reason; peers before 0.2.0 refuse them.
	countsAttempts bool
	// failed is how many events after the processed ones have failed if the work ends now.
	failed     int
	reason     string
	isReported bool

	mutex                sync.Mutex
	processed            int
	extended, progressed time.Time
}

func startLease(ctx context.Context, connection *connection, cursor string, answer *taken, options SubscribeOptions) *lease {
	lease := &lease{
		cursor: cursor, batch: answer.Batch, address: connection.address(), duration: options.Lease,
		countsAttempts: slices.ContainsFunc(answer.Events, func(each event) bool { return each.Attempt > 0 }),
		extended:       time.Now(), progressed: time.Now(),
	}
	stopping, stopped := make(chan struct{}), make(chan struct{})
	lease.stop = sync.OnceFunc(func() {
		close(stopping)
		<-stopped
	})
	go func() {
		defer close(stopped)
		for {
			select {
			case <-stopping:
				return
			case <-time.After(min(options.Lease/3, extendPauseMax)):
			}
			// A program may finish its work after ctx has ended.
			if !lease.extend(context.WithoutCancel(ctx), connection, options.WorkMax) {
				return
			}
		}
	}()
	return lease
}

// extend returns whether to extend again.
func (lease *lease) extend(ctx context.Context, connection *connection, workMax time.Duration) bool {
	lease.mutex.Lock()
	processed, stalled, began := lease.processed, time.Since(lease.progressed), time.Now()
	lease.mutex.Unlock()
	if stalled > workMax {
		slog.Warn("the lease is no longer extended, because the work makes no progress", "cursor", lease.cursor, "for", stalled)
		return false
	}
	path := fmt.Sprintf("%s/extend?batch=%s&lease=%s&processed=%d", cursorPath(lease.cursor), lease.batch, milliseconds(lease.duration), processed)
	var answer struct{ Extended *bool }
	err := connection.call(ctx, request{method: http.MethodPost, path: path}, &answer)
	if err == nil && answer.Extended == nil {
		err = &UnavailableError{Reason: "the answer has no extended: check that the address is that of a peer"}
	}
	if _, isTemporary := connection.prepareRetry(err); isTemporary {
		return true
	}
	var refused *RefusedError
	if errors.As(err, &refused) && (refused.Status == http.StatusUnauthorized || refused.Status == http.StatusNotFound) {
		// The token may be renewed. At a peer before 0.2.0, the lease runs to its end.
		return refused.Status == http.StatusUnauthorized
	}
	isExtended := err == nil && *answer.Extended
	if !isExtended {
		began = time.Time{}
		lease.reportLoss()
	}
	lease.mutex.Lock()
	defer lease.mutex.Unlock()
	lease.extended = began
	return isExtended
}

func (lease *lease) advance(events int) {
	lease.mutex.Lock()
	defer lease.mutex.Unlock()
	lease.processed, lease.progressed, lease.failed = lease.processed+events, time.Now(), 0
}

// isAtRisk says that the lease is lost, or was not extended in time.
func (lease *lease) isAtRisk() bool {
	lease.mutex.Lock()
	defer lease.mutex.Unlock()
	return time.Since(lease.extended) > lease.duration/2
}

func (lease *lease) reportLoss() {
	if !lease.isReported {
		slog.Warn("the lease of a batch is lost, so its transactions may come again", "cursor", lease.cursor, "batch", lease.batch)
	}
	lease.isReported = true
}

// done returns the parameters of a take that acknowledge the batch, if there is one.
func (lease *lease) done() string {
	if lease == nil {
		return ""
	}
	parameters := fmt.Sprintf("&done=%s&processed=%d", lease.batch, lease.processed)
	if lease.countsAttempts {
		parameters += fmt.Sprintf("&failed=%d", lease.failed)
		if lease.failed > 0 {
			parameters += "&reason=" + url.QueryEscape(fmt.Sprintf("%.*s", reasonCharsMax, lease.reason))
		}
	}
	return parameters
}
