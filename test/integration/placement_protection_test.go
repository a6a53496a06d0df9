//go:build integration

package integration

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/cluster/plan"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

var protectionHistories = flag.Int("protection.histories", 3, "how many histories TestEveryLossThatStatusAllowsIsSurvived runs")

// testDisk is a file system with one drive or more.
type testDisk struct {
	id    uint64
	bytes uint64
	full  bool
}

// diskTable assigns directories of drives to disks.
type diskTable struct {
	sync.Mutex
	byDir map[string]*testDisk
}

// at returns the disk of a file, or the zero value for the disk of a data directory.
func (t *diskTable) at(name string) testDisk {
	t.Lock()
	defer t.Unlock()
	for dir, d := range t.byDir {
		if strings.HasPrefix(name+"/", dir+"/") {
			return *d
		}
	}
	return testDisk{}
}

// disksFS shows a node the devices and sizes of its disks.
type disksFS struct {
	*memfs.Mem
	disks *diskTable
}

func (f disksFS) StatID(name string) (vfsx.FileID, error) {
	id, err := f.Mem.StatID(name)
	if path.Dir(name) == "/mnt" { // open files keep the device of the Mem, and cairn compares them with their paths
		id.Dev += f.disks.at(name).id
	}
	return id, err
}

func (f disksFS) GetDiskUsage(name string) (vfs.DiskUsage, error) {
	d := f.disks.at(name)
	if d.id == 0 {
		return f.Mem.GetDiskUsage(name)
	}
	used := uint64(f.UsedBelow(name))
	if d.full {
		used = d.bytes - d.bytes/400 // too little for clients, but enough for metadata
	}
	return vfs.DiskUsage{TotalBytes: d.bytes, UsedBytes: used, AvailBytes: d.bytes - used}, nil
}

// protectionHistory is a cluster on random hardware, and what has been done to it.
type protectionHistory struct {
	*testing.T
	*netcluster.Cluster
	rnd    *rand.Rand
	disks  diskTable
	dirs   map[string][]string // the drives of each node
	zones  map[string]string   // of each node
	joined []*netcluster.Node
	keys   []string
	cures  []func() // end the faults of drives
	claims int      // steps after which something might fail
}

// TestEveryLossThatStatusAllowsIsSurvived runs random histories on random hardware. After each step, every loss that
// the printed sentence allows is tried on a ledger. At the end, the sentence must allow as much as the level promises.
func TestEveryLossThatStatusAllowsIsSurvived(t *testing.T) {
	tier.Integration(t)
	for n := range uint64(*protectionHistories) {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			t.Parallel()
			bubble.Test(t, func(t *testing.T) {
				h := newProtectionHistory(t, seed.Of(t)+n)
				defer end(t, h.Cluster)
				steps := []func() string{
					h.write, h.write, h.write, h.write, h.write, h.pause, h.pause, h.pause, h.heal, h.heal,
					h.stopNode, h.unplugDrive, h.delayNode, h.fillDisk, h.addNode, h.addDrive, h.retireDrive, h.protect, h.protect, h.changeZone,
				}
				for range 30 {
					t.Log(steps[h.rnd.IntN(len(steps))]())
					h.checkSentence()
				}
				h.settle()
			})
		})
	}
}

