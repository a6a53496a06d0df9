package s3api

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/objects"
	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// TestEarlyEnd checks that a body that ends early stores nothing.
func TestEarlyEnd(t *testing.T) {
	h := newHarness(t)
	h.bucket("bucket")
	c := h.dial()
	io.WriteString(c, h.head("PUT", "/bucket/key", 100)+"only this")
	c.Conn.(*net.TCPConn).CloseWrite()
	h.want(c.read(t, "PUT"), 400, "IncompleteBody")

	chunked := []string{"X-Amz-Content-Sha256", sigv4.StreamingUnsignedPayloadTrailer, "X-Amz-Decoded-Content-Length", "10"}
	for name, body := range map[string]string{
		"inside a chunk": "a\r\nhello", "between chunks": "5\r\nhello\r\n", "too little": "5\r\nhello\r\n0\r\n\r\n", "too much": "b\r\nhello world\r\n0\r\n\r\n", "no chunks": "hello worl",
	} {
		c := h.dial()
		io.WriteString(c, h.head("PUT", "/bucket/key", len(body), chunked...)+body)
		if a := c.read(t, "PUT"); a.StatusCode != 400 || a.code() != "IncompleteBody" {
			t.Errorf("%s: %d %s", name, a.StatusCode, a.body)
		}
	}
	if len(h.fake.buckets["bucket"].objects) != 0 || len(h.fake.puts) != 0 {
		t.Error("stored")
	}
}

// TestConnectionAfterErrors checks that a connection stays in step after every kind of error: the next request on it
// gets its response, or the connection is closed.
func TestConnectionAfterErrors(t *testing.T) {
	tier.CI(t)
	h := newHarness(t)
	h.bucket("bucket")
	h.fake.PutObject(t.Context(), alice(), putInput("bucket", "there", "content"))
	get := h.head("GET", "/bucket/there", 0)
	for name, c := range map[string]struct {
		head   string
		body   string
		status int
		closed bool
	}{
		"anonymous with body":     {"PUT /bucket/k HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\n", "hello", 403, false},
		"no bucket, body unread":  {h.head("PUT", "/nobucket/k", 70000), strings.Repeat("x", 70000), 404, false},
		"bad digest":              {h.head("PUT", "/bucket/k", 5, "X-Amz-Checksum-Crc32", "AAAAAA=="), "hello", 400, false},
		"refused operation":       {h.head("PUT", "/bucket/k?renameObject", 5), "hello", 501, false},
		"huge body, unread":       {h.head("PUT", "/nobucket/k", 1<<20), strings.Repeat("x", 1<<20), 404, true},
		"malformed xml":           {h.head("POST", "/bucket?delete", 5, "Content-Md5", "XUFAKrxLKna5cZ2REBfFkg=="), "hello", 400, false},
		"method without meaning":  {h.head("PATCH", "/bucket/k", 5), "hello", 405, false},
		"decoded length is wrong": {h.head("PUT", "/bucket/k", 10, "X-Amz-Content-Sha256", sigv4.StreamingUnsignedPayloadTrailer, "X-Amz-Decoded-Content-Length", "7"), "0\r\n\r\n1234 ", 400, false},
	} {
		conn := h.dial()
		go io.WriteString(conn, c.head+c.body+get)
		a := conn.read(t, "PUT")
		if a.StatusCode != c.status {
			t.Errorf("%s: %d %s", name, a.StatusCode, a.body)
			continue
		}
		if a.Close {
			if !c.closed {
				t.Errorf("%s: connection closed", name)
			}
			continue
		}
		if a := conn.read(t, "GET"); a.StatusCode != 200 || a.body != "content" {
			t.Errorf("%s: the next request got %d %s", name, a.StatusCode, a.body)
		}
	}
}

