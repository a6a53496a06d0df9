package rpc

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"

	"cairn/storage/topology"
)

func kernelTraffic(conn net.Conn) (t topology.LinkTraffic, ok bool) {
	sc, isSocket := conn.(syscall.Conn)
	if !isSocket {
		return t, false
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return t, false
	}
	_ = raw.Control(func(fd uintptr) { // it fails only without calling the function
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			t, ok = topology.LinkTraffic{
				Bytes: int64(info.Bytes_acked + info.Bytes_received), Retransmits: int64(info.Total_retrans), Duplicates: int64(info.Dsack_dups),
			}, true
		}
	})
	return t, ok
}
