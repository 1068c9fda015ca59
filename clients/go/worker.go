package peer

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// sharedTakeWait is the longest wait of a take while other batches need the connection for their results. Guess.
	sharedTakeWait = 200 * time.Millisecond
	// requestGrace is the time that requests have even if they are cancelled. A batch whose answer is cut off stays leased. Guess.
	requestGrace = time.Second
	// resumptionsMax is how often a batch is resumed in vain before it counts as lost.
	resumptionsMax = 3
	// These are the peer's limits for the parameters worker, slots and problem.
	hostCharsMax    = 60
	slotsMax        = 100_000
	problemCharsMax = 200
)

// password matches one in a URL or a connection string, which a driver's error may quote. The groups are the text around it.
var password = regexp.MustCompile(`(?i)(://[^\s:/@]*:)\S*(@)|((?:password|pwd)\s*=\s*)(?:'[^']*'|"[^"]*"|[^\s;&]+)`)

// worker is what one call of Consume is to the peer. Its goroutine takes batches, extends their leases and reports their results.
// When a peer does not know its batches, as after a failover, the worker resumes them: it tells that peer which transactions it
// has begun, so that no other worker gets them.
type worker struct {
	consumer *consumer
	name     string
	// slots has an element for each handler that runs concurrently.
	slots semaphore
	// answers has the result for the waiting call of take.
	answers chan takeAnswer
	wakeUps chan struct{}
	cancel  func()
	ended   chan struct{}

	// mutex guards the wishes, and makes the end of one batch and the wish for the next a single step.
	mutex  sync.Mutex
	wishes workerWishes

	// Only the worker's goroutine uses these.
	held                      []*heldBatch
	mustResume, isProblemSent bool
}

// workerWishes are what the handlers' side asks of a worker.
type workerWishes struct {
	wantsBatch, isClosing bool
	// problem says why no work can begin.
	problem string
}

type takeAnswer struct {
	batch *heldBatch
	err   error
}

// startWorker returns a worker that takes batches until ctx ends. It must be closed.
func startWorker(ctx context.Context, consumer *consumer, slots semaphore) *worker {
	host, _ := os.Hostname()
	ctx, cancel := context.WithCancel(ctx)
	worker := &worker{
		consumer: consumer, name: fmt.Sprintf("%.*s-%d-%06x", hostCharsMax, host, os.Getpid(), rand.N(1<<24)), slots: slots,
		answers: make(chan takeAnswer, 1), wakeUps: make(chan struct{}, 1), cancel: cancel, ended: make(chan struct{}),
	}
	go worker.run(ctx)
	return worker
}

// take waits for the next batch, through any outage. Unless finished is nil, the same request reports that batch.
func (worker *worker) take(finished *heldBatch) (*heldBatch, error) {
	worker.change(func() {
		if finished != nil {
			finished.finish()
		}
		worker.wishes.wantsBatch = true
	})
	answer := <-worker.answers
	return answer.batch, answer.err
}

// finish lets the worker report the results of a batch.
func (worker *worker) finish(batch *heldBatch) { worker.change(batch.finish) }

// setProblem tells the peer why the worker cannot begin any work. An empty text ends the problem.
func (worker *worker) setProblem(problem string) {
	problem = password.ReplaceAllString(strings.ToValidUTF8(problem, "?"), "${1}${3}***${2}")
	problem = fmt.Sprintf("%.*s", problemCharsMax, problem)
	if worker.readWishes().problem != problem {
		worker.change(func() { worker.wishes.problem = problem })
	}
}

// close reports the results of all batches. No handler may be running.
func (worker *worker) close() {
	worker.cancel()
	worker.change(func() { worker.wishes.isClosing = true })
	<-worker.ended
}

func (worker *worker) change(apply func()) {
	worker.mutex.Lock()
	defer worker.mutex.Unlock()
	apply()
	select {
	case worker.wakeUps <- struct{}{}:
	default:
	}
}

func (worker *worker) readWishes() workerWishes {
	worker.mutex.Lock()
	defer worker.mutex.Unlock()
	return worker.wishes
}

// readFinished returns the wishes, and the batches that are finished at the same moment.
func (worker *worker) readFinished() (workerWishes, []*heldBatch) {
	worker.mutex.Lock()
	defer worker.mutex.Unlock()
	return worker.wishes, slices.DeleteFunc(slices.Clone(worker.held), func(batch *heldBatch) bool { return !batch.canReport() })
}

// answerTake ends the waiting call of take.
func (worker *worker) answerTake(answer takeAnswer) {
	worker.mutex.Lock()
	defer worker.mutex.Unlock()
	worker.wishes.wantsBatch = false
	worker.answers <- answer
}

