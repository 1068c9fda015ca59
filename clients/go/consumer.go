package peer

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

const (
	// defaultSize is the size of a batch whose transactions are processed one by one.
	defaultSize = 100
	// defaultLease is that of Consume and Fetch.
	defaultLease = 30 * time.Second
	// takeWait is how long a peer without failover waits for the first transaction of a batch. Some proxies give up after 15 s.
	takeWait = 10 * time.Second
	// leavePatience is how long a consumer that ends tries to return its batch.
	leavePatience = time.Second
	// conflictPatience is twice the time after which the peer forgets the filter of consumers that have gone.
	conflictPatience = 10 * time.Second
	conflictPause    = 500 * time.Millisecond
)

// errStandby ends a take whose time is over while the cursor is in use at a peer that the consumer cannot reach.
var errStandby = errors.New("the cursor is in use at a peer that this consumer cannot reach")

// consumer takes the batches of a cursor and reports their results. It uses one connection, because behind a Service a second
// one may lead to a peer that does not know the leases.
type consumer struct {
	connection *connection
	cursor     string
	options    SubscribeOptions
	// query has the parameters that all takes share.
	query string
	// repeats counts the events that come again because the peer could not take a result for each. The connection's mutex guards it.
	repeats int
}

type takeRequest struct {
	// size is 0 to take nothing.
	size int
	// isConcurrent says that the transactions of the batch will end in any order.
	isConcurrent bool
	// done is a lease that is no longer extended and whose results are reported, or nil.
	done *lease
	// until ends the wait for the first event, unless it is zero.
	until    time.Time
	patience time.Duration
	// parameters are further ones, each with a leading &.
	parameters string
	// held names the other batches of the connection, whose extensions a slow download would hold up.
	held []string
}

func newConsumer(connection *connection, cursor string, options SubscribeOptions) *consumer {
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
	return &consumer{connection: connection, cursor: cursor, options: options, query: query.Encode()}
}

// run passes one batch after another to process until that returns false, and reports the results of each with the next take.
func (consumer *consumer) run(ctx context.Context, process func(*taken, *lease) (bool, error)) error {
	var last *lease
	finishLast := func() {
		if last != nil {
			_ = consumer.finish(ctx, last)
			last = nil
		}
	}
	defer finishLast()
	for ctx.Err() == nil {
		consumer.connection.leaveLonePeer(ctx, finishLast)
		answer, lease, err := consumer.take(ctx, takeRequest{size: consumer.options.Size, done: last, patience: forever})
		if err != nil {
			if last != nil && ctx.Err() != nil {
				// The peer has probably got the acknowledgement, and will refuse a second one.
				last.isReported.Store(true)
			}
			return err
		}
		if last = lease; lease == nil {
			continue
		}
		if goesOn, err := process(answer, lease); err != nil || !goesOn {
			return err
		}
		lease.stop()
	}
	return contextError(ctx)
}

// take returns the next batch and its running lease, which is nil if the batch is empty.
func (consumer *consumer) take(ctx context.Context, what takeRequest) (answer *taken, lease *lease, err error) {
	connection := consumer.connection
	attempt := func() (err error) {
		if answer, err = consumer.sendTake(ctx, what); err != nil {
			if !what.until.IsZero() && time.Now().After(what.until) && connection.isStandby() {
				connection.client.warnRarely(errStandby.Error(), "peer", connection.last.servedBy)
				return errStandby
			}
			return err
		}
		if what.patience == forever {
			connection.isEstablished = true
		}
		if what.size > 0 && len(answer.Events) > 0 {
			lease = newLease(connection, consumer.cursor, answer, consumer.options)
			lease.keepAlive(ctx)
		}
		return nil
	}
	err = connection.retry(ctx, what.patience, attempt)
	for began := time.Now(); what.size > 0 && isFilterConflict(err) && time.Since(began) < conflictPatience; {
		if err = consumer.awaitFilter(ctx, err); err == nil {
			err = connection.retry(ctx, what.patience, attempt)
		}
	}
	if err != nil {
		return nil, nil, explainOldPeer(err)
	}
	if what.done != nil && !answer.Acknowledged {
		what.done.reportLoss()
	}
	return answer, lease, nil
}

