package peer

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"
)

// reasonCharsMax is what the peer keeps of a reason.
const reasonCharsMax = 200

// outcome is a character of the parameter results.
type outcome byte

const (
	unsettled    outcome = '-'
	acknowledged outcome = 'a'
	failed       outcome = 'f'
)

type eventResult struct {
	outcome outcome
	reason  string
	// isSent says that an extension has reported the failure.
	isSent bool
	// hasFailedInRun keeps a later Ack from counting.
	hasFailedInRun bool
}

// batchResults has the outcome of each event of a leased batch. Any number of goroutines may use it.
type batchResults struct {
	mutex      sync.Mutex
	events     []eventResult
	progressed time.Time
	// The run is the range of events that the body of a loop works on. If the batch ends now, its unsettled events fail together.
	runStart, runEnd int
	runReason        string
}

func newBatchResults(count int) *batchResults {
	return &batchResults{events: slices.Repeat([]eventResult{{outcome: unsettled}}, count), progressed: time.Now()}
}

// settle returns whether this is the first outcome of the event. Only that one counts.
func (results *batchResults) settle(index int, result outcome, reason string) bool {
	results.mutex.Lock()
	defer results.mutex.Unlock()
	event := &results.events[index]
	if event.outcome != unsettled || event.hasFailedInRun {
		return false
	}
	event.outcome, event.reason, results.progressed = result, reason, time.Now()
	return true
}

func (results *batchResults) beginRun(start, count int) {
	results.mutex.Lock()
	defer results.mutex.Unlock()
	results.runStart, results.runEnd, results.runReason = start, start+count, "the consumer has left its loop"
}

// settleInRun is like settle, but a failure is one of the whole run, and is reported only when the batch ends.
func (results *batchResults) settleInRun(index int, result outcome, reason string) {
	if result == acknowledged {
		results.settle(index, result, reason)
		return
	}
	results.mutex.Lock()
	defer results.mutex.Unlock()
	results.events[index].hasFailedInRun, results.runReason = true, reason
}

// endRun gives an outcome to the unsettled events of the run.
func (results *batchResults) endRun(result outcome) {
	results.mutex.Lock()
	defer results.mutex.Unlock()
	for index := results.runStart; index < results.runEnd; index++ {
		if event := &results.events[index]; event.outcome == unsettled {
			event.outcome = result
		}
	}
	results.runEnd, results.progressed = results.runStart, time.Now()
}

func (results *batchResults) isFailureSent(index int) bool {
	results.mutex.Lock()
	defer results.mutex.Unlock()
	return results.events[index].isSent
}

func (results *batchResults) sinceProgress() time.Duration {
	results.mutex.Lock()
	defer results.mutex.Unlock()
	return time.Since(results.progressed)
}

// report returns what the next request tells the peer. A request has one reason, so an extension leaves out failures with another.
func (results *batchResults) report(isFinal bool) resultsReport {
	results.mutex.Lock()
	defer results.mutex.Unlock()
	var report resultsReport
	outcomes, failures, hasReason, hasSent := make([]byte, len(results.events)), 0, false, false
	for index, event := range results.events {
		if event.outcome == failed {
			failures++
		} else if isFinal && event.outcome == unsettled && index >= results.runStart && index < results.runEnd {
			event.outcome, event.reason = failed, results.runReason
		}
		if event.outcome == failed && !event.isSent {
			if !hasReason {
				report.reason, hasReason = event.reason, true
			} else if !isFinal && event.reason != report.reason {
				event.outcome, report.isPartial = unsettled, true
			}
		}
		outcomes[index], hasSent = byte(event.outcome), hasSent || event.isSent
	}
	report.outcomes = strings.TrimRight(string(outcomes), string(unsettled))
	unprocessed := strings.TrimLeft(report.outcomes, string(acknowledged))
	rest := strings.TrimLeft(unprocessed, string(failed))
	report.processed, report.failed = len(report.outcomes)-len(unprocessed), len(unprocessed)-len(rest)
	// To the peer, a count of several failures means that any one of them may be at fault.
	report.needsOutcomes = rest != "" || hasSent || failures > 1 || failures == 1 && !isFinal
	// An outcome blames its own event, so it spares the rest of the run if the program has named those that failed.
	if run := results.events[results.runStart:results.runEnd]; slices.ContainsFunc(run, func(each eventResult) bool { return each.hasFailedInRun }) {
		for offset, event := range run {
			if event.outcome == unsettled && !event.hasFailedInRun {
				outcomes[results.runStart+offset] = byte(unsettled)
			}
		}
		report.outcomes = string(outcomes[:len(report.outcomes)])
	}
	return report
}

func (results *batchResults) noteSent(report resultsReport) {
	results.mutex.Lock()
	defer results.mutex.Unlock()
	for index, each := range report.outcomes {
		if outcome(each) == failed {
			results.events[index].isSent = true
		}
	}
}

// resultsReport has the results of a batch in two forms: an outcome for each event, and counts, with which several events can fail together.
type resultsReport struct {
	outcomes, reason string
	// processed counts the acknowledged events at the start, and failed the failures directly after them.
	processed, failed int
	// needsOutcomes says that the counts tell less than the outcomes.
	needsOutcomes bool
	// isPartial says that failures with other reasons are left for another request.
	isPartial bool
}

func (report resultsReport) reasonParameter() string {
	if report.reason == "" {
		return ""
	}
	return "&reason=" + url.QueryEscape(fmt.Sprintf("%.*s", reasonCharsMax, strings.ToValidUTF8(report.reason, "?")))
}
