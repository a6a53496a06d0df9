//go:build integration

package integration

import (
	"bytes"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/cluster/raft/multiraft"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/linear"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// witness stands for a node with one drive that has the label meta.
const witness = 0

// machines returns the options for nodes with so many drives each, in one zone or in a zone each.
func machines(t *testing.T, ownZones bool, drives ...int) cores.Options {
	o := cores.Options{Zones: 1, NodesPerZone: len(drives), Seed: seed.Of(t), Workers: true, Logf: t.Logf, Log: *verbose}
	if ownZones {
		o.Zones, o.NodesPerZone = len(drives), 1
	}
	o.Config = func(cfg *config.Config) {
		count := drives[int(cfg.Node[0]-'a')+int(cfg.Node[1]-'1')]
		cfg.Zones, cfg.DrivesPerZone, cfg.Drives = 1, 1, nil
		for i := range max(1, count) {
			cfg.Drives = append(cfg.Drives, config.DriveSpec{Path: path.Join("/", cfg.Node, fmt.Sprint("disk", i)), Zone: cfg.Zone})
		}
		if count == witness {
			cfg.Drives[0].Label = topology.MetaLabel
		}
	}
	return o
}

// newMachines returns a cluster with the directories of machines.
func newMachines(t *testing.T, o cores.Options) *netcluster.Cluster {
	c := cores.New(o)
	for _, n := range c.Nodes {
		for i := range 4 {
			if err := n.FS().MkdirAll(path.Join(n.Dir, fmt.Sprint("disk", i)), 0o755); err != nil {
				t.Fatal(err)
			}
		}
	}
	return c
}

func startMachines(t *testing.T, o cores.Options) *netcluster.Cluster {
	t.Helper()
	c := newMachines(t, o)
	if err := cores.Start(t.Context(), c); err != nil {
		end(t, c)
		t.Fatal(err)
	}
	return c
}

// awaitProtection waits for the first sentences of the protection. The drives of a simulated node share a file system,
// so status counts them as one.
func awaitProtection(t *testing.T, n *netcluster.Node, want string) {
	t.Helper()
	wait.NoError(t, 30*time.Minute, func() error {
		time.Sleep(2 * time.Second)
		if s := coreAt(n).Status(t.Context()); s.Protection == nil || !strings.HasPrefix(s.Protection.Text, want) {
			return fmt.Errorf("status says %+v, want %q", s.Protection, want)
		}
		return nil
	})
}

// written is the keys of the acknowledged objects. They are on both sides of the key "m".
type written []string

func bodyOf(key string) []byte { return bytes.Repeat([]byte(key), 1+len(key)%2*100_000) }

func (w *written) add(t *testing.T, n *netcluster.Node) {
	t.Helper()
	for _, prefix := range []string{"a", "aa", "z", "zz"} {
		key := fmt.Sprintf("%s%03d", prefix, len(*w))
		wait.NoError(t, 20*time.Second, func() error { return n.Process().Gateway().Put(t.Context(), key, bodyOf(key), linear.Condition{}) })
		*w = append(*w, key)
	}
}

func (w written) check(t *testing.T, n *netcluster.Node) {
	t.Helper()
	for _, key := range w {
		wait.NoError(t, 20*time.Second, func() error {
			if got, err := n.Process().Gateway().Get(t.Context(), key); err != nil || !bytes.Equal(got, bodyOf(key)) {
				return fmt.Errorf("%s at %s: %d bytes, %v", key, n.Name, len(got), err)
			}
			return nil
		})
	}
}

// atLeader repeats an operation at all nodes until the one that leads has done it.
func atLeader(t *testing.T, c *netcluster.Cluster, do func(*core.Core) error) {
	t.Helper()
	wait.NoError(t, time.Minute, func() (err error) {
		for _, n := range running(c) {
			if err = do(coreAt(n)); err == nil {
				break
			}
		}
		return err
	})
}

func TestSecondMachineKeepsItsReplicasWhenTheThirdLeaves(t *testing.T) {
	tier.Integration(t)
	for leaver := range 3 { // so that the leader is the one that leaves, loses its vote, or stays
		bubble.Test(t, func(t *testing.T) {
			all := startMachines(t, machines(t, true, 1, 1, 1))
			defer end(t, all)
			gone, primary, second := all.Nodes[leaver], all.Nodes[(leaver+1)%3], all.Nodes[(leaver+2)%3]
			awaitProtection(t, primary, "Any one")
			var w written
			w.add(t, primary)
			before := coreAt(primary).Controller.Topology()
			if _, err := coreAt(primary).Leave(t.Context(), status.RemovalTarget{Node: string(gone.Name)}, true, true); err != nil {
				t.Fatal(err)
			}
			awaitProtection(t, primary, "Machine ")
			time.Sleep(time.Minute)
			after := coreAt(primary).Controller.Topology()
			for id, g := range after.Groups {
				for _, r := range g.Replicas {
					if !slices.ContainsFunc(before.Groups[id].Replicas, func(old topology.Replica) bool { return old.ID == r.ID }) {
						t.Errorf("group %d has the new replica %s, want both machines to keep theirs", id, r.ID)
					}
					if r.Voter && after.Drives[r.Drive].Node == second.Name {
						primary, second = second, primary
					}
				}
			}

			w.add(t, second) // its replicas must still follow
			time.Sleep(10 * time.Second)
			gone.Kill()
			primary.Kill()
			time.Sleep(10 * time.Second)
			if plan, err := coreAt(second).Recovery.Recover(t.Context(), "", []string{string(primary.Name)}); err != nil {
				t.Fatalf("the recovery of %+v: %v", plan, err)
			}
			w.check(t, second)
		})
	}
}

func TestRemovedPrimaryStopsInsteadOfServingASecondStore(t *testing.T) {
	tier.Integration(t)
	for _, removedEachOther := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			all := startMachines(t, machines(t, false, 1, 1))
			defer end(t, all)
			primary, second := all.Nodes[0], all.Nodes[1]
			remove := func(at, gone *netcluster.Node) {
				wait.NoError(t, time.Minute, func() error {
					_, err := coreAt(at).Leave(t.Context(), status.RemovalTarget{Node: string(gone.Name)}, true, true)
					return err
				})
				wait.Until(t, 30*time.Minute, "the node is removed", func() bool {
					return coreAt(at).Controller.Topology().Nodes[gone.Name].State == topology.NodeRemoved
				})
			}
			awaitProtection(t, primary, "Machine "+string(second.Name))
			time.Sleep(time.Minute) // until the second machine has everything on its drive
			second.Kill()
			if removedEachOther {
				remove(primary, second)
			}
			primary.Kill()
			testkit.Must(t, second.Start(t.Context()))
			time.Sleep(10 * time.Second)
			_, err := coreAt(second).Recovery.Recover(t.Context(), "", []string{string(primary.Name)})
			testkit.Must(t, err)
			remove(second, primary)

			testkit.Must(t, primary.Start(t.Context()))
			if putInline(t, primary) == nil {
				t.Error("the former primary has acknowledged a write, want none")
			}
			time.Sleep(15 * time.Second)
			if len(coreAt(second).Controller.Rejected()) > 0 {
				t.Fatal("the recovered machine was rejected, want it to continue")
			}
			select {
			case err := <-coreAt(primary).Controller.Rejected():
				if !strings.Contains(err.Error(), "writes that the others lack") {
					t.Errorf("got %q, want no advice to replace the other machine", err)
				}
			default:
				t.Error("the former primary still runs, want it rejected")
			}
			var w written
			w.add(t, second)
		})
	}
}

