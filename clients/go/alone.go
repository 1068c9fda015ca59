package peer

import (
	"context"
	"io"
	"net/http"
	"sync"
	"time"
)

const (
	// searchPause lies between searches for a linked peer. It is short enough to leave a lone peer within 10 s after one miss.
	searchPause = 2 * time.Second
	// stayMin and stayMax bound how long a connection stays at a lone peer after a linked one has sent it back. Guesses.
	stayMin = time.Second
	stayMax = 8 * time.Second
)

// linkedPeerFinder looks for a peer that has links to other serving peers, for the connections whose peer is alone.
// After a search has failed, further ones run in the background, so that dead addresses slow no call.
type linkedPeerFinder struct {
	mutex sync.Mutex
	// searched is when the last search ended.
	searched               time.Time
	hasFailed, isSearching bool
}

// connect returns an open connection to a linked peer, or nil. lone is the address of the peer that is alone.
func (finder *linkedPeerFinder) connect(ctx context.Context, client *Client, lone string) *connection {
	finder.mutex.Lock()
	hasFailed := finder.hasFailed
	finder.mutex.Unlock()
	if hasFailed {
		finder.poll(client, lone)
		return nil
	}
	return finder.search(ctx, client, lone)
}

// poll returns whether the last search has found a linked peer, and starts one in the background if that is due.
func (finder *linkedPeerFinder) poll(client *Client, lone string) bool {
	finder.mutex.Lock()
	defer finder.mutex.Unlock()
	if !finder.isSearching && time.Since(finder.searched) > searchPause {
		finder.isSearching = true
		go func() {
			ctx, end := client.calls.begin(context.Background())
			defer end()
			if linked := finder.search(ctx, client, lone); linked != nil {
				linked.close()
			}
		}()
	}
	return !finder.searched.IsZero() && !finder.hasFailed
}

func (finder *linkedPeerFinder) search(ctx context.Context, client *Client, lone string) *connection {
	linked := probeAll(ctx, client, lone)
	if linked != nil {
		client.warnRarely("the peer is alone, so the client goes on at one that is linked to other peers", "peer", lone)
	} else if ctx.Err() == nil {
		client.warnRarely("the peer is alone, and no linked peer answers: transactions reach no other peer until its links return", "peer", lone)
	}
	finder.mutex.Lock()
	defer finder.mutex.Unlock()
	finder.searched, finder.hasFailed, finder.isSearching = time.Now(), linked == nil, false
	return linked
}

// probeAll asks the other addresses at the same time, or a single address on several connections.
func probeAll(ctx context.Context, client *Client, lone string) *connection {
	var indexes []int
	for index, address := range client.addresses {
		if address != lone {
			indexes = append(indexes, index)
		}
	}
	if len(client.addresses) == 1 {
		indexes = make([]int, serviceConnections)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	probed := make(chan *connection)
	for _, index := range indexes {
		go func() { probed <- probe(ctx, client, index) }()
	}
	var first *connection
	for range indexes {
		if linked := <-probed; linked != nil && first != nil {
			linked.close()
		} else if linked != nil {
			first = linked
			cancel()
		}
	}
	return first
}

// probe returns a new connection to an address if it leads to a linked peer.
func probe(ctx context.Context, client *Client, index int) *connection {
	connection := newConnection(client)
	connection.index = index
	body, err := connection.exchange(ctx, request{method: http.MethodGet, path: "/v1/status"})
	if err == nil {
		_, err = io.Copy(io.Discard, body)
		body.Close()
	}
	if err != nil || connection.last.isAlone {
		connection.close()
		return nil
	}
	return connection
}
