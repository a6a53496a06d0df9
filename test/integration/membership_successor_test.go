//go:build integration

package integration

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/server/config"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// reinstalled is a cluster with data, whose machines can be emptied.
type reinstalled struct {
	*netcluster.Cluster
	written
	change func(*config.Config) // of the next starts
}

// beginReinstalled starts machines in their own zones, with these numbers of drives.
func beginReinstalled(t *testing.T, drives ...int) *reinstalled {
	c, o := &reinstalled{}, machines(t, true, drives...)
	configure := o.Config
	o.Config = func(cfg *config.Config) {
		if configure(cfg); c.change != nil {
			c.change(cfg)
		}
	}
	c.Cluster = startMachines(t, o)
	time.Sleep(3 * time.Minute) // until the layout uses all machines
	c.add(t, c.Nodes[0])
	awaitWhole(t, c.Nodes[0])
	return c
}

// empty ends a machine, and returns what it had.
func (c *reinstalled) empty(t *testing.T, n *netcluster.Node) *memfs.Mem {
	n.Kill()
	image := n.FS().KillClone()
	testkit.Must(t, n.FS().RemoveTree(n.Dir))
	for i := range 4 {
		testkit.Must(t, n.FS().MkdirAll(path.Join(n.Dir, fmt.Sprint("disk", i)), 0o755))
	}
	return image
}

// reinstall ends a machine, and deletes all that it has but its drives.
func reinstall(t *testing.T, n *netcluster.Node) {
	n.Kill()
	names, err := n.FS().List(n.Dir)
	testkit.Must(t, err)
	for _, name := range names {
		if !strings.HasPrefix(name, "disk") {
			testkit.Must(t, n.FS().RemoveTree(path.Join(n.Dir, name)))
		}
	}
}

// putBack replaces the files of a machine with an image.
func putBack(t *testing.T, n *netcluster.Node, image *memfs.Mem) {
	n.Kill()
	testkit.Must(t, n.FS().RemoveTree(n.Dir))
	_, err := vfs.Clone(image, n.FS(), n.Dir, n.Dir, vfs.CloneSync)
	testkit.Must(t, err)
}

// join starts a machine with a new token of a member. It waits for two minutes.
func (c *reinstalled) join(t *testing.T, n, member *netcluster.Node) error {
	token, err := coreAt(member).NewToken(t.Context(), time.Hour, nil)
	testkit.Must(t, err)
	before := c.change
	defer func() { c.change = before }()
	c.change = func(cfg *config.Config) {
		if cfg.JoinToken = token; before != nil {
			before(cfg)
		}
	}
	return n.Start(t.Context())
}

func (c *reinstalled) wantHeld(t *testing.T, n, member *netcluster.Node, why string) {
	t.Helper()
	if err := c.join(t, n, member); err == nil || !strings.Contains(err.Error(), why) {
		t.Fatalf("want %s to be held with %q, got %v", n.Name, why, err)
	}
}

// awaitWhole waits until no data lacks anything, no drive fails, and every copy of the metadata works.
func awaitWhole(t *testing.T, n *netcluster.Node) {
	t.Helper()
	wait.NoError(t, 20*time.Minute, func() error {
		time.Sleep(5 * time.Second)
		s := coreAt(n).Status(t.Context())
		lacksCopy := slices.ContainsFunc(s.Groups, func(g status.Group) bool {
			return len(g.Replicas) < min(3, len(s.Nodes)) ||
				slices.ContainsFunc(g.Replicas, func(r status.Replica) bool { return r.State != "leader" && r.State != "follower" })
		})
		fails := slices.ContainsFunc(s.Drives, func(d status.Drive) bool { return d.Fails() })
		if !s.Redundancy.Whole || len(s.Moves)+len(s.Removals) > 0 || lacksCopy || fails {
			return fmt.Errorf("want a whole store, got %+v, %+v, %q", s.Redundancy, s.Groups, s.Warnings)
		}
		return nil
	})
}

// schemes returns the scheme of each placement group, and the shards on each drive of the nodes but one.
func schemes(t *testing.T, at, but *netcluster.Node) (groups map[storage.PGID]string, shards map[string]int64) {
	groups, shards = map[storage.PGID]string{}, map[string]int64{}
	for id, pg := range coreAt(at).Controller.Topology().PGs {
		if !pg.Closed {
			groups[id] = fmt.Sprint(pg.Scheme)
		}
	}
	for _, d := range coreAt(at).Status(t.Context()).Drives {
		if d.Node != string(but.Name) {
			shards[d.ID] = d.Shards
		}
	}
	return groups, shards
}