func TestTwoMachinesRecoverFromTheLossOfOne(t *testing.T) {
	for name, c := range map[string]struct {
		ownZones bool
		drives   []int
		primary  int
	}{
		"one drive each":       {false, []int{1, 1}, 0},
		"two zones":            {true, []int{2, 2}, 0},
		"the second is larger": {false, []int{1, 2}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "one drive each" {
				tier.Integration(t)
			}
			bubble.Test(t, func(t *testing.T) {
				all := startMachines(t, machines(t, c.ownZones, c.drives...))
				defer end(t, all)
				primary, second := all.Nodes[c.primary], all.Nodes[1-c.primary]
				sentence := fmt.Sprintf("Machine %s can fail. If %s fails, run 'cairn recover' on %s", second.Name, primary.Name, second.Name)
				awaitProtection(t, primary, sentence)
				var w written
				split := func(at *core.Core) error {
					_, err := at.Splits.Split(t.Context(), topology.FirstRange, topology.Pos{Bucket: 1, Key: storage.Key("m")})
					return err
				}
				w.add(t, second)
				atLeader(t, all, split)
				w.add(t, second)
				atLeader(t, all, func(at *core.Core) error { return at.Splits.Merge(t.Context(), topology.FirstRange) })
				awaitProtection(t, primary, sentence)

				second.Kill()
				w.check(t, primary)
				w.add(t, primary)
				atLeader(t, all, split) // the second machine misses it
				w.add(t, primary)
				if text := coreAt(primary).Status(t.Context()).Protection.Text; strings.Contains(text, "can fail") {
					t.Errorf("with one machine left, status says %q", text)
				}
				if err := second.Start(t.Context()); err != nil {
					t.Fatal(err)
				}
				awaitProtection(t, second, sentence)

				primary.Kill()
				time.Sleep(10 * time.Second)
				if plan, err := coreAt(second).Recovery.Recover(t.Context(), "", []string{string(primary.Name)}); err != nil || len(plan.Groups) != 3 {
					t.Fatalf("the recovery of %+v: %v", plan, err)
				}
				w.check(t, second)
				w.add(t, second)
				w.check(t, second)
			})
		})
	}
}

