// With the race detector, pools lose entries at random and Pebble allocates for its own checks, so no limit holds.

//go:build !race

package store

import (
	"bufio"
	"bytes"
	"fmt"
	"net"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"testing"

	"cairn/s3api"
	"cairn/s3api/objects"
	"cairn/server/core"
	"cairn/storage/drive"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/tier"
)

// Limits for an operation through HTTP and an entire store, with three drives that each have a voter.
const (
	putAllocsMax      = 430 // memory allocations of a PUT of 4 KiB
	getAllocsMax      = 125 // of a GET
	headAllocsMax     = 90
	largePutAllocsMax = 1100 // of 16 MiB
	largeGetAllocsMax = 400
	bodyBytesMax      = 4 << 20 // allocated for a body of 16 MiB, in or out: buffers are reused
)

// plainClient sends the same signed request repeatedly, and allocates nothing itself.
type plainClient struct {
	t    *testing.T
	conn net.Conn
	in   *bufio.Reader
	skip []byte
}

// request returns a signed request for a key as it is on the wire, without the body.
func (c *plainClient) request(method string, size int) []byte {
	c.t.Helper()
	r, err := http.NewRequest(method, "http://"+c.conn.RemoteAddr().String()+"/bucket/key", nil)
	if err != nil {
		c.t.Fatal(err)
	}
	r.ContentLength = int64(size)
	sdktest.Signer{Key: "KEY", Secret: "secret"}.Sign(c.t, r, sdktest.UnsignedPayload)
	b := fmt.Appendf(nil, "%s %s HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n", method, r.URL.Path, r.URL.Host, size)
	for name, values := range r.Header {
		b = fmt.Appendf(b, "%s: %s\r\n", name, values[0])
	}
	return append(b, "\r\n"...)
}

// do sends a request and reads the response, whose body has answer bytes.
func (c *plainClient) do(head, body []byte, answer int) {
	c.t.Helper()
	for _, p := range [][]byte{head, body} {
		if _, err := c.conn.Write(p); err != nil {
			c.t.Fatal(err)
		}
	}
	for first := true; ; first = false {
		line, err := c.in.ReadSlice('\n')
		if err != nil || first && !bytes.HasPrefix(line, []byte("HTTP/1.1 200")) {
			c.t.Fatalf("%q, %v", line, err)
		}
		if len(line) <= 2 {
			break
		}
	}
	for answer > 0 {
		n, err := c.in.Read(c.skip[:min(answer, len(c.skip))])
		if answer -= n; err != nil {
			c.t.Fatal(err)
		}
	}
}

// allocated is what some calls have allocated.
type allocated struct {
	allocs []uint64 // of each call, in ascending order
	bytes  float64  // on average
}

// median leaves out the store's timers, which fire more often for each call on a slow machine.
func (c allocated) median() uint64 { return c.allocs[len(c.allocs)/2] }

// fewest is for long requests. On a busy machine, most of them meet a timer, or hedge a late drive.
func (c allocated) fewest() uint64 { return c.allocs[0] }

func measure(rounds int, call func()) (c allocated) {
	for range 3 { // what is created only once
		call()
	}
	c.allocs = make([]uint64, rounds)
	var before, after runtime.MemStats
	for i := range c.allocs {
		runtime.ReadMemStats(&before)
		call()
		runtime.ReadMemStats(&after)
		c.allocs[i] = after.Mallocs - before.Mallocs
		c.bytes += float64(after.TotalAlloc-before.TotalAlloc) / float64(rounds)
	}
	slices.Sort(c.allocs)
	return c
}

// TestAllocations keeps the cost of the hot path constant, because allocations tend to increase unnoticed.
func TestAllocations(t *testing.T) {
	tier.CI(t)
	c := harness.MustOpen(t, harness.Options{FS: vfsx.OS(), Dir: t.TempDir(), Zones: 3, DrivesPerZone: 1, Tune: func(t *core.Tuning) {
		t.Drive = func(*drive.Config) {} // otherwise, the small files of tests would be started and sealed all the time
	}})
	defer c.Close()
	harness.MustMakeBucket(t, c, "bucket")
	h, err := s3api.New(s3api.Config{Accounts: func(string) (string, objects.Account, bool) { return "secret", acct, true }}, c.Objects)
	if err != nil {
		t.Fatal(err)
	}
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{Handler: h}
	go func() { _ = srv.Serve(lis) }()
	defer srv.Close()
	conn, err := net.Dial("tcp", lis.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	cl := &plainClient{t: t, conn: conn, in: bufio.NewReaderSize(conn, 64<<10), skip: make([]byte, 64<<10)}

	wantAtMost := func(what string, got, limit uint64) {
		t.Helper()
		if t.Logf("%s: %d", what, got); got > limit {
			t.Errorf("%s: want at most %d", what, limit)
		}
	}
	putAndGet := func(size, rounds int) (put, get allocated) {
		body, putHead, getHead := []byte(strings.Repeat("x", size)), cl.request("PUT", size), cl.request("GET", 0)
		put = measure(rounds, func() { cl.do(putHead, body, 0) })
		get = measure(rounds, func() { cl.do(getHead, nil, size) })
		return put, get
	}

	put, get := putAndGet(4<<10, 300)
	head := cl.request("HEAD", 0)
	wantAtMost("allocations of a small PUT", put.median(), putAllocsMax)
	wantAtMost("allocations of a small GET", get.median(), getAllocsMax)
	wantAtMost("allocations of a HEAD", measure(300, func() { cl.do(head, nil, 0) }).median(), headAllocsMax)

	put, get = putAndGet(16<<20, 10)
	wantAtMost("allocations of a large PUT", put.fewest(), largePutAllocsMax)
	wantAtMost("allocations of a large GET", get.fewest(), largeGetAllocsMax)
	wantAtMost("bytes of a large PUT", uint64(put.bytes), bodyBytesMax)
	wantAtMost("bytes of a large GET", uint64(get.bytes), bodyBytesMax)
}
