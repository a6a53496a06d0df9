//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/server/status"
	"cairn/storage/topology"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// runs has the process start another binary from now on.
func (p *process) runs(bin func() (string, error)) *process {
	p.bin = bin
	return p
}

// refuses starts the released binary on a store whose upgrade is final: it has to end by itself, name the newer
// release, and change nothing.
func (p *process) refuses(bin func() (string, error)) {
	p.t.Helper()
	drives := func() (all string) {
		err := filepath.WalkDir(p.data, func(path string, f os.DirEntry, err error) error {
			if err == nil && strings.HasSuffix(path, ".json") {
				text, err := os.ReadFile(path)
				all += path + "\n" + string(text)
				return err
			}
			return err
		})
		if err != nil {
			p.t.Fatal(err)
		}
		return all
	}
	was := drives()
	if !strings.Contains(was, "drive.json") {
		p.t.Fatal("no drives to compare")
	}
	begin, err := os.Stat(p.log.Name())
	if err != nil {
		p.t.Fatal(err)
	}
	p.runs(bin).launch()
	select {
	case <-p.done:
	case <-time.After(startTimeout):
		p.t.Fatal("the released binary runs on a store that it cannot read")
	}
	text, err := os.ReadFile(p.log.Name())
	if err != nil {
		p.t.Fatal(err)
	}
	said := string(text[begin.Size():])
	if p.cmd.ProcessState.Success() || !strings.Contains(said, "run the newer ") {
		p.t.Errorf("the released binary on a newer store: %s, it says\n%s", p.cmd.ProcessState, said)
	}
	if now := drives(); now != was {
		p.t.Errorf("the released binary refused to start, and changed files from\n%s\nto\n%s", was, now)
	}
	p.cmd = nil
	p.runs(build)
}

// wantFormatOf checks that the store still has the format of a release, and waits for finalization if there is a newer
// format.
func (p *process) wantFormatOf(from release) {
	p.t.Helper()
	rises := from.format < uint32(topology.FormatNewest)
	for end := time.Now().Add(startTimeout); ; time.Sleep(100 * time.Millisecond) {
		f := p.status().Format
		same := f.Store == from.format && f.Newest == uint32(topology.FormatNewest)
		if same && strings.Contains(f.Waits, "finalize") == rises {
			return
		}
		// After a restart, the reason changes until the versions of all nodes are known. The formats must not.
		if !same || time.Now().After(end) {
			p.t.Errorf("before the upgrade is final: %+v, want format %d of %d, waiting for finalization: %t", f, from.format,
				topology.FormatNewest, rises)
			return
		}
	}
}

// rollBackFinal starts a release on a stopped process whose upgrade is final, and leaves the process stopped. If the
// format has risen, the release must refuse the store. Otherwise, it must read everything.
func (e *everything) rollBackFinal(p *process, to release) {
	e.t.Helper()
	if to.format < uint32(topology.FormatNewest) {
		p.refuses(to.binary)
		return
	}
	p.runs(to.binary).launch()
	p.waitReady(clusterMax)
	e.same(p, "under a release with the same format")
	p.stop(startTimeout)
	p.runs(build)
}

// finalize ends the upgrade.
func (p *process) finalize() {
	p.t.Helper()
	if code, out, why := p.cairn("finalize"); code != 0 || !strings.Contains(out, "format") {
		p.t.Fatalf("cairn cluster finalize: exit %d, %s %s", code, out, why)
	}
	if f := p.status().Format; f.Store != f.Newest || f.Waits != "" {
		p.t.Fatalf("after cairn cluster finalize: %+v", f)
	}
}

// TestUpgradeOfOneProcess: a store that a released binary filled is the same under this one and, until the upgrade is
// final, under the released one again. After that the released one refuses it, if the format has risen.
func TestUpgradeOfOneProcess(t *testing.T) {
	t.Parallel()
	sideBySide(t, rollingReleases(), func(t *testing.T, from release) {
		p := prepare(t, "--zones", "3", "--drives-per-zone", "2", "--restore-time-max", "1ms").runs(from.binary)
		console := freePorts(t, 1)[0]
		p.args = append(p.args, "--console-listen", console)
		p.start()
		e := fillStore(t, p)
		password := p.newPassword("reader")
		for _, bin := range []func() (string, error){build, from.binary, build} {
			p.stop(startTimeout)
			p.runs(bin).start()
			e.same(p, "after a restart")
		}
		p.wantFormatOf(from)
		e.complete("open", e.open) // begun by the released binary
		e.want = e.look()
		p.finalize()
		e.same(p, "with the newest format")
		p.wantClean()
		p.stop(startTimeout)
		e.rollBackFinal(p, from)
		p.start()
		e.same(p, "after the last attempt to roll back")
		// 409 accepts the password, and asks the user to choose a new one.
		right, wrong := signInStatus(t, console, "reader", password), signInStatus(t, console, "reader", password+"x")
		if right != 409 || wrong != 401 {
			t.Errorf("the password that the released binary stored: %d, and a wrong one: %d", right, wrong)
		}
	})
}

