//go:build integration

package integration

import (
	"context"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

func fingerprint(data []byte) string {
	return fmt.Sprintf("%d:%08x", len(data), crc32.ChecksumIEEE(data))
}

// siteLedger records what clients were told.
type siteLedger struct {
	mu       sync.Mutex
	versions []*writtenVersion
}

type writtenVersion struct {
	key, id        string
	data           string // fingerprint; "": a delete marker
	tried, deleted bool   // a delete of the version was sent, or acknowledged for a site that had it
}

func (l *siteLedger) add(v *writtenVersion) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.versions = append(l.versions, v)
}

// recent returns one of the last versions, or nil.
func (l *siteLedger) recent(rnd *rand.Rand) *writtenVersion {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.versions) == 0 {
		return nil
	}
	return l.versions[len(l.versions)-1-rnd.IntN(min(len(l.versions), 40))]
}

func (l *siteLedger) note(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
}

// client changes the bucket of a site until ctx ends. Both sites use the same few keys. Requests may fail.
func (l *siteLedger) client(ctx context.Context, p *place, rnd *rand.Rand) {
	for ; ctx.Err() == nil; time.Sleep(time.Duration(rnd.IntN(600)) * time.Millisecond) {
		s, key, old := p.core().Objects, fmt.Sprintf("key-%02d", rnd.IntN(20)), l.recent(rnd)
		switch n := rnd.IntN(10); {
		case n < 6 || old == nil:
			size := []int{0, 10, 900, 5000, 5000, 200_000}[rnd.IntN(6)]
			if rnd.IntN(40) == 0 {
				size = 1_200_000
			}
			data := testkit.Content(rnd.Uint64(), size)
			if out, err := p.tryPut(ctx, key, data); err == nil {
				l.add(&writtenVersion{key: key, id: out.VersionID, data: fingerprint(data)})
			}
		case n == 6:
			if out, err := s.DeleteObject(ctx, harness.Account, bucket, objects.DeleteItem{Key: storage.Key(key)}); err == nil {
				l.add(&writtenVersion{key: key, id: out.MarkerVersionID})
			}
		case n == 7:
			_, _ = s.PutTags(ctx, harness.Account, objects.VersionRef{Bucket: bucket, Key: storage.Key(old.key), VersionID: old.id}, []*metapb.KV{{Name: p.name, Value: fmt.Sprint(rnd.IntN(100))}})
		default:
			if _, err := p.head(old.key, old.id); err != nil { // deleting what has not arrived yet deletes nothing
				continue
			}
			l.note(func() { old.tried = true })
			if _, err := s.DeleteObject(ctx, harness.Account, bucket, objects.DeleteItem{Key: storage.Key(old.key), VersionID: old.id}); err == nil {
				l.note(func() { old.deleted = true })
			}
		}
	}
}

// check compares a site with what the clients were told.
func (l *siteLedger) check(p *place) {
	p.Helper()
	there := map[string]bool{}
	for _, v := range p.versions() {
		there[v.VersionID] = true
	}
	for _, v := range l.versions {
		switch {
		case v.deleted && there[v.id]:
			p.Errorf("%s: the deleted version %s of %s has returned", p.name, v.id, v.key)
		case !v.tried && !there[v.id]:
			p.Errorf("%s: the acknowledged version %s of %s is missing", p.name, v.id, v.key)
		case there[v.id] && v.data != "":
			if _, data := p.get(v.key, v.id); fingerprint(data) != v.data {
				p.Errorf("%s: version %s of %s has other data", p.name, v.id, v.key)
			}
		}
	}
}

// killLeader cuts the power of a node that leads a range, and starts it again after a while.
func (p *place) killLeader(rnd *rand.Rand) {
	p.Helper()
	for _, i := range rnd.Perm(len(p.cluster.Nodes)) {
		if n := p.cluster.Nodes[i]; leadsARange(n) {
			n.Kill()
			time.Sleep(time.Duration(2+rnd.IntN(8)) * time.Second)
			p.must(n.Start(p.Context()))
			return
		}
	}
}

func leadsARange(n *netcluster.Node) bool {
	return slices.ContainsFunc(n.Process().(cores.Node).Core.Groups.Status(),
		func(g multiraft.GroupStatus) bool { return g.Local && g.Group != topology.SystemGroup })
}

