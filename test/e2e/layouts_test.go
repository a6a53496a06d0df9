//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/server/config"
	"cairn/server/status"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	waitfor "cairn/test/testkit/wait" // the package has a function wait
)

const (
	layoutUnit        = 100 << 20 // bytes that stand for 1 TB in a layout
	layoutObjectBytes = 4 << 20
	rewriteMax        = 8 * time.Minute // groups are closed a minute after a change, and rewritten while clients write
)

// hardware is a store on file systems of given sizes.
type hardware struct {
	*nodes
	disks [][]*disk // of each machine
}

// startHardware starts a store. layout has the sizes of the drives in TB; "/" separates machines, and "w" is a witness.
// zone returns the --zone of a machine, or "".
func startHardware(t *testing.T, bin func() (string, error), layout string, zone func(machine int) string) *hardware {
	t.Helper()
	dir, machines := t.TempDir(), strings.Split(layout, "/")
	h := &hardware{nodes: &nodes{t: t}}
	for m, sizes := range machines {
		name := fmt.Sprint("n", m+1)
		args := append(h.addDisks(dir, name, sizes), "--restore-time-max", "1ms") // for fillStore
		if len(machines) > 1 {
			addr := freePorts(t, 1)[0]
			args = append(args, "--node", name, "--cluster-listen", addr, "--cluster-advertise", addr)
		}
		if z := zone(m); z != "" {
			args = append(args, "--zone", z)
		}
		token := filepath.Join(dir, name+".token")
		switch {
		case m > 0:
			args = append(args, "--join-token", "@"+token)
		case len(machines) > 1:
			args = append(args, "--cluster-init")
		}
		p := prepare(t, args...).runs(bin)
		h.all, h.names = append(h.all, p), append(h.names, name)
		if m == 0 {
			if _, _, err := config.EnsureCredentials(p.data); err != nil {
				t.Fatal(err)
			}
		} else {
			h.shareCredentials(p)
			h.token(token)
		}
		p.start()
	}
	h.bucket = newBucket(t, h.all[0].endpoint)
	return h
}

// addDisks mounts the disks of a machine, and returns their flags.
func (h *hardware) addDisks(dir, machine, sizes string) (flags []string) {
	var disks []*disk
	for i, size := range strings.Split(sizes, ",") {
		tb, err := strconv.Atoi(size)
		label := ""
		if err != nil {
			tb, label = 1, ",label=meta"
		}
		d := newDisk(h.t, dir, fmt.Sprintf("%s-%d", machine, i+1), int64(tb)*layoutUnit)
		disks, flags = append(disks, d), append(flags, "--drive", "path="+d.path+label)
	}
	h.disks = append(h.disks, disks)
	return flags
}

func (h *hardware) shareCredentials(p *process) {
	credentials, err := os.ReadFile(filepath.Join(h.all[0].data, config.CredentialsFile))
	if err == nil {
		err = os.MkdirAll(p.data, 0o755)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(p.data, config.CredentialsFile), credentials, 0o600)
	}
	if err != nil {
		h.t.Fatal(err)
	}
}

// layoutName returns the name of a test. It becomes part of paths, which must have no commas in --drive.
func layoutName(layout string) string { return strings.NewReplacer(",", "+", "/", "_").Replace(layout) }

func noZone(int) string { return "" }

// predict returns what 'cairn plan' says about a layout.
func predict(t *testing.T, layout string, flags ...string) (p status.Prediction) {
	t.Helper()
	args := append([]string{"plan", "--json"}, flags...)
	for m, sizes := range strings.Split(layout, "/") {
		for i, size := range strings.Split(sizes, ",") {
			text := "witness"
			if tb, err := strconv.Atoi(size); err == nil {
				text = fmt.Sprintf("%dMiB", tb*layoutUnit>>20)
			}
			if i == 0 {
				text = fmt.Sprintf("n%d=%s", m+1, text)
			}
			args = append(args, text)
		}
	}
	bin, err := build()
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(t.Context(), bin, args...).Output()
	if err == nil {
		err = json.Unmarshal(out, &p)
	}
	if err != nil {
		t.Fatalf("cairn %v: %v", args, err)
	}
	return p
}

// awaitProtection waits until status reports a tolerance, and nothing is left to rewrite.
func (h *hardware) awaitProtection(want status.Tolerance) (s status.Status) {
	h.t.Helper()
	defer func() {
		if h.t.Failed() {
			h.t.Logf("the last protection was %+v", s.Protection)
		}
	}()
	waitfor.Until(h.t, rewriteMax, fmt.Sprintf("status reports the tolerance %+v", want), func() bool {
		time.Sleep(500 * time.Millisecond) // each status is a process
		s = h.all[0].status()
		if s.Protection == nil || len(h.all) == 2 && !strings.HasPrefix(s.Protection.Text, "Machine n2 can fail.") {
			return false // the tolerance of two machines is that of one
		}
		return s.Protection.Tolerance == want && s.Proof.OK && len(s.Drives) == len(slices.Concat(h.disks...))
	})
	return s
}

