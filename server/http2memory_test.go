package server_test

import (
	"bytes"
	"crypto/tls"
	"io"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"cairn/server/config"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// rawHTTP2 is a connection that accepts no body of a response.
type rawHTTP2 struct {
	*testing.T
	conn                 *tls.Conn
	frames               *http2.Framer
	window, streamWindow int // what the server allows it to send
}

func (s secureStore) dialHTTP2() *rawHTTP2 {
	conn, err := tls.Dial("tcp", strings.TrimPrefix(s.s3, "https://"), &tls.Config{RootCAs: s.roots, NextProtos: []string{"h2"}})
	testkit.Must(s, err)
	s.Cleanup(func() { conn.Close() })
	testkit.Must(s, conn.SetDeadline(time.Now().Add(2*time.Minute)))
	_, err = io.WriteString(conn, http2.ClientPreface)
	testkit.Must(s, err)
	c := &rawHTTP2{s.T, conn, http2.NewFramer(conn, conn), 65535, 65535}
	testkit.Must(s, c.frames.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize}))
	c.ping()
	return c
}

// ping returns when the server has processed all earlier frames.
func (c *rawHTTP2) ping() {
	testkit.Must(c, c.frames.WritePing(false, [8]byte{}))
	for {
		frame, err := c.frames.ReadFrame()
		testkit.Must(c, err)
		switch f := frame.(type) {
		case *http2.PingFrame:
			return
		case *http2.SettingsFrame:
			if size, ok := f.Value(http2.SettingInitialWindowSize); ok {
				c.streamWindow = int(size)
			}
		case *http2.WindowUpdateFrame:
			if f.StreamID == 0 {
				c.window += int(f.Increment)
			}
		}
	}
}

// sendInvalid sends bodies with a header that net/http rejects itself. It returns how many bytes the server keeps.
func (c *rawHTTP2) sendInvalid(requests uint32) int {
	before, data := c.window, make([]byte, 16<<10)
	for i := range requests {
		var block bytes.Buffer
		encoder := hpack.NewEncoder(&block)
		for _, h := range [][2]string{{":method", "PUT"}, {":scheme", "https"}, {":path", "/bucket/key"}, {"connection", "close"}} {
			testkit.Must(c, encoder.WriteField(hpack.HeaderField{Name: h[0], Value: h[1], Sensitive: true}))
		}
		testkit.Must(c, c.frames.WriteHeaders(http2.HeadersFrameParam{StreamID: 2*i + 1, BlockFragment: block.Bytes(), EndHeaders: true}))
		for left := min(c.window, c.streamWindow); left >= len(data); left, c.window = left-len(data), c.window-len(data) {
			testkit.Must(c, c.frames.WriteData(2*i+1, false, data))
		}
	}
	c.ping()
	return before - c.window
}

func TestHTTP2BodiesStayWithinTheirBudgetWithoutAHandler(t *testing.T) {
	tier.CI(t)
	const limit, budget, narrow = 512 << 20, 16 << 20, 1 << 20
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	s := runWithTLS(t, func(c *config.Config) { c.MemoryLimit = limit })
	first, second := s.dialHTTP2(), s.dialHTTP2()
	if kept := first.sendInvalid(3) + second.sendInvalid(3); kept > budget+narrow {
		t.Errorf("the server keeps %d MiB of bodies, want at most its part of %d MiB", kept>>20, limit>>20)
	}
	if wide := s.dialHTTP2().window; wide > narrow {
		t.Errorf("a further connection has a window of %d bytes, want at most %d while the budget is in use", wide, narrow)
	}
	first.conn.Close()
	wait.Until(t, time.Minute, "the window of a closed connection to be free", func() bool {
		c := s.dialHTTP2()
		defer c.conn.Close()
		return c.window > narrow
	})
}