// faults returns what happens to the sites while their clients write.
func (w *sitesWorld) faults(rnd *rand.Rand) map[string]func() {
	link := func(r netsim.Rule, d time.Duration) func() {
		return func() {
			w.setLink(r)
			time.Sleep(d)
			w.setLink()
		}
	}
	either := func() *place { return []*place{w.east, w.west}[rnd.IntN(2)] }
	return map[string]func(){
		"the link is cut":            link(netsim.Rule{Partition: true}, 4*time.Second),
		"the link is slow and lossy": link(netsim.Rule{Latency: netsim.Duration(80 * time.Millisecond), Loss: 0.05, Bandwidth: 200_000}, 8*time.Second),
		"responses are lost":         link(netsim.Rule{From: "node:west", To: "node:east", OneWay: true, BlackHole: true}, 5*time.Second),
		"a leader in east is killed": func() { w.east.killLeader(rnd) },
		"a leader in west is killed": func() { w.west.killLeader(rnd) },
		"a range splits with a backlog": func() {
			w.setLink(netsim.Rule{Partition: true})
			time.Sleep(2 * time.Second)
			for try := 0; try < 10 && !either().split(fmt.Sprintf("key-%02d", 1+rnd.IntN(19))); try++ {
				time.Sleep(time.Second)
			}
			w.setLink()
		},
		"west is away until the queue overflows": func() {
			w.setLink(netsim.Rule{Partition: true})
			before := w.east.status().Overflows
			w.east.until("overflowing", func(s status.Replication) bool { return s.Overflows >= before+10 })
			w.setLink()
		},
	}
}

// Both sites accept writes while the link and the nodes fail. CAIRN_ROUNDS (default 1) is how often each
// fault occurs, and CAIRN_SEEDS (default 1) the number of histories.
func TestSitesEndEqualDespiteRandomFaults(t *testing.T) {
	tier.Integration(t)
	number := func(name string) uint64 {
		n, _ := strconv.ParseUint(os.Getenv(name), 10, 32)
		return max(n, 1)
	}
	first := seed.Of(t)
	for s := first; s < first+number("CAIRN_SEEDS"); s++ {
		t.Run(fmt.Sprint(s), func(t *testing.T) { bubble.Test(t, func(t *testing.T) { storm(t, s, number("CAIRN_ROUNDS")) }) })
	}
}

func storm(t *testing.T, seed, rounds uint64) {
	w, rnd := newSitesWorld(t, seed, 3), rand.New(rand.NewPCG(seed, 0))
	for _, pair := range [][2]*place{{w.east, w.west}, {w.west, w.east}} {
		cfg := everything(pair[1])
		cfg.QueueMax = 25
		pair[0].replicate(cfg)
	}
	var l siteLedger
	var clients sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer clients.Wait()
	defer stop()
	for i, p := range []*place{w.east, w.east, w.west, w.west} {
		clients.Go(func() { l.client(ctx, p, rand.New(rand.NewPCG(seed, uint64(i+1)))) })
	}
	faults := w.faults(rnd)
	var names []string
	for name := range faults {
		names = append(names, name)
	}
	slices.Sort(names)
	for range rounds {
		for _, i := range rnd.Perm(len(names)) {
			t.Log(time.Now().Format(time.TimeOnly), names[i])
			faults[names[i]]()
			time.Sleep(time.Duration(rnd.IntN(4)) * time.Second)
		}
	}
	stop()
	clients.Wait()
	time.Sleep(20 * time.Second) // requests that were given up may still be committed
	for range 2 {                // each site passes on the deletes that it has received
		w.east.drain()
		w.west.drain()
	}
	l.check(w.east)
	l.check(w.west)
	w.equal()
	if report := w.west.verify(w.east); !report.Equal {
		t.Errorf("got %+v, want equal sites", report)
	}
	for _, p := range []*place{w.east, w.west} {
		report, err := p.core().Checker.Verify(t.Context(), false, nil)
		if p.must(err); len(report.Problems) > 0 {
			t.Errorf("%s: verify found %+v, want no problems", p.name, report.Problems)
		}
	}
	s := w.east.status()
	t.Logf("%d versions acknowledged; east sent %d changes, and %d found a queue full; %d and %d ranges", len(l.versions), s.Sent, s.Overflows,
		len(w.east.core().Meta.AllRanges()), len(w.west.core().Meta.AllRanges()))
}
