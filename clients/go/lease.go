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

// lease is a batch that a consumer works on. Either keepAlive or a worker extends it.
type lease struct {
	connection    *connection
	cursor, batch string
	// address is that of the peer that gave the batch.
	address           string
	duration, workMax time.Duration
	results           *batchResults
	// stop ends the extensions of keepAlive, and waits for the last one.
	stop func()

	// countsAttempts says that the peer accepts failed and reason; peers before 0.2.0 refuse them.
	countsAttempts bool
	// isRenewed ends when the work makes no progress, or the peer turns out to be too old for extensions.
	isRenewed bool
	// extensionDue is the time of the next extension. Like isRenewed, it belongs to the goroutine that extends the lease.
	extensionDue time.Time
	// isReported says that no warning of its loss is due any more.
	isReported atomic.Bool
	// isAbandoned says that the lease is lost, or that its peer is alone while a linked one answers.
	isAbandoned atomic.Bool
	extended    atomic.Pointer[time.Time]
}

// newLease needs the mutex of the connection.
func newLease(connection *connection, cursor string, answer *taken, options SubscribeOptions) *lease {
	lease := &lease{
		connection: connection, cursor: cursor, batch: answer.Batch, address: connection.address(),
		duration: options.Lease, workMax: options.WorkMax, isRenewed: true,
		results:        newBatchResults(len(answer.Events)),
		countsAttempts: slices.ContainsFunc(answer.Events, func(each event) bool { return each.Attempt > 0 }),
	}
	now := time.Now()
	lease.extended.Store(&now)
	lease.scheduleExtension()
	return lease
}

func (lease *lease) scheduleExtension() {
	lease.extensionDue = time.Now().Add(min(lease.duration/3, extendPauseMax))
}

// keepAlive extends the lease in the background until stop is called.
func (lease *lease) keepAlive(ctx context.Context) {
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
				if lease.hasSeveralReasons() {
					lease.extendInBackground(ctx)
				}
				return
			case <-time.After(time.Until(lease.extensionDue)):
			}
			if !lease.extendInBackground(ctx) {
				return
			}
		}
	}()
}

// hasSeveralReasons says that an extension must precede the take that ends the batch, because a take carries only one reason.
func (lease *lease) hasSeveralReasons() bool { return lease.results.report(false).isPartial }

// extendInBackground returns whether to extend again.
func (lease *lease) extendInBackground(ctx context.Context) bool {
	connection := lease.connection
	connection.mutex.Lock()
	defer connection.mutex.Unlock()
	err := lease.extend(ctx)
	if _, isTemporary := connection.prepareRetry(err); isTemporary || ctx.Err() != nil {
		return isTemporary
	}
	if err != nil {
		lease.reportLoss()
		return false
	}
	if client := connection.client; connection.wantsToLeave() && client.linkedPeers.poll(client, connection.address()) {
		lease.isAbandoned.Store(true)
	}
	return lease.isRenewed
}

// extend makes one attempt, and returns ErrLeaseLost if the peer does not know the batch. It needs the mutex of the connection.
func (lease *lease) extend(ctx context.Context) error {
	defer lease.scheduleExtension()
	if stalled := lease.results.sinceProgress(); stalled > lease.workMax {
		slog.Warn("the lease is no longer extended, because the work makes no progress", "cursor", lease.cursor, "for", stalled)
		lease.isRenewed = false
		return nil
	}
	began := time.Now()
	err := lease.sendProgress(ctx)
	switch status := refusalOf(err).Status; {
	case err == nil:
		lease.extended.Store(&began)
	case status == http.StatusUnauthorized:
		// The token may be renewed.
	case status == http.StatusNotFound:
		// At a peer before 0.2.0, the lease runs to its end.
		lease.isRenewed = false
	case status != 0:
		return ErrLeaseLost
	default:
		return err
	}
	return nil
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

// reportLoss gives the lease up, with a warning.
func (lease *lease) reportLoss() {
	lease.isAbandoned.Store(true)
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