func TestReinstalledMachineSucceedsItsNode(t *testing.T) {
	tier.Integration(t)
	const moved = "other directories"
	for name, drives := range map[string][]int{"three zones": {2, 2, 2}, "witness": {2, 2, witness}, moved: {2, 2, 2}} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := beginReinstalled(t, drives...)
				defer end(t, c.Cluster)
				a, b := c.Nodes[0], c.Nodes[1]
				groups, shards := schemes(t, b, a)
				predecessor := c.empty(t, a)
				time.Sleep(4 * time.Minute)
				var directories func(*config.Config)
				if name == moved {
					directories = func(cfg *config.Config) { cfg.Drives[0].Path, cfg.Drives[1].Path = "/a1/disk2", "/a1/disk3" }
				}
				c.change = directories
				testkit.Must(t, c.join(t, a, b))
				time.Sleep(8 * time.Second)
				a.Kill() // halfway
				testkit.Must(t, a.Start(t.Context()))
				awaitWhole(t, b)
				nowGroups, nowShards := schemes(t, b, a)
				maps.DeleteFunc(groups, func(id storage.PGID, scheme string) bool { return nowGroups[id] == scheme })
				if len(groups) > 0 || !maps.Equal(nowShards, shards) {
					t.Errorf("want no rewrite, but the groups %v have ended, and the other nodes have the shards %v for %v", groups, nowShards, shards)
				}

				// The predecessor returns, even while the successor is off.
				a.Kill()
				successor := a.FS().KillClone()
				putBack(t, a, predecessor)
				c.change = nil
				testkit.Must(t, a.Start(t.Context()))
				select {
				case err := <-coreAt(a).Controller.Rejected():
					if !strings.Contains(err.Error(), "another one has joined as node a1") {
						t.Errorf("want the reason of the rejection, got %v", err)
					}
				case <-time.After(time.Minute):
					t.Error("want the predecessor to be rejected")
				}
				putBack(t, a, successor)
				c.change = directories
				testkit.Must(t, a.Start(t.Context()))
				awaitWhole(t, b)

				b.Kill()
				c.check(t, a)
				c.add(t, a)
			})
		})
	}
}

// Unused storage classes have placement groups that depend on the lost machines.
func TestEmptyMachinesSucceedTheNodesThatARecoveryHasGivenUp(t *testing.T) {
	tier.Integration(t)
	for name, drives := range map[string][]int{"two machines": {1, 1}, "three machines": {1, 1, 1}} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := beginReinstalled(t, drives...)
				defer end(t, c.Cluster)
				lost, survivor := c.Nodes[:len(drives)-1], c.Nodes[len(drives)-1]
				for _, n := range lost {
					c.empty(t, n)
				}
				recoverAt(t, survivor)
				time.Sleep(5 * time.Minute)
				for _, n := range lost {
					testkit.Must(t, c.join(t, n, survivor))
				}
				awaitWhole(t, survivor)
				c.check(t, lost[0])
				if coreAt(survivor).Controller.Topology().KeepMS == 0 {
					t.Error("want data without rows to be kept until the operator releases it")
				}
			})
		})
	}
}

// Each object is on one drive, so nothing could be rebuilt.
func TestReinstalledSystemKeepsTheDataOfItsDrives(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := beginReinstalled(t, 2, 2, 2)
		defer end(t, c.Cluster)
		a, b := c.Nodes[0], c.Nodes[1]
		_, err := coreAt(a).Protect(t.Context(), status.ProtectRequest{Level: "none", Lower: true})
		testkit.Must(t, err)
		time.Sleep(3 * time.Minute)
		for range 5 {
			c.add(t, a)
		}
		awaitWhole(t, a)
		drives := slices.SortedFunc(maps.Keys(coreAt(b).Controller.Topology().Drives), compareIDs)

		reinstall(t, a)
		if err := a.Start(t.Context()); err == nil || !strings.Contains(err.Error(), "start with a new join token") {
			t.Fatalf("want a start without a token to ask for one, got %v", err)
		}
		time.Sleep(time.Minute)
		c.wantHeld(t, a, b, "Unless it returns")
		time.Sleep(2 * time.Minute)
		testkit.Must(t, c.join(t, a, b))
		awaitWhole(t, b)
		if now := slices.SortedFunc(maps.Keys(coreAt(b).Controller.Topology().Drives), compareIDs); !slices.Equal(now, drives) {
			t.Errorf("the store has the drives %v, want the same as before, %v", now, drives)
		}
		testkit.Must(t, errors.Join(a.Stop(), a.Start(t.Context())))
		awaitWhole(t, b)
		c.check(t, a)
	})
}

