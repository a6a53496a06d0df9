//go:build !unix

package conns

import "net"

// hasBacklog returns false: on this system, only the time without a new connection shows that all were accepted.
func hasBacklog(net.Listener) bool { return false }
