package peer

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// defaultWait is how long a submission waits for other peers to hold it.
const defaultWait = 30 * time.Second

// FailureDomain is a kind of group of peers that can be lost together.
type FailureDomain string

// The failure domains, which are settings of each peer.
const (
	Site FailureDomain = "site"
	Zone FailureDomain = "zone"
)

// SubmitOptions are those of Submit.
type SubmitOptions struct {
	// Register is a label by which readers filter.
	Register string
	// Key makes a second submission with the same key return the id of the first. At most 64 characters.
	Key string
	// Ack is how many other peers must hold the transaction. If fewer do after Wait, the error is a *PendingError.
	// 0: the default of the peer, which is none if its storage is durable.
	Ack int
	// AckOutside replaces Ack: a peer outside the site or zone of this one must hold the transaction.
	AckOutside FailureDomain
	// Patience is how long a peer that is busy or away is tried again. 0: a minute.
	Patience time.Duration
	// Wait is how long the peer waits for those of Ack. 0: 30 seconds.
	Wait time.Duration
	// Private makes the peer refuse the transaction unless Register is a private register.
	Private bool
	// Headers reach the consumers with the body, as in &peer.Headers{"content-type": "application/json"}. An erasure cannot
	// remove them, so keep personal data out of them. The pointer keeps SubmitOptions comparable.
	Headers *Headers
}

// check refuses what cannot be sent unchanged.
func (options SubmitOptions) check() error {
	if !isHeaderValue(options.Key) {
		reason := fmt.Sprintf("the key %q has characters other than visible ASCII: encode or hash it", options.Key)
		return &RefusedError{Status: http.StatusBadRequest, Reason: reason}
	}
	if options.Headers == nil {
		return nil
	}
	return options.Headers.check()
}

// holdersQuery returns the parameters that ask for other peers to hold a transaction.
func (options SubmitOptions) holdersQuery(wait time.Duration) url.Values {
	query := url.Values{"wait": {milliseconds(max(wait, time.Millisecond))}}
	if options.AckOutside != "" {
		query.Set("ack", string(options.AckOutside))
	} else if options.Ack > 0 {
		query.Set("ack", strconv.Itoa(options.Ack))
	}
	return query
}

// Receipt describes a transaction that the peer has stored.
type Receipt struct {
	// ID has 64 hexadecimal digits, and is the same at every peer.
	ID string
	// Private says whether only the members of its register get it. It is nil only if ID is empty.
	Private *bool
	// Duplicate says that the key was used before, and ID is that of the earlier transaction.
	Duplicate bool
	// Holders is how many other peers are known to hold it; counted only with Ack.
	Holders int
}

// PendingError says that the peer has stored the transaction, but fewer other peers hold it than Ack asked for. It continues
// to spread. To wait longer, submit it again with the same Key.
type PendingError struct {
	Receipt
	Wanted int
	Key    string
	// Outside is the option AckOutside.
	Outside FailureDomain
}

func (pending *PendingError) Error() string {
	holders := fmt.Sprintf("only %d of %d other peers hold it", pending.Holders, pending.Wanted)
	if pending.Outside != "" {
		holders = fmt.Sprintf("no peer of another %s holds it", pending.Outside)
	}
	return fmt.Sprintf("transaction %s is stored, but %s: to wait longer, submit it again with the key '%s'", pending.ID, holders, pending.Key)
}

// Submit publishes a transaction, once, and returns its id, also with a *PendingError. A body that cannot seek, such as a pipe,
// is sent only once, even if the peer is busy. A *bytes.Buffer can be sent again, and is emptied once the transaction is stored.
func (client *Client) Submit(ctx context.Context, body io.Reader, options SubmitOptions) (string, error) {
	receipt, err := client.SubmitWithReceipt(ctx, body, options)
	return receipt.ID, err
}

// submitted is the peer's answer to a submission.
type submitted struct {
	Receipt
	Pending       bool
	Warning       string
	OtherRegister *string
	OtherBody     bool
}

// result returns what the answer means to the caller. earlier is from the previous answer to the same submission, if any.
func (answer submitted) result(earlier Receipt, options SubmitOptions) (Receipt, error) {
	// A peer of 0.4.0 reports a reused key in an answer that looks like a success.
	if answer.OtherBody || answer.OtherRegister != nil {
		reason := fmt.Sprintf("the idempotency key '%s' belongs to transaction %s, which has another body or register: "+
			"give each transaction its own key", options.Key, answer.ID)
		return Receipt{}, &RefusedError{Status: http.StatusUnprocessableEntity, Reason: reason, field: "idempotencyKey"}
	}
	if answer.ID == earlier.ID {
		answer.Duplicate = earlier.Duplicate
	} else if answer.Warning != "" {
		slog.Warn(answer.Warning)
	}
	if answer.Pending {
		return answer.Receipt, &PendingError{Receipt: answer.Receipt, Wanted: max(options.Ack, 1), Key: options.Key, Outside: options.AckOutside}
	}
	return answer.Receipt, nil
}