func TestAnyOfThreeMachinesCanFail(t *testing.T) {
	tier.Integration(t)
	for name, c := range map[string]struct {
		ownZones bool
		drives   []int
		sentence string
	}{
		"unequal":               {false, []int{4, 1, 1}, "Any one machine can fail."},
		"witness":               {false, []int{2, 2, witness}, "Any one machine can fail."},
		"witness with its zone": {true, []int{1, 1, witness}, "Any one zone can fail."},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				all := startMachines(t, machines(t, c.ownZones, c.drives...))
				defer end(t, all)
				var w written
				for i, n := range all.Nodes {
					other := all.Nodes[(i+2)%3]
					awaitProtection(t, other, c.sentence)
					w.add(t, n)
					n.Kill()
					w.check(t, other)
					w.add(t, other)
					if err := n.Start(t.Context()); err != nil {
						t.Fatal(err)
					}
				}
				if c.drives[2] == witness {
					checkWitness(t, all, all.Nodes[2])
				}
			})
		})
	}
}

// checkWitness checks that a node has no shards, and that it hands on the groups that it gets.
func checkWitness(t *testing.T, c *netcluster.Cluster, n *netcluster.Node) {
	t.Helper()
	awaitReady(t, c.Nodes...)
	top := coreAt(n).Controller.Topology()
	for _, pg := range top.PGs {
		if slices.ContainsFunc(pg.Drives, func(id storage.DriveID) bool { return top.Drives[id].Node == n.Name }) {
			t.Fatalf("placement group %d uses the witness", pg.ID)
		}
	}
	if drive := coreAt(n).Controller.DriveStatus()[0].Drive; coreAt(n).Controller.MayLead(drive.ID) {
		t.Error("the witness may get leaders")
	}
	replicas := top.Groups[topology.FirstRange].Replicas
	voter := replicas[slices.IndexFunc(replicas, func(r topology.Replica) bool { return top.Drives[r.Drive].Node == n.Name })]
	atLeader(t, c, func(at *core.Core) error { return at.Groups.TransferLeader(t.Context(), topology.FirstRange, voter.ID) })
	time.Sleep(5 * time.Second)
	wait.NoError(t, patience, func() error {
		if slices.ContainsFunc(coreAt(n).Groups.Status(), func(g multiraft.GroupStatus) bool { return g.Local }) {
			return errors.New("the witness leads a group")
		}
		return nil
	})
}

func TestVotersMoveWhenAnUpgradedStoreGetsALevel(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		o := machines(t, false, 4, 1, 1)
		o.Tune = func(tune *core.Tuning) {
			tune.Controller.Format, tune.Controller.FinalizeAfter = topology.FormatOldest, 5*time.Minute
		}
		c := newMachines(t, o)
		defer end(t, c)
		testkit.Must(t, c.Nodes[0].Start(t.Context()))
		first := coreAt(c.Nodes[0])
		awaitReady(t, c.Nodes[0])
		_, err := harness.MakeBucket(t.Context(), first, cores.Bucket)
		testkit.Must(t, err)
		from := first.Controller.Topology().Protection
		withoutLevel := from // as a store from before 0.4.0
		withoutLevel.Store = topology.Level{}
		testkit.Must(t, first.Controller.SetProtection(t.Context(), from, withoutLevel))
		startNodes(t, c.Nodes[1:])
		at := coreAt(c.Nodes[1])
		awaitVoters := func(format topology.Format, want int) {
			t.Helper()
			wait.NoError(t, patience, func() error {
				top := at.Controller.Topology()
				if len(top.Groups) == 0 {
					return errors.New("the node has no topology yet")
				}
				for _, g := range top.Groups {
					if top.Format != format || len(g.Replicas) != want ||
						slices.ContainsFunc(g.Replicas, func(r topology.Replica) bool { return !r.Voter }) {
						return fmt.Errorf("format %d: group %d has %v, want %d voters in format %d", top.Format, g.ID, g.Replicas, want, format)
					}
				}
				return nil
			})
		}
		awaitVoters(topology.FormatOldest, 5)
		awaitVoters(topology.FormatNewest, 5)
		time.Sleep(5 * time.Minute) // the upgrade alone must not move them
		awaitVoters(topology.FormatNewest, 5)
		if _, err := at.Protect(t.Context(), status.ProtectRequest{Level: "auto", Lower: true}); err != nil {
			t.Fatal(err)
		}
		awaitVoters(topology.FormatNewest, 3)
		c.Nodes[0].Kill()
		wait.NoError(t, time.Minute, func() error {
			return c.Nodes[1].Process().Gateway().Put(t.Context(), "inline", []byte("x"), linear.Condition{})
		})
	})
}

func TestTheLabelMetaIsRefused(t *testing.T) {
	refused := func(t *testing.T, err error, want string) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the start returns %v, want %q", err, want)
		}
	}
	t.Run("on all drives", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			c := newMachines(t, machines(t, false, witness))
			defer end(t, c)
			refused(t, c.Start(t.Context()), "could hold no objects")
		})
	})
	t.Run("on a drive with shards", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			drives := []int{1}
			c := startMachines(t, machines(t, false, drives...))
			defer end(t, c)
			if err := c.Nodes[0].Stop(); err != nil {
				t.Fatal(err)
			}
			drives[0] = witness
			refused(t, c.Nodes[0].Start(t.Context()), "holds shards")
			drives[0] = 1
			if err := c.Nodes[0].Start(t.Context()); err != nil {
				t.Fatal(err)
			}
		})
	})
}
