package rpc

import (
	"fmt"
	"io"
	"net"
	"time"
)

// AddressHeader is a response header for clients that have reached another address than they intended: "cluster" or
// "console".
const AddressHeader = "X-Cairn-Address"

// answerHTTP informs a client of S3 or of the admin API that it has reached the cluster address. Both kinds of client
// understand the response.
func answerHTTP(conn net.Conn) {
	const text = `<?xml version="1.0" encoding="UTF-8"?>
<Error><Code>InvalidRequest</Code><Message>This is the cluster address of a cairn node, where only other nodes are served. S3 has port 9000 and the admin API port 9001, unless --listen and --admin-listen say otherwise.</Message></Error>
`
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	fmt.Fprintf(conn, "HTTP/1.1 400 Bad Request\r\nContent-Type: application/xml\r\n%s: cluster\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s", AddressHeader, len(text), text)
	if half, ok := conn.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
	}
	_, _ = io.CopyN(io.Discard, conn, 64<<10) // with unread bytes left, the response would be lost
}
