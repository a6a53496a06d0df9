//go:build !linux

package rpc

import (
	"net"

	"cairn/cluster"
)

func kernelTraffic(net.Conn) (t cluster.LinkTraffic, ok bool) { return t, false }
