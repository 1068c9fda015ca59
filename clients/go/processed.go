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

// The tables that record which cursor has processed which transaction are the same in all client libraries;
// clients/README.md describes them.
const (
	createIDs     = "CREATE TABLE IF NOT EXISTS sorcha_processed (id CHAR(64) PRIMARY KEY)"
	createCursors = "CREATE TABLE IF NOT EXISTS sorcha_processed_by (id CHAR(64), cursor_name TEXT, PRIMARY KEY (id, cursor_name))"
	createKeys    = "CREATE TABLE IF NOT EXISTS sorcha_processed_keys " +
		"(key_hash TEXT, cursor_name TEXT, published_ms BIGINT NOT NULL, PRIMARY KEY (key_hash, cursor_name))"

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
	tables := []string{createIDs, createCursors}
	if slices.ContainsFunc(batch, func(each *Transaction) bool { return each.idempotencyHash != "" }) {
		tables = append(tables, createKeys)
	}
	for _, table := range tables {
		if err := createTable(ctx, tx, table); err != nil {
			return nil, err
		}
	}
	records := recorder{tx: tx, placeholder: placeholder}
	for _, transaction := range batch {
		if transaction.delivery != nil && transaction.delivery.client.withdrawals.remove(transaction) {
			if err := records.forget(ctx, transaction); err != nil {
				return nil, err
			}
		}
	}
	if _, err := tx.ExecContext(ctx, onceSavepoint); err != nil {
		return nil, err
	}
	var fresh Batch
	withoutCursor := 0
	for _, transaction := range batch {
		run := cmp.Or(transaction.delivery, &delivery{})
		id, cursor, hash, isNew := transaction.ID, run.cursor, transaction.idempotencyHash, false
		// The cursor's name without an application, from before the peer named one.
		shortCursor := cursor[strings.LastIndex(cursor, ":")+1:]
		switch {
		case records.changesRows(ctx, addID, id):
			records.changesRows(ctx, addFirstCursor, id, cursor)
			isNew = true
		case records.changesRows(ctx, findCursor, id, cursor, shortCursor):
		case records.changesRows(ctx, addFurtherCursor, cursor, id):
			isNew = true
		default:
			withoutCursor++
		}
		if isNew && (hash == "" || records.changesRows(ctx, addKey, hash, cursor, transaction.Published.UnixMilli(), run.duplicateWindowMs)) {
			fresh = append(fresh, transaction)
		}
		if records.err != nil {
			return nil, records.err
		}
	}
	if withoutCursor > 0 {
		slog.Warn(fmt.Sprintf("once skips %d transactions that sorcha_processed lists without a cursor: "+
			"if another application processed them, assign them to its cursor as clients/README.md shows", withoutCursor))
	}
	followOnce(ctx, records, fresh)
	return fresh, nil
}

// createTable tries twice, because in PostgreSQL the statement fails if another worker creates the table at the same time.
func createTable(ctx context.Context, tx *sql.Tx, create string) error {
	run := func(statement string) error {
		_, err := tx.ExecContext(ctx, statement)
		return err
	}
	if err := run("SAVEPOINT sorcha"); err != nil {
		return err
	}
	if first := run(create); first != nil && (run("ROLLBACK TO SAVEPOINT sorcha") != nil || run(create) != nil) {
		return first
	}
	return run("RELEASE SAVEPOINT sorcha")
}

// recorder runs statements until one fails, and keeps its error.
type recorder struct {
	tx          *sql.Tx
	placeholder string
	err         error
}

// restore records a transaction again after forget. It works on a copy, so that an error does not stop later calls.
func (records recorder) restore(ctx context.Context, transaction *Transaction) error {
	run := transaction.delivery
	records.changesRows(ctx, addID, transaction.ID)
	records.changesRows(ctx, addFirstCursor, transaction.ID, run.cursor)
	if hash := transaction.idempotencyHash; hash != "" {
		records.changesRows(ctx, addKey, hash, run.cursor, transaction.Published.UnixMilli(), run.duplicateWindowMs)
	}
	return records.err
}

// forget deletes the record of a transaction. It works on a copy, too.
func (records recorder) forget(ctx context.Context, transaction *Transaction) error {
	cursor := transaction.delivery.cursor
	if hash := transaction.idempotencyHash; hash != "" {
		records.changesRows(ctx, forgetKey, hash, cursor, transaction.Published.UnixMilli())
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
