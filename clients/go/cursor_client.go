package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// takeWait is how long a peer without failover waits for the first transaction of a batch. Some proxies give up after 15 s.
	takeWait = 10 * time.Second
	// sharedTakeWait is the longest wait of a take while other batches need the connection for their results. Guess.
	sharedTakeWait = 200 * time.Millisecond
)

// cursorClient sends the takes and resumptions of one consumer. Each method makes one attempt.
type cursorClient struct {
	connection *connection
	cursor     string
	options    SubscribeOptions
	// worker is nil for an anonymous consumer.
	worker *worker
	// query has the parameters that all these requests share.
	query string
}

type takeRequest struct {
	// size is 0 to take nothing.
	size int
	// deadline ends the wait for the first event, unless it is zero.
	deadline time.Time
	// done is the batch that ends with this take, or nil.
	done *lease
	// others are the batches that the consumer goes on holding.
	others []*lease
}

// checkSelection refuses a list that happens to be empty, which would select every register.
func checkSelection(registers, patterns []string) error {
	if isGiven := registers != nil || patterns != nil; isGiven && len(registers)+len(patterns) == 0 {
		return errors.New("the list of registers is empty: name a register, or give nil to read all")
	}
	return nil
}

func newCursorClient(connection *connection, cursor string, options SubscribeOptions, worker *worker) *cursorClient {
	options.Lease, options.WorkMax = cmp.Or(options.Lease, time.Minute), cmp.Or(options.WorkMax, time.Hour)
	options.Backoff = cmp.Or(options.Backoff, time.Second)
	query := url.Values{
		"register": options.Registers, "registerPattern": options.RegisterPatterns,
		"from": {cmp.Or(options.Start, "earliest")}, "lease": {milliseconds(options.Lease)},
	}
	if options.ParkAfter != 0 {
		query.Set("parkAfter", strconv.Itoa(options.ParkAfter))
		query.Set("backoff", milliseconds(options.Backoff))
	}
	if options.OnErasure != nil {
		query.Set("erasures", "true")
	}
	return &cursorClient{connection: connection, cursor: cursor, options: options, worker: worker, query: query.Encode()}
}

func (client *cursorClient) sendTake(ctx context.Context, what takeRequest) (*taken, error) {
	connection, wait := client.connection, client.chooseWait(what)
	if what.done != nil && what.done.results.report(false).isPartial {
		// A take carries only one reason, so an extension goes first. If the peer does not know the batch, the take says so too.
		if _, err := what.done.extend(ctx); err != nil {
			return nil, err
		}
	}
	path := client.formatPath("take", len(what.others), what.size > 0) + "&wait=" + milliseconds(wait) + "&max=" + strconv.Itoa(what.size)
	if what.done != nil {
		path += what.done.formatDone()
	}
	downloading, endDownload := context.WithCancel(ctx)
	defer endDownload()
	observer := &arrivingBatch{ctx: downloading, client: client, others: what.others}
	var answer taken
	switch err := connection.call(ctx, request{method: http.MethodPost, path: path, wait: wait, observer: observer}, &answer); {
	case err != nil:
		return nil, cmp.Or(contextError(ctx), err)
	case answer.Events == nil:
		return nil, &UnavailableError{Reason: "the answer has no events: check that the address is that of a peer"}
	}
	if answer.Warning != "" {
		connection.client.warnRarely(answer.Warning)
	}
	return &answer, nil
}

func (client *cursorClient) chooseWait(what takeRequest) time.Duration {
	wait := takeWait
	switch {
	case what.size == 0:
		return 0
	case client.worker != nil && what.done != nil && strings.ContainsRune(what.done.results.report(true).outcomes, rune(failed)):
		// If the answer were lost during a wait, the worker would resume, and the next peer would count the failures again.
		return 0
	case len(what.others) > 0:
		return min(sharedTakeWait, client.options.Lease/20)
	case client.connection.client.tls != nil:
		wait = failoverWait
	}
	if !what.deadline.IsZero() {
		wait = min(wait, max(time.Until(what.deadline), 0))
	}
	return wait
}

// sendResume returns the batches that are lost. If the peer cannot resume, the next extension or take shows whether it knows a batch.
func (client *cursorClient) sendResume(ctx context.Context, leases []*lease) ([]*lease, error) {
	if len(leases) == 0 {
		return nil, nil
	}
	var batches []map[string]any
	for _, lease := range leases {
		lease.close()
		batches = append(batches, map[string]any{"batch": lease.Batch, "ids": lease.listBegunIDs()})
	}
	path := client.formatPath("resume", len(leases), true)
	var answer struct{ Lost []string }
	err := client.connection.postJSON(ctx, path, 0, map[string]any{"batches": batches}, &answer)
	switch refused := refusalOf(err); {
	case refused.Status == http.StatusBadRequest, refused.Status == http.StatusRequestEntityTooLarge:
		// The worker holds more than the peer resumes.
	case err != nil:
		return nil, err
	case answer.Lost == nil:
		return nil, &UnavailableError{Reason: "the answer has no lost: check that the address is that of a peer"}
	}
	return slices.DeleteFunc(leases, func(lease *lease) bool { return !slices.Contains(answer.Lost, lease.Batch) }), nil
}

func (client *cursorClient) formatPath(route string, held int, wantsEvents bool) string {
	path := fmt.Sprintf("%s/%s?%s", cursorPath(client.cursor), route, client.query)
	if worker := client.worker; worker != nil {
		path += worker.describe(held)
		if wantsEvents && !worker.isConcurrent() && client.options.ParkAfter == 0 {
			path += "&ordered=true"
		}
	}
	if wantsEvents && client.connection.takesOver {
		path += "&takeOver=true"
	}
	return path
}

// formatExtension returns the path of an extension without results.
func (client *cursorClient) formatExtension(batch string) string {
	return cursorPath(client.cursor) + "/extend?batch=" + batch + "&lease=" + milliseconds(client.options.Lease)
}
