package peer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"time"
)

// bodyWait is how long the peer may take to read a part of a body from its disk. Guess.
const bodyWait = 5 * time.Second

// Transaction is one transaction of the network.
type Transaction struct {
	// ID has 64 hexadecimal digits, and is the same at every peer.
	ID string
	// Register is the label that its publisher gave it.
	Register string
	// Private says that only the members of its register get it.
	Private bool
	// Origin is the SPIFFE URI of the peer that signed it.
	Origin string
	// Published is by the clock of its origin.
	Published time.Time
	// Position is its place in the order of arrival at this peer.
	Position uint64
	// Size is the length of the body in bytes.
	Size int64
	// Late says that it comes after later ones of its origin.
	Late bool
	// Attempt is 1 and the number of earlier attempts that have failed.
	Attempt int
	// Headers are those of its submission, with names in lower case. An erasure cannot remove them.
	Headers Headers

	// index is its place among the events of the leased batch.
	index           int
	delivery        *delivery
	idempotencyHash string
	// submittedMs is by the clock of the submitting application if that is known, because the clocks of two peers may differ.
	submittedMs int64
	// body is nil if the peer left it out because of its size.
	body []byte
	// onces are the calls of Once that have returned it.
	onces []*once
}

// delivery is what the transactions share that the caller gets together.
type delivery struct {
	client *Client
	// address is that of the peer that delivered them.
	address string
	// cursor is application:cursor with the token of an application.
	cursor            string
	duplicateWindowMs int64
	failure           atomic.Pointer[string]
	// isErased says that the peer has answered that one of the bodies is erased.
	isErased atomic.Bool
	// isFetched says that only Ack acknowledges.
	isFetched bool
	// settle takes the result of Ack or Fail. It is nil in Consume, where the handler's return decides.
	settle func(index int, result outcome, reason string)
	// onDatabaseReady is called by ConsumeTx when the database has recorded the transaction.
	onDatabaseReady func()
}

// Ack marks the transaction as processed, whatever happens to the rest of its batch. The first call of Ack or Fail counts.
// It has no effect in a handler of Consume, or in a loop that uses Once. With Fetch and Once, call it after the commit.
func (transaction *Transaction) Ack() {
	run := transaction.delivery
	switch {
	case run == nil || run.settle == nil || len(transaction.onces) > 0 && !run.isFetched:
	case slices.ContainsFunc(transaction.onces, (*once).isOpen):
		run.client.warnRarely("Ack is ignored while the database transaction of Once is open: commit, and then call Ack on all fetched transactions")
	default:
		run.settle(transaction.index, acknowledged, "")
	}
}

// Fail keeps the transaction from counting as processed, so that it comes again. Within Batches, all transactions of the batch
// come again except those whose Ack was called.
func (transaction *Transaction) Fail(reason error) {
	for _, call := range transaction.onces {
		call.fail(transaction)
	}
	transaction.setFailure(reason)
}

func (transaction *Transaction) noteRead() {
	for _, call := range transaction.onces {
		call.noteRead(transaction)
	}
}

func (transaction *Transaction) setFailure(reason error) {
	if text := fmt.Sprint(reason); transaction.delivery != nil {
		transaction.delivery.failure.Store(&text)
		if settle := transaction.delivery.settle; settle != nil {
			settle(transaction.index, failed, text)
		}
	}
}

// Open returns the body as a stream, which fails with io.ErrUnexpectedEOF if it ends early. Close it after use.
// A body that was erased after its delivery returns a RefusedError with the status 410.
func (transaction *Transaction) Open(ctx context.Context) (io.ReadCloser, error) {
	transaction.noteRead()
	if transaction.body != nil {
		return io.NopCloser(bytes.NewReader(transaction.body)), nil
	}
	client := transaction.delivery.client
	reader := &countingReader{connection: client.acquire(), size: transaction.Size, end: func() {}}
	// A handler of Consume may finish its work after Shutdown.
	if transaction.delivery.settle != nil {
		ctx, reader.end = client.calls.begin(ctx)
	}
	connection, patience := reader.connection, time.Duration(0)
	if client.tls != nil {
		patience = failoverPeriod
		if connection.address() != transaction.delivery.address {
			connection.close()
			connection.redirect = transaction.delivery.address
		}
	}
	var refused *RefusedError
	err := connection.retry(ctx, patience, func() (err error) {
		get := request{method: http.MethodGet, path: "/v1/transactions/" + transaction.ID + "/body", wait: bodyWait}
		reader.body, err = connection.send(ctx, get)
		if refused, _ = errors.AsType[*RefusedError](err); refused != nil && refused.Status == http.StatusNotFound {
			// Another peer than the one that delivered the transaction may not have it yet.
			return &UnavailableError{Reason: refused.Reason}
		}
		return err
	})
	if err != nil {
		reader.end()
		connection.close()
		if refused != nil {
			if refused.Status == http.StatusGone {
				transaction.delivery.isErased.Store(true)
			}
			return nil, refused
		}
		return nil, err
	}
	return reader, nil
}