// fill stores objects until the store has been full for ten seconds, and returns their number.
func (h *hardware) fill() (n int) {
	client, body := h.all[0].once(), noiseBytes(1, layoutObjectBytes)
	for stored := time.Now(); time.Since(stored) < 10*time.Second; {
		copy(body, fmt.Sprintf("%08d", n))
		_, err := client.PutObject(h.t.Context(), &s3.PutObjectInput{Bucket: &h.bucket, Key: aws.String(fmt.Sprint(n)), Body: bytes.NewReader(body)})
		if err != nil {
			time.Sleep(500 * time.Millisecond) // groups without a full drive may follow
			continue
		}
		n, stored = n+1, time.Now()
	}
	return n
}

// readAll compares the objects of fill.
func (h *hardware) readAll(p *process, objects int) {
	h.t.Helper()
	client, want := p.client(), noiseBytes(1, layoutObjectBytes)
	for n := range objects {
		copy(want, fmt.Sprintf("%08d", n))
		out, err := client.GetObject(h.t.Context(), &s3.GetObjectInput{Bucket: &h.bucket, Key: aws.String(fmt.Sprint(n))})
		if err != nil {
			h.t.Fatalf("object %d of %d cannot be read: %v", n, objects, err)
		}
		got, err := io.ReadAll(out.Body)
		out.Body.Close()
		if err != nil || !bytes.Equal(got, want) {
			h.t.Fatalf("object %d of %d: got %d bytes and error %v, want what was stored", n, objects, len(got), err)
		}
	}
}

// readWithoutDisks restarts the store without its last disks, which are the largest, and reads everything.
func (h *hardware) readWithoutDisks(lost, objects int) {
	stopAll(h.t, h.all)
	disks := slices.Concat(h.disks...)
	disks = disks[len(disks)-lost:]
	for _, d := range disks {
		d.unmount()
	}
	if len(h.all) == 1 && len(h.disks[0]) == 2 { // a start with one of two drives waits (design rule 32)
		h.all[0].recover("--lost", disks[0].path)
		startAll(h.all)
		h.readAll(h.all[0], objects)
		return // the recovery has given up the drive
	}
	for _, p := range h.all {
		p.launch()
	}
	h.all[0].waitReady(clusterMax) // it has all its disks; a node without its voters is not ready for minutes
	h.readAll(h.all[0], objects)
	stopAll(h.t, h.all)
	for _, d := range disks {
		d.mount()
	}
	startAll(h.all)
	h.all[0].waitWhole(clusterMax)
}

// readWithoutMachine kills a machine, and reads everything at the next one.
func (h *hardware) readWithoutMachine(m, objects int) {
	other := h.all[(m+1)%len(h.all)]
	h.all[m].kill()
	waitfor.Until(h.t, clusterMax, "another machine serves", func() bool {
		_, err := other.once().HeadObject(h.t.Context(), &s3.HeadObjectInput{Bucket: &h.bucket, Key: aws.String("0")})
		return err == nil
	})
	h.readAll(other, objects)
	h.all[m].start()
	other.waitWhole(clusterMax)
}

// TestLayoutsHoldWhatPlanPredicts fills real file systems, removes what status says may fail, and reads every byte.
func TestLayoutsHoldWhatPlanPredicts(t *testing.T) {
	tier.Release(t)
	for _, layout := range []string{
		"4", "4,4", "4,4,4", "4,4,4,4", "4,4,4,4,4,4", "4,4,8,8", "1,2,4,10", "1,4,4,4,4,4", "4,4,4,4,4,4,12,12,12,12",
		"4/4", "4,4/4,4/w", "4/4/4", "4,4/8/8", "2/4/12", "4,4,4,4/4,4,4,4/4,4,4,4", "zones 4,4/4,4/4,4",
	} {
		t.Run(layoutName(layout), func(t *testing.T) {
			t.Parallel() // most of the time is spent waiting
			zone, flags := noZone, []string(nil)
			layout, zoned := strings.CutPrefix(layout, "zones ")
			if zoned {
				zone, flags = func(m int) string { return string(rune('a' + m)) }, []string{"--zones"}
			}
			predicted := predict(t, layout, flags...)
			h := startHardware(t, build, layout, zone)
			h.awaitProtection(predicted.Protection.Planned)
			objects := h.fill()
			share := float64(objects) * layoutObjectBytes / float64(predicted.UsableBytes)
			s := h.awaitProtection(predicted.Protection.Planned)
			t.Logf("%.0f%% of the predicted space. %s", 100*share, s.Protection.Text)
			if share < 0.9 {
				t.Errorf("the store holds %.0f%% of the predicted %s, want at least 90%%", 100*share, status.Bytes(predicted.UsableBytes))
			}
			h.readWithoutDisks(s.Protection.Drives, objects)
			for m := range h.all {
				if s.Protection.Node || len(h.all) == 2 && m == 1 {
					h.readWithoutMachine(m, objects)
				}
			}
		})
	}
}