// TestExpectContinue checks that 100 Continue is sent only if the request is accepted.
func TestExpectContinue(t *testing.T) {
	tier.CI(t)
	h := newHarness(t)
	h.bucket("bucket")
	c := h.dial()
	io.WriteString(c, h.head("PUT", "/bucket/key", 5, "Expect", "100-continue"))
	line, err := c.r.ReadString('\n')
	if err != nil || !strings.HasPrefix(line, "HTTP/1.1 100") {
		t.Fatal(line, err)
	}
	c.r.ReadString('\n')
	io.WriteString(c, "hello")
	if a := c.read(t, "PUT"); a.StatusCode != 200 {
		t.Error(a.StatusCode, a.body)
	}
	for _, head := range []string{
		"PUT /bucket/key HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\nExpect: 100-continue\r\n\r\n",
		h.head("PUT", "/nobucket/key", 5, "Expect", "100-continue"),
		h.head("PUT", "/bucket/key", 5, "Expect", "100-continue", "X-Amz-Server-Side-Encryption", "aws:kms:dsse"),
		h.head("PUT", "/bucket/key", 6<<30, "Expect", "100-continue"),
	} {
		c := h.dial()
		io.WriteString(c, head)
		if a := c.read(t, "PUT"); a.StatusCode < 400 {
			t.Errorf("%q: %d", head, a.StatusCode)
		}
	}
}

// patient is a connection as botocore uses it. With Expect: 100-continue, it sends nothing of a body before it gets a
// response. It interprets a first response other than 100 as the final one, and then misreads the next response on the
// connection. So such a response must end the connection.
type patient struct {
	rawConn
	t *testing.T
}

func (c patient) send(method, head, body string) (a answer, told bool) {
	c.t.Helper()
	io.WriteString(c, head)
	if first, err := c.r.Peek(len("HTTP/1.1 100")); err != nil {
		c.t.Fatal(err)
	} else if told = string(first) == "HTTP/1.1 100"; told {
		for line := ""; line != "\r\n"; {
			if line, err = c.r.ReadString('\n'); err != nil {
				c.t.Fatal(err)
			}
		}
		io.WriteString(c, body)
	}
	a = c.read(c.t, method)
	if !told && !a.Close {
		c.t.Errorf("%d came without 100 Continue and keeps the connection", a.StatusCode)
	}
	return a, told
}

// refusing is a store that accepts some bytes of each object and then has no space.
type refusing struct{ Backend }

func (r refusing) PutObject(_ context.Context, _ objects.Account, in *objects.PutInput) (*objects.PutOutput, error) {
	io.ReadFull(in.Body, make([]byte, 10))
	return nil, errs.New(errs.Busy, "fake", "", "")
}

