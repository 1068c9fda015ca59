package peer

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

const (
	// groupItemsMax is the peer's limit for one request.
	groupItemsMax = 1000
	// groupBytesMax is a quarter of the peer's limit, so that a retry repeats little.
	groupBytesMax = 1 << 20
	// groupedBodyMax is the size above which base64 costs more than a request of its own. Guess.
	groupedBodyMax = 256 << 10
	// noWait is the shortest wait for holders, because 0 selects the default.
	noWait = time.Millisecond
	// briefWait is the wait of each further group once the wait of one group has run out. Guess.
	briefWait = 250 * time.Millisecond
)

// Submission is one transaction of SubmitMany.
type Submission struct {
	// Body may be empty, but not nil.
	Body []byte `json:"body"`
	// Register is a label by which readers filter.
	Register string `json:"register"`
	// Key makes a second submission with the same key return the id of the first. Empty: the library makes one.
	Key string `json:"key"`
	// Headers reach the consumers with the body. An erasure cannot remove them, so keep personal data out of them.
	Headers Headers `json:"headers,omitempty"`
	// Private makes the peer refuse the transaction unless Register is a private register.
	Private bool `json:"private,omitempty"`
}

// SubmitManyOptions are as in SubmitOptions. Patience and Wait apply to each request, which has up to 1,000 submissions.
type SubmitManyOptions struct {
	Ack        int
	AckOutside FailureDomain
	Patience   time.Duration
	Wait       time.Duration
}

// SubmitResult is what SubmitWithReceipt would have returned for a Submission.
type SubmitResult struct {
	Receipt
	// Key is the given or generated key. Submitting again with it makes no second transaction.
	Key string
	Err error
}

// SubmitMany publishes any number of transactions in their order, with few requests. It always returns a result for each, and an
// error if any result has one. A refusal affects only its own submission. If the peers stay unavailable or ctx ends, the remaining
// submissions get that error, so that none overtakes an earlier one. All are stored before the first one waits for holders.
func (client *Client) SubmitMany(ctx context.Context, submissions []Submission, options SubmitManyOptions) ([]SubmitResult, error) {
	ctx, end := client.calls.begin(ctx)
	defer end()
	sender := groupSender{connection: client.acquire(), options: SubmitOptions{
		Ack: options.Ack, AckOutside: options.AckOutside, Patience: options.Patience, Wait: noWait,
	}}
	defer client.release(sender.connection)
	results := make([]SubmitResult, len(submissions))
	sender.connection.hasMoved = false
	sender.connection.afterMove = func() error { return sender.storeAgain(ctx) }
	for index, submission := range submissions {
		sender.add(ctx, submission, &results[index])
	}
	wait := cmp.Or(max(options.Wait, 0), defaultWait)
	if len(sender.stored) == 0 {
		// The last request holds up no other, so it can wait at once.
		sender.options.Wait = wait
		sender.flush(ctx)
	}
	sender.store(ctx)
	sender.connection.afterMove = nil
	sender.awaitHolders(ctx, wait)
	for index, result := range results {
		if result.Err != nil {
			return results, fmt.Errorf("the submission at index %d is the first with an error: %w", index, result.Err)
		}
	}
	return results, nil
}

type groupItem struct {
	// encoded is nil if the body needs a request of its own.
	body, encoded []byte
	options       SubmitOptions
	result        *SubmitResult
}

// itemAnswer is the peer's answer to one submission of a group.
type itemAnswer struct {
	submitted
	Status        int
	Detail, Field string
}

// groupSender gathers submissions into groups, and sends one group after another.
type groupSender struct {
	connection *connection
	options    SubmitOptions
	// group has the submissions without a final result, in order.
	group      []groupItem
	groupBytes int
	// stored has the groups that lack holders, in order.
	stored [][]groupItem
	// outage is the error that all further submissions get.
	outage error
}

