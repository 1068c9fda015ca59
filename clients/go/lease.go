package peer

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// extendPauseMax bounds the work that is repeated after a crash, because each extension saves the progress.
	extendPauseMax = 2 * time.Second
	// reportTimeout is how long a silent peer can hold up the end of a batch. Guess: far more than a write to a busy disk.
	reportTimeout = 10 * time.Second
)

// lease is a batch that a consumer works on. It is extended in the background until stop returns.
type lease struct {
	connection    *connection
	cursor, batch string
	// address is that of the peer that gave the batch.
	address  string
	duration time.Duration
	results  *batchResults
	stop     func()

	// countsAttempts says that the peer accepts failed and reason; peers before 0.2.0 refuse them.
	countsAttempts bool
	// isReported says that no warning of its loss is due any more.
	isReported atomic.Bool
	// isAbandoned says that the lease is lost, or that its peer is alone while a linked one answers.
	isAbandoned atomic.Bool
	extended    atomic.Pointer[time.Time]
}

// startLease needs the mutex of the connection.
func startLease(ctx context.Context, connection *connection, cursor string, answer *taken, options SubscribeOptions) *lease {
	lease := &lease{
		connection: connection, cursor: cursor, batch: answer.Batch, address: connection.address(), duration: options.Lease,
		results:        newBatchResults(len(answer.Events)),
		countsAttempts: slices.ContainsFunc(answer.Events, func(each event) bool { return each.Attempt > 0 }),
	}
	now := time.Now()
	lease.extended.Store(&now)
	// A program may finish its work after ctx has ended.
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stopping, stopped := make(chan struct{}), make(chan struct{})
	lease.stop = sync.OnceFunc(func() {
		defer cancel()
		defer time.AfterFunc(reportTimeout, cancel).Stop()
		close(stopping)
		<-stopped
	})
	go func() {
		defer close(stopped)
		for {
			select {
			case <-stopping:
				// The take that ends the batch carries only one reason.
				if lease.results.report(false).isPartial {
					lease.extend(ctx)
				}
				return
			case <-time.After(min(options.Lease/3, extendPauseMax)):
			}
			if stalled := lease.results.sinceProgress(); stalled > options.WorkMax {
				slog.Warn("the lease is no longer extended, because the work makes no progress", "cursor", cursor, "for", stalled)
				return
			}
			if !lease.extend(ctx) {
				return
			}
		}
	}()
	return lease
}

// extend returns whether to extend again.
func (lease *lease) extend(ctx context.Context) bool {
	connection := lease.connection
	connection.mutex.Lock()
	defer connection.mutex.Unlock()
	began := time.Now()
	err := lease.sendProgress(ctx)
	if _, isTemporary := connection.prepareRetry(err); isTemporary || ctx.Err() != nil {
		return isTemporary
	}
	if status := refusalOf(err).Status; status == http.StatusUnauthorized || status == http.StatusNotFound {
		// The token may be renewed. At a peer before 0.2.0, the lease runs to its end.
		return status == http.StatusUnauthorized
	}
	if err != nil {
		lease.isAbandoned.Store(true)
		lease.reportLoss()
		return false
	}
	lease.extended.Store(&began)
	if client := connection.client; connection.wantsToLeave() && client.linkedPeers.poll(client, connection.address()) {
		lease.isAbandoned.Store(true)
	}
	return true
}

// sendProgress extends the lease with the results so far, in one request for each reason.
func (lease *lease) sendProgress(ctx context.Context) error {
	for {
		report := lease.results.report(false)
		path := fmt.Sprintf("%s/extend?batch=%s&lease=%s", cursorPath(lease.cursor), lease.batch, milliseconds(lease.duration))
		hasOutcomes := report.needsOutcomes && !lease.connection.lacks("results")
		if hasOutcomes {
			path += "&results=" + report.outcomes + report.reasonParameter()
		} else {
			path += fmt.Sprintf("&processed=%d", report.processed)
		}
		var answer struct{ Extended *bool }
		switch err := lease.connection.call(ctx, request{method: http.MethodPost, path: path}, &answer); {
		case lease.connection.learnLack(err, "results"):
			continue
		case err != nil:
			return err
		case answer.Extended == nil:
			return &UnavailableError{Reason: "the answer has no extended: check that the address is that of a peer"}
		case !*answer.Extended:
			return ErrLeaseLost
		case !hasOutcomes:
			return nil
		}
		if lease.results.noteSent(report); !report.isPartial {
			return nil
		}
	}
}

// isAtRisk says that another consumer may get the rest of the batch.
func (lease *lease) isAtRisk() bool {
	return lease.isAbandoned.Load() || time.Since(*lease.extended.Load()) > lease.duration/2
}

func (lease *lease) reportLoss() {
	if !lease.isReported.Swap(true) {
		slog.Warn(ErrLeaseLost.Error(), "cursor", lease.cursor, "batch", lease.batch)
	}
}

// done returns the parameters of a take that end the batch, and whether they tell all results. It needs the mutex of the connection.
func (lease *lease) done() (string, bool) {
	report := lease.results.report(true)
	if report.needsOutcomes && !lease.connection.lacks("results") {
		return "&done=" + lease.batch + "&results=" + report.outcomes + report.reasonParameter(), true
	}
	parameters := fmt.Sprintf("&done=%s&processed=%d", lease.batch, report.processed)
	if lease.countsAttempts {
		parameters += fmt.Sprintf("&failed=%d", report.failed)
		if report.failed > 0 {
			parameters += report.reasonParameter()
		}
	}
	return parameters, report.processed+report.failed == len(report.outcomes)
}
