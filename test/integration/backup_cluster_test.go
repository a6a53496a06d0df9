//go:build integration

package integration

import (
	"context"
	"fmt"
	"io"
	"path"
	"strings"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/recovery/backup"
	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/linear"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// clusterSource asks a node as the admin API does.
type clusterSource struct{ c *core.Core }

func (s clusterSource) BackupKey(ctx context.Context) (backup.Key, error) { return s.c.BackupKey(ctx) }

func (s clusterSource) Rows(ctx context.Context, from *backup.Pos, w io.Writer) (backup.Answer, error) {
	return s.c.BackupRows(ctx, from, w, func() {})
}

// backedUp writes a backup to a folder of its own, and reads it back.
func backedUp(t *testing.T, n *netcluster.Node) *backup.Backup {
	t.Helper()
	to := backup.Folder{FS: memfs.New(), Path: "/backup"}
	if _, err := backup.Write(t.Context(), clusterSource{n.Process().(cores.Node).Core}, to, backup.Options{Now: time.Now}); err != nil {
		t.Fatal(err)
	}
	b, err := backup.Open(t.Context(), to)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// loseMetadata removes what a stopped node has of the metadata in the folder of its drive.
func loseMetadata(t *testing.T, n *netcluster.Node, dir string) {
	t.Helper()
	for _, name := range []string{"raftlog", "state"} {
		if err := n.FS().RemoveAll(path.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	if err := vfsx.SyncDir(n.FS(), dir); err != nil {
		t.Fatal(err)
	}
}

// restore restores the metadata at a node that is stopped.
func restore(t *testing.T, c *netcluster.Cluster, n *netcluster.Node, b *backup.Backup, wish backup.RestoreOptions) error {
	t.Helper()
	host := c.Net.Host(n.Place())
	defer host.Kill()
	cfg := config.Default()
	cfg.DataDir, cfg.Zones, cfg.DrivesPerZone, cfg.Reserve = n.Dir, 1, 1, 1
	cfg.Node, cfg.Zone, cfg.ClusterListen, cfg.ClusterAdvertise = string(n.Name), string(n.Zone), n.Address, n.Address
	_, err := core.RestoreMetadata(t.Context(), cfg, core.Env{FS: n.FS(), Dial: host.Dial}, b, wish, nil)
	return err
}

// TestRestoreACluster: all nodes have lost their metadata, or all but one that has no majority alone. It is restored on
// one node, and the others get it from there. While it is there, or nobody knows, nothing is restored.
func TestRestoreACluster(t *testing.T) {
	tier.Integration(t)
	for name, kept := range map[string]bool{"all is lost": false, "a copy is left": true} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { restoreACluster(t, kept) })
		})
	}
}

func restoreACluster(t *testing.T, kept bool) {
	c := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Seed: seed.Of(t), Workers: true})
	defer end(t, c)
	first, last := c.Nodes[0], c.Nodes[2]
	dirs := map[*netcluster.Node]string{}
	for _, n := range c.Nodes {
		dirs[n] = driveDirOf(n)
	}
	refused := func(b *backup.Backup, wish backup.RestoreOptions, kind errs.Kind, words string) {
		t.Helper()
		if err := restore(t, c, first, b, wish); !errs.Is(err, kind) || !strings.Contains(err.Error(), words) {
			t.Errorf("%+v: %v; it should say %q", wish, err, words)
		}
	}
	put := func(from, to int) {
		t.Helper()
		for i := from; i < to; i++ {
			if err := c.Stores()[i%3].Put(t.Context(), fmt.Sprint("k", i), linear.Value(i+1).Body(), linear.Condition{}); err != nil {
				t.Fatal(err)
			}
		}
	}
	put(0, 10)
	putCopies(t, first, 0, 10)
	b := backedUp(t, c.Nodes[1])
	put(10, 12)
	stop := func(nodes ...*netcluster.Node) {
		t.Helper()
		for _, n := range nodes {
			if err := n.Stop(); err != nil {
				t.Fatal(err)
			}
		}
	}
	start := func(nodes ...*netcluster.Node) {
		t.Helper()
		for _, n := range nodes {
			if err := n.Start(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}

	stop(first)
	refused(b, backup.RestoreOptions{}, errs.Conflict, "has metadata")
	loseMetadata(t, first, dirs[first])
	refused(b, backup.RestoreOptions{Replace: true}, errs.Conflict, "the cluster still has its metadata")
	stop(c.Nodes[1:]...)
	refused(b, backup.RestoreOptions{}, errs.Conflict, "--lost b1,c1")
	loseMetadata(t, c.Nodes[1], dirs[c.Nodes[1]])
	if !kept {
		loseMetadata(t, last, dirs[last])
	}
	start(c.Nodes[1])
	refused(b, backup.RestoreOptions{Lost: []string{"b1"}}, errs.Conflict, "b1 responds, so it is not lost")
	refused(b, backup.RestoreOptions{Lost: []string{"c1", "d1"}}, errs.Conflict, `no other node "d1"`)
	start(last)
	if kept {
		refused(b, backup.RestoreOptions{}, errs.Conflict, "'cairn recover' continues with that copy")
	}
	if err := restore(t, c, first, b, backup.RestoreOptions{Replace: kept}); err != nil {
		t.Fatal(err)
	}
	start(first)
	time.Sleep(settle)
	awaitReady(t, c.Nodes...)
	for _, n := range c.Nodes {
		for i := range 12 {
			got, err := c.Stores(n)[0].Get(t.Context(), fmt.Sprint("k", i))
			if i < 10 && (err != nil || string(got) != string(linear.Value(i+1).Body())) || i >= 10 && err == nil {
				t.Errorf("%s reads k%d: %d bytes, %v", n.Name, i, len(got), err)
			}
		}
		if lost := unreadable(t, n, 10); len(lost) > 0 {
			t.Errorf("%s cannot read %d objects: %v", n.Name, len(lost), lost[0])
		}
	}
	put(10, 20)
	wait.NoError(t, patience, func() error {
		for _, g := range first.Process().(cores.Node).Core.Controller.Topology().Groups {
			voters := 0
			for _, r := range g.Replicas { // a copy is recorded before it is made
				if r.Voter {
					voters++
				}
			}
			if voters != 3 {
				return fmt.Errorf("group %d has %d voters, want 3", g.ID, voters)
			}
		}
		return nil
	})
	stop(first) // the others can do without it by now
	if err := c.Stores(last)[0].Put(t.Context(), "after", linear.Value(1).Body(), linear.Condition{}); err != nil {
		time.Sleep(5 * time.Second) // a leader is found
		if err := c.Stores(last)[0].Put(t.Context(), "after", linear.Value(1).Body(), linear.Condition{}); err != nil {
			t.Error(err)
		}
	}
	start(first)
}
