//go:build e2e && long

package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

const (
	slowConnections = 1000
	slowRounds      = 5
	slowRatio       = 2.0 // of a p99 beside slow clients to one without, at most
)

// TestSlowClients measures 4 KiB PUTs and GETs of one client without and beside a thousand connections that send or
// take a byte a second, in every way that S3 offers, in turn in the same run; and a drive is filled again beside them.
// About two minutes.
func TestSlowClients(t *testing.T) {
	p := start(t, zones()...)
	bucket := newBucket(t, p.endpoint)
	c := p.once()
	put(t, c, bucket, "small", noiseBytes(1, 4096))
	put(t, c, bucket, "large", noiseBytes(2, 16<<20))
	for i := range 400 { // a listing that no socket buffer holds
		put(t, c, bucket, fmt.Sprintf("listed/%d/%s", i, strings.Repeat("x", 900)), nil)
	}
	p99s := map[string][2][]time.Duration{}
	for round := range 2 * slowRounds {
		beside := round % 2
		stop := func() {}
		if beside == 1 {
			stop = slowClients(t, p.endpoint, bucket)
		}
		p.settle()
		used, began := p.cpu(), time.Now()
		all := smallRequests(t, c, bucket)
		t.Logf("round %d, slow connections %v: %v of processor time in %v", round, beside == 1, p.cpu()-used, time.Since(began))
		for op, took := range all {
			slices.Sort(took)
			t.Logf("%s: median %v, 90%% %v, 99%% %v, most %v", op, took[len(took)/2], took[len(took)*9/10], took[len(took)*99/100], took[len(took)-1])
			both := p99s[op]
			both[beside] = append(both[beside], took[len(took)*99/100])
			p99s[op] = both
		}
		stop()
	}
	for op, both := range p99s {
		for i := range both {
			slices.Sort(both[i])
		}
		without, with := both[0][slowRounds/2], both[1][slowRounds/2]
		t.Logf("%s of 4 KiB: p99 %v, beside %d slow connections %v (medians of %d rounds)", op, without, slowConnections, with, slowRounds)
		if float64(with) > slowRatio*float64(without) {
			t.Errorf("%s of 4 KiB: p99 %v beside slow connections, %v without", op, with, without)
		}
	}
	stop := slowClients(t, p.endpoint, bucket)
	drive := filepath.Join(p.data, "zone-a", "drive-1")
	lose(t, drive)
	if err := os.Mkdir(drive, 0o755); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	time.Sleep(settle) // until it is noticed
	p.waitWhole(changeMax)
	t.Logf("beside %d slow connections an emptied drive was filled in %v", slowConnections, time.Since(began))
	stop()
	p.wantClean()
}

// settle waits until the server has hardly anything to do: what opening and closing connections costs is not what they
// cost.
func (p *process) settle() {
	for range 40 {
		used := p.cpu()
		time.Sleep(500 * time.Millisecond)
		if p.cpu()-used < 50*time.Millisecond {
			return
		}
	}
}

// smallRequests times requests of four workers. None may fail.
func smallRequests(t *testing.T, c *s3.Client, bucket string) map[string][]time.Duration {
	const workers, each = 4, 250
	data := noiseBytes(3, 4096)
	var mu sync.Mutex
	took := map[string][]time.Duration{}
	timed := func(op string, f func() error) {
		began := time.Now()
		if err := f(); err != nil {
			t.Errorf("%s: %v", op, err)
		}
		mu.Lock()
		defer mu.Unlock()
		took[op] = append(took[op], time.Since(began))
	}
	var wg sync.WaitGroup
	for w := range workers {
		wg.Go(func() {
			for i := range each {
				timed("PUT", func() error {
					_, err := c.PutObject(t.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: aws.String(fmt.Sprint("put/", w, "/", i)), Body: bytes.NewReader(data)})
					return err
				})
				timed("GET", func() error {
					out, err := c.GetObject(t.Context(), &s3.GetObjectInput{Bucket: &bucket, Key: aws.String("small")})
					if err != nil {
						return err
					}
					defer out.Body.Close()
					_, err = io.Copy(io.Discard, out.Body)
					return err
				})
			}
		})
	}
	wg.Wait()
	return took
}

// slowClients opens the connections and keeps them busy, a byte a second each, until stop is called. One that the
// server gives up is opened again.
func slowClients(t *testing.T, e endpoint, bucket string) (stop func()) {
	signed := func(method, path, hash string, length int, headers map[string]string) string {
		req := e.make(t, request{method: method, path: path, hash: hash, headers: headers})
		var b strings.Builder
		fmt.Fprintf(&b, "%s %s HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n", method, path, e.host, length)
		req.Header.Write(&b)
		return b.String() + "\r\n"
	}
	const unsigned = "UNSIGNED-PAYLOAD"
	kinds := []string{
		"GET /" + bucket + "/small HTTP/1.1\r\nHost: " + e.host + "\r\nX-Slow: ",
		"POST /" + bucket + " HTTP/1.1\r\nHost: " + e.host + "\r\nContent-Type: multipart/form-data; boundary=b\r\nContent-Length: 20000\r\n\r\n--b\r\n",
		signed(http.MethodPut, "/"+bucket+"/slow", unsigned, 64<<20, nil),
		signed(http.MethodPut, "/"+bucket+"/chunked", "STREAMING-UNSIGNED-PAYLOAD-TRAILER", 65<<20, map[string]string{"x-amz-decoded-content-length": fmt.Sprint(64 << 20)}) + "1000000\r\n",
		signed(http.MethodPost, "/"+bucket+"?delete=", unsigned, 4<<20, map[string]string{"Content-Md5": "XUFAKrxLKna5cZ2REBfFkg=="}) + "<Delete>",
		signed(http.MethodGet, "/"+bucket+"/large", unsigned, 0, nil),
		signed(http.MethodGet, "/"+bucket+"?list-type=2", unsigned, 0, nil),
	}
	open := func(i int) net.Conn {
		c, err := net.Dial("tcp", e.host)
		if err != nil {
			t.Errorf("connection %d: %v", i, err)
			return nil
		}
		c.(*net.TCPConn).SetReadBuffer(4 << 10)
		io.WriteString(c, kinds[i%len(kinds)])
		return c
	}
	conns := make([]net.Conn, slowConnections)
	for i := range conns {
		conns[i] = open(i)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			for i, c := range conns {
				if c == nil {
					continue
				}
				var err error
				c.SetDeadline(time.Now().Add(10 * time.Millisecond))
				if i%len(kinds) < 5 {
					_, err = c.Write([]byte{'x'})
				} else {
					_, err = c.Read(make([]byte, 1))
				}
				if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) { // given up, as it may be
					c.Close()
					conns[i] = open(i)
				}
			}
		}
	})
	time.Sleep(2 * time.Second) // so that all have come as far as they come
	return func() {
		cancel()
		wg.Wait()
		for _, c := range conns {
			if c != nil {
				c.Close()
			}
		}
		time.Sleep(time.Second)
	}
}
