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
// only then acknowledges. A failure rolls back. While the database is away, transactions wait, and no attempt is counted.
func (client *Client) ConsumeTx(ctx context.Context, cursor string, database *sql.DB, handler TxHandler, options ConsumeOptions) error {
	if handler == nil {
		return errNoHandler
	}
	if database == nil {
		return errNoDatabase
	}
	runner := &txRunner{database: database, handler: handler}
	return client.Consume(ctx, cursor, runner.handle, options)
}

// txRunner calls a handler within database transactions.
type txRunner struct {
	database *sql.DB
	handler  TxHandler
	// preparedTables counts the tables of listTables that are known to exist.
	preparedTables atomic.Int32
}

func (runner *txRunner) handle(ctx context.Context, transaction *Transaction) error {
	tables := listTables(Batch{transaction})
	if runner.preparedTables.Load() < int32(len(tables)) {
		if err := prepareTables(ctx, runner.database, tables...); err != nil {
			return postponedError{err}
		}
		runner.preparedTables.Store(int32(len(tables)))
	}
	hasBegun := false
	err := transact(ctx, runner.database, func(tx *sql.Tx) error {
		fresh, err := recorder{tx: tx, placeholder: commonPlaceholder}.record(ctx, Batch{transaction})
		if err != nil {
			return err
		}
		if transaction.delivery.onDatabaseReady(); len(fresh) == 0 {
			return nil
		}
		hasBegun = true
		return runner.handler.call(ctx, transaction, tx)
	})
	if err != nil && !hasBegun {
		return postponedError{err}
	}
	return err
}

// call returns nil if the work of the handler can be committed.
func (handler TxHandler) call(ctx context.Context, transaction *Transaction, tx *sql.Tx) error {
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
