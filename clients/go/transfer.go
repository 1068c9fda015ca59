package peer

import (
	"net"
	"strings"
	"sync/atomic"
	"time"
)

// clients/README.md explains these times, which are the same in all client libraries.
const (
	checkInterval = 250 * time.Millisecond
	// queueDelayMax is the longest time that a packet is expected to spend in buffers.
	queueDelayMax = time.Minute
	// busyPeriod is how long a line counts as busy after a packet of a slow transfer.
	busyPeriod = 3 * time.Second
	// slowChecks is the number of checks with progress from which a transfer is slow. A quick request and its answer cause fewer.
	slowChecks = 3
	// slowestByte is the time of a byte at 32 kbit/s.
	slowestByte = time.Second / 4000
)

// counters are what the kernel knows about a connection.
type counters struct {
	// packets counts those with data that have arrived at either end, in any order. 0: this system does not tell.
	packets uint32
	// resendAfter is the time after which TCP sends a lost packet again.
	resendAfter time.Duration
}

// line is the way to one address. A slow transfer fills its buffers, and the client's other requests wait behind it.
type line struct {
	busyAt atomic.Pointer[time.Time]
}

func (client *Client) lineTo(address string) *line {
	known, _ := client.lines.LoadOrStore(strings.TrimSuffix(address, ":443"), &line{})
	return known.(*line)
}

func (line *line) idleFor() time.Duration {
	if at := line.busyAt.Load(); at != nil {
		return time.Since(*at)
	}
	return forever
}

// transfer tells a slow line from a silent peer. Reads and writes say little about that: a write ends when a buffer has the bytes,
// and a read waits for a whole TLS record and for each lost packet. The counters of the kernel show every packet that arrives.
type transfer struct {
	line   *line
	socket atomic.Pointer[net.TCPConn]
	// unansweredBytes were written, and may still be in a buffer.
	unansweredBytes atomic.Int64

	counters counters
	movedAt  time.Time
	moves    int
}

func (transfer *transfer) check() {
	earlier := transfer.counters
	if socket := transfer.socket.Load(); socket != nil {
		transfer.counters = readCounters(socket)
	}
	if now := time.Now(); earlier.packets != 0 && earlier.packets != transfer.counters.packets {
		transfer.movedAt = now
		if transfer.moves++; transfer.moves >= slowChecks {
			transfer.line.busyAt.Store(&now)
		}
	}
}

// measureSilence returns the part of a wait that the line does not explain.
func (transfer *transfer) measureSilence(waitingSince time.Time) time.Duration {
	still := min(time.Since(waitingSince), time.Since(transfer.movedAt))
	delay := transfer.counters.resendAfter
	if transfer.counters.packets == 0 && transfer.socket.Load() != nil {
		delay = time.Duration(transfer.unansweredBytes.Load()) * slowestByte
	}
	return max(min(still, transfer.line.idleFor())-delay, still-queueDelayMax)
}
