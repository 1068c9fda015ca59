package peer

import (
	"sync"
	"time"
)

// clients/README.md explains these times, which are the same in all client libraries.
const (
	connectTimeoutMin          = 500 * time.Millisecond
	connectTimeoutMax          = 10 * time.Second
	connectTimeoutAfterIdleMax = 2 * time.Second
	// connectIdleAfter exceeds the longest pause between two attempts.
	connectIdleAfter = 8 * time.Second
)

// connectTimeout is how long connecting may take. It adapts to a slow network. All connections of a client share it.
type connectTimeout struct {
	mutex   sync.Mutex
	current time.Duration
	usedAt  time.Time
}

// beginAttempt returns the timeout. A long one is not kept while the client is idle, because its outage may be over.
func (timeout *connectTimeout) beginAttempt(now time.Time) time.Duration {
	timeout.mutex.Lock()
	defer timeout.mutex.Unlock()
	next := timeout.current
	if now.Sub(timeout.usedAt) > connectIdleAfter {
		next = min(next, connectTimeoutAfterIdleMax)
	}
	timeout.set(next, now)
	return timeout.current
}

func (timeout *connectTimeout) noteSuccess(elapsed time.Duration, now time.Time) {
	timeout.mutex.Lock()
	defer timeout.mutex.Unlock()
	timeout.set(4*elapsed, now)
}

func (timeout *connectTimeout) noteTimeout(waited time.Duration, now time.Time) {
	timeout.mutex.Lock()
	defer timeout.mutex.Unlock()
	// Another connection may have measured the network meanwhile.
	if timeout.current == waited {
		timeout.set(waited*3/2, now)
	}
}

func (timeout *connectTimeout) set(next time.Duration, now time.Time) {
	timeout.current, timeout.usedAt = min(max(next, connectTimeoutMin), connectTimeoutMax), now
}