// countingReader compares the length with the transaction's, because a proxy may leave it out of its answer.
type countingReader struct {
	connection     *connection
	body           io.ReadCloser
	received, size int64
	end            func()
	isClosed       atomic.Bool
}

func (reader *countingReader) Read(buffer []byte) (int, error) {
	count, err := reader.body.Read(buffer)
	reader.received += int64(count)
	if (err == io.EOF && reader.received != reader.size) || errors.Is(err, errSilent) {
		err = io.ErrUnexpectedEOF
	}
	return count, err
}

func (reader *countingReader) Close() error {
	if reader.isClosed.Swap(true) {
		return nil
	}
	defer reader.end()
	defer reader.connection.client.release(reader.connection)
	return reader.body.Close()
}

// Body returns the whole body. Large ones are fetched each time: use Open for them.
func (transaction *Transaction) Body(ctx context.Context) ([]byte, error) {
	transaction.noteRead()
	if transaction.body != nil {
		return transaction.body, nil
	}
	stream, err := transaction.Open(ctx)
	if err != nil {
		return nil, err
	}
	defer stream.Close()
	return io.ReadAll(stream)
}

// Gap names transactions that are not delivered at their place. Without an Origin, First and Last are positions at this
// peer, which has removed what was there. With it they are numbers of that origin.
type Gap struct {
	First, Last uint64
	Origin      string
	// Register is the one within which the origin's numbers count; empty: all open registers share them.
	Register string
	// Final says that they will not come any more.
	Final bool
	// Reason says why they were not delivered, and what to do. Empty: retention has removed them, or they are delayed.
	Reason string
}

// Erasure is the order of a private register's owner to erase the bodies of transactions. It may come more than once.
type Erasure struct {
	// ID has 16 hexadecimal digits, and is the same at every peer.
	ID       string
	Register string
	// Signer is the SPIFFE URI of the owner or the operator.
	Signer string
	// Issued is by the clock of its signer.
	Issued time.Time
	Reason string
	// Transactions has their ids, also of those that this cursor has never delivered.
	Transactions []string
}

// MissedError says that transactions were removed before this subscriber read them.
type MissedError struct{ Gap Gap }

func (missed *MissedError) Error() string {
	which := "positions"
	if missed.Gap.Origin != "" {
		which = "numbers of " + missed.Gap.Origin
	}
	if missed.Gap.Reason != "" {
		return fmt.Sprintf("transactions at %s %d to %d were not delivered (%s): set OnMissed to continue without them",
			which, missed.Gap.First, missed.Gap.Last, missed.Gap.Reason)
	}
	return fmt.Sprintf("%s %d to %d were removed before they were read: set OnMissed to continue without them",
		which, missed.Gap.First, missed.Gap.Last)
}

// Batch has transactions that were delivered together. It counts as processed when the next batch is asked for.
type Batch []*Transaction

// Fail keeps the batch from counting as processed, so that its transactions come again. If the database transaction of Once is
// still open, what was written since Once is rolled back.
func (batch Batch) Fail(reason error) {
	byCall := map[*once]Batch{}
	for _, transaction := range batch {
		transaction.setFailure(reason)
		for _, call := range transaction.onces {
			byCall[call] = append(byCall[call], transaction)
		}
	}
	for call, transactions := range byCall {
		if len(transactions) == len(call.fresh) {
			call.failAll()
			continue
		}
		// This is a part of a batch.
		for _, transaction := range transactions {
			call.fail(transaction)
		}
	}
}
