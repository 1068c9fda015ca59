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
	ctx      context.Context
	consumer *consumer
	// held names the other batches of the consumer, which are extended too.
	held []string
	head []byte
}

func (batch *arrivingBatch) Write(part []byte) (int, error) {
	if len(batch.head) < batchHeadBytes {
		batch.head = append(batch.head, part[:min(len(part), batchHeadBytes)]...)
		if match := batchName.FindSubmatch(batch.head); match != nil && len(batch.head) >= batchHeadBytes {
			go batch.extend(string(match[1]), batch.consumer.connection.address())
		}
	}
	return len(part), nil
}

// extend uses a second connection, because the download occupies that of the consumer.
func (batch *arrivingBatch) extend(arriving, address string) {
	lease := batch.consumer.options.Lease
	second := newConnection(batch.consumer.connection.client)
	second.redirect = address
	defer second.close()
	for sleep(batch.ctx, max(lease/extensionsPerLease, time.Millisecond)) == nil {
		for _, name := range append([]string{arriving}, batch.held...) {
			path := cursorPath(batch.consumer.cursor) + "/extend?batch=" + name + "&lease=" + milliseconds(lease)
			post := request{method: http.MethodPost, path: path}
			if second.retry(batch.ctx, lease, func() error { return second.call(batch.ctx, post, &struct{}{}) }) != nil {
				// The consumer learns of a lost lease with its own next request.
				return
			}
		}
	}
}
