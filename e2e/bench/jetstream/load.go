// The messages of a run: when each is due and at which server, and when it was acknowledged and delivered.

package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"math"
	"math/rand/v2"
	"slices"
	"sort"
	"sync/atomic"
	"time"
)

const (
	// unansweredMax bounds the messages in flight of one publisher: the default of nats.go, and below the peer's limits.
	unansweredMax = 4000
	// never is the latency of what has not happened.
	never = math.MaxInt32
	// numberBytes is the length of the message's number, with which each body begins.
	numberBytes = 4
)

// shape describes the servers and the messages of a run.
type shape struct {
	// Every server has a consumer, and the first servers have a publisher each.
	servers, publishers int
	bodyBytes           int
	// retention is the setting retention.age of peers; empty: they keep everything.
	retention string
}

// outcome is what a publisher has learnt about a message.
type outcome uint32

const (
	// unanswered includes messages that could not be sent.
	unanswered outcome = iota
	// acknowledged: a majority of the servers has stored the message.
	acknowledged
	// unconfirmed: the peer has stored the message, and does not say that a majority has.
	unconfirmed
	// refused: the server says that it has not stored the message.
	refused
	// failed: the call has ended without a clear refusal.
	failed
)

// sendFunc publishes the messages with these numbers, and does not wait for the answers.
type sendFunc func(numbers []int) error

type message struct {
	dueMs  int32
	server uint8
	// answer holds an outcome.
	answer atomic.Uint32
	// consumers has a bit for each consumer that has the message, so that duplicates do not count.
	consumers atomic.Uint32
	// Latencies count from when the message was due, so that a publisher that is held back shows in them.
	deliveredUs, acknowledgedUs atomic.Int32
}

func (message *message) due() time.Duration { return time.Duration(message.dueMs) * time.Millisecond }

func (message *message) outcome() outcome { return outcome(message.answer.Load()) }

// isOwed says that a server has accepted the message, and a consumer lacks it.
func (message *message) isOwed() bool {
	outcome := message.outcome()
	return (outcome == acknowledged || outcome == unconfirmed) && message.deliveredUs.Load() == never
}

// load is shared by all publishers and consumers of a run.
type load struct {
	shape
	messages []message
	// noise is what bodies are cut from. Neither system can compress it.
	noise []byte
	// began is set by start. Goroutines of the connections exist before that.
	began atomic.Pointer[time.Time]
	// stopsAt is when publishers give up the messages that a server has held back; 0: never.
	stopsAt time.Duration

	// inFlight counts the messages of each publisher that wait for an answer.
	inFlight            []atomic.Int32
	delivered, answered atomic.Int64
}

// newLoad draws Poisson arrivals, each at a random publisher. They are rounded to milliseconds, the resolution of Go's timers.
func newLoad(shape shape, seed uint64, rate int, length time.Duration) *load {
	var key [32]byte
	binary.LittleEndian.PutUint64(key[:], seed)
	source := rand.NewChaCha8(key)
	random := rand.New(source)
	load := &load{
		shape: shape, noise: make([]byte, 4<<20), inFlight: make([]atomic.Int32, shape.publishers),
		messages: make([]message, 0, int(1.01*float64(rate)*length.Seconds())),
	}
	_, _ = source.Read(load.noise) // never fails
	for at := 0.0; at < length.Seconds(); at += random.ExpFloat64() / float64(rate) {
		load.messages = append(load.messages, message{dueMs: int32(at * 1000), server: uint8(random.IntN(shape.publishers))})
		message := &load.messages[len(load.messages)-1]
		message.deliveredUs.Store(never)
		message.acknowledgedUs.Store(never)
	}
	return load
}

func (load *load) start() { load.began.Store(new(time.Now())) }

func (load *load) elapsed() time.Duration { return time.Since(*load.began.Load()) }

// countDueBefore is also the number of the first message that is due at that time or later.
func (load *load) countDueBefore(at time.Duration) int {
	return sort.Search(len(load.messages), func(number int) bool { return load.messages[number].due() >= at })
}

// appendBody appends the body of a message, which begins with its number.
func (load *load) appendBody(to []byte, number int) []byte {
	return append(binary.LittleEndian.AppendUint32(to, uint32(number)), load.cutNoise(number)...)
}

// cutNoise returns what follows the number in the body of a message.
func (load *load) cutNoise(number int) []byte {
	from := number * load.bodyBytes % (len(load.noise) - load.bodyBytes)
	return load.noise[from+numberBytes : from+load.bodyBytes]
}

