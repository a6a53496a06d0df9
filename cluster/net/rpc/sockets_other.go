//go:build !linux

package rpc

import (
	"net"

	"cairn/storage/topology"
)

func kernelTraffic(net.Conn) (t topology.LinkTraffic, ok bool) { return t, false }