// awaitFilter is the pause after a take that was refused because other consumers use the cursor with another filter.
func (consumer *consumer) awaitFilter(ctx context.Context, conflict error) error {
	client := consumer.connection.client
	client.warnRarely("the consumer waits until those with another filter have gone", "cursor", consumer.cursor, "error", conflict)
	return sleep(ctx, conflictPause)
}

// explainOldPeer asks for an upgrade if the peer is too old for an option. It returns any other error as it is.
func explainOldPeer(err error) error {
	if isUnknownParameter(err, "erasures") {
		refusalOf(err).Reason = "this peer is older than 0.2.0 and reports no erasures: upgrade it"
	}
	if isUnknownParameter(err, "registerPattern") {
		refusalOf(err).Reason = "this peer is older than 0.4.0 and has no register patterns: upgrade the peer"
	}
	return err
}

// sendTake makes one attempt. It needs the mutex of the connection.
func (consumer *consumer) sendTake(ctx context.Context, what takeRequest) (*taken, error) {
	connection, wait := consumer.connection, consumer.chooseWait(what)
	if what.isConcurrent && consumer.repeats > 0 {
		// At a peer up to 0.2.0, a failing transaction would otherwise bring the rest of its batch back every time.
		what.size, consumer.repeats = 1, consumer.repeats-1
	}
	path := cursorPath(consumer.cursor) + "/take?" + consumer.query + what.parameters + "&wait=" + milliseconds(wait) + "&max=" + strconv.Itoa(what.size)
	if what.done != nil {
		parameters, isComplete := what.done.done()
		if path += parameters; !isComplete {
			consumer.repeats += len(what.done.results.events)
			connection.client.warnRarely("this peer is of version 0.2.0 or older and takes acknowledgements only from the start of a batch, " +
				"so processed transactions come again: upgrade the peer")
		}
	}
	if what.size > 0 && connection.takesOver {
		path += "&takeOver=true"
	}
	downloading, endDownload := context.WithCancel(ctx)
	defer endDownload()
	observer := &arrivingBatch{ctx: downloading, consumer: consumer, held: what.held}
	var answer taken
	switch err := connection.call(ctx, request{method: http.MethodPost, path: path, wait: wait, observer: observer}, &answer); {
	case connection.learnLack(err, "results"):
		return consumer.sendTake(ctx, what)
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

func (consumer *consumer) chooseWait(what takeRequest) time.Duration {
	wait := takeWait
	switch {
	case what.size == 0:
		wait = 0
	case consumer.connection.client.tls != nil:
		wait = failoverWait
	}
	if !what.until.IsZero() {
		wait = min(wait, max(time.Until(what.until), 0))
	}
	return wait
}

// finish reports the results of a batch even after ctx has ended. What is not processed goes to another consumer at once.
func (consumer *consumer) finish(ctx context.Context, lease *lease) error {
	lease.stop()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), reportTimeout)
	defer cancel()
	answer, _, err := consumer.take(ctx, takeRequest{done: lease, patience: leavePatience})
	if err != nil {
		lease.reportLoss()
		return err
	}
	if !answer.Acknowledged {
		return ErrLeaseLost
	}
	return nil
}

func (consumer *consumer) newDelivery(answer *taken, lease *lease) *delivery {
	return &delivery{
		client: consumer.connection.client, address: lease.address,
		cursor: cmp.Or(answer.Cursor, consumer.cursor), duplicateWindowMs: answer.DuplicateWindowMs,
	}
}

// notify passes a gap or an erasure to its callback, and then acknowledges it.
func (consumer *consumer) notify(answer *taken, lease *lease, index int) error {
	err := answer.Events[index].notify(consumer.options)
	if err == nil {
		lease.results.settle(index, acknowledged, "")
	}
	return err
}

// backOff waits before a failure is reported, because without parking the peer repeats the transaction at once.
func (consumer *consumer) backOff(ctx context.Context) error {
	if consumer.options.ParkAfter != 0 {
		return nil
	}
	return sleep(ctx, consumer.options.Backoff)
}
