//go:build e2e

package e2e

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// confine runs a process in a control group with a limit of memory, from its next start on.
func confine(p *process, mib int) {
	parent, file := "/sys/fs/cgroup", "memory.max"
	if _, err := os.Stat("/sys/fs/cgroup/memory/memory.limit_in_bytes"); err == nil {
		parent, file = "/sys/fs/cgroup/memory", "memory.limit_in_bytes"
	}
	group, err := os.MkdirTemp(parent, "cairn-test-")
	if err == nil {
		p.t.Cleanup(func() {
			p.kill()
			os.Remove(group)
		})
		err = os.WriteFile(filepath.Join(group, file), fmt.Append(nil, mib<<20), 0o644)
	}
	if err != nil {
		tier.Unavailable(p.t, "this machine cannot create a control group with a limit of memory: %v", err)
	}
	p.enter = []string{"sh", "-c", `echo $$ > "$0/cgroup.procs" && exec "$@"`, group}
}

// crowd sends requests without retries. Each one must get its complete response, or 503.
type crowd struct {
	t *testing.T
	c *client.Client
}

func newCrowd(p *process) crowd {
	dialer := net.Dialer{Control: func(_, _ string, raw syscall.RawConn) error { // so that slow downloads stay in the server
		return raw.Control(func(fd uintptr) { syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 128<<10) })
	}}
	transport := &http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true}
	keys := sigv4.Keys{AccessKey: p.access, SecretKey: p.secret}
	return crowd{p.t, client.New(&url.URL{Scheme: "http", Host: p.host}, region, keys, transport.RoundTrip, time.Now).WithPatience(0)}
}

func (c crowd) must(r *client.Request) {
	_, _, err := c.c.Do(c.t.Context(), r, 1<<20)
	testkit.Must(c.t, err)
}

// send sends count requests from this many clients, which pause after the head of each response. It returns how many
// were served.
func (c crowd) send(clients, count int, pause time.Duration, request func(i int) *client.Request) int {
	var served atomic.Int64
	var all sync.WaitGroup
	for first := range clients {
		all.Go(func() {
			for i := first; i < count; i += clients {
				r := request(i)
				resp, err := c.c.Open(c.t.Context(), r)
				if err == nil {
					time.Sleep(pause)
					_, err = io.Copy(io.Discard, resp.Body)
					resp.Body.Close()
				}
				if refused := new(client.Error); err == nil {
					served.Add(1)
				} else if !errors.As(err, &refused) || refused.Status != http.StatusServiceUnavailable {
					c.t.Errorf("%s /%s?%s: %v, want a complete response or 503", r.Method, r.Bucket, r.Query, err)
					return
				}
			}
		})
	}
	all.Wait()
	return int(served.Load())
}

// loads returns heavy loads by name, after it has created what they need. Each returns how many requests were served.
func (c crowd) loads(buckets int) map[string]func() int {
	long, file := strings.Repeat("k", 900), make([]byte, 4<<20)
	rand.Read(file)
	rules, keys := []byte("<LifecycleConfiguration>"), []byte("<Delete>")
	for i := range 1000 {
		const rule = "<Rule><Status>Enabled</Status><Filter><Prefix>%d%s</Prefix></Filter><Expiration><Days>9</Days></Expiration></Rule>"
		rules = fmt.Appendf(rules, rule, i, long[:200])
		keys = fmt.Appendf(keys, "<Object><Key>%d%s</Key></Object>", i, long)
	}
	rules, keys = append(rules, "</LifecycleConfiguration>"...), append(keys, "</Delete>"...)
	c.must(&client.Request{Method: "PUT", Bucket: "bucket"})
	c.must(&client.Request{Method: "PUT", Bucket: "bucket", Query: "lifecycle=", Body: rules})
	c.must(&client.Request{Method: "PUT", Bucket: "bucket", Key: "file", Body: file})
	c.send(16, buckets, 0, func(i int) *client.Request { return &client.Request{Method: "PUT", Bucket: fmt.Sprint("tenant-", i)} })
	c.send(16, 2000, 0, func(i int) *client.Request {
		return &client.Request{Method: "PUT", Bucket: "bucket", Key: fmt.Sprint(long, i), Body: file[:1000]}
	})
	atOnce := func(clients int, pause time.Duration, r *client.Request) func() int {
		return func() int { return c.send(clients, clients, pause, func(int) *client.Request { return r }) }
	}
	return map[string]func() int{
		"ListBuckets":    atOnce(400, 0, &client.Request{Method: "GET"}),
		"listings":       atOnce(200, 0, &client.Request{Method: "GET", Bucket: "bucket", Query: "versions="}),
		"rules":          atOnce(200, 0, &client.Request{Method: "GET", Bucket: "bucket", Query: "lifecycle="}),
		"deletes":        atOnce(50, 0, &client.Request{Method: "POST", Bucket: "bucket", Query: "delete=", Body: keys}),
		"uploads":        atOnce(40, 0, &client.Request{Method: "PUT", Bucket: "bucket", Key: "upload", Body: file}),
		"slow downloads": atOnce(1000, 3*time.Second, &client.Request{Method: "GET", Bucket: "bucket", Key: "file"}),
	}
}

// survive runs each load alone, and then all together.
func (c crowd) survive(loads map[string]func() int) {
	for name, load := range loads {
		if load() == 0 {
			c.t.Errorf("%s: no request was served", name)
		}
	}
	var all sync.WaitGroup
	for _, load := range loads {
		all.Go(func() { load() })
	}
	all.Wait()
	c.must(&client.Request{Method: "GET", Bucket: "bucket", Query: "max-keys=1"})
}

func TestHardMemoryLimitOfAContainerIsSurvived(t *testing.T) {
	tier.Release(t)
	for _, c := range []struct {
		name         string
		mib, buckets int
		args         []string
	}{
		{"one drive", 128, 3500, nil},
		{"six drives", 256, 500, []string{"--zones", "3", "--drives-per-zone", "2"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := prepare(t, c.args...)
			confine(p, c.mib)
			p.start()
			clients := newCrowd(p)
			clients.survive(clients.loads(c.buckets))
			t.Logf("peak of %d MiB, with the binary", p.proc("VmHWM")>>20)
		})
	}
}

func TestHardMemoryLimitCostsANodeNoDownload(t *testing.T) {
	tier.Release(t)
	f := newFleet(t)
	for i, zone := range []string{"a", "b", "c"} {
		m := f.add(zone, 1)
		confine(m.process, 256)
		if i == 0 {
			f.init(m)
		} else {
			f.join(m)
			m.waitReady(time.Minute)
		}
	}
	f.until("the cluster is complete", 2*time.Minute, f.unfinished)
	clients := newCrowd(f.all[1].process)
	clients.survive(clients.loads(100))
	t.Logf("peak of %d MiB, with the binary", f.all[1].proc("VmHWM")>>20)
}

func TestHardMemoryLimitBelowTheSmallestSumIsRefused(t *testing.T) {
	p := prepare(t, "--zones", "3", "--drives-per-zone", "2", "--memory-limit", "128MiB")
	p.launch()
	select {
	case <-p.done:
	case <-time.After(time.Minute):
		t.Fatal("six drives have started in 128 MiB")
	}
	log, err := os.ReadFile(p.log.Name())
	testkit.Must(t, err)
	if code := p.cmd.ProcessState.ExitCode(); code != 2 || !bytes.Contains(log, []byte("of memory, but needs at least")) {
		t.Errorf("got exit code %d and %q, want 2 and the smallest sum", code, log)
	}
}
