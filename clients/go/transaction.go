package peer

import (
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"io"
	"net/http"
	"time"
)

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

	client *Client
	// body is nil if the peer left it out because of its size.
	body []byte
}

// Open returns the body as a stream. Close it after use.
func (transaction *Transaction) Open(ctx context.Context) (io.ReadCloser, error) {
	if transaction.body != nil {
		return io.NopCloser(bytes.NewReader(transaction.body)), nil
	}
	answer, err := transaction.client.send(ctx, http.MethodGet, "/v1/transactions/"+transaction.ID+"/body", nil, nil)
	if err != nil {
		return nil, err
	}
	return answer.Body, nil
}

// Body returns the whole body. Large ones are fetched each time: use Open for them.
func (transaction *Transaction) Body(ctx context.Context) ([]byte, error) {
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
}

// MissedError says that transactions were removed before this subscriber read them.
type MissedError struct{ Gap Gap }

func (missed *MissedError) Error() string {
	which := "positions"
	if missed.Gap.Origin != "" {
		which = "numbers of " + missed.Gap.Origin
	}
	return fmt.Sprintf("%s %d to %d were removed before they were read: set OnMissed to continue without them",
		which, missed.Gap.First, missed.Gap.Last)
}

// Batch has transactions that were delivered together. It counts as processed when the next batch is asked for.
type Batch []*Transaction

// Once returns the transactions that were not processed with this database before. Their ids go into the table
// sorcha_processed within tx: store your own results with it, too, and commit. The placeholder is that of the driver,
// such as "?" or "$1".
func (batch Batch) Once(ctx context.Context, tx *sql.Tx, placeholder string) (Batch, error) {
	if _, err := tx.ExecContext(ctx, "CREATE TABLE IF NOT EXISTS sorcha_processed (id CHAR(64) PRIMARY KEY)"); err != nil {
		return nil, err
	}
	insert, err := tx.PrepareContext(ctx, "INSERT INTO sorcha_processed (id) VALUES ("+placeholder+") ON CONFLICT DO NOTHING")
	if err != nil {
		return nil, err
	}
	defer insert.Close()
	var fresh Batch
	for _, transaction := range batch {
		result, err := insert.ExecContext(ctx, transaction.ID)
		if err != nil {
			return nil, err
		}
		if changed, err := result.RowsAffected(); err != nil {
			return nil, err
		} else if changed > 0 {
			fresh = append(fresh, transaction)
		}
	}
	return fresh, nil
}
