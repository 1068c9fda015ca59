package peer

import (
	"sync"
	"time"
)

// watchForStalls warns when the program has stood still for so long that a lease has expired. It has a timer of its own, because a
// late extension alone could also be the fault of the peer.
func watchForStalls(client *cursorClient, period time.Duration) (stop func()) {
	stopped, checked := make(chan struct{}), time.Now()
	go func() {
		for isStopped := false; !isStopped; {
			select {
			case <-stopped:
				isStopped = true
			case <-time.After(period):
			}
			stalled := time.Since(checked)
			if checked = checked.Add(stalled); stalled > client.options.Lease {
				client.connection.client.warnRarely("a lease of cursor "+client.cursor+" has expired, because the process was paused. "+
					"Another consumer may have begun the same transactions: check the limits of processor and memory, or raise Lease",
					"pause", stalled.Round(time.Millisecond), "lease", client.options.Lease)
			}
		}
	}()
	return sync.OnceFunc(func() { close(stopped) })
}
