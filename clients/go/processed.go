package peer

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
)

const (
	addID            = "INSERT INTO sorcha_processed (id) VALUES (%s) ON CONFLICT DO NOTHING"
	addFirstCursor   = "INSERT INTO sorcha_processed_by (id, cursor_name) VALUES (%s, %s) ON CONFLICT DO NOTHING"
	findCursor       = "UPDATE sorcha_processed_by SET id = id WHERE id = %s AND cursor_name IN (%s, %s)"
	addFurtherCursor = "INSERT INTO sorcha_processed_by (id, cursor_name) " +
		"SELECT id, %s FROM sorcha_processed_by WHERE id = %s ON CONFLICT DO NOTHING"
	// addKey changes no row for a duplicate, and one for a new key or for its reuse after the peer has forgotten it.
	addKey = "INSERT INTO sorcha_processed_keys (key_hash, cursor_name, published_ms) VALUES (%s, %s, %s) " +
		"ON CONFLICT (key_hash, cursor_name) DO UPDATE SET published_ms = excluded.published_ms " +
		"WHERE abs(excluded.published_ms - sorcha_processed_keys.published_ms) >= %s"

	forgetKey = "DELETE FROM sorcha_processed_keys WHERE key_hash = %s AND cursor_name = %s AND published_ms = %s"
	forgetID  = "DELETE FROM sorcha_processed WHERE id = %s AND NOT EXISTS " +
		"(SELECT 1 FROM sorcha_processed_by WHERE id = sorcha_processed.id AND cursor_name <> %s)"
	forgetCursor = "DELETE FROM sorcha_processed_by WHERE id = %s AND cursor_name = %s"

	// onceSavepoint lies before the records of a batch.
	onceSavepoint = "SAVEPOINT sorcha_once"
)

// Once returns the transactions that their cursor has not processed with this database before, without the duplicates that a
// failover can cause. It records them within tx: store your own results with it, too, and commit. The placeholder is that of the
// driver, such as "?" or "$1".
//
// If you do not process all of the result, call Fail on the first that you leave out before you commit, or roll tx back.
func (batch Batch) Once(ctx context.Context, tx *sql.Tx, placeholder string) (Batch, error) {
	if err := ensureTables(ctx, tx, listTables(batch)...); err != nil {
		return nil, err
	}
	records := recorder{tx: tx, placeholder: placeholder}
	for _, transaction := range sortByID(batch) {
		if transaction.delivery != nil && transaction.delivery.client.withdrawals.remove(transaction) {
			if err := records.forget(ctx, transaction); err != nil {
				return nil, err
			}
		}
	}
	if _, err := tx.ExecContext(ctx, onceSavepoint); err != nil {
		return nil, err
	}
	fresh, err := records.record(ctx, batch)
	if err != nil {
		return nil, err
	}
	followOnce(ctx, records, fresh)
	return fresh, nil
}

// listTables returns the tables in which these transactions are recorded.
func listTables(batch Batch) []table {
	if slices.ContainsFunc(batch, func(each *Transaction) bool { return each.idempotencyHash != "" }) {
		return []table{idsTable, cursorsTable, keysTable}
	}
	return []table{idsTable, cursorsTable}
}

func sortByID(batch Batch) Batch {
	return slices.SortedStableFunc(slices.Values(batch), func(one, other *Transaction) int { return cmp.Compare(one.ID, other.ID) })
}

// recorder runs statements until one fails, and keeps its error.
type recorder struct {
	tx          *sql.Tx
	placeholder string
	err         error
}

