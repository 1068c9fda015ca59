package peer

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// extendPauseMax bounds the work that is repeated after a crash, because each extension saves the progress.
const extendPauseMax = 2 * time.Second

// lease is a batch that a consumer holds: which of its events have begun, their results, and how long the peer reserves it.
type lease struct {
	*taken
	client *cursorClient
	// address is that of the peer that gave the batch.
	address string
	results *batchResults
	// isFinished says that no event runs or will begin, so the results can be reported.
	isFinished     atomic.Bool
	stopStallWatch func()

	// These fields belong to the goroutine that has the connection.
	extensionDue time.Time
	// isRenewed ends when the lease is lost, or the work makes no progress.
	isRenewed bool
	// refusals counts how often in a row a peer has not known the batch.
	refusals int
	// isAccepted says that the peer has the final results.
	isAccepted bool
	isLost     bool
	// isReported says that no warning of its loss is due any more, and that it is not resumed.
	isReported bool

	// mutex guards the remaining fields.
	mutex    sync.Mutex
	extended time.Time
	hasBegun []bool
	isClosed bool
}

func newLease(client *cursorClient, answer *taken) *lease {
	lease := &lease{
		taken: answer, client: client, address: client.connection.address(), results: newBatchResults(len(answer.Events)),
		isRenewed: true, extended: time.Now(), hasBegun: make([]bool, len(answer.Events)),
	}
	lease.scheduleExtension()
	lease.stopStallWatch = watchForStalls(client, lease.extendPause())
	return lease
}

// finish says that no event runs or will begin.
func (lease *lease) finish() {
	lease.stopStallWatch()
	lease.isFinished.Store(true)
}

// begin returns whether an event may begin, and then counts it as begun. Once half of the lease has passed without an extension,
// another consumer may soon get the batch, so its rest is asked for again.
func (lease *lease) begin(index int) bool {
	lease.mutex.Lock()
	defer lease.mutex.Unlock()
	lease.hasBegun[index] = !lease.isClosed && (index == 0 || time.Since(lease.extended) <= lease.client.options.Lease/2)
	return lease.hasBegun[index]
}

// close lets no further event begin. The rest comes again from the peer.
func (lease *lease) close() {
	lease.mutex.Lock()
	defer lease.mutex.Unlock()
	lease.isClosed = true
}

// postpone takes back the beginning of an event, and closes the batch.
func (lease *lease) postpone(index int) {
	lease.mutex.Lock()
	defer lease.mutex.Unlock()
	lease.hasBegun[index] = false
	lease.isClosed = true
}

// listBegunIDs returns, for each event, the id of a begun transaction or an empty string.
func (lease *lease) listBegunIDs() []string {
	lease.mutex.Lock()
	defer lease.mutex.Unlock()
	ids := make([]string, len(lease.Events))
	for index, event := range lease.Events {
		// A failure that a peer has accepted must not count twice.
		if event.isTransaction() && lease.hasBegun[index] && !lease.results.isFailureSent(index) {
			ids[index] = event.ID
		}
	}
	return ids
}

func (lease *lease) newDelivery() *delivery {
	return &delivery{
		client: lease.client.connection.client, address: lease.address,
		cursor: cmp.Or(lease.Cursor, lease.client.cursor), duplicateWindowMs: lease.DuplicateWindowMs,
	}
}

// notify passes a gap or an erasure to its callback, and then acknowledges it.
func (lease *lease) notify(index int) error {
	err := lease.Events[index].notify(lease.client.options)
	if err == nil {
		lease.results.settle(index, acknowledged, "")
	}
	return err
}

// backOff waits before a failure is reported, because without parking the peer repeats the transaction at once.
func (lease *lease) backOff(ctx context.Context) error {
	if lease.client.options.ParkAfter != 0 {
		return nil
	}
	return sleep(ctx, lease.client.options.Backoff)
}

// isClaimed is false for a lost batch, and for one without progress, which is left to other workers until it is finished.
func (lease *lease) isClaimed() bool {
	return lease.isRenewed || lease.isFinished.Load() && !lease.isLost
}

// timeToRequest returns the time until the batch must be extended or reported.
func (lease *lease) timeToRequest() time.Duration {
	switch {
	case lease.isFinished.Load():
		return 0
	case lease.isRenewed:
		return time.Until(lease.extensionDue)
	}
	return forever
}

func (lease *lease) extendPause() time.Duration {
	return min(lease.client.options.Lease/3, extendPauseMax)
}

func (lease *lease) scheduleExtension() {
	lease.extensionDue = time.Now().Add(lease.extendPause())
}

// extend makes one attempt. It returns false without an error if the peer does not know the batch.
func (lease *lease) extend(ctx context.Context) (isHeld bool, err error) {
	defer lease.scheduleExtension()
	if stalled := lease.results.sinceProgress(); stalled > lease.client.options.WorkMax {
		slog.Warn("the lease is no longer extended, because the work makes no progress", "cursor", lease.client.cursor, "for", stalled)
		lease.isRenewed = false
		return true, nil
	}
	began := time.Now()
	isHeld, err = lease.sendProgress(ctx)
	if status := refusalOf(err).Status; status != 0 {
		// The token may be renewed before the next extension.
		return status == http.StatusUnauthorized, nil
	}
	if isHeld {
		lease.mutex.Lock()
		defer lease.mutex.Unlock()
		lease.extended = began
	}
	return isHeld, err
}

// sendProgress extends the lease with the results so far, in one request for each reason.
func (lease *lease) sendProgress(ctx context.Context) (isExtended bool, err error) {
	connection := lease.client.connection
	for {
		report := lease.results.report(false)
		path := lease.client.formatExtension(lease.Batch)
		if report.needsOutcomes {
			path += "&results=" + report.outcomes + report.reasonParameter()
		} else {
			path += fmt.Sprintf("&processed=%d", report.processed)
		}
		var answer struct{ Extended *bool }
		switch err := connection.call(ctx, request{method: http.MethodPost, path: path}, &answer); {
		case err != nil:
			return false, err
		case answer.Extended == nil:
			return false, &UnavailableError{Reason: "the answer has no extended: check that the address is that of a peer"}
		case !*answer.Extended || !report.needsOutcomes:
			return *answer.Extended, nil
		}
		if lease.results.noteSent(report); !report.isPartial {
			return true, nil
		}
	}
}

// reportLoss gives the lease up, with a warning.
func (lease *lease) reportLoss() {
	lease.close()
	if !lease.isReported {
		slog.Warn(ErrLeaseLost.Error(), "cursor", lease.client.cursor, "batch", lease.Batch)
	}
	lease.isRenewed = false
	lease.isLost = true
	lease.isReported = true
}

// formatDone returns the parameters of a take that end the batch.
func (lease *lease) formatDone() string {
	report := lease.results.report(true)
	if report.needsOutcomes {
		return "&done=" + lease.Batch + "&results=" + report.outcomes + report.reasonParameter()
	}
	parameters := fmt.Sprintf("&done=%s&processed=%d&failed=%d", lease.Batch, report.processed, report.failed)
	if report.failed > 0 {
		parameters += report.reasonParameter()
	}
	return parameters
}