// publish sends the messages of one server when they are due, without waiting for answers (open loop).
func (load *load) publish(ctx context.Context, server int, send sendFunc) error {
	var batch []int
	for next := 0; next < len(load.messages) && ctx.Err() == nil; {
		now, room := load.elapsed(), unansweredMax-int(load.inFlight[server].Load())
		if load.stopsAt > 0 && now > load.stopsAt {
			break
		}
		for batch = batch[:0]; next < len(load.messages); next++ {
			if message := &load.messages[next]; int(message.server) == server {
				if message.due() > now || len(batch) == room {
					break
				}
				batch = append(batch, next)
			}
		}
		if len(batch) > 0 {
			load.inFlight[server].Add(int32(len(batch)))
			if err := send(batch); err != nil {
				return err
			}
		} else if next < len(load.messages) {
			time.Sleep(load.messages[next].due() - now)
			if room == 0 {
				time.Sleep(time.Millisecond)
			}
		}
	}
	return nil
}

// recordAnswer notes the first answer to a message.
func (load *load) recordAnswer(number int, outcome outcome) {
	message := &load.messages[number]
	if !message.answer.CompareAndSwap(uint32(unanswered), uint32(outcome)) {
		return
	}
	if outcome == acknowledged {
		message.acknowledgedUs.Store(load.latencyUs(message))
	}
	load.inFlight[message.server].Add(-1)
	load.answered.Add(1)
}

// recordDelivery notes that the consumer at a server has got a body. One that was not published so does not count.
func (load *load) recordDelivery(server int, body []byte) {
	if len(body) != load.bodyBytes {
		return
	}
	number := int(binary.LittleEndian.Uint32(body))
	if number >= len(load.messages) || !bytes.Equal(body[numberBytes:], load.cutNoise(number)) {
		return
	}
	message := &load.messages[number]
	bit, all := uint32(1)<<server, uint32(1)<<load.servers-1
	if before := message.consumers.Or(bit); before == all&^bit {
		message.deliveredUs.Store(load.latencyUs(message))
		load.delivered.Add(1)
	}
}

func (load *load) latencyUs(message *message) int32 {
	return int32(min((load.elapsed() - message.due()).Microseconds(), never))
}

// isSettled says that nothing more is to be expected.
func (load *load) isSettled() bool {
	if int(load.answered.Load()) < len(load.messages) {
		return false
	}
	for number := len(load.messages) - 1; number >= 0; number-- {
		if load.messages[number].isOwed() {
			return false
		}
	}
	return true
}

// awaitSettled gives up at the deadline, which counts from the start of the load.
func (load *load) awaitSettled(ctx context.Context, deadline time.Duration) {
	for ctx.Err() == nil && load.elapsed() < deadline && !load.isSettled() {
		sleep(ctx, 20*time.Millisecond)
	}
}

// evaluate returns latencies and losses of the messages that were due in a span of time.
func (load *load) evaluate(from, to time.Duration) result {
	var result result
	var delivered, answers, accepted []int32
	for number := load.countDueBefore(from); number < len(load.messages) && load.messages[number].due() < to; number++ {
		deliveredUs, acknowledgedUs := load.messages[number].deliveredUs.Load(), load.messages[number].acknowledgedUs.Load()
		delivered, answers = append(delivered, deliveredUs), append(answers, acknowledgedUs)
		if deliveredUs == never || acknowledgedUs == never {
			result.Missing++
		}
		if acknowledgedUs != never {
			accepted = append(accepted, deliveredUs)
		} else if load.messages[number].outcome() != unanswered {
			result.Refused++
		}
	}
	slices.Sort(delivered)
	slices.Sort(answers)
	slices.Sort(accepted)
	result.P50Ms, result.P99Ms = quantileMs(delivered, 0.5), quantileMs(delivered, 0.99)
	result.AcknowledgedP99Ms, result.AcceptedP99Ms = quantileMs(answers, 0.99), quantileMs(accepted, 0.99)
	return result
}

func quantileMs(sortedUs []int32, share float64) figure {
	if rank := int(math.Ceil(share * float64(len(sortedUs)))); rank > 0 && sortedUs[rank-1] != never {
		return figure(sortedUs[rank-1]) / 1000
	}
	return figure(math.Inf(1))
}
