package peer

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"
)

const (
	// defaultSize is the size of a batch whose transactions are processed one by one.
	defaultSize = 100
	// defaultLease is that of Consume and Fetch.
	defaultLease = 30 * time.Second
	// leavePatience is how long a consumer that ends tries to return its batches.
	leavePatience = time.Second
	// leaveTimeout is how long it waits for a silent peer then. Guess: far more than a write to a busy disk.
	leaveTimeout = 10 * time.Second
	// workerGrace is the time that a worker's take has even if it is cancelled. A batch whose answer is cut off stays leased. Guess.
	workerGrace = time.Second
	// conflictPatience is twice the time after which the peer forgets the filter of consumers that have gone.
	conflictPatience = 10 * time.Second
	conflictPause    = 500 * time.Millisecond
	// resumptionsMax is how often a batch is resumed in vain before it counts as lost.
	resumptionsMax = 3
)

// errStandby ends a take whose time is over while the cursor is in use at a peer that the consumer cannot reach.
var errStandby = errors.New("the cursor is in use at a peer that this consumer cannot reach")

// consumer takes the batches of a cursor, extends their leases and reports their results. It uses one connection, because behind a
// Service a second one may lead to a peer that does not know the leases. The connection and the fields belong to take and leave
// while they run, and between them to the keeper.
type consumer struct {
	*cursorClient
	// held has the batches whose final results the peer has not got yet.
	held []*lease
	// mustResume says that the peer may not know the batches of a worker.
	mustResume bool
	keeper     keeper
}

// newConsumer returns an anonymous consumer if worker is nil. The caller must call leave in the end.
func newConsumer(connection *connection, cursor string, options SubscribeOptions, worker *worker) *consumer {
	consumer := &consumer{cursorClient: newCursorClient(connection, cursor, options, worker)}
	consumer.keeper = keeper{measureIdleTime: consumer.measureIdleTime, send: consumer.keep, wakeUps: make(chan struct{}, 1)}
	if worker != nil {
		connection.holdsBatch = func() bool { return len(consumer.listClaimed(nil)) > 0 }
	}
	return consumer
}

// take returns the next batch, or nil if none has come by the deadline. With a zero deadline, it waits through any outage.
// An anonymous consumer holds one batch at a time, so this finishes its previous one.
func (consumer *consumer) take(ctx context.Context, deadline time.Time) (*lease, error) {
	if ctx.Err() != nil {
		return nil, contextError(ctx)
	}
	consumer.keeper.stop(ctx)
	defer func() {
		if slices.ContainsFunc(consumer.held, func(lease *lease) bool { return !lease.isFinished.Load() }) {
			consumer.keeper.start(ctx)
		}
	}()
	if consumer.worker == nil {
		consumer.finishAll()
	}
	var conflictSince time.Time
	for {
		consumer.leaveLonePeer(ctx)
		lease, err := consumer.poll(ctx, deadline)
		if err == nil {
			if lease != nil || hasPassed(deadline) {
				return lease, nil
			}
			conflictSince = time.Time{}
			continue
		}
		if ctx.Err() != nil {
			return nil, contextError(ctx)
		}
		conflictSince = cmp.Or(conflictSince, time.Now())
		if !isFilterConflict(err) || consumer.worker == nil && time.Since(conflictSince) > conflictPatience {
			return nil, err
		}
		// The finished batches stay, because a take for no events may succeed where one for events is refused.
		consumer.giveUp(false)
		consumer.connection.client.warnRarely("the consumer waits until those with another filter have gone", "cursor", consumer.cursor, "error", err)
		if err := sleep(ctx, conflictPause); err != nil {
			return nil, err
		}
	}
}

// leave reports the results of all batches, even after ctx has ended. What is not processed goes to another consumer at once.
func (consumer *consumer) leave(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveTimeout)
	defer cancel()
	consumer.keeper.stop(ctx)
	consumer.finishAll()
	for len(consumer.held) > 0 {
		if err := consumer.connection.retry(ctx, leavePatience, func() error { return consumer.sendDue(ctx) }); err != nil {
			consumer.giveUp(true)
			return err
		}
	}
	return nil
}

// poll asks for a batch until a peer has answered.
func (consumer *consumer) poll(ctx context.Context, deadline time.Time) (lease *lease, err error) {
	connection, patience := consumer.connection, forever
	if !deadline.IsZero() {
		if patience = max(time.Until(deadline), 0); connection.client.tls != nil {
			patience += failoverPeriod
		}
	}
	var grace time.Duration
	if consumer.worker != nil {
		grace = workerGrace
	}
	err = connection.retry(ctx, patience, func() (err error) {
		ctx, end := withGrace(ctx, grace)
		defer end()
		lease, err = consumer.attempt(ctx, takeRequest{size: consumer.options.Size, deadline: deadline})
		if err != nil && hasPassed(deadline) && connection.isStandby() {
			connection.client.warnRarely(errStandby.Error(), "peer", connection.last.servedBy)
			return errStandby
		}
		return err
	})
	connection.isEstablished = connection.isEstablished || err == nil && deadline.IsZero()
	return lease, err
}

// leaveLonePeer moves to a linked peer if this one is alone. A worker takes its batches along, and another consumer returns them.
func (consumer *consumer) leaveLonePeer(ctx context.Context) {
	consumer.connection.leaveLonePeer(ctx, func() {
		if consumer.worker != nil {
			consumer.mustResume = true
		} else {
			_ = consumer.leave(ctx)
		}
	})
}