func compareIDs(a, b storage.DriveID) int { return slices.Compare(a[:], b[:]) }

func TestReplacedDrivesDoNotDisplaceTheSuccessor(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := beginReinstalled(t, 1, 1, 1)
		defer end(t, c.Cluster)
		a, b := c.Nodes[0], c.Nodes[1]
		predecessor := c.empty(t, a)
		time.Sleep(5 * time.Minute)
		testkit.Must(t, c.join(t, a, b))
		awaitWhole(t, b)
		putBack(t, a, predecessor)
		reinstall(t, a)
		time.Sleep(6 * time.Minute)
		c.wantHeld(t, a, b, "the cluster no longer uses the drives of this machine")
	})
}

func TestEmptyMachineDoesNotGiveUpANodeThatReboots(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := beginReinstalled(t, 1, 1, 1)
		defer end(t, c.Cluster)
		a, b := c.Nodes[0], c.Nodes[1]
		disks := c.empty(t, a)
		time.Sleep(time.Minute)
		c.wantHeld(t, a, b, "Unless it returns, this machine takes its place at")
		awaitCondition(t, b, "node-away", "a1", "A new machine at a1:9002 waits to take its place")
		putBack(t, a, disks)
		testkit.Must(t, a.Start(t.Context()))
		awaitWhole(t, b)
		c.check(t, a)
	})
}

func TestSuccessorOfALongLostNodeFirstGivesNotice(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := beginReinstalled(t, 1, 1, 1)
		defer end(t, c.Cluster)
		c.empty(t, c.Nodes[0])
		time.Sleep(6 * time.Minute)
		began := time.Now()
		testkit.Must(t, c.join(t, c.Nodes[0], c.Nodes[1]))
		if waited := time.Since(began); waited < time.Minute {
			t.Errorf("the machine took the node's place after %v, want a minute in which it can be stopped", waited)
		}
	})
}

func TestSuccessorThatCouldLoseDataIsHeld(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := beginReinstalled(t, 1, 1, 1)
		defer end(t, c.Cluster)
		_, err := coreAt(c.Nodes[0]).Protect(t.Context(), status.ProtectRequest{Level: "none", Lower: true})
		testkit.Must(t, err)
		time.Sleep(3 * time.Minute)
		for range 10 { // each object is on one drive
			c.add(t, c.Nodes[0])
		}
		awaitWhole(t, c.Nodes[0])
		a, b := c.Nodes[0], c.Nodes[1]
		disks := c.empty(t, a)
		time.Sleep(6 * time.Minute)
		c.wantHeld(t, a, b, "may have the last copies of some data")
		putBack(t, a, disks)
		testkit.Must(t, a.Start(t.Context()))
		c.check(t, b)
	})
}

func TestSuccessorNeedsTheZoneButNotAllDrives(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := beginReinstalled(t, 2, 2, 2)
		defer end(t, c.Cluster)
		a, b := c.Nodes[0], c.Nodes[1]
		c.empty(t, a)
		time.Sleep(6 * time.Minute)

		c.change = func(cfg *config.Config) { cfg.Node, cfg.Drives = "c1", nil }
		c.wantHeld(t, a, b, "it counts as up. If this machine replaces it")
		c.empty(t, a)
		c.change = func(cfg *config.Config) { cfg.Zone, cfg.Drives = "b", nil }
		c.wantHeld(t, a, b, "start this machine with --zone a")

		// With fewer drives, it replaces those that it has, and the other one can be retired.
		c.change = func(cfg *config.Config) { cfg.Drives = cfg.Drives[:1] }
		testkit.Must(t, c.join(t, a, b))
		awaitCondition(t, b, "drive-failing", "a1:disk1", "'cairn drive retire a1:disk1'")
		testkit.Must(t, errors.Join(a.Stop(), a.Start(t.Context())))
		time.Sleep(20 * time.Second)
		awaitCondition(t, b, "drive-failing", "a1:disk1", "'cairn drive retire a1:disk1'")
		missing := status.RemovalTarget{Node: "a1", Drive: "disk1"}
		_, err := coreAt(b).Leave(t.Context(), missing, true, false)
		testkit.Must(t, err)
		awaitCondition(t, b, "leave-stuck", "drive a1:disk1", "--lost") // the groups of ONEZONE_IA had only the drives of a1
		testkit.Must(t, coreAt(b).GiveUp(t.Context(), missing))
		awaitWhole(t, b)
		c.check(t, a)
	})
}

