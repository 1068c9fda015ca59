package peer

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
)

// commonPlaceholder is understood by both SQLite and PostgreSQL.
const commonPlaceholder = "$1"

// findForeignTable gives a row in PostgreSQL if a table lies later in the search path, and the role may create its own.
// Such a table may be another tenant's. In SQLite the statement fails.
const findForeignTable = "SELECT 1 FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace " +
	"WHERE pg_class.oid = to_regclass('%s') AND nspname <> current_schema() AND has_schema_privilege(current_schema(), 'CREATE')"

var errNoDatabase = errors.New("the database is nil: give the result of sql.Open")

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
	if _, err := tryStatement(ctx, tx, fmt.Sprintf("INSERT INTO %[1]s SELECT * FROM %[1]s WHERE 1 = 0", table.name)); err != nil {
		return false
	}
	foreign, _ := tryStatement(ctx, tx, fmt.Sprintf(findForeignTable, table.name))
	return foreign <= 0
}

// ensureTables needs the right to create tables only if one is missing.
func ensureTables(ctx context.Context, tx *sql.Tx, tables ...table) error {
	for _, table := range tables {
		if table.exists(ctx, tx) {
			continue
		}
		// In PostgreSQL the statement fails if another worker creates the table at the same time.
		_, err := tryStatement(ctx, tx, fmt.Sprintf("CREATE TABLE IF NOT EXISTS %s (%s)", table.name, table.columns))
		if err != nil && !table.exists(ctx, tx) {
			return err
		}
	}
	return nil
}

// prepareTables is ensureTables in a database transaction of its own.
func prepareTables(ctx context.Context, database *sql.DB, tables ...table) error {
	hasBegun := false
	err := transact(ctx, database, func(tx *sql.Tx) error {
		hasBegun = true
		return ensureTables(ctx, tx, tables...)
	})
	switch {
	case err == nil || errors.Is(err, errNoDatabase):
		return err
	case !hasBegun:
		return fmt.Errorf("the database cannot be reached, or begins no transaction: %w", err)
	}
	return fmt.Errorf("the tables that record processed transactions cannot be used or created (clients/README.md describes them): %w", err)
}

// tryStatement returns the number of rows, and leaves the database transaction usable if the statement fails.
func tryStatement(ctx context.Context, tx *sql.Tx, statement string) (rows int64, err error) {
	if _, err := tx.ExecContext(ctx, "SAVEPOINT sorcha"); err != nil {
		return 0, err
	}
	result, failure := tx.ExecContext(ctx, statement)
	if failure == nil {
		rows, _ = result.RowsAffected()
	} else {
		_, _ = tx.ExecContext(ctx, "ROLLBACK TO SAVEPOINT sorcha")
	}
	_, err = tx.ExecContext(ctx, "RELEASE SAVEPOINT sorcha")
	return rows, cmp.Or(failure, err)
}

// transact commits the work, or rolls it back after an error or a panic.
func transact(ctx context.Context, database *sql.DB, work func(*sql.Tx) error) error {
	if database == nil {
		return errNoDatabase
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
