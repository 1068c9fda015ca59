package peer

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync/atomic"
)

// TxHandler is a Handler that stores its results with tx. It must neither commit nor roll back.
type TxHandler func(ctx context.Context, transaction *Transaction, tx *sql.Tx) error

// ConsumeTx is like Consume, and processes each transaction once with a SQLite or PostgreSQL database. For each, it begins a
// database transaction, records the id as Batch.Once does, calls the handler unless the id was recorded before, commits, and
// only then acknowledges. A failure rolls back. The database must answer when ConsumeTx starts.
func (client *Client) ConsumeTx(ctx context.Context, cursor string, database *sql.DB, handler TxHandler, options ConsumeOptions) error {
	if handler == nil {
		return errNoHandler
	}
	ctx, end := client.calls.begin(ctx)
	defer end()
	if err := prepareTables(ctx, database, idsTable, cursorsTable); err != nil {
		return ignoreCancellation(ctx, err)
	}
	var hasKeysTable atomic.Bool
	return client.Consume(ctx, cursor, func(ctx context.Context, transaction *Transaction) error {
		if transaction.idempotencyHash != "" && !hasKeysTable.Load() {
			if err := prepareTables(ctx, database, keysTable); err != nil {
				return err
			}
			hasKeysTable.Store(true)
		}
		return transact(ctx, database, func(tx *sql.Tx) error { return handler.callOnce(ctx, transaction, tx) })
	}, options)
}

func (handler TxHandler) callOnce(ctx context.Context, transaction *Transaction, tx *sql.Tx) error {
	fresh, err := recorder{tx: tx, placeholder: commonPlaceholder}.record(ctx, Batch{transaction})
	if err != nil || len(fresh) == 0 {
		return err
	}
	if err := handler(ctx, transaction, tx); err != nil {
		return err
	}
	if reason := transaction.delivery.failure.Load(); reason != nil {
		return errors.New(*reason)
	}
	// After an error, PostgreSQL turns COMMIT into ROLLBACK, and a driver need not report that.
	if _, err := tx.ExecContext(ctx, "SELECT 1"); err != nil {
		return fmt.Errorf("the handler has ignored an error of the database, or has ended the database transaction: %w", err)
	}
	return nil
}
