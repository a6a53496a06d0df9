//go:build integration

package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/server/config"
	"cairn/server/recovery/backup"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

const (
	disasterDay  = 20 * time.Minute // of lifecycle rules
	disasterDays = 30               // a life is shorter, so no rule may delete anything
	disasterBack = 10 * time.Minute // the time that a cluster has to return to work once a fault is over
)

// TestClusterSurvivesRandomDisasters runs as many random lives of a cluster as -cluster.rounds: clocks of single nodes
// that jump, disks that are mounted late or filled, lost data directories, power cuts, and metadata that is restored
// from any earlier backup. Acknowledged data stays, and no node is locked out. Package disasters does the same to a
// store on one machine. A failure names the seed that repeats it.
func TestClusterSurvivesRandomDisasters(t *testing.T) {
	tier.Integration(t)
	first := seed.Of(t)
	for i := range *roundsFlag { // failed drives keep their memory, about 50 MB in an average round
		t.Run(fmt.Sprint(first+uint64(i)), func(t *testing.T) {
			bubble.TestWithFailedDrive(t, func(t *testing.T) { newDoomed(t, first+uint64(i)).run() })
		})
	}
}

// doomed is a cluster of three nodes, and what it has acknowledged.
type doomed struct {
	*testing.T
	rnd  *rand.Rand
	c    *netcluster.Cluster
	wall *clocks
	log  []string

	want    map[string][]byte
	unsure  map[string]bool // keys of failed requests, which are not used again: any result is right
	changed int             // counts requests that change something
	at      map[string]int  // the last change of a key
	backups []doomedBackup
	// late are the nodes whose disks were late in the last fault. These disks are only directories, so cairn takes them
	// for emptied ones, and replaces them until shortly after their return.
	late []*netcluster.Node
}

// doomedBackup is a backup and what it contains.
type doomedBackup struct {
	from   *backup.Backup
	want   map[string][]byte
	change int
	late   []*netcluster.Node
}

func newDoomed(t *testing.T, from uint64) *doomed {
	d := &doomed{T: t, rnd: rand.New(rand.NewPCG(from, 5)), wall: &clocks{ahead: map[string]time.Duration{}}, want: map[string][]byte{}, unsure: map[string]bool{}, at: map[string]int{}}
	d.c = begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Seed: from, Workers: true, Ahead: d.wall.of, Config: func(c *config.Config) {
		c.LifecycleDay = disasterDay
	}})
	return d
}

// note keeps an event for the message of a failure.
func (d *doomed) note(format string, args ...any) {
	d.log = append(d.log, time.Now().Format("15:04:05 ")+fmt.Sprintf(format, args...))
}

func (d *doomed) failf(format string, args ...any) {
	d.Helper()
	d.Fatalf("%s\n%s", fmt.Sprintf(format, args...), strings.Join(d.log, "\n"))
}

func (d *doomed) must(err error) {
	d.Helper()
	if err != nil {
		d.failf("%v", err)
	}
}

func (d *doomed) run() {
	rule := &metapb.LifecycleRule{Id: "r", Filter: &metapb.LifecycleFilter{}, Expiration: &metapb.LifecycleExpiration{Days: disasterDays}, AbortDays: disasterDays}
	d.must(d.c.Nodes[0].Process().(cores.Node).Core.Objects.PutBucketLifecycle(d.Context(), harness.Account, cores.Bucket, &metapb.LifecycleConfig{Rules: []*metapb.LifecycleRule{rule}}))
	time.Sleep(time.Minute) // until the drives have copies of the keys
	d.clients()
	d.backUp()
	faults := []func(){d.clocksJump, d.disksAreLate, d.disksAreFull, d.filesAreLost, d.powerCut, d.metadataIsLost}
	for range 4 {
		d.late = nil
		faults[d.rnd.IntN(len(faults))]()
		d.recovers()
		d.clients()
		if d.rnd.IntN(3) == 0 {
			d.backUp()
		}
	}
	end(d.T, d.c)
}

// some returns at least one random node, in random order.
func (d *doomed) some() (out []*netcluster.Node) {
	for _, i := range d.rnd.Perm(len(d.c.Nodes))[:1+d.rnd.IntN(len(d.c.Nodes))] {
		out = append(out, d.c.Nodes[i])
	}
	return out
}

func names(nodes []*netcluster.Node) (out []string) {
	for _, n := range nodes {
		out = append(out, string(n.Name))
	}
	return out
}

func diskOf(n *netcluster.Node) string {
	return path.Join(n.Dir, "zone-"+string(n.Zone), "drive-1")
}

