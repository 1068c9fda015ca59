package peer

import "sync"

// heldBatch is a batch of a worker whose results the peer has not accepted yet.
type heldBatch struct {
	answer *taken
	lease  *lease
	// refusals counts how often in a row a peer has not known the batch. Only the worker's goroutine uses it.
	refusals int

	mutex    sync.Mutex
	hasBegun []bool
	// isClosed says that no further event may begin. The rest comes again from the peer.
	isClosed bool
	// isFinished says that no handler runs or will begin, so the results can be reported.
	isFinished bool
}

func newHeldBatch(answer *taken, lease *lease) *heldBatch {
	return &heldBatch{answer: answer, lease: lease, hasBegun: make([]bool, len(answer.Events))}
}

// begin returns whether an event may begin, and then counts it as begun.
func (batch *heldBatch) begin(index int) bool {
	batch.mutex.Lock()
	defer batch.mutex.Unlock()
	batch.hasBegun[index] = !batch.isClosed && (index == 0 || !batch.lease.isAtRisk())
	return batch.hasBegun[index]
}

// postpone takes back the beginning of an event, and returns the rest of the batch to the peer.
func (batch *heldBatch) postpone(index int) {
	batch.mutex.Lock()
	defer batch.mutex.Unlock()
	batch.hasBegun[index] = false
	batch.isClosed = true
}

// close lets no further event begin. It returns, for each event, the id of a begun transaction or an empty string.
func (batch *heldBatch) close() []string {
	batch.mutex.Lock()
	defer batch.mutex.Unlock()
	batch.isClosed = true
	ids := make([]string, len(batch.hasBegun))
	for index, event := range batch.answer.Events {
		// A failure that a peer has accepted must not count twice.
		if event.isTransaction() && batch.hasBegun[index] && !batch.lease.results.isFailureSent(index) {
			ids[index] = event.ID
		}
	}
	return ids
}

func (batch *heldBatch) finish() {
	batch.mutex.Lock()
	defer batch.mutex.Unlock()
	batch.isFinished = true
}

func (batch *heldBatch) canReport() bool {
	batch.mutex.Lock()
	defer batch.mutex.Unlock()
	return batch.isFinished
}

// isClaimed is false for a batch without progress, which is left to other workers until its late results are reported.
func (batch *heldBatch) isClaimed() bool { return batch.lease.isRenewed || batch.canReport() }
