package peer

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// Cursor says how far the consumers of a cursor have got.
type Cursor struct {
	Name string
	// Position is the place at this peer up to which everything is acknowledged.
	Position uint64
	// Behind counts the transactions that its consumers want and have not acknowledged.
	Behind uint64
	// Retrying counts the transactions that have failed and wait for their next attempt. Only the serving peer knows it.
	Retrying int
	// Parked counts the transactions that were set aside because they kept failing.
	Parked int
	// Gap says that retention has removed transactions before they were acknowledged.
	Gap bool
	// Stuck says why failing transactions hold the cursor up, and what to do; otherwise it is empty. Only the serving peer knows it.
	Stuck string
	// ServedBy is the name of the serving peer, if the cursor fails over.
	ServedBy string
}

// The places to which MoveCursor moves a cursor, and at which a new one starts, beside At.
const (
	Earliest = "earliest"
	Latest   = "latest"
)

// At returns the place of the first transaction that the peer has received at a time or later.
func At(moment time.Time) string { return moment.UTC().Format("2006-01-02T15:04:05.999Z") }

// Cursor returns the state of a cursor, or a *RefusedError with the status 404 if no consumer has used it yet.
func (client *Client) Cursor(ctx context.Context, name string) (Cursor, error) {
	return client.requestCursor(ctx, http.MethodGet, cursorPath(name))
}

// MoveCursor moves a cursor back or forward to Earliest, Latest or At a time, and ends its leases. ConsumeTx and Batch.Once still
// skip what they have recorded.
func (client *Client) MoveCursor(ctx context.Context, name, to string) (Cursor, error) {
	return client.requestCursor(ctx, http.MethodPost, cursorPath(name)+"/move?to="+url.QueryEscape(to))
}

// DeleteCursor deletes a cursor and ends its consumers, or returns a *RefusedError with the status 404 if there is none.
func (client *Client) DeleteCursor(ctx context.Context, name string) error {
	ctx, end := client.calls.begin(ctx)
	defer end()
	connection := client.acquire()
	defer client.release(connection)
	connection.leaveLonePeer(ctx, nil)
	return connection.retry(ctx, defaultPatience, func() error {
		empty, err := connection.send(ctx, request{method: http.MethodDelete, path: cursorPath(name)})
		if err != nil {
			return err
		}
		return empty.Close()
	})
}

func (client *Client) requestCursor(ctx context.Context, method, path string) (Cursor, error) {
	ctx, end := client.calls.begin(ctx)
	defer end()
	var cursor Cursor
	err := client.callCursor(ctx, method, path, &cursor)
	if err == nil && cursor.Name == "" {
		err = &UnavailableError{Reason: "the answer has no name: check that the address is that of a peer"}
	}
	return cursor, err
}

// callCursor sends a request about a cursor until a peer answers.
func (client *Client) callCursor(ctx context.Context, method, path string, parsed any) error {
	connection := client.acquire()
	defer client.release(connection)
	connection.leaveLonePeer(ctx, nil)
	return connection.retry(ctx, defaultPatience, func() error { return connection.call(ctx, request{method: method, path: path}, parsed) })
}

func cursorPath(cursor string) string { return "/v1/cursors/" + url.PathEscape(cursor) }
