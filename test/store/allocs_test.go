// With the race detector, pools lose entries at random and Pebble allocates for its own checks, so no limit holds.

//go:build !race

package store

import (
	"bufio"
	"bytes"
	"fmt"
	"math"
	"net"
	"net/http"
	"runtime"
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

// Limits for an operation through HTTP and an entire store, with three drives that each have a voter. When this was
// written, the operations took 371, 105 and 76 allocations.
const (
	putAllocsMax      = 450 // memory allocations of a PUT of 4 KiB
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

// spent returns the allocations and bytes of one call, as the average of this many rounds.
func spent(rounds int, call func()) (allocs, bytes float64) {
	for range 3 { // what is created only once
		call()
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range rounds {
		call()
	}
	runtime.ReadMemStats(&after)
	return float64(after.Mallocs-before.Mallocs) / float64(rounds), float64(after.TotalAlloc-before.TotalAlloc) / float64(rounds)
}

// fewestAllocations returns those of the cheapest of some calls. A long request allocates more on a busy machine, where
// its timers fire and late drives are hedged.
func fewestAllocations(rounds int, call func()) float64 {
	fewest := math.Inf(1)
	for range rounds {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		call()
		runtime.ReadMemStats(&after)
		fewest = min(fewest, float64(after.Mallocs-before.Mallocs))
	}
	return fewest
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

	for _, size := range []int{4 << 10, 16 << 20} {
		body, rounds := []byte(strings.Repeat("x", size)), 300
		if size > 1<<20 {
			rounds = 5
		}
		put, get, head := cl.request("PUT", size), cl.request("GET", 0), cl.request("HEAD", 0)
		putAllocs, putBytes := spent(rounds, func() { cl.do(put, body, 0) })
		getAllocs, getBytes := spent(rounds, func() { cl.do(get, nil, size) })
		t.Logf("%d bytes: PUT %.0f allocations, %.0f bytes; GET %.0f, %.0f", size, putAllocs, putBytes, getAllocs, getBytes)
		if size > 1<<20 {
			if putBytes > bodyBytesMax || getBytes > bodyBytesMax {
				t.Errorf("a body of %d bytes costs %.0f bytes of memory to take and %.0f to give, at most %d each", size, putBytes, getBytes, bodyBytesMax)
			}
			putAllocs = fewestAllocations(10, func() { cl.do(put, body, 0) })
			getAllocs = fewestAllocations(10, func() { cl.do(get, nil, size) })
			t.Logf("the cheapest PUT and GET: %.0f and %.0f allocations", putAllocs, getAllocs)
			if putAllocs > largePutAllocsMax || getAllocs > largeGetAllocsMax {
				t.Errorf("a large PUT and GET take %.0f and %.0f allocations, want at most %d and %d",
					putAllocs, getAllocs, largePutAllocsMax, largeGetAllocsMax)
			}
			continue
		}
		headAllocs, _ := spent(rounds, func() { cl.do(head, nil, 0) })
		t.Logf("HEAD %.0f allocations", headAllocs)
		if putAllocs > putAllocsMax || getAllocs > getAllocsMax || headAllocs > headAllocsMax {
			t.Errorf("PUT %.0f allocations, at most %d; GET %.0f, at most %d; HEAD %.0f, at most %d", putAllocs, putAllocsMax, getAllocs, getAllocsMax, headAllocs, headAllocsMax)
		}
	}
}