func (worker *worker) run(ctx context.Context) {
	defer close(worker.ended)
	for {
		wishes := worker.readWishes()
		if wishes.isClosing {
			if len(worker.held) == 0 {
				return
			}
			for _, batch := range worker.held {
				batch.finish()
			}
		}
		if wishes.wantsBatch && ctx.Err() != nil {
			worker.answerTake(takeAnswer{err: contextError(ctx)})
		} else if idle := worker.measureIdleTime(wishes); idle > 0 {
			select {
			case <-worker.wakeUps:
			case <-time.After(idle):
			}
		} else if ctx.Err() == nil {
			worker.exchange(ctx)
		} else {
			worker.exchangeBriefly(ctx, wishes.isClosing)
		}
	}
}

// measureIdleTime returns the time until the next request is due.
func (worker *worker) measureIdleTime(wishes workerWishes) time.Duration {
	if wishes.wantsBatch || worker.mustResume || worker.isProblemSent && wishes.problem == "" {
		return 0
	}
	idle := forever
	for _, batch := range worker.held {
		if batch.canReport() {
			return 0
		}
		if batch.lease.isRenewed {
			idle = min(idle, time.Until(batch.lease.extensionDue))
		}
	}
	return idle
}

// exchange sends the requests that are due, until a peer has answered or ctx has ended.
func (worker *worker) exchange(ctx context.Context) {
	consumer := worker.consumer
	consumer.connection.leaveLonePeer(ctx, func() { worker.mustResume = true })
	err := consumer.connection.retry(ctx, forever, func() error {
		graceful, end := withGrace(ctx, requestGrace)
		defer end()
		return worker.attempt(graceful, true)
	})
	if err == nil || ctx.Err() != nil {
		return
	}
	wantsBatch := worker.readWishes().wantsBatch
	// A take for no events may still succeed where one for events is refused.
	worker.giveUp(!wantsBatch)
	if isFilterConflict(err) {
		_ = consumer.awaitFilter(ctx, err)
	} else if wantsBatch {
		worker.answerTake(takeAnswer{err: explainOldPeer(err)})
	}
}

// exchangeBriefly is like exchange after ctx has ended. isLast says that no handler runs, so an outage is not waited out.
func (worker *worker) exchangeBriefly(ctx context.Context, isLast bool) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), reportTimeout)
	defer cancel()
	err := worker.consumer.connection.retry(ctx, leavePatience, func() error { return worker.attempt(ctx, false) })
	var unavailable *UnavailableError
	if err != nil && (isLast || ctx.Err() == nil && !errors.As(err, &unavailable)) {
		worker.giveUp(true)
	}
}

// giveUp loses all batches if they could not be resumed, and otherwise perhaps the finished ones.
func (worker *worker) giveUp(includesFinished bool) {
	for _, batch := range slices.Clone(worker.held) {
		if worker.mustResume || includesFinished && batch.canReport() {
			worker.lose(batch)
		}
	}
	worker.mustResume = false
}

// attempt sends the requests that are due. It returns early if a batch must be resumed first.
func (worker *worker) attempt(ctx context.Context, mayTake bool) (err error) {
	defer func() {
		var unavailable *UnavailableError
		if errors.As(err, &unavailable) && worker.consumer.connection.last.status != http.StatusTooManyRequests {
			worker.mustResume = true
		}
	}()
	if worker.mustResume {
		if err := worker.resume(ctx); err != nil {
			return err
		}
		worker.mustResume = false
	}
	for _, batch := range slices.Clone(worker.held) {
		if !batch.canReport() && batch.lease.isRenewed && time.Until(batch.lease.extensionDue) <= 0 {
			if err := worker.extend(ctx, batch); err != nil || worker.mustResume {
				return err
			}
		}
	}
	wishes, finished := worker.readFinished()
	var last *heldBatch
	for _, batch := range finished {
		if last != nil {
			if err := worker.sendTake(ctx, 0, last); err != nil || worker.mustResume {
				return err
			}
		}
		last = batch
	}
	if wishes.wantsBatch && mayTake {
		return worker.sendTake(ctx, worker.consumer.options.Size, last)
	}
	if last != nil || worker.isProblemSent && wishes.problem == "" {
		return worker.sendTake(ctx, 0, last)
	}
	return nil
}

func (worker *worker) extend(ctx context.Context, batch *heldBatch) error {
	err := batch.lease.extend(ctx)
	if err == ErrLeaseLost {
		worker.noteRefusal(batch)
		return nil
	}
	if err == nil {
		batch.refusals = 0
	}
	return err
}