func (sender *groupSender) add(ctx context.Context, submission Submission, result *SubmitResult) {
	// Submit sends its key in an HTTP header, which drops the spaces around it.
	submission.Key = cmp.Or(strings.Trim(submission.Key, " \t"), rand.Text())
	item := groupItem{body: submission.Body, options: sender.options, result: result}
	item.options.Register, item.options.Key = submission.Register, submission.Key
	item.options.Headers, item.options.Private = &submission.Headers, submission.Private
	result.Key, result.Err = submission.Key, item.options.check()
	if submission.Body == nil {
		result.Err = &RefusedError{Status: http.StatusBadRequest, Reason: "the body is nil: set Body, or give []byte{} for an empty one"}
	}
	if result.Err != nil {
		return
	}
	if len(sender.group) > 0 && sender.group[0].encoded == nil {
		sender.store(ctx)
	}
	// JSON would change a register's name that is not UTF-8, and the peer would accept it.
	if len(item.body) > groupedBodyMax || !utf8.ValidString(submission.Register) {
		sender.store(ctx)
		sender.group = []groupItem{item}
		return
	}
	if item.encoded, result.Err = json.Marshal(submission); result.Err != nil {
		return
	}
	if len(sender.group) == groupItemsMax || sender.groupBytes+len(item.encoded) > groupBytesMax {
		sender.store(ctx)
	}
	sender.group, sender.groupBytes = append(sender.group, item), sender.groupBytes+len(item.encoded)
}

// store sends the group, and keeps the submissions that lack holders.
func (sender *groupSender) store(ctx context.Context) {
	group := slices.Clone(sender.group)
	sender.flush(ctx)
	if group = selectPending(group); len(group) > 0 {
		sender.stored = append(sender.stored, group)
	}
}

// storeAgain gives another peer the earlier groups before it gets the current one.
func (sender *groupSender) storeAgain(ctx context.Context) error {
	earlier := groupSender{connection: sender.connection, options: sender.options, stored: sender.stored}
	hasLostAnswer := sender.connection.hasLostAnswer
	earlier.awaitHolders(ctx, noWait)
	sender.connection.hasLostAnswer = hasLostAnswer
	return earlier.outage
}

func (sender *groupSender) awaitHolders(ctx context.Context, wait time.Duration) {
	for _, group := range sender.stored {
		if sender.outage != nil {
			return
		}
		sender.group, sender.options.Wait = selectPending(group), wait
		if sender.flush(ctx); len(selectPending(group)) > 0 {
			wait = min(wait, briefWait)
		}
	}
}

func selectPending(group []groupItem) []groupItem {
	return slices.DeleteFunc(slices.Clone(group), func(item groupItem) bool { return !isPending(item.result.Err) })
}

func (sender *groupSender) noteError(err error) {
	if err != nil && !isPending(err) && refusalOf(err).Status == 0 {
		sender.outage = err
	}
}

// flush gives each submission of the group its result. It repeats the pending ones until the wait is over.
func (sender *groupSender) flush(ctx context.Context) {
	connection := sender.connection
	connection.hasLostAnswer = false
	defer func() { sender.group, sender.groupBytes = nil, 0 }()
	for left := sender.options.Wait; left > 0 && len(sender.group) > 0; {
		if sender.outage != nil || sender.group[0].encoded == nil {
			sender.sendEach(ctx, left)
			return
		}
		wait := left
		if connection.client.tls != nil {
			wait = min(left, failoverWait)
		}
		connection.leaveLonePeer(ctx, nil)
		before := len(sender.group)
		err := connection.retry(ctx, cmp.Or(sender.options.Patience, defaultPatience), func() error { return sender.send(ctx, wait) })
		if err != nil && connection.last.status == http.StatusTooManyRequests && len(sender.group) < before {
			// The peer limits the rate, and has accepted some: the patience begins anew.
			continue
		}
		if err != nil {
			sender.giveUp(err)
		}
		left -= wait
	}
}

