package peer

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

const (
	// pruneRowsMax bounds the rows of one database transaction, so that consumers never wait long for its locks. Guess.
	pruneRowsMax = 500

	listRecords   = "SELECT id FROM sorcha_processed_by WHERE id > $1 AND cursor_name = $2"
	listOldStamps = "SELECT id FROM sorcha_processed_at WHERE id > $1 AND cursor_name = $2 AND processed_ms < $3"
	listOldKeys   = "SELECT key_hash FROM sorcha_processed_keys WHERE key_hash > $1 AND cursor_name = $2 AND published_ms < $3"

	addStamps = "INSERT INTO sorcha_processed_at (id, cursor_name, processed_ms) SELECT id, cursor_name, CAST(%s AS BIGINT) " +
		"FROM sorcha_processed_by WHERE cursor_name = %s AND id BETWEEN %s AND %s ORDER BY id ON CONFLICT DO NOTHING"
	renewStamps = "UPDATE sorcha_processed_at SET processed_ms = %s WHERE cursor_name = %s AND id IN "
	// lockID keeps two cursors that are pruned at the same time from each leaving the id to the other.
	lockID       = "UPDATE sorcha_processed SET id = id WHERE id = %s"
	forgetStamp  = "DELETE FROM sorcha_processed_at WHERE id = %s AND cursor_name = %s"
	forgetOldKey = "DELETE FROM sorcha_processed_keys WHERE key_hash = %s AND cursor_name = %s AND published_ms < %s"
)

// Prune deletes the old records that ConsumeTx and Batch.Once have written for a cursor, and returns the number of their
// transactions. Call it daily. A record stays while the peer has its transaction, and for at least olderThan after the first call
// that sees it.
func (client *Client) Prune(ctx context.Context, database *sql.DB, cursor string, olderThan time.Duration) (int, error) {
	ctx, end := client.calls.begin(ctx)
	defer end()
	var answer taken
	if err := client.callCursor(ctx, http.MethodPost, cursorPath(cursor)+"/take?max=0", &answer); err != nil {
		return 0, err
	}
	if answer.Events == nil {
		return 0, &UnavailableError{Reason: "the answer has no events: check that the address is that of a peer"}
	}
	if least := 2 * time.Duration(answer.DuplicateWindowMs) * time.Millisecond; olderThan < least {
		return 0, fmt.Errorf("the age %v is too short to recognise duplicates: choose at least %v", olderThan, least)
	}
	if err := prepareTables(ctx, database, idsTable, cursorsTable, stampsTable); err != nil {
		return 0, err
	}
	now := time.Now()
	pruner := pruner{
		client: client, database: database, cursor: cmp.Or(answer.Cursor, cursor), nowMs: now.UnixMilli(), cutoffMs: now.Add(-olderThan).UnixMilli(),
	}
	err := pruner.run(ctx)
	return pruner.deleted, err
}

// pruner is one call of Prune.
type pruner struct {
	client          *Client
	database        *sql.DB
	cursor          string
	nowMs, cutoffMs int64
	// keyCutoffMs is earlier than cutoffMs while the peer has old transactions of the cursor.
	keyCutoffMs int64
	deleted     int
}

func (pruner *pruner) run(ctx context.Context) error {
	if err := pruner.changePages(ctx, pruner.stamp, listRecords, pruner.cursor); err != nil {
		return err
	}
	if old, err := pruner.readPage(ctx, listOldStamps, []any{"", pruner.cursor, pruner.cutoffMs}); err != nil || len(old) == 0 {
		return err
	}
	if err := pruner.renewStamps(ctx); err != nil {
		return err
	}
	if err := pruner.changePages(ctx, pruner.deleteIDs, listOldStamps, pruner.cursor, pruner.cutoffMs); err != nil {
		return err
	}
	hasKeys := false
	err := transact(ctx, pruner.database, func(tx *sql.Tx) error {
		hasKeys = keysTable.exists(ctx, tx)
		return nil
	})
	if err != nil || !hasKeys {
		return err
	}
	return pruner.changePages(ctx, pruner.deleteKeys, listOldKeys, pruner.cursor, pruner.keyCutoffMs)
}

func (pruner *pruner) stamp(ctx context.Context, records *recorder, ids []string) (deleted int) {
	records.changesRows(ctx, addStamps, pruner.nowMs, pruner.cursor, ids[0], ids[len(ids)-1])
	return 0
}