// TestExpectInStep checks that after any request with Expect: 100-continue, the connection is in step or closed.
func TestExpectInStep(t *testing.T) {
	tier.CI(t)
	h := newHarness(t)
	h.bucket("bucket")
	full := newHarness(t)
	full.bucket("bucket")
	full.handler.backend = refusing{full.fake}
	const expect, chunked = "Expect: 100-continue\r\n", "Transfer-Encoding: chunked\r\n"
	for name, c := range map[string]struct {
		h            *harness
		method, path string
		length       int
		headers      []string
		replace      [2]string
		body         string
		status       int
		told, closed bool
	}{
		"nothing to send":                  {method: "PUT", path: "/bucket/empty", status: 200, told: true},
		"nothing to send, refused":         {method: "PUT", path: "/nobucket/empty", status: 404, told: true},
		"nothing to send, wrong signature": {method: "PUT", path: "/bucket/empty", replace: [2]string{"Signature=", "Signature=0"}, status: 400, told: true},
		"an empty document":                {method: "POST", path: "/bucket?delete", status: 400, told: true},
		"a GET":                            {method: "GET", path: "/bucket/there", status: 200, told: true},
		"a GET of nothing":                 {method: "GET", path: "/bucket/not-there", status: 404, told: true},
		"a HEAD":                           {method: "HEAD", path: "/bucket/there", status: 200, told: true},
		"a DELETE":                         {method: "DELETE", path: "/bucket/not-there", status: 204, told: true},
		"a body":                           {method: "PUT", path: "/bucket/key", length: 5, body: "hello", status: 200, told: true},
		"a body that nobody wants":         {method: "DELETE", path: "/bucket/key", length: 5, body: "hello", status: 204, closed: true},
		"refused before the body":          {method: "PUT", path: "/nobucket/key", length: 5, status: 404, closed: true},
		"refused for a header":             {method: "PUT", path: "/bucket/key", length: 5, headers: []string{"X-Amz-If-Invented", "x"}, status: 501, closed: true},
		"refused for the body":             {method: "PUT", path: "/bucket/key", length: 5, headers: []string{"X-Amz-Checksum-Crc32", "AAAAAA=="}, body: "hello", status: 400, told: true},
		"refused in the middle":            {h: full, method: "PUT", path: "/bucket/key", length: 70000, body: strings.Repeat("x", 70000), status: 503, told: true},
		"refused in the middle of much":    {h: full, method: "PUT", path: "/bucket/key", length: 1 << 20, body: strings.Repeat("x", 400<<10), status: 503, told: true, closed: true},
		"a length that nobody knows":       {method: "PUT", path: "/bucket/key", length: 5, replace: [2]string{"Content-Length: 5\r\n", chunked}, status: 501, closed: true},
	} {
		t.Run(name, func(t *testing.T) {
			h := h
			if c.h != nil {
				h = c.h
			}
			h.fake.PutObject(t.Context(), alice(), putInput("bucket", "there", "content"))
			conn := patient{h.dial(), t}
			head := strings.Replace(h.head(c.method, c.path, c.length, c.headers...), "\r\n\r\n", "\r\n"+expect+"\r\n", 1)
			if c.replace[0] != "" {
				head = strings.Replace(head, c.replace[0], c.replace[1], 1)
			}
			a, told := conn.send(c.method, head, c.body)
			if a.StatusCode != c.status || told != c.told || a.Close != c.closed {
				t.Fatalf("%d, told to go on: %v, closed: %v; %s", a.StatusCode, told, a.Close, a.body)
			}
			if a.Close {
				return
			}
			if a, _ := conn.send("GET", h.head("GET", "/bucket/there", 0, "Expect", "100-continue"), ""); a.StatusCode != 200 || a.body != "content" {
				t.Errorf("the next request got %d %s", a.StatusCode, a.body)
			}
		})
	}
}

// TestExpectRefusedLate checks that a client that requests 100 Continue and sends without waiting can still read an
// error, because the connection is closed a little later. If a client was told to continue and stops sending, the
// server does not wait long.
func TestExpectRefusedLate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newBubble(t)
		c := h.dial()
		io.WriteString(c, h.head("PUT", "/nobucket/key", 5, "Expect", "100-continue", "X-Amz-If-Invented", "x"))
		h.want(c.read(t, "PUT"), 404, "NoSuchBucket")
		answered := time.Now()
		if _, err := c.r.ReadByte(); err != io.EOF || time.Since(answered) < 100*time.Millisecond {
			t.Errorf("%v after %v", err, time.Since(answered))
		}
		h.handler.backend = refusing{h.fake}
		for _, headers := range [][]string{nil, {"Expect", "100-continue"}} {
			c := patient{h.dial(), t}
			began := time.Now()
			io.WriteString(c, h.head("PUT", "/bucket/key", 100, headers...))
			if headers != nil {
				c.r.ReadString('\n')
				c.r.ReadString('\n')
			}
			io.WriteString(c, strings.Repeat("x", 20))
			if a := h.want(c.read(t, "PUT"), 503, "SlowDown"); !a.Close || time.Since(began) != drainMax {
				t.Errorf("closed: %v, after %v", a.Close, time.Since(began))
			}
		}
	})
}

