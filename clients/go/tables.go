package peer

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
)

// commonPlaceholder is understood by both SQLite and PostgreSQL.
const commonPlaceholder = "$1"

type table struct{ name, columns string }

// The tables that record which cursor has processed which transaction are the same in all client libraries;
// clients/README.md describes them.
var (
	idsTable     = table{"sorcha_processed", "id CHAR(64) PRIMARY KEY"}
	cursorsTable = table{"sorcha_processed_by", "id CHAR(64), cursor_name TEXT, PRIMARY KEY (id, cursor_name)"}
	keysTable    = table{"sorcha_processed_keys", "key_hash TEXT, cursor_name TEXT, published_ms BIGINT NOT NULL, PRIMARY KEY (key_hash, cursor_name)"}
	stampsTable  = table{"sorcha_processed_at", "id TEXT NOT NULL, cursor_name TEXT NOT NULL, processed_ms BIGINT NOT NULL, PRIMARY KEY (id, cursor_name)"}
)

// exists asks with a write that changes nothing. After a read, SQLite would refuse to wait for another writer.
func (table table) exists(ctx context.Context, tx *sql.Tx) bool {
	return tryStatement(ctx, tx, fmt.Sprintf("INSERT INTO %[1]s SELECT * FROM %[1]s WHERE 1 = 0", table.name)) == nil
}

// ensureTables needs the right to create tables only if one is missing.
func ensureTables(ctx context.Context, tx *sql.Tx, tables ...table) error {
	for _, table := range tables {
		if table.exists(ctx, tx) {
			continue
		}
		// In PostgreSQL the statement fails if another worker creates the table at the same time.
		err := tryStatement(ctx, tx, fmt.Sprintf("CREATE TABLE IF NOT EXISTS %s (%s)", table.name, table.columns))
		if err != nil && !table.exists(ctx, tx) {
			return err
		}
	}
	return nil
}

// prepareTables is ensureTables in a database transaction of its own.
func prepareTables(ctx context.Context, database *sql.DB, tables ...table) error {
	if err := transact(ctx, database, func(tx *sql.Tx) error { return ensureTables(ctx, tx, tables...) }); err != nil {
		return fmt.Errorf("the tables that record processed transactions cannot be used or created (clients/README.md describes them): %w", err)
	}
	return nil
}

// tryStatement leaves the database transaction usable if the statement fails.
func tryStatement(ctx context.Context, tx *sql.Tx, statement string) error {
	if _, err := tx.ExecContext(ctx, "SAVEPOINT sorcha"); err != nil {
		return err
	}
	_, failure := tx.ExecContext(ctx, statement)
	if failure != nil {
		_, _ = tx.ExecContext(ctx, "ROLLBACK TO SAVEPOINT sorcha")
	}
	if _, err := tx.ExecContext(ctx, "RELEASE SAVEPOINT sorcha"); failure == nil {
		return err
	}
	return failure
}

// transact commits the work, or rolls it back after an error or a panic.
func transact(ctx context.Context, database *sql.DB, work func(*sql.Tx) error) error {
	if database == nil {
		return errors.New("the database is nil: give the result of sql.Open")
	}
	tx, err := database.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := work(tx); err != nil {
		return err
	}
	return tx.Commit()
}