// newPassword creates a password for a user.
func (p *process) newPassword(user string) string {
	p.t.Helper()
	code, out, why := p.admins("user", "password", user, "--json")
	var made struct{ Password string }
	if err := json.Unmarshal([]byte(out), &made); code != 0 || err != nil || made.Password == "" {
		p.t.Fatalf("a password: %v %s", err, why)
	}
	return made.Password
}

// signInStatus returns the HTTP status of a sign-in to the console. It repeats one that gets 429: the server rests after each
// hash, for several times as long as that has taken, which on a busy machine is longer than a request waits.
func signInStatus(t *testing.T, console, user, password string) (status int) {
	t.Helper()
	wait.Poll(clusterMax, time.Second, func() bool {
		status = signInOnce(t, console, user, password)
		return status != http.StatusTooManyRequests
	})
	return status
}

func signInOnce(t *testing.T, console, user, password string) int {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+console+"/api/session", strings.NewReader(fmt.Sprintf(`{"name":%q,"secret":%q}`, user, password)))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("X-Cairn-Console", "1")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	return resp.StatusCode
}

// sendAdmin sends a request to the admin address, with the root keys if there are any, and returns the status code and
// the body.
func (p *process) sendAdmin(method, path string) (status int, body string) {
	p.t.Helper()
	req, err := http.NewRequestWithContext(p.t.Context(), method, "http://"+p.admin+path, nil)
	if err != nil {
		p.t.Fatal(err)
	}
	if p.secret != "" {
		sdktest.SignAdmin(p.t, req, p.access, p.secret)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		p.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		p.t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}

// encrypt has everything encrypted that the released binary stored: it stays the same.
func (e *everything) encrypt(p *process) {
	e.t.Helper()
	if e.plain == 0 {
		e.t.Error("it was encrypted before")
	}
	p.encryptAll()
	e.same(p, "once it is encrypted")
	if e.plain != 0 {
		e.t.Errorf("%d versions are not encrypted", e.plain)
	}
	p.wantClean()
}

// encryptAll has everything encrypted, and waits until it is.
func (p *process) encryptAll() {
	p.t.Helper()
	if code, out, why := p.cairn("encrypt", "start", "--all"); code != 0 {
		p.t.Fatal(out, why)
	}
	for end := time.Now().Add(startTimeout); ; time.Sleep(100 * time.Millisecond) {
		s := p.status()
		all := s.Encrypting
		busy := slices.ContainsFunc(all, func(b status.Encrypting) bool { return b.Walking || b.Failed > 0 })
		if int64(len(all)) == s.Usage.Buckets && !busy {
			break
		}
		if time.Now().After(end) {
			p.t.Fatalf("not encrypted yet: %+v", all)
		}
	}
}

// balanced is a client with its default settings behind a load balancer, which gives each connection to the next node
// that is up.
func (c *nodes) balanced(up []atomic.Bool) *s3.Client {
	var next atomic.Uint64
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		for range c.all {
			if i := next.Add(1) % uint64(len(c.all)); up[i].Load() {
				return (&net.Dialer{}).DialContext(ctx, network, c.all[i].host)
			}
		}
		return nil, net.ErrClosed
	}
	p := c.all[0]
	return s3.NewFromConfig(aws.Config{Region: region, Credentials: credentials.NewStaticCredentialsProvider(p.access, p.secret, ""),
		HTTPClient: awshttp.NewBuildableClient().WithTransportOptions(func(t *http.Transport) { t.DialContext = dial })},
		func(o *s3.Options) { o.BaseEndpoint = aws.String(p.url()); o.UsePathStyle = true })
}

// TestRollingUpgrade: the nodes of a cluster go from a released binary to this one, back, and again to this one for
// good, one node or one zone after the other, while clients write through a load balancer: no request fails, and
// everything that was there is the same at every step.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	sideBySide(t, rollingReleases(), func(t *testing.T, from release) { rollUpgrade(t, from, 1) })
}

// With six nodes, a whole zone restarts at once.
func TestRollingUpgradeByZones(t *testing.T) {
	tier.Release(t)
	for _, from := range rollingReleases() {
		t.Run(from.String(), func(t *testing.T) { rollUpgrade(t, from, 2) })
	}
}

