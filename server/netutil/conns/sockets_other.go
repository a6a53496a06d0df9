//go:build !linux

package conns

import (
	"net"
	"time"
)

// Other systems do not charge the buffers of sockets to a process.
func silentFor(net.Conn) time.Duration      { return 0 }
func limitUnsent(net.Conn, int)             {}
func receiveBufferBytes(net.Conn) int       { return 0 }
func fixReceiveBuffer(net.Conn, int)        {}
func lockReceiveBuffer(net.Conn, bool) bool { return false }