// TestIdleSenders checks that a client that stops sending is disconnected, and that a slow but steady one is served.
func TestIdleSenders(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newBubble(t)
		h.bucket("bucket")
		idle := h.handler.cfg.IdleTimeout
		c := h.dial()
		io.WriteString(c, h.head("PUT", "/bucket/key", 100)+"some")
		began := time.Now()
		h.want(c.read(t, "PUT"), 400, "RequestTimeout")
		if took := time.Since(began); took != idle {
			t.Errorf("given up after %v", took)
		}

		c = h.dial()
		io.WriteString(c, h.head("PUT", "/bucket/key", 8))
		for range 8 {
			time.Sleep(idle / 2)
			io.WriteString(c, "x")
		}
		h.want(c.read(t, "PUT"), 200, "")
		// The deadline ends with the body.
		time.Sleep(2 * idle)
		io.WriteString(c, h.head("HEAD", "/bucket/key", 0))
		h.want(c.read(t, "HEAD"), 200, "")
	})
}

// TestIdleReceivers checks that a client that stops reading a response is disconnected, whatever the response.
func TestIdleReceivers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newBubble(t)
		h.bucket("bucket")
		idle := h.handler.cfg.IdleTimeout
		h.fake.PutObject(t.Context(), alice(), putInput("bucket", "small", "x"))
		h.fake.PutObject(t.Context(), alice(), putInput("bucket", "large", strings.Repeat("x", 1<<20)))
		for i := range 1000 {
			h.fake.PutObject(t.Context(), alice(), putInput("bucket", fmt.Sprint("listed/", i), ""))
		}
		for name, head := range map[string]string{
			"small object": h.head("GET", "/bucket/small", 0),
			"large object": h.head("GET", "/bucket/large", 0),
			"no body":      h.head("HEAD", "/bucket/small", 0),
			"listing":      h.head("GET", "/bucket?list-type=2", 0),
			"error":        h.head("GET", "/bucket/not-there", 0),
			"unknown":      "PATCH / HTTP/1.1\r\nHost: x\r\n\r\n",
			"100 continue": h.head("PUT", "/bucket/key", 5, "Expect", "100-continue"),
			"for nothing":  h.head("PUT", "/bucket/key", 0, "Expect", "100-continue"),
		} {
			c := h.dial()
			io.WriteString(c, head)
			time.Sleep(idle + time.Second)
			synctest.Wait()
			c.SetReadDeadline(time.Now().Add(time.Second))
			if b, err := io.ReadAll(c); err != nil || len(b) > 0 {
				t.Errorf("%s: still being written after %v: %q, %v", name, idle, b[:min(len(b), 80)], err)
			}
			if n := h.handler.admission.running(); n != 0 {
				t.Errorf("%s: %d requests are still running", name, n)
			}
		}
		// A slow but steady client is served, and its connection continues.
		c := h.dial()
		for _, target := range []string{"/bucket/large", "/bucket?list-type=2", "/bucket/small"} {
			io.WriteString(c, h.head("GET", target, 0))
			time.Sleep(idle / 2)
			resp, err := http.ReadResponse(c.r, nil)
			if err != nil {
				t.Fatal(err)
			}
			var got int64
			for err == nil {
				var n int64
				n, err = io.CopyN(io.Discard, resp.Body, pieceBytes)
				got += n
				time.Sleep(idle / 2)
			}
			if err != io.EOF || got != resp.ContentLength {
				t.Errorf("%s: %d bytes of %d, %v", target, got, resp.ContentLength, err)
			}
			time.Sleep(2 * idle)
		}
	})
}