func newProtectionHistory(t *testing.T, from uint64) *protectionHistory {
	h := &protectionHistory{T: t, rnd: rand.New(rand.NewPCG(from, 0)), dirs: map[string][]string{}, zones: map[string]string{}}
	h.disks.byDir = map[string]*testDisk{}
	h.Cluster = cores.New(cores.Options{
		Zones: 1, NodesPerZone: 4, Seed: from, Workers: true, Plaintext: true, Log: *verbose,
		Tune: func(t *core.Tuning) { t.Controller.PGsMax = 6 },
		Config: func(cfg *config.Config) {
			cfg.Zone = h.zones[cfg.Node]
			for _, dir := range h.dirs[cfg.Node] {
				cfg.Drives = append(cfg.Drives, config.DriveSpec{Path: dir})
			}
		},
		Env: func(env *core.Env) { env.FS = disksFS{env.FS.(*memfs.Mem), &h.disks} },
	})
	zoned := h.rnd.IntN(4) == 0
	for i, n := range h.Nodes {
		h.zones[string(n.Name)] = "a"
		if zoned {
			h.zones[string(n.Name)] = string(rune('a' + i%3))
		}
		for range 1 + h.rnd.IntN(3) {
			h.mountDisk(n)
		}
	}
	for range []int{1, 2, 3, 3, 3}[h.rnd.IntN(5)] {
		t.Log(h.addNode())
	}
	harness.MustMakeBucket(t, coreAt(h.Nodes[0]), cores.Bucket)
	time.Sleep(2 * time.Minute)
	return h
}

// mountDisk gives a node another drive. One in ten shares the disk of the previous one.
func (h *protectionHistory) mountDisk(n *netcluster.Node) {
	h.disks.Lock()
	defer h.disks.Unlock()
	dirs := h.dirs[string(n.Name)]
	dir := path.Join("/mnt", fmt.Sprint(n.Name, "-", len(dirs)+1))
	d := &testDisk{id: uint64(len(h.disks.byDir) + 1), bytes: 4 << 30 << h.rnd.IntN(3)}
	if len(dirs) > 0 && h.rnd.IntN(10) == 0 {
		d = h.disks.byDir[dirs[len(dirs)-1]]
	}
	if err := n.FS().MkdirAll(dir, 0o755); err != nil {
		h.Fatal(err)
	}
	h.disks.byDir[dir], h.dirs[string(n.Name)] = d, append(dirs, dir)
}

func (h *protectionHistory) anyNode() *netcluster.Node { return h.joined[h.rnd.IntN(len(h.joined))] }

func (h *protectionHistory) anyDrive() (*netcluster.Node, string) {
	n := h.anyNode()
	dirs := h.dirs[string(n.Name)]
	return n, dirs[h.rnd.IntN(len(dirs))]
}