// sendTake asks for at most size events, and reports the batch done unless that is nil.
func (worker *worker) sendTake(ctx context.Context, size int, done *heldBatch) error {
	if done != nil && done.lease.hasSeveralReasons() {
		if err := worker.extend(ctx, done); err != nil || done.refusals > 0 {
			return err
		}
	}
	consumer, connection := worker.consumer, worker.consumer.connection
	others := slices.DeleteFunc(worker.listClaimed(), func(batch *heldBatch) bool { return batch == done })
	answer, err := consumer.sendTake(ctx, worker.prepareTake(size, done, others))
	if connection.learnLack(err, "worker") || connection.learnLack(err, "ordered") {
		return worker.sendTake(ctx, size, done)
	}
	if err != nil {
		if done != nil && (ctx.Err() != nil || isFilterConflict(err)) {
			// The peer has probably got the acknowledgement, and will refuse a second one.
			done.lease.isReported.Store(true)
		}
		return err
	}
	if done != nil && !answer.Acknowledged {
		worker.noteRefusal(done)
	} else if worker.forget(done); answer.Resume {
		for _, batch := range others {
			worker.noteRefusal(batch)
		}
	}
	connection.isEstablished = connection.isEstablished || size > 0
	if size > 0 && len(answer.Events) > 0 {
		batch := newHeldBatch(answer, newLease(connection, consumer.cursor, answer, consumer.options))
		worker.held = append(worker.held, batch)
		worker.answerTake(takeAnswer{batch: batch})
	}
	return nil
}

func (worker *worker) prepareTake(size int, done *heldBatch, others []*heldBatch) takeRequest {
	what := takeRequest{size: size, isConcurrent: size > 0 && cap(worker.slots) > 1, parameters: worker.describe(len(others), size > 0)}
	for _, batch := range others {
		what.held = append(what.held, batch.lease.batch)
		what.until = time.Now().Add(min(sharedTakeWait, worker.consumer.options.Lease/20))
	}
	if done != nil {
		what.done = done.lease
		if strings.Contains(done.lease.results.report(true).outcomes, string(failed)) {
			// If the answer were lost during a wait, the next peer would count the failures again.
			what.until = time.Now()
		}
	}
	return what
}

func (worker *worker) resume(ctx context.Context) error {
	consumer, connection := worker.consumer, worker.consumer.connection
	claimed := worker.listClaimed()
	if len(claimed) == 0 || connection.lacks("worker") {
		return nil
	}
	var batches []map[string]any
	for _, batch := range claimed {
		batches = append(batches, map[string]any{"batch": batch.lease.batch, "ids": batch.close()})
	}
	body, err := json.Marshal(map[string]any{"batches": batches})
	if err != nil {
		return err
	}
	path := cursorPath(consumer.cursor) + "/resume?" + consumer.query + worker.describe(len(claimed), true)
	if connection.takesOver {
		path += "&takeOver=true"
	}
	var answer struct{ Lost []string }
	err = connection.call(ctx, request{method: http.MethodPost, path: path, contentType: "application/json", body: bytes.NewReader(body)}, &answer)
	// Without a resumption, the next extension or take shows whether the peer still knows a batch.
	switch refused := refusalOf(err); {
	case refused.Status == http.StatusNotFound && refused.field != "register", refused.Status == http.StatusMethodNotAllowed:
		// The peer is older than 0.4.0.
		connection.noteLack("worker")
	case refused.Status == http.StatusBadRequest, refused.Status == http.StatusRequestEntityTooLarge:
		// The worker holds more than the peer resumes.
	case err != nil:
		return err
	case answer.Lost == nil:
		return &UnavailableError{Reason: "the answer has no lost: check that the address is that of a peer"}
	}
	for _, batch := range claimed {
		if slices.Contains(answer.Lost, batch.lease.batch) {
			worker.lose(batch)
		}
	}
	return nil
}

// describe returns the parameters that describe the worker, as far as the peer knows them.
func (worker *worker) describe(held int, wantsEvents bool) string {
	connection, slots, problem := worker.consumer.connection, cap(worker.slots), worker.readWishes().problem
	worker.isProblemSent = problem != ""
	parameters := ""
	if !connection.lacks("worker") {
		// An older peer names the first parameter that it does not know, so worker comes first.
		parameters = fmt.Sprintf("&worker=%s&slots=%d&free=%d&held=%d",
			url.QueryEscape(worker.name), min(slots, slotsMax), min(slots-len(worker.slots), slotsMax), held)
		if problem != "" {
			parameters += "&problem=" + url.QueryEscape(problem)
		}
	}
	if wantsEvents && slots == 1 && worker.consumer.options.ParkAfter == 0 && !connection.lacks("ordered") {
		parameters += "&ordered=true"
	}
	return parameters
}

func (worker *worker) listClaimed() []*heldBatch {
	return slices.DeleteFunc(slices.Clone(worker.held), func(batch *heldBatch) bool { return !batch.isClaimed() })
}

// noteRefusal is called when the peer does not know a batch.
func (worker *worker) noteRefusal(batch *heldBatch) {
	batch.refusals++
	if batch.refusals > resumptionsMax || batch.lease.isReported.Load() || worker.consumer.connection.lacks("worker") {
		worker.lose(batch)
	} else {
		worker.mustResume = true
	}
}

func (worker *worker) lose(batch *heldBatch) {
	batch.close()
	batch.lease.reportLoss()
	worker.forget(batch)
}

func (worker *worker) forget(batch *heldBatch) {
	worker.held = slices.DeleteFunc(worker.held, func(each *heldBatch) bool { return each == batch })
}
