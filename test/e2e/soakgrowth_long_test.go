//go:build e2e && long

package e2e

import (
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/wait"
)

// Pebble's memory is bounded, but fills slowly, and its write buffers grow and shrink.
const (
	soakCacheBytes   = 8 << 20
	writeBufferBytes = 28 << 20 // for each drive: see --cache-bytes
)

// idleRelease is the time after which a node has released its idle connections, streams and buffers.
const idleRelease = 3 * time.Minute

// Growth that is no leak. In an hour, each stable node serves thousands of requests and over 200 broken uploads, so a
// goroutine, file or shard that is lost with each of them exceeds these tolerances.
const (
	// The heap profile has one sample for every 512 KiB, so two estimates of 10 MiB can differ by several MiB.
	heapTolerance = 8 << 20
	// The garbage collector lets the heap grow to twice its live size.
	residentTolerance = 2 * (heapTolerance + soakCacheBytes + writeBufferBytes)
	// Nodes open one of their connections only when they first need it, which adds 45 goroutines for five peers. A node
	// can also get a replica, and become the leader of both metadata groups.
	goroutineTolerance = 100
	// These connections add 10 files. The number of extents and of tables in three Pebble stores varies with compactions.
	fileTolerance = 40
	// The shards of a write that a crash interrupts stay for a day. Most kills interrupt none of the paced writes, and
	// most writes have one stripe. The largest one has three.
	shardsPerKill  = 6
	shardsPerWrite = 3 * 6
)

// resources are what a node's process uses.
type resources struct {
	heap                        int64 // live, without Pebble's cache and write buffers
	resident, goroutines, files int64
}

func (r resources) String() string {
	return fmt.Sprintf("heap %s, resident %s, %d goroutines, %d open files", status.Bytes(r.heap), status.Bytes(r.resident), r.goroutines, r.files)
}

func (r resources) exceeds(baseline resources) bool {
	return r.heap > baseline.heap+heapTolerance || r.resident > baseline.resident+residentTolerance ||
		r.goroutines > baseline.goroutines+goroutineTolerance || r.files > baseline.files+fileTolerance
}

// fetch returns a page of the admin address. Unlike sendAdmin, it does not end the test.
func (m *member) fetch(path string) (string, error) {
	req, err := http.NewRequestWithContext(m.t.Context(), http.MethodGet, "http://"+m.admin+path, nil)
	if err != nil {
		return "", err
	}
	sdktest.SignAdmin(m.t, req, m.access, m.secret)
	resp, err := (&http.Client{Timeout: clusterMax}).Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s of %s: got %s, want 200", path, m.name, resp.Status)
	}
	page, err := io.ReadAll(resp.Body)
	return string(page), err
}

func (m *member) resources() (resources, error) {
	_, firstErr := m.fetch("/debug/pprof/heap?gc=1") // a sync.Pool is empty only after the second collection
	profile, profileErr := m.fetch("/debug/pprof/heap?gc=1&debug=1")
	page, err := m.fetch("/metrics")
	if err := errors.Join(firstErr, profileErr, err); err != nil {
		return resources{}, err
	}
	metric := func(name string) int64 {
		_, rest, _ := strings.Cut(page, "\n"+name+" ")
		text, _, _ := strings.Cut(rest, "\n")
		value, parseErr := strconv.ParseFloat(text, 64)
		if parseErr != nil {
			err = errors.Join(err, fmt.Errorf("want the metric %s from %s: %w", name, m.name, parseErr))
		}
		return int64(value)
	}
	r := resources{heapWithoutPebble(profile), metric("process_resident_memory_bytes"), metric("go_goroutines"), metric("process_open_fds")}
	if r.heap == 0 {
		err = errors.Join(err, fmt.Errorf("want samples in the heap profile of %s: %.200q", m.name, profile))
	}
	return r, err
}

// heapWithoutPebble estimates the live bytes from a heap profile in text form.
func heapWithoutPebble(profile string) int64 {
	const sampleBytes = 512 << 10 // the default of runtime.MemProfileRate
	_, samples, _ := strings.Cut(profile, "\n")
	total := 0.0
	for stack := range strings.SplitSeq(samples, "\n\n") {
		var objects, size float64
		_, err := fmt.Sscanf(strings.Replace(stack, ":", "", 1), "%f %f", &objects, &size)
		if err == nil && objects > 0 && !strings.Contains(stack, "pebble/v2/internal/manual.") && !strings.Contains(stack, "pebble/v2/internal/cache.") {
			total += size / (1 - math.Exp(-size/objects/sampleBytes)) // the probability that such an object is sampled
		}
	}
	return int64(total)
}