func isPending(err error) bool {
	_, ok := errors.AsType[*PendingError](err)
	return ok
}

// SubmitWithReceipt is like Submit, and also says whether the transaction is private, a duplicate, and held by other peers.
func (client *Client) SubmitWithReceipt(ctx context.Context, body io.Reader, options SubmitOptions) (Receipt, error) {
	ctx, end := client.calls.begin(ctx)
	defer end()
	options.Key = cmp.Or(options.Key, rand.Text())
	if err := options.check(); err != nil {
		return Receipt{}, err
	}
	connection := client.acquire()
	defer client.release(connection)
	receipt, err := connection.submitBody(ctx, body, options, SubmitResult{})
	if buffer, isBuffer := body.(*bytes.Buffer); isBuffer && receipt.ID != "" {
		buffer.Next(buffer.Len())
	}
	return receipt, err
}

// submitBody repeats the submission until enough peers hold it, or the wait is over. It continues an earlier result that is pending.
func (connection *connection) submitBody(ctx context.Context, body io.Reader, options SubmitOptions, earlier SubmitResult) (Receipt, error) {
	source, err := newSource(body)
	if err != nil {
		return Receipt{}, err
	}
	var (
		receipt Receipt
		pending error
	)
	if isPending(earlier.Err) {
		receipt, pending = earlier.Receipt, earlier.Err
	}
	connection.hasLostAnswer = false
	for left := cmp.Or(max(options.Wait, 0), defaultWait); ; {
		wait := left
		if connection.client.tls != nil && source.canRepeat() {
			// A long wait would hide a silent peer. Each MiB adds a second for the peer to store it.
			wait = min(left, failoverWait+time.Duration(source.size>>20)*time.Second)
		}
		connection.leaveLonePeer(ctx, nil)
		answer, err := connection.submit(ctx, source, receipt, options, wait)
		if err == nil {
			receipt, err = answer.result(receipt, options)
			pending = err
		} else if pending != nil && (isUnfit(err) || refusalOf(err).Status != 0) {
			err, left = pending, 0
		} else {
			err = connection.qualifyRefusal(err)
		}
		if left -= wait; left > 0 && isPending(err) {
			continue
		}
		if err != nil {
			source.rewind()
		}
		return receipt, err
	}
}

// qualifyRefusal keeps a refusal, which promises that nothing is stored, from hiding an attempt whose answer was lost.
func (connection *connection) qualifyRefusal(err error) error {
	status := refusalOf(err).Status
	isRefusal := status != 0 || isUnfit(err)
	// A body that is too large or a reused key would have ended the earlier attempt too.
	isPermanent := status == http.StatusRequestEntityTooLarge || status == http.StatusUnprocessableEntity
	if !connection.hasLostAnswer || !isRefusal || isPermanent {
		return err
	}
	return &UnavailableError{Reason: fmt.Sprintf("a peer may have stored the transaction without answering, and the retry has failed: %v", err)}
}

// submit sends the submission until a peer answers.
func (connection *connection) submit(ctx context.Context, source *source, stored Receipt, options SubmitOptions, wait time.Duration) (submitted, error) {
	query := options.holdersQuery(wait)
	query.Set("register", options.Register)
	if options.Headers != nil {
		query["header"] = options.Headers.pairs()
	}
	post := request{
		method: http.MethodPost, path: "/v1/transactions?" + query.Encode(), key: options.Key, contentType: "application/octet-stream", wait: wait,
	}
	if options.Private {
		post.path = "/v1/private-transactions?" + query.Encode()
	}
	var answer submitted
	var final error
	retrying, giveUp := context.WithCancel(ctx)
	defer giveUp()
	err := connection.retry(retrying, cmp.Or(options.Patience, defaultPatience), func() (err error) {
		if answers, err := connection.askHolders(ctx, []Receipt{stored}, options, wait); err != nil {
			return err
		} else if answers != nil {
			answer = answers[0].submitted
			return nil
		}
		if post.body, err = source.open(); err != nil {
			return err
		}
		answer = submitted{}
		if err = connection.call(ctx, post, &answer); err == nil && answer.ID == "" {
			connection.hasLostAnswer = true
			err = &UnavailableError{Reason: "the answer has no id: check that the address is that of a peer"}
		}
		if isReusable, unreadable := source.detach(); err != nil && (unreadable != nil || !isReusable) {
			final = cmp.Or(unreadable, err)
			giveUp()
		}
		return err
	})
	return answer, cmp.Or(final, err)
}