func rollUpgrade(t *testing.T, from release, perZone int) {
	c := startNodesOf(t, from.binary, 3, perZone, "--restore-time-max", "1ms")
	e := fillStore(t, c.all[0])
	up := make([]atomic.Bool, len(c.all))
	for i := range up {
		up[i].Store(true)
	}
	writers := newWriters(3, seed.Of(t))
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for _, w := range writers {
		wg.Go(func() { w.run(ctx, c.balanced(up), c.bucket) })
	}
	stop := sync.OnceFunc(func() { cancel(); wg.Wait() })
	defer stop()
	const firstUpgrade = "after the upgrade"
	// roll restarts so many nodes at once, all of one zone.
	roll := func(step int, bin func() (string, error), when string) {
		t.Helper()
		began := time.Now()
		for i := 0; i < len(c.all); i += step {
			some := c.all[i : i+step]
			for n, p := range some {
				up[i+n].Store(false)
				p.runs(bin)
			}
			stopAll(t, some)
			startAll(some)
			for n := range some {
				up[i+n].Store(true)
			}
			// as docs/start/upgrade.md has it; the released binary repairs when clients leave it time
			c.all[(i+step)%len(c.all)].waitWhole(10 * time.Minute)
			if i == 0 && when == firstUpgrade && from.format < uint32(topology.FormatNewest) {
				if code, _, why := some[0].cairn("finalize"); code != 1 || !strings.Contains(why, "only format") {
					t.Errorf("finalize with one upgraded node: got exit code %d and %q, want a refusal because of the older nodes", code, why)
				}
			}
			if i == 2 {
				e.same(some[0], "halfway "+when)
			}
		}
		e.same(c.all[1], when)
		t.Logf("%s: %s", when, time.Since(began).Round(time.Second))
	}
	roll(1, build, firstUpgrade)
	c.all[0].wantFormatOf(from)
	roll(perZone, from.binary, "after the way back")
	roll(perZone, build, "after the second upgrade")
	c.all[2].finalize()
	e.same(c.all[0], "with the newest format")
	stop()
	acked := 0
	for _, w := range writers {
		acked += w.acked
		if w.unsure > 0 {
			t.Errorf("%d requests failed, the last one: %v", w.unsure, w.failed)
		}
	}
	t.Logf("%d writes while nodes were restarted", acked)
	c.check(writers, true)
	c.wantClean()
	last := c.all[len(c.all)-1]
	last.stop(startTimeout)
	e.rollBackFinal(last, from)
	last.launch()
	last.waitReady(clusterMax)
	e.same(last, "after the last attempt to roll back")
}

// A store of format 7 whose nodes run 363dac9b has an upgrade that is not final. Another one begins on top of it.
func TestUpgradeDuringAnUnfinishedUpgradeKeepsBothRollbacks(t *testing.T) {
	t.Parallel()
	oldest, middle := releaseOf(t, "0.7.0"), releaseOf(t, "363dac9b")
	c := startNodesOf(t, oldest.binary, 3, 1)
	object := noiseBytes(1, 300_000)
	put(t, c.all[0].client(), c.bucket, "first", object)
	restart := func(bin func() (string, error), some ...*process) {
		t.Helper()
		stopAll(t, some)
		for _, p := range some {
			p.runs(bin)
		}
		startAll(some)
		wantObject(t, some[0].client(), c.bucket, "first", object)
	}
	// The first attempts can fail for another reason, until the leader has heard from all nodes.
	wantRefusal := func(at *process) {
		t.Helper()
		wait.NoError(t, clusterMax, func() error {
			code, out, why := at.cairn("finalize")
			if code == 0 {
				t.Fatalf("finalize has succeeded with nodes of %s: %s", middle, out)
			}
			if !strings.Contains(why, "only format") {
				return fmt.Errorf("got %q, want a refusal because of the older nodes", why)
			}
			return nil
		})
	}
	restart(middle.binary, c.all...)
	restart(build, c.all[0]) // so an older node leads
	wantRefusal(c.all[0])
	restart(build, c.all[1:]...)
	restart(middle.binary, c.all[0]) // so a new node leads
	wantRefusal(c.all[1])
	restart(oldest.binary, c.all...) // no refusal has raised the format, not even in the files

	// A leader with 363dac9b finalizes its own format, which the new node follows.
	restart(middle.binary, c.all...)
	restart(build, c.all[0])
	wait.NoError(t, clusterMax, func() error {
		if code, _, why := c.all[1].cairn("finalize"); code != 0 {
			return fmt.Errorf("cairn cluster finalize: %s", why)
		}
		return nil
	})
	restart(build, c.all[1:]...)
	c.all[1].wantFormatOf(middle)
	c.all[1].finalize()
	wantObject(t, c.all[2].client(), c.bucket, "first", object)
}