// footprint is what the cluster uses while the clients pause.
type footprint struct {
	nodes        map[*member]resources // of the stable nodes
	unreferenced int64                 // shards
	kills        int
}

// measureNode also saves the profiles, which show where a leak is.
func (x *soak) measureNode(m *member, when string) resources {
	x.t.Helper()
	r, err := m.resources()
	testkit.Must(x.t, err)
	x.note("%s: %s: %v", when, m.name, r)
	for _, kind := range []string{"heap", "goroutine"} {
		profile, err := m.fetch("/debug/pprof/" + kind + "?debug=1")
		testkit.Must(x.t, err)
		testkit.Must(x.t, os.WriteFile(filepath.Join(x.dir, m.name+"-"+when+"."+kind), []byte(profile), 0o644))
	}
	return r
}

// countUnreferenced waits until garbage is collected, and returns the number of shards that no row names.
func (x *soak) countUnreferenced(when string) int64 {
	x.t.Helper()
	x.until("garbage is collected", changeMax, func(s *status.Status) string {
		if r := s.Redundancy; r.GarbageQueue > 0 || r.LeftoverBytes > 0 {
			return fmt.Sprintf("%d removed writes and %d moved bytes are left", r.GarbageQueue, r.LeftoverBytes)
		}
		return x.unfinished(s)
	})
	report := x.victims[0].verify()
	if report.Found > 0 {
		x.t.Errorf("%s: want cairn verify to find nothing: %.4000s", when, fmt.Sprint(report.Problems))
	}
	i := slices.IndexFunc(report.Counts, func(c status.Count) bool { return c.What == "young shards" })
	if i < 0 {
		x.t.Fatalf("want cairn verify to count young shards: %v", report.Counts)
	}
	x.note("%s: %d unreferenced shards after %d kills", when, report.Counts[i].N, x.kills)
	return report.Counts[i].N
}

// measureBaseline lets the nodes rest first, because unfinished work and idle connections would raise the baseline.
func (x *soak) measureBaseline(rest time.Duration) footprint {
	x.t.Helper()
	time.Sleep(rest)
	f := footprint{nodes: map[*member]resources{}, kills: x.kills}
	for _, m := range x.stable {
		f.nodes[m] = x.measureNode(m, "baseline")
	}
	f.unreferenced = x.countUnreferenced("baseline")
	return f
}

// checkGrowth repeats measurements that are too high, because resources are freed with a delay. Leaks remain.
func (x *soak) checkGrowth(baseline footprint) {
	x.t.Helper()
	eventually := func(check func() error) {
		var err error
		if !wait.Poll(2*idleRelease, 20*time.Second, func() bool { err = check(); return err == nil }) {
			x.t.Error(err)
		}
	}
	for _, m := range x.stable { // first, because cairn verify opens files and connections
		eventually(func() error {
			if got := x.measureNode(m, "end"); got.exceeds(baseline.nodes[m]) {
				return fmt.Errorf("%s has grown to %v; want about %v", m.name, got, baseline.nodes[m])
			}
			return nil
		})
	}
	eventually(func() error {
		most := baseline.unreferenced + shardsPerWrite + shardsPerKill*int64(x.kills-baseline.kills)
		if got := x.countUnreferenced("end"); got > most {
			return fmt.Errorf("unreferenced shards have grown from %d to %d, want at most %d", baseline.unreferenced, got, most)
		}
		return nil
	})
	eventually(x.checkReclaimed)
}

// checkReclaimed checks the space of removed shards. Holes free only whole blocks, and the rest grows by design until
// half of an extent is dead. So the limit is the drive's rule for compactions, and not the baseline.
func (x *soak) checkReclaimed() error {
	const openExtentDeadMax = 16 << 20 // a drive does not compact its open extent for less
	var errs []error
	var live, dead int64
	for _, d := range x.victims[0].status().Drives {
		live, dead = live+d.BytesLive, dead+d.BytesDead
		if most := d.BytesLive + openExtentDeadMax; d.BytesDead > most {
			errs = append(errs, fmt.Errorf("the drive of %s has %d dead bytes, want at most %d", d.Node, d.BytesDead, most))
		}
	}
	x.note("end: the drives have %s of shards, and %s that is not reclaimed", status.Bytes(live), status.Bytes(dead))
	return errors.Join(errs...)
}
