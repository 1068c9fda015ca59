package peer

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"sync"
)

// withdrawalsMax is how many withdrawn records a client remembers: as many transactions as four cursors retry at a time.
const withdrawalsMax = 16_000

// once keeps the records of one call of Once in step with what the program has really processed. clients/README.md says what
// counts as processed after a failure. Its statements fail if the database transaction has ended, which withdrawals makes up for.
type once struct {
	// ctx does not end with the caller's, because a timeout is a common reason to fail.
	ctx      context.Context
	records  recorder
	fresh    Batch
	mutex    sync.Mutex
	progress map[string]*progress
}

type progress struct{ isRecorded, isRead, hasFailed bool }

// followOnce makes the transactions report to a new once when they are read or fail.
func followOnce(ctx context.Context, records recorder, fresh Batch) {
	call := &once{ctx: context.WithoutCancel(ctx), records: records, fresh: slices.Clone(fresh), progress: map[string]*progress{}}
	for _, transaction := range fresh {
		call.progress[transaction.ID] = &progress{isRecorded: true}
		if transaction.delivery != nil {
			transaction.onces = append(transaction.onces, call)
		}
	}
}

// isOpen says that the database transaction can still be rolled back.
func (call *once) isOpen() bool {
	_, err := call.records.tx.ExecContext(call.ctx, "SELECT 1")
	return !errors.Is(err, sql.ErrTxDone)
}

func (call *once) noteRead(transaction *Transaction) {
	call.mutex.Lock()
	defer call.mutex.Unlock()
	state := call.progress[transaction.ID]
	state.isRead = true
	if !state.isRecorded && !state.hasFailed && call.records.restore(call.ctx, transaction) == nil {
		state.isRecorded = true
		transaction.delivery.client.withdrawals.remove(transaction)
	}
}

// fail withdraws the record of a transaction, and those of the later ones that are not begun: the program may stop here, and commit.
func (call *once) fail(failed *Transaction) {
	call.mutex.Lock()
	defer call.mutex.Unlock()
	call.progress[failed.ID].hasFailed = true
	first := slices.IndexFunc(call.fresh, func(each *Transaction) bool { return each.ID == failed.ID })
	for _, transaction := range call.fresh[first:] {
		if state := call.progress[transaction.ID]; state.isRecorded && (state.hasFailed || !state.isRead) && transaction.delivery != nil {
			state.isRecorded = false
			transaction.delivery.client.withdrawals.add(transaction)
			_ = call.records.forget(call.ctx, transaction)
		}
	}
}

// failAll takes back the records together with the work. If the database transaction has ended, both are kept or gone already.
func (call *once) failAll() {
	call.mutex.Lock()
	defer call.mutex.Unlock()
	_, _ = call.records.tx.ExecContext(call.ctx, "ROLLBACK TO "+onceSavepoint)
	for _, state := range call.progress {
		state.isRecorded, state.hasFailed = false, state.hasFailed || state.isRead
	}
}

// withdrawals has the attempts whose records may be committed although they have failed, as when Fail is called after Commit.
type withdrawals struct {
	mutex    sync.Mutex
	attempts map[[2]string]int
}

func (all *withdrawals) add(transaction *Transaction) {
	all.mutex.Lock()
	defer all.mutex.Unlock()
	if all.attempts == nil || len(all.attempts) >= withdrawalsMax {
		all.attempts = map[[2]string]int{}
	}
	all.attempts[[2]string{transaction.delivery.cursor, transaction.ID}] = transaction.Attempt
}

// remove returns whether the attempt just before this one was withdrawn. After a further one, the record may be another worker's.
func (all *withdrawals) remove(transaction *Transaction) bool {
	all.mutex.Lock()
	defer all.mutex.Unlock()
	key := [2]string{transaction.delivery.cursor, transaction.ID}
	attempt, isWithdrawn := all.attempts[key]
	delete(all.attempts, key)
	return isWithdrawn && transaction.Attempt == attempt+1
}