// start starts the nodes that do not run, and like a service manager starts them again if they end.
func (d *doomed) start() {
	d.Helper()
	var all sync.WaitGroup
	failed := make([]error, len(d.c.Nodes))
	for i, n := range d.c.Nodes {
		if _, ok := n.Process().(cores.Node); ok {
			continue
		}
		all.Go(func() {
			for began := time.Now(); time.Since(began) < disasterBack; time.Sleep(5 * time.Second) {
				if failed[i] = n.Start(d.Context()); failed[i] == nil {
					return
				}
			}
		})
	}
	all.Wait()
	for i, err := range failed {
		if err != nil {
			d.failf("%s does not start: %v", d.c.Nodes[i].Name, err)
		}
	}
}

// clients send requests to nodes whose clocks are right: the others reject them.
func (d *doomed) clients() {
	for range 5 + d.rnd.IntN(10) {
		n := d.c.Nodes[d.rnd.IntN(len(d.c.Nodes))]
		key := fmt.Sprint("key-", d.rnd.IntN(60))
		p, ok := n.Process().(cores.Node)
		if !ok || d.unsure[key] || d.wall.of(string(n.Name)).Abs() > clockRight {
			continue
		}
		p.Core.Groups.ClientAgrees(time.Now())
		d.changed++
		d.at[key] = d.changed
		ctx, cancel := context.WithTimeout(d.Context(), 20*time.Second)
		b := harness.Bucket{Core: p.Core, Name: cores.Bucket}
		if d.rnd.IntN(4) == 0 {
			d.unsure[key] = b.Delete(ctx, key) != nil
			delete(d.want, key)
		} else {
			body := make([]byte, []int{10, 3000, 140_000}[d.rnd.IntN(3)])
			for i := range body {
				body[i] = byte(d.rnd.Uint32())
			}
			d.want[key] = body
			if b.Put(ctx, key, body) != nil {
				d.unsure[key] = true
				delete(d.want, key)
			}
		}
		cancel()
		time.Sleep(time.Duration(d.rnd.IntN(2000)) * time.Millisecond)
	}
}

// recovers waits until every node writes objects of every size and reads all that was acknowledged.
func (d *doomed) recovers() {
	d.Helper()
	for _, n := range d.c.Nodes {
		p, ok := n.Process().(cores.Node)
		if !ok {
			d.failf("%s does not run", n.Name)
		}
		b := harness.Bucket{Core: p.Core, Name: cores.Bucket}
		d.within(string(n.Name)+" writes", func(ctx context.Context) (err error) {
			for _, size := range []int{10, 3000, 140_000} {
				if perr := b.Put(ctx, "probe", make([]byte, size)); perr != nil {
					err = perr
				}
			}
			return err
		})
		for _, key := range slices.Sorted(maps.Keys(d.want)) {
			d.within(fmt.Sprintf("%s reads %s of %d bytes", n.Name, key, len(d.want[key])), func(ctx context.Context) error {
				got, err := b.Get(ctx, key)
				if err == nil && !bytes.Equal(got, d.want[key]) {
					err = fmt.Errorf("other content of %d bytes", len(got))
				}
				return err
			})
		}
	}
}

func (d *doomed) within(what string, fn func(context.Context) error) {
	d.Helper()
	var err error
	if !wait.Met(disasterBack, func() bool {
		ctx, cancel := context.WithTimeout(d.Context(), 20*time.Second)
		defer cancel()
		err = fn(ctx)
		return err == nil
	}) {
		d.failf("%s after the fault is over: not '%s': %v", disasterBack, what, err)
	}
}

// ---- faults ----

// clocksJump sets the clocks of some nodes, each to a time of its own, restarts some nodes meanwhile, and corrects the
// clocks.
func (d *doomed) clocksJump() {
	for _, n := range d.some() {
		most := []time.Duration{2 * time.Minute, time.Hour, 72 * time.Hour, 400 * 24 * time.Hour, 5 * 365 * 24 * time.Hour}[d.rnd.IntN(5)]
		ahead := time.Duration(d.rnd.Int64N(int64(2*most))) - most
		d.note("the clock of %s is %v ahead", n.Name, ahead)
		d.wall.set(ahead, string(n.Name))
	}
	if d.rnd.IntN(2) == 0 {
		again := d.some()
		d.note("%s lose power", names(again))
		for _, n := range again {
			n.Kill()
		}
		for _, n := range again { // a node with a wrong clock may not find the others
			if err := n.Start(d.Context()); err != nil {
				d.note("start: %v", err)
			}
		}
	}
	time.Sleep(time.Duration(1+d.rnd.IntN(5)) * time.Minute)
	d.clients()
	for _, n := range d.c.Nodes {
		d.wall.set(0, string(n.Name))
	}
	d.start()
}

