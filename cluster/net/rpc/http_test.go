package rpc

import (
	"bufio"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"cairn/test/testkit/bubble"
)

// A client of S3 or of the admin API that connects to the cluster address gets an HTTP response that explains this,
// both with and without TLS between the nodes.
func TestHTTPIsToldWhereItIs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		serve(t, w.listen("tls"), ServerConfig{Self: "b", Identity: identity(t, newCA(t, storeID), "b", time.Now())}, answering())
		serve(t, w.listen("plain"), ServerConfig{Self: "b"}, answering())
		for _, addr := range []string{"tls", "plain"} {
			conn, err := w.dial(t.Context(), addr)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := io.WriteString(conn, "GET /bucket HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
				t.Fatal(err)
			}
			resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
			if err != nil {
				t.Fatal(addr, err)
			}
			b, err := io.ReadAll(resp.Body)
			if err != nil || resp.StatusCode != http.StatusBadRequest || resp.Header.Get(AddressHeader) != "cluster" || !strings.Contains(string(b), "This is the cluster address") {
				t.Errorf("%s: %d %s %v", addr, resp.StatusCode, b, err)
			}
			conn.Close()
		}
	})
}
