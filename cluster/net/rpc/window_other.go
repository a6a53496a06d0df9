//go:build !linux

package rpc

import "net"

func kernelSendQueue(net.Conn) SendQueue { return nil }
