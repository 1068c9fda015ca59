//go:build !linux || 386

package peer

import "net"

func readCounters(*net.TCPConn) counters { return counters{} }