// storedPage is a page of the transactions that a peer has.
type storedPage struct {
	Transactions []struct {
		ID              string
		PublishedUnixMs int64
	}
	Next, Head uint64
}

// renewStamps restarts the age of the records whose transactions the peer has. It moves keyCutoffMs back by the age of the oldest.
func (pruner *pruner) renewStamps(ctx context.Context) error {
	connection := pruner.client.acquire()
	defer pruner.client.release(connection)
	pruner.keyCutoffMs = pruner.cutoffMs
	for after := uint64(0); ; {
		var page storedPage
		err := connection.retry(ctx, defaultPatience, func() error {
			path := fmt.Sprintf("/v1/transactions?after=%d&limit=%d", after, pruneRowsMax)
			// A retry starts over, because it may reach another peer, which has other positions.
			after = 0
			return connection.call(ctx, request{method: http.MethodGet, path: path}, &page)
		})
		if err != nil {
			return err
		}
		if page.Transactions == nil {
			return &UnavailableError{Reason: "the answer has no transactions: check that the address is that of a peer"}
		}
		if err := pruner.renewPage(ctx, page); err != nil || page.Next >= page.Head {
			return err
		}
		after = page.Next
	}
}

func (pruner *pruner) renewPage(ctx context.Context, page storedPage) error {
	if len(page.Transactions) == 0 {
		return nil
	}
	parameters := []any{pruner.nowMs, pruner.cursor}
	oldestMs := pruner.nowMs
	for _, transaction := range page.Transactions {
		parameters = append(parameters, transaction.ID)
		oldestMs = min(oldestMs, transaction.PublishedUnixMs)
	}
	statement := renewStamps + "(%s" + strings.Repeat(", %s", len(page.Transactions)-1) + ")"
	return transact(ctx, pruner.database, func(tx *sql.Tx) error {
		records := &recorder{tx: tx, placeholder: commonPlaceholder}
		if records.changesRows(ctx, statement, parameters...) {
			pruner.keyCutoffMs = min(pruner.keyCutoffMs, pruner.cutoffMs-(pruner.nowMs-oldestMs))
		}
		return records.err
	})
}

// deleteIDs locks rows in the order in which consumers do, whatever the collation of the database is.
func (pruner *pruner) deleteIDs(ctx context.Context, records *recorder, ids []string) (deleted int) {
	for _, id := range slices.Sorted(slices.Values(ids)) {
		records.changesRows(ctx, lockID, id)
		if records.changesRows(ctx, forgetStamp, id, pruner.cursor) && records.changesRows(ctx, forgetCursor, id, pruner.cursor) {
			records.changesRows(ctx, forgetID, id, pruner.cursor)
			deleted++
		}
	}
	return deleted
}

func (pruner *pruner) deleteKeys(ctx context.Context, records *recorder, hashes []string) (deleted int) {
	for _, hash := range slices.Sorted(slices.Values(hashes)) {
		records.changesRows(ctx, forgetOldKey, hash, pruner.cursor, pruner.keyCutoffMs)
	}
	return 0
}

// changePages passes each page of a query to change, in a database transaction of its own. $1 is the last value of the previous page.
func (pruner *pruner) changePages(ctx context.Context, change func(context.Context, *recorder, []string) int, query string, parameters ...any) error {
	for last := ""; ; {
		page, err := pruner.readPage(ctx, query, append([]any{last}, parameters...))
		if err != nil || len(page) == 0 {
			return err
		}
		deleted := 0
		err = transact(ctx, pruner.database, func(tx *sql.Tx) error {
			records := &recorder{tx: tx, placeholder: commonPlaceholder}
			deleted = change(ctx, records, page)
			return records.err
		})
		if err != nil {
			return err
		}
		pruner.deleted, last = pruner.deleted+deleted, page[len(page)-1]
	}
}

func (pruner *pruner) readPage(ctx context.Context, query string, parameters []any) ([]string, error) {
	rows, err := pruner.database.QueryContext(ctx, fmt.Sprintf("%s ORDER BY 1 LIMIT %d", query, pruneRowsMax), parameters...)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	var page []string
	for rows.Next() {
		var value string
		if err := rows.Scan(&value); err != nil {
			return nil, err
		}
		page = append(page, value)
	}
	return page, rows.Err()
}
