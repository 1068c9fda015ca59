//go:build !386

package peer

import (
	"net"
	"syscall"
	"time"
	"unsafe"
)

// tcpInfo is the beginning of tcp_info in linux/tcp.h, as of Linux 4.18. That of the package syscall ends earlier.
type tcpInfo struct {
	_                        [68]byte
	roundTripUs, variationUs uint32
	_                        [76]byte
	received                 uint32
	_                        [36]byte
	delivered                uint32
}

// readCounters returns zeros if the kernel does not tell.
func readCounters(socket *net.TCPConn) counters {
	var info tcpInfo
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(descriptor uintptr) {
			size := uint32(unsafe.Sizeof(info))
			_, _, _ = syscall.Syscall6(syscall.SYS_GETSOCKOPT, descriptor, syscall.IPPROTO_TCP, syscall.TCP_INFO,
				uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0)
		})
	}
	if info.delivered == 0 {
		return counters{}
	}
	return counters{info.received + info.delivered, time.Duration(info.roundTripUs+4*info.variationUs) * time.Microsecond}
}