// whileClientsWork runs fn while clients write and read at the machines that are up, and expects no failed request.
func (h *hardware) whileClientsWork(fn func(up []atomic.Bool)) {
	up := make([]atomic.Bool, len(h.all))
	for i := range up {
		up[i].Store(true)
	}
	writers := newWriters(2, seed.Of(h.t))
	ctx, cancel := context.WithCancel(h.t.Context())
	var wg sync.WaitGroup
	for _, w := range writers {
		wg.Go(func() { w.run(ctx, h.balanced(up), h.bucket) })
	}
	func() {
		defer wg.Wait()
		defer cancel()
		fn(up)
	}()
	for _, w := range writers {
		if w.unsure > 0 || w.acked == 0 {
			h.t.Errorf("%d writes succeeded and %d requests failed, want no failure; the last one: %v", w.acked, w.unsure, w.failed)
		}
	}
	h.check(writers, true)
}

// restartInTurn restarts one machine after the other, each when the data is complete again.
func (h *hardware) restartInTurn(up []atomic.Bool) {
	for i, p := range h.all {
		up[i].Store(false)
		stopAll(h.t, h.all[i:i+1])
		time.Sleep(5 * time.Second) // clients work during the outage
		p.start()
		up[i].Store(true)
		p.waitWhole(rewriteMax)
	}
}

func TestThreeMachinesInOneZoneRestartInTurn(t *testing.T) {
	tier.Release(t)
	h := startHardware(t, build, "10/10/10", noZone)
	h.awaitProtection(status.Tolerance{Drives: 1, Node: true})
	h.whileClientsWork(h.restartInTurn)
	h.awaitProtection(status.Tolerance{Drives: 1, Node: true})
	h.wantClean()
}

// TestOneCommandProtectsStoresOfFormat3 checks that an upgrade keeps the schemes, reports their true protection, and
// names the command that improves them.
func TestOneCommandProtectsStoresOfFormat3(t *testing.T) {
	tier.Release(t)
	for _, c := range []struct {
		layout, schemeBefore, schemeAfter string
		before, after                     status.Tolerance
	}{
		{"10,10,10", "1+2", "2+1", status.Tolerance{Drives: 1}, status.Tolerance{Drives: 1}},
		{"4,4,8,8", "2+2", "3+1", status.Tolerance{Drives: 1}, status.Tolerance{Drives: 1}},
		{"4,4,4,4/4,4,4,4/4,4,4,4", "6+2", "7+5", status.Tolerance{Drives: 1}, status.Tolerance{Drives: 1, Node: true}}, // as ONEZONE_IA does
	} {
		t.Run(layoutName(c.layout), func(t *testing.T) {
			t.Parallel() // most of the time is spent waiting
			zone := noZone
			if strings.Contains(c.layout, "/") {
				zone = func(int) string { return "room" }
			}
			h := startHardware(t, releaseOf(t, "0.3.0").binary, c.layout, zone)
			first := h.all[0]
			scheme := func() string { return first.status().Plans[0].Scheme }
			waitfor.Until(t, rewriteMax, "the release uses all drives", func() bool { s := first.status(); return s.Plans[0].Scheme == c.schemeBefore && s.Proof.OK })
			e := fillStore(t, first)
			stopAll(t, h.all)
			for _, p := range h.all {
				p.runs(build)
			}
			startAll(h.all)
			waitfor.Until(t, clusterMax, "the upgrade is final", func() bool { code, _, _ := first.cairn("finalize"); return code == 0 })
			// The conversion pauses data movement only where colder classes may get more parity.
			_, out, _ := first.cairn("status")
			if paused := strings.Contains(out, "cairn cluster resume"); paused != (len(h.all) > 1) {
				t.Errorf("want a pause of data movement only on twelve drives:\n%s", out)
			}
			if code, _, why := first.admins("cluster", "resume"); code != 0 {
				t.Fatalf("cairn cluster resume: %s", why)
			}
			h.awaitProtection(c.before)
			if _, out, _ := first.cairn("status"); scheme() != c.schemeBefore || !strings.Contains(out, "cairn protect auto") {
				t.Errorf("after the upgrade, want %s and the command that improves it:\n%s", c.schemeBefore, out)
			}
			h.whileClientsWork(func([]atomic.Bool) {
				if code, out, why := first.admins("protect", "auto", "--yes"); code != 0 {
					t.Fatalf("cairn protect auto: exit %d: %s%s", code, out, why)
				}
				waitfor.Until(t, clusterMax, "the scheme is "+c.schemeAfter, func() bool { return scheme() == c.schemeAfter })
				h.awaitProtection(c.after)
			})
			last := h.all[len(h.all)-1]
			if c.after.Node {
				last.kill()
			}
			e.same(first, "with the new protection")
		})
	}
}