// cores returns the running nodes, beginning with a random one.
func (h *protectionHistory) cores() (all []*core.Core) {
	for _, n := range running(h.Cluster) {
		all = append(all, coreAt(n))
	}
	h.rnd.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// ask sends a request to a running node. Whether it succeeds does not matter to the ledger.
func (h *protectionHistory) ask(what string, request func(context.Context, *core.Core) error) string {
	ctx, cancel := context.WithTimeout(h.Context(), 30*time.Second)
	defer cancel()
	return fmt.Sprintf("%s: %v", what, request(ctx, h.cores()[0]))
}

func (h *protectionHistory) write() string {
	key, size := fmt.Sprint("k", h.rnd.Uint32()), []int{5000, 200_000, 1_200_000}[h.rnd.IntN(3)]
	return h.ask(fmt.Sprint("write ", key), func(ctx context.Context, c *core.Core) error {
		err := harness.Bucket{Core: c, Name: cores.Bucket}.Put(ctx, key, make([]byte, size))
		if err == nil {
			h.keys = append(h.keys, key)
		}
		return err
	})
}

func (h *protectionHistory) pause() string {
	d := []time.Duration{1, 10, 80}[h.rnd.IntN(3)] * time.Second
	time.Sleep(d)
	return fmt.Sprint("wait ", d)
}

func (h *protectionHistory) stopNode() string {
	n := h.anyNode()
	if len(running(h.Cluster)) < max(2, len(h.joined)) || len(h.cures) > 0 {
		return h.heal()
	}
	if err := n.Stop(); err != nil {
		h.Fatal(err)
	}
	return fmt.Sprint("stop ", n.Name)
}

// unplugDrive restarts a node without one of its drives.
func (h *protectionHistory) unplugDrive() string {
	n, dir := h.anyDrive()
	if len(running(h.Cluster)) < max(3, len(h.joined)) || len(h.cures) > 0 || len(h.dirs[string(n.Name)]) == 1 {
		return h.heal()
	}
	rename := func(from, to string) {
		if err := errors.Join(n.Stop(), n.FS().Rename(from, to)); err != nil {
			h.Fatal(err)
		}
	}
	rename(dir, "/unplugged")
	h.cures = append(h.cures, func() { rename("/unplugged", dir) })
	return fmt.Sprintf("unplug %s: %v", dir, n.Start(h.Context()))
}

// delayNode cuts off a node during a write, so that the quorum does without it and its topology is stale.
func (h *protectionHistory) delayNode() string {
	n := h.anyNode()
	h.CutNode(n, true)
	defer h.Heal()
	return fmt.Sprintf("delay %s, %s", n.Name, h.write())
}

func (h *protectionHistory) fillDisk() string {
	_, dir := h.anyDrive()
	h.disks.Lock()
	defer h.disks.Unlock()
	h.disks.byDir[dir].full = true
	return "fill " + dir
}

func (h *protectionHistory) heal() string {
	for _, cure := range h.cures {
		cure()
	}
	h.cures = nil
	h.disks.Lock()
	for _, d := range h.disks.byDir {
		d.full = false
	}
	h.disks.Unlock()
	for _, n := range h.joined {
		if n.Process() == nil {
			h.start(n)
		}
	}
	return "heal"
}

func (h *protectionHistory) start(n *netcluster.Node) {
	if err := n.Start(h.Context()); err != nil {
		h.Fatal(err)
	}
}

func (h *protectionHistory) addNode() string {
	if len(h.joined) == len(h.Nodes) {
		return h.write()
	}
	h.heal()
	awaitReady(h.T, h.joined...)
	n := h.Nodes[len(h.joined)]
	h.start(n)
	h.joined = append(h.joined, n)
	return fmt.Sprintf("add %s in zone %s with %v", n.Name, h.zones[string(n.Name)], h.dirs[string(n.Name)])
}

func (h *protectionHistory) addDrive() string {
	h.heal()
	n := h.anyNode()
	if err := n.Stop(); err != nil {
		h.Fatal(err)
	}
	h.mountDisk(n)
	h.start(n)
	return fmt.Sprint("add a drive to ", n.Name)
}

func (h *protectionHistory) retireDrive() string {
	n, dir := h.anyDrive()
	if dir == h.dirs[string(n.Name)][0] {
		return h.write() // each node keeps a drive
	}
	return h.ask("retire "+dir, func(ctx context.Context, c *core.Core) error {
		_, err := c.Leave(ctx, status.RemovalTarget{Node: string(n.Name), Drive: dir}, true, false)
		return err
	})
}

func (h *protectionHistory) protect() string {
	text := []string{"drives=1", "drives=2", "node", "node", "node+drive", "zone", "none"}[h.rnd.IntN(7)]
	level, _ := topology.ParseLevel(text)
	return h.ask("protect "+text, func(ctx context.Context, c *core.Core) error {
		from := c.Controller.Topology().Protection
		return c.Controller.SetProtection(ctx, from, from.With("", level))
	})
}

func (h *protectionHistory) changeZone() string {
	node, zone := string(h.anyNode().Name), string(rune('a'+h.rnd.IntN(3)))
	return h.ask("move "+node+" to zone "+zone, func(ctx context.Context, c *core.Core) error {
		_, err := c.SetZone(ctx, status.ZoneChange{Node: node, Zone: zone, Lower: true})
		if err == nil {
			h.zones[node] = zone
		}
		return err
	})
}

// readLedger returns the ledger of the present moment.
func (h *protectionHistory) readLedger(ctx context.Context, cores []*core.Core) (*ledger, error) {
	l := &ledger{places: map[storage.DriveID]drivePlace{}}
	for _, n := range running(h.Cluster) {
		for _, d := range coreAt(n).Controller.DriveStatus() {
			if d.Open {
				l.places[d.Drive.ID] = drivePlace{fmt.Sprint(h.disks.at(d.Path).id), string(n.Name), h.zones[string(n.Name)]}
			}
		}
	}
	l.addVoters(cores)
	return l, l.addStripes(ctx, cores, h.keys)
}

// checkSentence compares what a node's status says with the ledger. Background work continues while both are read, so
// only a contradiction that is there twice in a row counts.
func (h *protectionHistory) checkSentence() {
	ctx, cancel := context.WithTimeout(h.Context(), time.Minute)
	defer cancel()
	cores := h.cores()
	var text, why string
	for range 2 {
		st := cores[0].Status(ctx)
		if text = st.Protection.Text; !strings.HasPrefix(text, "Any ") {
			return
		}
		l, err := h.readLedger(ctx, cores)
		if err != nil {
			why = fmt.Sprint("the ledger cannot be read: ", err)
		} else if why = l.refute(text); why == "" {
			h.claims++
			return
		}
	}
	h.Fatalf("status says %q, but %s", text, why)
}

// hasOrphans reports whether outgrown groups still have shards. Even a write that succeeded may have left some with an
// earlier attempt.
func (h *protectionHistory) hasOrphans() (found bool) {
	for _, c := range h.cores() {
		for _, d := range c.Controller.Drives() {
			for _, pg := range plan.NeedReencoding(c.Controller.Topology()) {
				if err := d.List(h.Context(), pg, storage.ChunkID{}, func(storage.ShardInfo) bool { found = true; return false }); err != nil {
					h.Fatal(err)
				}
			}
		}
	}
	return found
}

// settle ends all faults, chooses the automatic level, and expects as much protection as the hardware allows.
func (h *protectionHistory) settle() {
	h.heal()
	awaitReady(h.T, h.joined...)
	time.Sleep(30 * time.Second) // only drives that wait already can be confirmed
	c := coreAt(h.Nodes[0])
	wait.NoError(h.T, patience, func() error {
		top := c.Controller.Topology()
		to := top.Protection.With("", topology.Level{Mode: topology.LevelAuto, Drives: 1})
		to.Layout = plan.ConfirmedLayout(top)
		return c.Controller.SetProtection(h.Context(), top.Protection, to)
	})
	zones := map[string]bool{}
	for _, n := range h.joined {
		zones[h.zones[string(n.Name)]] = true
	}
	wait.NoError(h.T, 2*patience, func() error {
		time.Sleep(10 * time.Second)
		if top := c.Controller.Topology(); len(plan.Removals(top)) > 0 || slices.ContainsFunc(plan.NeedReencoding(top), func(id storage.PGID) bool { return !top.PGs[id].Closed }) {
			return errors.New("drives still leave, or groups are still to be closed")
		}
		p := c.Status(h.Context()).Protection
		if strings.HasSuffix(p.Text, "until no upload can use the previous layout.") && h.hasOrphans() {
			return nil // that takes storage.OrphanAge
		}
		if len(h.joined) >= 3 && len(zones) == 1 && !p.Node || len(zones) >= 3 && !p.Zone {
			return fmt.Errorf("status says %q, want %d machines in %d zones to survive one of them", p.Text, len(h.joined), len(zones))
		}
		return nil
	})
	h.checkSentence()
	h.Logf("the ledger confirmed %d sentences about %d objects", h.claims, len(h.keys))
}

func TestSmallSecondMachineDoesNotFillTheStore(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		o := machines(t, false, 4, 1)
		o.Plaintext = true
		c := newMachines(t, o)
		defer end(t, c)
		c.Nodes[1].FS().SetCapacity(48 << 20)
		if err := c.Nodes[0].Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		b := harness.MustMakeBucket(t, coreAt(c.Nodes[0]), cores.Bucket)
		body := make([]byte, 4<<20)
		for i := range 15 {
			if err := b.Put(t.Context(), fmt.Sprint("k", i), body); err != nil {
				t.Fatal(err)
			}
		}
		if err := c.Nodes[1].Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Minute) // a rewrite would have filled the small drive by now
		if err := b.Put(t.Context(), "new", body); err != nil {
			t.Errorf("got %v, want writes to continue although a mirror on the second machine would not fit", err)
		}
	})
}
