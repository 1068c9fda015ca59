package peer

import "context"

// CreateRegister creates a private register whose only member and owner is the peer, and returns its full name. It needs the
// administrator's rights, which every caller of `sorcha-peer dev` has.
func (client *Client) CreateRegister(ctx context.Context, name string) (string, error) {
	ctx, end := client.calls.begin(ctx)
	defer end()
	connection := client.acquire()
	defer client.release(connection)
	var created struct{ Name string }
	err := connection.retry(ctx, defaultPatience, func() error {
		return connection.postJSON(ctx, "/v1/registers", 0, map[string]string{"name": name}, &created)
	})
	return created.Name, err
}