// record returns the transactions that had no record, in their order. All workers write ids and then keys in ascending order, so
// that they cannot deadlock when their peers deliver in different orders.
func (records recorder) record(ctx context.Context, batch Batch) (Batch, error) {
	isNew, withoutCursor := map[*Transaction]bool{}, 0
	// A batch that the program has put together may have a transaction twice.
	batch = slices.DeleteFunc(slices.Clone(batch), func(each *Transaction) bool {
		isRepeated := isNew[each]
		isNew[each] = true
		return isRepeated
	})
	for _, transaction := range sortByID(batch) {
		isAdded, hasCursor := records.recordID(ctx, transaction.ID, cmp.Or(transaction.delivery, &delivery{}).cursor)
		isNew[transaction] = isAdded
		if !hasCursor {
			withoutCursor++
		}
	}
	byKey := func(one, other *Transaction) int { return cmp.Compare(one.idempotencyHash, other.idempotencyHash) }
	for _, transaction := range slices.SortedStableFunc(slices.Values(batch), byKey) {
		if hash, run := transaction.idempotencyHash, transaction.delivery; isNew[transaction] && hash != "" {
			isNew[transaction] = records.changesRows(ctx, addKey, hash, run.cursor, transaction.submittedMs, run.duplicateWindowMs)
		}
	}
	if records.err != nil {
		return nil, records.err
	}
	if withoutCursor > 0 {
		slog.Warn(fmt.Sprintf("once skips %d transactions that sorcha_processed lists without a cursor: "+
			"if another application processed them, assign them to its cursor as clients/README.md shows", withoutCursor))
	}
	var fresh Batch
	for _, transaction := range batch {
		if isNew[transaction] {
			fresh = append(fresh, transaction)
		}
	}
	return fresh, nil
}

// recordID tries twice, because Prune may delete the record of another cursor between two statements.
func (records *recorder) recordID(ctx context.Context, id, cursor string) (isNew, hasCursor bool) {
	// The cursor's name without an application, from before the peer named one.
	shortCursor := cursor[strings.LastIndex(cursor, ":")+1:]
	for range 2 {
		switch {
		case records.changesRows(ctx, addID, id):
			return records.changesRows(ctx, addFirstCursor, id, cursor), true
		case records.changesRows(ctx, findCursor, id, cursor, shortCursor):
			return false, true
		case records.changesRows(ctx, addFurtherCursor, cursor, id):
			return true, true
		}
	}
	return false, false
}

// restore records a transaction again after forget. It works on a copy, so that an error does not stop later calls.
func (records recorder) restore(ctx context.Context, transaction *Transaction) error {
	run := transaction.delivery
	records.changesRows(ctx, addID, transaction.ID)
	records.changesRows(ctx, addFirstCursor, transaction.ID, run.cursor)
	if hash := transaction.idempotencyHash; hash != "" {
		records.changesRows(ctx, addKey, hash, run.cursor, transaction.submittedMs, run.duplicateWindowMs)
	}
	return records.err
}

// forget deletes the record of a transaction. It works on a copy, too.
func (records recorder) forget(ctx context.Context, transaction *Transaction) error {
	cursor := transaction.delivery.cursor
	if hash := transaction.idempotencyHash; hash != "" {
		records.changesRows(ctx, forgetKey, hash, cursor, transaction.submittedMs)
	}
	records.changesRows(ctx, forgetID, transaction.ID, cursor)
	records.changesRows(ctx, forgetCursor, transaction.ID, cursor)
	return records.err
}

func (records *recorder) changesRows(ctx context.Context, statement string, parameters ...any) bool {
	if records.err != nil {
		return false
	}
	placeholders := make([]any, len(parameters))
	for index := range placeholders {
		placeholders[index] = records.placeholder
		if records.placeholder != "?" {
			placeholders[index] = strings.TrimSuffix(records.placeholder, "1") + strconv.Itoa(index+1)
		}
	}
	var result sql.Result
	if result, records.err = records.tx.ExecContext(ctx, fmt.Sprintf(statement, placeholders...), parameters...); records.err != nil {
		return false
	}
	var changed int64
	if changed, records.err = result.RowsAffected(); records.err == nil && changed < 0 {
		records.err = fmt.Errorf("once needs a database driver that counts changed rows, and this one reports %d", changed)
	}
	return changed > 0
}