// TestPieces checks that only a client that has received much data at a high rate must receive more than pieceBytes
// within IdleTimeout.
func TestPieces(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			sent int64
			took time.Duration
			want int
		}{
			{0, 0, pieceBytes}, {300 << 10, 0, pieceBytes}, {1 << 20, 0, 256 << 10},
			{1 << 30, time.Minute, fastPieceBytes}, {8 << 20, 3 * time.Second, pieceBytes},
		} {
			if got := (&request{bytesOut: c.sent, began: time.Now().Add(-c.took)}).piece(); got != c.want {
				t.Errorf("after %d bytes in %v: a piece of %d bytes, want %d", c.sent, c.took, got, c.want)
			}
		}
	})
}

// TestBrokenDownload checks that an error after the first byte breaks the connection, and that an earlier one is a
// normal response.
func TestBrokenDownload(t *testing.T) {
	h := newHarness(t)
	h.bucket("bucket")
	h.fake.PutObject(t.Context(), alice(), putInput("bucket", "key", strings.Repeat("x", 100000)))
	h.breaks(errBoom, 0)
	h.want(h.do("GET", "/bucket/key", nil), 500, "InternalError")
	h.breaks(errBoom, 50000)
	resp, err := h.srv.Client().Do(h.request("GET", "/bucket/key", nil))
	if err != nil {
		t.Fatal(err)
	}
	if b, err := io.ReadAll(resp.Body); err == nil {
		t.Errorf("%d bytes read as a whole", len(b))
	}
	resp.Body.Close()
	h.breaks(nil, 0)
	h.want(h.do("GET", "/bucket/key", nil), 200, "")
	h.settled(t)
}

// TestTooManyRequests checks that requests above the limit get 503, without any effect on others.
func TestTooManyRequests(t *testing.T) {
	h := newHarness(t, func(c *Config) { c.RequestsMax = 2 })
	h.bucket("bucket")
	h.fake.PutObject(t.Context(), alice(), putInput("bucket", "key", "x"))
	h.fake.block = make(chan struct{})
	done := make(chan answer, 2)
	for range 2 {
		go func() { done <- h.do("HEAD", "/bucket/key", nil) }()
	}
	for h.handler.admission.running() != 2 {
		time.Sleep(time.Millisecond)
	}
	a := h.want(h.do("GET", "/bucket/key", nil), 503, "SlowDown")
	if a.Header.Get("Retry-After") != "1" {
		t.Error(a.Header)
	}
	close(h.fake.block)
	for range 2 {
		h.want(<-done, 200, "")
	}
	h.want(h.do("GET", "/bucket/key", nil), 200, "")
}

// chunkedBody signs an aws-chunked body as a client does.
func (h *harness) chunkedBody(seed string, stamp string, data []byte, size int, trailer string) string {
	var b strings.Builder
	scope := stamp[:8] + "/" + h.handler.cfg.Region + "/s3/aws4_request"
	key := hmac256([]byte("AWS4"+h.secret), stamp[:8])
	for _, s := range []string{h.handler.cfg.Region, "s3", "aws4_request"} {
		key = hmac256(key, s)
	}
	prev := seed
	for {
		n := min(size, len(data))
		prev = fmt.Sprintf("%x", hmac256(key, "AWS4-HMAC-SHA256-PAYLOAD\n"+stamp+"\n"+scope+"\n"+prev+"\n"+sha256Hex("")+"\n"+sha256Hex(string(data[:n]))))
		fmt.Fprintf(&b, "%x;chunk-signature=%s\r\n%s", n, prev, data[:n])
		if n > 0 {
			b.WriteString("\r\n")
		} else {
			break
		}
		data = data[n:]
	}
	if trailer != "" {
		sig := fmt.Sprintf("%x", hmac256(key, "AWS4-HMAC-SHA256-TRAILER\n"+stamp+"\n"+scope+"\n"+prev+"\n"+sha256Hex(trailer+"\n")))
		b.WriteString(trailer + "\r\nx-amz-trailer-signature:" + sig + "\r\n")
	}
	return b.String() + "\r\n"
}