// disksAreLate cuts the power of some nodes. The disks of some of these are mounted 20 seconds after their start.
func (d *doomed) disksAreLate() {
	down := d.some()
	late := down[:1+d.rnd.IntN(len(down))]
	d.late = late
	d.note("%s lose power, the disks of %s are mounted late", names(down), names(late))
	for _, n := range down {
		n.Kill()
	}
	move := func(from, to func(*netcluster.Node) string) {
		for _, n := range late {
			if err := n.FS().RemoveAll(to(n)); err != nil {
				d.Error(err)
			}
			if err := n.FS().Rename(from(n), to(n)); err != nil {
				d.Error(err)
			}
			if err := errors.Join(vfsx.SyncDir(n.FS(), path.Dir(diskOf(n))), vfsx.SyncDir(n.FS(), "/")); err != nil {
				d.Error(err)
			}
		}
	}
	away := func(*netcluster.Node) string { return "/away" }
	move(diskOf, away)
	for _, n := range late {
		d.must(n.FS().MkdirAll(diskOf(n), 0o755)) // where it is mounted
		d.must(vfsx.SyncDir(n.FS(), path.Dir(diskOf(n))))
	}
	mounted := make(chan struct{})
	go func() {
		defer close(mounted)
		time.Sleep(20 * time.Second)
		move(away, diskOf)
	}()
	d.start()
	<-mounted
}

func (d *doomed) disksAreFull() {
	full := d.some()
	d.note("other programs fill the disks of %s", names(full))
	for _, n := range full {
		n.FS().SetCapacity(n.FS().Used() + int64(d.rnd.IntN(3))*100_000)
	}
	d.clients()
	time.Sleep(time.Duration(d.rnd.IntN(60)) * time.Second)
	for _, n := range full {
		n.FS().SetCapacity(-1)
	}
}

// filesAreLost takes one file or all out of the data directories of some nodes. Keys are restored from the drives of
// the cluster, as the manual says.
func (d *doomed) filesAreLost() {
	lost := d.some()
	for _, n := range lost {
		d.must(n.Stop())
	}
	for _, n := range lost {
		files, err := n.FS().List(n.Dir)
		d.must(err)
		files = slices.DeleteFunc(files, func(name string) bool { return strings.HasPrefix(name, "zone-") })
		slices.Sort(files)
		if d.rnd.IntN(2) == 0 {
			files = []string{files[d.rnd.IntN(len(files))]}
		}
		d.note("%s loses %s", n.Name, files)
		for _, name := range files {
			d.must(n.FS().RemoveAll(path.Join(n.Dir, name)))
		}
		d.must(vfsx.SyncDir(n.FS(), n.Dir))
	}
	for _, n := range lost {
		var shares [][]byte
		for _, other := range d.c.Nodes {
			if other != n {
				shares = append(shares, share(d.T, other))
			}
		}
		if got := restoreKeys(d.T, n, false, shares...); len(got.Lost) > 0 {
			d.failf("%s: not restored: %+v", n.Name, got)
		}
	}
	d.start()
}

func (d *doomed) powerCut() {
	down := d.some()
	d.note("%s lose power", names(down))
	for _, n := range down {
		n.Kill()
	}
	time.Sleep(time.Duration(d.rnd.IntN(60)) * time.Second)
	d.start()
}

func (d *doomed) backUp() {
	d.Helper()
	d.note("backup %d", len(d.backups))
	d.backups = append(d.backups, doomedBackup{backedUp(d.T, d.c.Nodes[d.rnd.IntN(len(d.c.Nodes))]), maps.Clone(d.want), d.changed, d.late})
}

// metadataIsLost takes the metadata of all nodes away and restores one of the backups at one of them. Later changes may
// be there or not.
func (d *doomed) metadataIsLost() {
	i, at := d.rnd.IntN(len(d.backups)), d.c.Nodes[d.rnd.IntN(len(d.c.Nodes))]
	from := d.backups[i]
	d.note("all metadata is lost, backup %d is restored at %s", i, at.Name)
	for _, n := range d.c.Nodes {
		d.must(n.Stop())
		loseMetadata(d.T, n, diskOf(n))
	}
	for _, n := range d.c.Nodes {
		if n != at {
			d.must(n.Start(d.Context()))
		}
	}
	err := restore(d.T, d.c, at, from.from, backup.RestoreOptions{})
	if err != nil && slices.Contains(from.late, at) && strings.Contains(err.Error(), "none of these drives was in the store") {
		for _, other := range nodesExcept(d.c.Nodes, from.late...) { // as docs/failures/recovery.md advises
			d.note("the backup has a replacement for that drive, so it is restored at %s", other.Name)
			d.must(errors.Join(other.Stop(), at.Start(d.Context())))
			if err, at = restore(d.T, d.c, other, from.from, backup.RestoreOptions{}), other; err == nil {
				break
			}
		}
	}
	d.must(err)
	d.start()
	d.want = map[string][]byte{}
	for key, body := range from.want {
		if d.at[key] <= from.change && !d.unsure[key] {
			d.want[key] = body
		}
	}
	for key, at := range d.at {
		if at > from.change {
			d.unsure[key] = true
		}
	}
}
