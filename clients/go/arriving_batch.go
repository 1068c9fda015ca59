package peer

import (
	"context"
	"net/http"
	"regexp"
	"time"
)

const (
	// batchHeadBytes is the beginning of an answer, in which the peer names the batch.
	batchHeadBytes = 64
	// extensionsPerLease is high because each extension may wait in the buffers that the download fills. Guess.
	extensionsPerLease = 10
)

var batchName = regexp.MustCompile(`^\{"batch":"([\w-]+)"`)

// arrivingBatch extends the lease of a batch during its download, which on a slow line can take longer than the lease.
type arrivingBatch struct {
	// ctx ends with the download.
	ctx    context.Context
	client *cursorClient
	// others are the other batches of the consumer, which are extended too.
	others []*lease
	head   []byte
}

func (batch *arrivingBatch) Write(part []byte) (int, error) {
	if len(batch.head) < batchHeadBytes {
		batch.head = append(batch.head, part[:min(len(part), batchHeadBytes)]...)
		if match := batchName.FindSubmatch(batch.head); match != nil && len(batch.head) >= batchHeadBytes {
			go batch.extend(string(match[1]), batch.client.connection.address())
		}
	}
	return len(part), nil
}

// extend uses a second connection, because the download occupies that of the consumer.
func (batch *arrivingBatch) extend(arriving, address string) {
	names := []string{arriving}
	for _, other := range batch.others {
		names = append(names, other.Batch)
	}
	lease := batch.client.options.Lease
	second := newConnection(batch.client.connection.client)
	second.redirect = address
	defer second.close()
	for sleep(batch.ctx, max(lease/extensionsPerLease, time.Millisecond)) == nil {
		for _, name := range names {
			post := request{method: http.MethodPost, path: batch.client.formatExtension(name)}
			if second.retry(batch.ctx, lease, func() error { return second.call(batch.ctx, post, &struct{}{}) }) != nil {
				// The consumer learns of a lost lease with its own next request.
				return
			}
		}
	}
}