func (consumer *consumer) measureIdleTime() time.Duration {
	if consumer.mustResume || consumer.worker.hasSolvedProblem() {
		return 0
	}
	idle := forever
	for _, lease := range consumer.held {
		idle = min(idle, lease.timeToRequest())
	}
	return idle
}

// keep sends the requests that are due. Only a worker retries at once, because the next peer waits just briefly for it to resume.
func (consumer *consumer) keep(pauses, requests context.Context) {
	connection := consumer.connection
	attempt := func() error { return consumer.sendDue(requests) }
	if consumer.worker != nil {
		consumer.leaveLonePeer(requests)
		if connection.retry(pauses, forever, attempt) != nil && pauses.Err() == nil {
			consumer.giveUp(true)
		}
		return
	}
	_ = connection.retry(pauses, 0, attempt)
	if client := connection.client; connection.wantsToLeave() && client.linkedPeers.poll(client, connection.address()) {
		// The other peers give the rest of the batch to another consumer.
		for _, lease := range consumer.held {
			lease.close()
		}
	}
}

// sendDue is an attempt that takes no events.
func (consumer *consumer) sendDue(ctx context.Context) error {
	_, err := consumer.attempt(ctx, takeRequest{})
	return err
}

// attempt sends the requests that are due, and then the wanted take. It returns early if a batch must be resumed first.
func (consumer *consumer) attempt(ctx context.Context, wanted takeRequest) (_ *lease, err error) {
	defer func() {
		_, isUnavailable := errors.AsType[*UnavailableError](err)
		if consumer.worker != nil && isUnavailable && consumer.connection.last.status != http.StatusTooManyRequests {
			consumer.mustResume = true
		}
	}()
	if consumer.mustResume {
		// The peer learns which transactions the worker has begun, so that no other worker gets them.
		lost, err := consumer.sendResume(ctx, consumer.listClaimed(nil))
		if err != nil {
			return nil, err
		}
		for _, lease := range lost {
			consumer.lose(lease)
		}
		consumer.mustResume = false
	}
	for _, lease := range slices.Clone(consumer.held) {
		switch {
		case lease.isFinished.Load() && wanted.done == nil:
			// A take reports one batch.
			wanted.done = lease
		case lease.isFinished.Load():
			_, err = consumer.exchange(ctx, takeRequest{done: lease})
		case lease.timeToRequest() <= 0:
			err = consumer.extend(ctx, lease)
		}
		if err != nil || consumer.mustResume {
			return nil, err
		}
	}
	if wanted.size == 0 && wanted.done == nil && !consumer.worker.hasSolvedProblem() {
		return nil, nil
	}
	return consumer.exchange(ctx, wanted)
}

func (consumer *consumer) extend(ctx context.Context, lease *lease) error {
	isHeld, err := lease.extend(ctx)
	if isHeld {
		lease.refusals = 0
	} else if err == nil {
		consumer.noteRefusal(lease)
	}
	return err
}

// exchange sends one take, and returns the batch that it has leased, if any.
func (consumer *consumer) exchange(ctx context.Context, what takeRequest) (*lease, error) {
	what.others = consumer.listClaimed(what.done)
	answer, err := consumer.sendTake(ctx, what)
	if err != nil {
		if what.done != nil && what.size > 0 && (ctx.Err() != nil || isFilterConflict(err)) {
			// The peer has probably got the acknowledgement, and will refuse a second one.
			what.done.isReported = true
		}
		return nil, err
	}
	if what.done != nil && answer.Acknowledged {
		what.done.isAccepted = true
		consumer.forget(what.done)
	}
	if what.done != nil && !answer.Acknowledged {
		consumer.noteRefusal(what.done)
	} else if answer.Resume {
		for _, lease := range what.others {
			consumer.noteRefusal(lease)
		}
	}
	if what.size == 0 || len(answer.Events) == 0 {
		return nil, nil
	}
	lease := newLease(consumer.cursorClient, answer)
	consumer.held = append(consumer.held, lease)
	return lease, nil
}

// listClaimed returns the batches that the peer should keep for this consumer, except for one.
func (consumer *consumer) listClaimed(except *lease) []*lease {
	return slices.DeleteFunc(slices.Clone(consumer.held), func(lease *lease) bool { return lease == except || !lease.isClaimed() })
}

func (consumer *consumer) finishAll() {
	for _, lease := range consumer.held {
		lease.finish()
	}
}

// noteRefusal is called when the peer does not know a batch.
func (consumer *consumer) noteRefusal(lease *lease) {
	lease.refusals++
	if consumer.worker != nil && lease.refusals <= resumptionsMax && !lease.isReported {
		consumer.mustResume = true
	} else {
		consumer.lose(lease)
	}
}

// giveUp loses all batches if they could not be resumed, and otherwise perhaps the finished ones.
func (consumer *consumer) giveUp(includesFinished bool) {
	for _, lease := range slices.Clone(consumer.held) {
		if consumer.mustResume || includesFinished && lease.isFinished.Load() {
			consumer.lose(lease)
		}
	}
	consumer.mustResume = false
}

// lose keeps an unfinished batch for one attempt to report it, because a peer may accept results after it has refused an extension.
func (consumer *consumer) lose(lease *lease) {
	lease.reportLoss()
	if lease.isFinished.Load() {
		consumer.forget(lease)
	}
}

func (consumer *consumer) forget(ended *lease) {
	consumer.held = slices.DeleteFunc(consumer.held, func(lease *lease) bool { return lease == ended })
}

func hasPassed(deadline time.Time) bool { return !deadline.IsZero() && !time.Now().Before(deadline) }