// sendEach gives each submission of the group a request of its own.
func (sender *groupSender) sendEach(ctx context.Context, wait time.Duration) {
	connection := sender.connection
	hasLostAnswer := connection.hasLostAnswer
	for _, item := range sender.group {
		earlier := *item.result
		item.options.Wait = wait
		if item.result.Err = sender.outage; sender.outage == nil {
			item.result.Receipt, item.result.Err = connection.submitBody(ctx, bytes.NewReader(item.body), item.options, earlier)
			sender.noteError(item.result.Err)
		}
		if item.result.ID == "" && isPending(earlier.Err) {
			*item.result = earlier
		}
		connection.hasLostAnswer = hasLostAnswer
		item.result.Err = connection.qualifyRefusal(item.result.Err)
	}
}

// giveUp ends the submissions of the group that no peer has stored. Those that a peer has refused keep their own reason.
func (sender *groupSender) giveUp(err error) {
	sender.noteError(err)
	sender.group = slices.DeleteFunc(sender.group, func(item groupItem) bool {
		if isPending(item.result.Err) {
			return sender.outage != nil
		}
		if sender.outage != nil || item.result.Err == nil {
			item.result.Err = err
		}
		item.result.Err = sender.connection.qualifyRefusal(item.result.Err)
		return true
	})
}

// send makes one attempt.
func (sender *groupSender) send(ctx context.Context, wait time.Duration) error {
	stored := make([]Receipt, len(sender.group))
	for index, item := range sender.group {
		stored[index] = item.result.Receipt
	}
	if counted, err := sender.connection.askHolders(ctx, stored, sender.options, wait); err != nil {
		return err
	} else if counted != nil {
		return sender.storeResults(counted)
	}
	body := append(make([]byte, 0, sender.groupBytes), `{"submissions":[`...)
	for _, item := range sender.group {
		body = append(append(body, item.encoded...), ',')
	}
	body = append(body[:len(body)-1], "]}"...)
	var answer struct{ Results []itemAnswer }
	err := sender.connection.call(ctx, request{
		method: http.MethodPost, path: "/v1/submissions?" + sender.options.holdersQuery(wait).Encode(),
		contentType: "application/json", body: bytes.NewReader(body), wait: wait,
	}, &answer)
	lacksID := func(each itemAnswer) bool { return each.Status < http.StatusBadRequest && each.ID == "" }
	switch {
	case err != nil:
		return err
	case len(answer.Results) != len(sender.group) || slices.ContainsFunc(answer.Results, lacksID):
		sender.connection.hasLostAnswer = true
		return &UnavailableError{Reason: "the answer has no result for each submission: check that the address is that of a peer"}
	}
	return sender.storeResults(answer.Results)
}

// storeResults keeps the submissions that are worth sending again, and returns the error that decides where and when.
func (sender *groupSender) storeResults(answers []itemAnswer) error {
	var (
		rest             []groupItem
		temporary, unfit error
	)
	for index, item := range sender.group {
		answer, result := answers[index], item.result
		switch {
		case isTemporary(answer.Status):
			temporary, sender.connection.last.status = &UnavailableError{Reason: answer.Detail}, answer.Status
			sender.connection.hasLostAnswer = sender.connection.hasLostAnswer || isUncertain(answer.Status)
		case answer.Status < http.StatusBadRequest:
			if result.ID == "" {
				// The backoff starts anew after progress.
				sender.connection.pause = 0
			}
			if result.Receipt, result.Err = answer.result(result.Receipt, item.options); !isPending(result.Err) {
				continue
			}
		default:
			refused := &RefusedError{Status: answer.Status, Reason: answer.Detail, field: answer.Field}
			if !isPending(result.Err) {
				result.Err = sender.connection.qualifyRefusal(refused)
			}
			if !isUnfit(refused) {
				continue
			}
			unfit = refused
		}
		rest = append(rest, item)
	}
	sender.group = rest
	return cmp.Or(temporary, unfit)
}
