package peer

import (
	"cmp"
	"log/slog"
	"time"
)

// taken is the peer's answer to a take.
type taken struct {
	Batch, Cursor, Warning string
	Acknowledged           bool
	DuplicateWindowMs      int64
	Events                 []event
	// Resume says that the peer does not know a batch that the worker holds.
	Resume bool
}

// event is a transaction, a gap, an origin-gap, or an erasure.
type event struct {
	Event string

	ID              string
	Register        string
	Private         bool
	Origin          string
	PublishedUnixMs int64
	Position        uint64
	BodyBytes       int64
	Late            bool
	Attempt         int
	IdempotencyHash string
	SubmittedUnixMs int64
	Headers         Headers
	Body            []byte

	From, To uint64

	FromSequence, ToSequence uint64
	Removed                  bool

	Signer, Reason string
	IssuedUnixMs   int64
	Transactions   []string
}

// transactions returns at most count transactions from an index on, up to the next gap or erasure.
func (answer *taken) transactions(run *delivery, from, count int) Batch {
	var batch Batch
	for index := from; index < len(answer.Events) && len(batch) < count && answer.Events[index].isTransaction(); index++ {
		batch = append(batch, answer.Events[index].transaction(run, index))
	}
	return batch
}

func (event *event) isTransaction() bool { return event.Event == "transaction" }

func (event *event) transaction(run *delivery, index int) *Transaction {
	return &Transaction{
		ID: event.ID, Register: event.Register, Origin: event.Origin, Published: time.UnixMilli(event.PublishedUnixMs),
		Position: event.Position, Size: event.BodyBytes, Late: event.Late, Private: event.Private, Attempt: event.Attempt,
		Headers: event.Headers, index: index, delivery: run, idempotencyHash: event.IdempotencyHash, body: event.Body,
		submittedMs: cmp.Or(event.SubmittedUnixMs, event.PublishedUnixMs),
	}
}

func (event *event) gap() Gap {
	if event.Event == "gap" {
		return Gap{First: event.From, Last: event.To, Final: true, Reason: event.Reason}
	}
	return Gap{
		First: event.FromSequence, Last: event.ToSequence, Origin: event.Origin, Register: event.Register, Final: event.Removed,
	}
}

// notify passes a gap or an erasure to its callback.
func (event *event) notify(options SubscribeOptions) error {
	switch gap := event.gap(); {
	case event.Event == "erasure" && options.OnErasure != nil:
		return options.OnErasure(Erasure{
			ID: event.ID, Register: event.Register, Signer: event.Signer, Issued: time.UnixMilli(event.IssuedUnixMs),
			Reason: event.Reason, Transactions: event.Transactions,
		})
	case event.Event == "erasure":
		slog.Warn("an erasure is skipped: set OnErasure in all consumers of the cursor", "erasure", event.ID)
	case options.OnMissed != nil:
		options.OnMissed(gap)
	case gap.Final:
		return &MissedError{Gap: gap}
	default:
		slog.Warn("transactions are delayed, and perhaps lost", "origin", gap.Origin, "first", gap.First, "last", gap.Last)
	}
	return nil
}

// logFailure hides the reason if it may quote a private body, because an erasure does not reach the log.
func logFailure(cursor string, batch Batch, reason string) {
	for _, transaction := range batch {
		if transaction.Private {
			reason = "(private)"
		}
	}
	slog.Warn("transactions have failed, and come again", "cursor", cursor, "count", len(batch), "reason", reason)
}