// TestSignedChunks sends signed chunks, with and without a trailer, through the entire handler.
func TestSignedChunks(t *testing.T) {
	h := newHarness(t)
	h.bucket("bucket")
	data := bytes.Repeat([]byte("0123456789abcdef"), 9000)
	crc := base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(data)))
	put := func(trailer, announced string, damage func(string) string) answer {
		mode := sigv4.StreamingSignedPayload
		headers := []string{"X-Amz-Decoded-Content-Length", fmt.Sprint(len(data)), "Content-Encoding", "gzip,aws-chunked"}
		if trailer != "" {
			mode = sigv4.StreamingSignedPayloadTrailer
			headers = append(headers, "X-Amz-Trailer", announced)
		}
		head := h.head("PUT", "/bucket/key", 0, append(headers, "X-Amz-Content-Sha256", mode)...)
		_, seed, _ := strings.Cut(head, "Signature=")
		_, stamp, _ := strings.Cut(head, "X-Amz-Date: ")
		body := damage(h.chunkedBody(seed[:64], stamp[:16], data, 65536, trailer))
		c := h.dial()
		io.WriteString(c, strings.Replace(head, "Content-Length: 0", "Content-Length: "+fmt.Sprint(len(body)), 1)+body)
		return c.read(t, "PUT")
	}
	same := func(s string) string { return s }
	h.want(put("", "", same), 200, "")
	o := h.fake.buckets["bucket"].objects["key"]
	if !bytes.Equal(o.data, data) || len(o.attrs.Headers) != 1 || o.attrs.Headers[0].Value != "gzip" {
		t.Errorf("%d bytes, %v", len(o.data), o.attrs)
	}
	a := h.want(put("x-amz-checksum-crc32:"+crc, "x-amz-checksum-crc32", same), 200, "")
	if a.Header.Get("X-Amz-Checksum-Crc32") != crc || a.Header.Get("X-Amz-Checksum-Type") != "FULL_OBJECT" {
		t.Error(a.Header)
	}
	stored := len(h.fake.puts)
	h.want(put("", "", func(s string) string { return strings.Replace(s, "abcdef", "abcdeg", 1) }), 403, "SignatureDoesNotMatch")
	h.want(put("x-amz-checksum-crc32:AAAAAA==", "x-amz-checksum-crc32", same), 400, "BadDigest")
	h.want(put("x-amz-checksum-crc32:nonsense", "x-amz-checksum-crc32", same), 400, "InvalidRequest")
	h.want(put("x-amz-checksum-crc32c:"+crc, "x-amz-checksum-crc32", same), 400, "MalformedTrailerError")
	h.want(put("x-amz-meta-a:b", "x-amz-meta-a", same), 400, "InvalidRequest")
	h.want(put("x-amz-checksum-crc32:"+crc, "x-amz-checksum-crc32", func(s string) string { return strings.Replace(s, crc, "AAAAAA==", 1) }), 403, "SignatureDoesNotMatch")
	if len(h.fake.puts) != stored {
		t.Error("a refused body was stored")
	}
}

func TestHTTP10AndAbsoluteForm(t *testing.T) {
	h := newHarness(t)
	h.bucket("bucket")
	h.fake.PutObject(t.Context(), alice(), putInput("bucket", "a//b", "x"))
	req := h.request("GET", "/bucket/a//b", nil)
	c := h.dial()
	var b strings.Builder
	req.Header.Write(&b)
	fmt.Fprintf(c, "GET http://%s/bucket/a//b HTTP/1.1\r\nHost: ignored\r\n%s\r\n", req.URL.Host, b.String())
	h.want(c.read(t, "GET"), 200, "")
	c = h.dial()
	fmt.Fprintf(c, "GET /bucket/a//b HTTP/1.0\r\nHost: %s\r\n%s\r\n", req.URL.Host, b.String())
	if a := h.want(c.read(t, "GET"), 200, ""); a.body != "x" {
		t.Error(a.body)
	}
}