func TestSuccessorFillsItsDataDirectoryButNoBareMountPoint(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Workers: true})
		defer end(t, c)
		awaitSpread(t, c.Nodes...)
		time.Sleep(3 * time.Minute)
		n := c.Nodes[2] // its start gets a token
		n.Kill()
		testkit.Must(t, n.FS().RemoveTree(n.Dir))
		time.Sleep(5 * time.Minute)
		testkit.Must(t, n.Start(t.Context()))
		awaitWhole(t, c.Nodes[0])
	})
	bubble.Test(t, func(t *testing.T) {
		c := cores.New(cores.Options{Zones: 3, NodesPerZone: 1, Workers: true, Config: func(cfg *config.Config) {
			cfg.Drives = []config.DriveSpec{{Path: "/mnt/disk", Zone: cfg.Zone}}
		}})
		defer end(t, c)
		for _, n := range c.Nodes {
			testkit.Must(t, n.FS().MkdirAll("/mnt/disk", 0o755))
		}
		testkit.Must(t, c.Start(t.Context()))
		time.Sleep(3 * time.Minute)
		n := c.Nodes[2]
		n.Kill()
		testkit.Must(t, errors.Join(n.FS().RemoveTree(n.Dir), n.FS().RemoveTree("/mnt/disk"), n.FS().MkdirAll("/mnt/disk", 0o755)))
		time.Sleep(5 * time.Minute)
		testkit.Must(t, n.Start(t.Context()))
		time.Sleep(time.Minute)
		awaitCondition(t, c.Nodes[0], "drive-failing", "c1:/mnt/disk", "Mount its disk")
	})
}

// Neither a forgotten --drive nor a forgotten mount may cost the drive that the operator then brings back.
func TestSuccessorWithOtherDirectoriesGivesUpNoDriveForTheSystemDisk(t *testing.T) {
	tier.Integration(t)
	for name, mistake := range map[string]string{"default directory": "", "bare mount point": "/mnt/other"} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				dir := "/mnt/disk"
				c := cores.New(cores.Options{Zones: 3, NodesPerZone: 1, Workers: true, Config: func(cfg *config.Config) {
					if dir != "" {
						cfg.Drives = []config.DriveSpec{{Path: dir, Zone: cfg.Zone}}
					}
				}})
				defer end(t, c)
				for _, n := range c.Nodes {
					testkit.Must(t, errors.Join(n.FS().MkdirAll(dir, 0o755), n.FS().MkdirAll("/mnt/other", 0o755)))
				}
				testkit.Must(t, c.Start(t.Context()))
				time.Sleep(3 * time.Minute)
				n, member := c.Nodes[2], c.Nodes[0]
				id := coreAt(n).Controller.Drives()[0].ID()
				n.Kill()
				testkit.Must(t, n.FS().RemoveTree(n.Dir))
				time.Sleep(5 * time.Minute)
				dir = mistake
				testkit.Must(t, n.Start(t.Context()))
				time.Sleep(2 * time.Minute)
				if d := coreAt(member).Controller.Topology().Drives[id]; d.State != topology.DriveDown {
					t.Fatalf("want the predecessor's drive to stay down, got %+v", d)
				}
				if mistake == "" {
					awaitCondition(t, member, "drive-failing", "c1:/mnt/disk", "Add it there and restart")
					return
				}
				awaitCondition(t, member, "drive-failing", "c1:/mnt/other", "'cairn drive replace c1:/mnt/other'")
				_, err := coreAt(n).Controller.ReplaceDrive(t.Context(), n.Name, mistake, false)
				testkit.Must(t, err)
				awaitWhole(t, member)
			})
		})
	}
}

func TestReinstalledPrimarySucceedsItsNodeAfterARecovery(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := beginReinstalled(t, 1, 1)
		defer end(t, c.Cluster)
		a, b := c.Nodes[0], c.Nodes[1]
		awaitSecondary(t, b)
		c.empty(t, a)
		recoverAt(t, b)
		time.Sleep(6 * time.Minute)
		testkit.Must(t, c.join(t, a, b))
		awaitWhole(t, b)
		awaitSecondary(t, a)
		c.check(t, a)
	})
}
