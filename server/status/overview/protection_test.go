package overview

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"cairn/cluster/plan"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

var update = flag.Bool("update", false, "rewrite testdata/protection.txt")

// judgedStore is the input of a judge.
type judgedStore struct {
	Evidence
	status.Status
}

// newJudgedStore returns a healthy store. Each name is a node whose first letter is its zone.
func newJudgedStore(t *testing.T, drivesEach int, nodes ...string) *judgedStore {
	s := &judgedStore{}
	top := &topology.Topology{Drives: map[storage.DriveID]topology.Drive{}, PGs: map[storage.PGID]topology.PG{}}
	s.Evidence.Topology = top
	for _, node := range nodes {
		s.Nodes = append(s.Nodes, status.Node{Name: node})
		for n := range drivesEach {
			d := topology.Drive{
				ID: storage.DriveID{byte(len(top.Drives) + 1)}, Node: topology.NodeID(node), Zone: topology.Zone(node[:1]),
				Path: fmt.Sprint("/mnt/", n+1), State: topology.DriveActive,
			}
			top.Drives[d.ID] = d
			s.Drives = append(s.Drives, status.Drive{ID: d.ID.String(), Node: node, Path: d.Path, State: "active", FileSystem: fmt.Sprint(n)})
		}
	}
	s.layOut(t)
	return s
}

func (s *judgedStore) protection() *status.Protection {
	return newJudge(s.Evidence, &s.Status).protection(storage.Standard)
}

func (s *judgedStore) judged() *status.Status {
	s.Plans = Plans(s.Evidence.Topology)
	AddProtection(s.Evidence, &s.Status)
	return &s.Status
}

// setHardware changes the hardware of some drives, which are numbered from 1.
func setHardware(top *topology.Topology, change func(*topology.Hardware), drives ...byte) {
	for _, n := range drives {
		d := top.Drives[storage.DriveID{n}]
		change(&d.Hardware)
		top.Drives[d.ID] = d
	}
}

func (s *judgedStore) shareFileSystem() {
	s.Drives[1].FileSystem = s.Drives[0].FileSystem
	setHardware(s.Evidence.Topology, func(h *topology.Hardware) { h.Disks = "sda" }, 1, 2)
}

// putKeysOn puts the data directory of a single node on the disk of a drive, and a share of its keys on every drive.
func (s *judgedStore) putKeysOn(drive byte, sharesNeeded int) {
	setHardware(s.Evidence.Topology, func(h *topology.Hardware) { h.Disks, h.DataDir = "sda", "sda" }, drive)
	split := status.KeySplit{Need: sharesNeeded}
	for _, d := range s.Drives {
		split.Drives = append(split.Drives, d.ID)
	}
	s.Node, s.Keys = s.Nodes[0].Name, &status.Keys{}
	s.Secrets = []status.Secret{{Nodes: []string{s.Node}, Splits: []status.KeySplit{split}, Encrypts: true}}
}

func (s *judgedStore) putLastDriveInZone(t *testing.T, zone topology.Zone) {
	top := s.Evidence.Topology
	d := top.SortedDrives()[len(top.Drives)-1]
	d.Zone = zone
	top.Drives[d.ID] = d
	s.layOut(t)
}

// layOut replaces the placement groups and voters by those that the drives should have.
func (s *judgedStore) layOut(t *testing.T) {
	top := s.Evidence.Topology
	clear(top.PGs)
	for _, class := range []storage.StorageClass{storage.Standard, storage.StandardIA} {
		for _, small := range []bool{false, true} {
			p, err := placement.PlanFor(top.Protection, class, top.SortedDrives(), small)
			if err != nil {
				t.Fatal(err)
			}
			for _, pg := range placement.BuildPGs(p, top.SortedDrives(), 24) {
				pg.ID = storage.PGID(len(top.PGs) + 1)
				pg.Previous, pg.DirtySince = make([]storage.DriveID, len(pg.Drives)), make([]storage.Epoch, len(pg.Drives))
				top.PGs[pg.ID] = pg
			}
		}
	}
	s.Groups = []status.Group{{Leader: "leader"}}
	for _, id := range plan.ChooseVoters(top.SortedDrives(), 0, len(s.Nodes) == 1) {
		s.Groups[0].Replicas = append(s.Groups[0].Replicas, status.Replica{Drive: id.String(), Node: string(top.Drives[id].Node), Voter: true, State: "follower"})
	}
}

func TestContainersThatHideTheirHostsAreNotClaimedToFailSeparately(t *testing.T) {
	for name, c := range map[string]struct {
		hidden         []byte
		named, oneName bool // the hosts; the disks
		machine        bool
		drives         int
	}{
		"all hidden":             {hidden: []byte{1, 2, 3}, drives: 1},
		"one hidden":             {hidden: []byte{1}, drives: 1},
		"possibly on one disk":   {hidden: []byte{1}, oneName: true},
		"hosts named":            {hidden: []byte{1, 2, 3}, named: true, oneName: true, machine: true, drives: 1},
		"none is in a container": {oneName: true, machine: true, drives: 1},
	} {
		s := newJudgedStore(t, 1, "a1", "a2", "a3")
		for n := byte(1); n <= 3; n++ {
			setHardware(s.Evidence.Topology, func(h *topology.Hardware) {
				if h.Boot, h.Disks = fmt.Sprint(n), topology.Disks(fmt.Sprint("sd", n)); c.oneName {
					h.Disks = "sda"
				}
				if c.named {
					h.Machine = fmt.Sprint("host", n)
				}
			}, n)
		}
		setHardware(s.Evidence.Topology, func(h *topology.Hardware) { h.Boot = topology.ContainerPrefix + h.Boot }, c.hidden...)
		if p := s.protection(); p.Node != c.machine || p.Drives != c.drives || strings.Contains(p.Text, "--machine") == c.machine {
			t.Errorf("%s: %+v, want a machine to be allowed to fail: %v, %d drives, and otherwise advice", name, p, c.machine, c.drives)
		}
	}
}

// TestProtectionOfEachStateMatchesItsGoldenFile compares the sentences with a file that is meant to be read.
func TestProtectionOfEachStateMatchesItsGoldenFile(t *testing.T) {
	var got strings.Builder
	show := func(name string, s *judgedStore) {
		fmt.Fprintf(&got, "%s\n    %s\n", name, s.protection().Text)
	}
	for _, n := range []int{1, 2, 3, 4, 6} {
		show(fmt.Sprintf("one machine, drives: %d", n), newJudgedStore(t, n, "a1"))
	}
	show("two machines", newJudgedStore(t, 1, "a1", "b1"))
	show("three machines in one zone, one drive each", newJudgedStore(t, 1, "a1", "a2", "a3"))
	show("three machines in one zone, two drives each", newJudgedStore(t, 2, "a1", "a2", "a3"))
	show("three machines in one zone, four drives each", newJudgedStore(t, 4, "a1", "a2", "a3"))
	show("three zones, one drive each", newJudgedStore(t, 1, "a1", "b1", "c1"))
	show("three zones, two drives each", newJudgedStore(t, 2, "a1", "b1", "c1"))
	inTwoZones := newJudgedStore(t, 3, "a1")
	inTwoZones.putLastDriveInZone(t, "b")
	show("one machine, two drives in one zone and one in another", inTwoZones)
	inTwoZones.putKeysOn(1, 2)
	show("the same, with the data directory on one of these disks", inTwoZones)
	for _, state := range []struct {
		name  string
		cause func(*judgedStore)
	}{
		{"one is down", func(s *judgedStore) { s.Drives[5].State = "down" }},
		{"one has failed, which is not recorded yet", func(s *judgedStore) { s.Drives[5].Fault = "I/O error" }},
		{"two are down", func(s *judgedStore) { s.Drives[4].State, s.Drives[5].State = "down", "down" }},
		{"a voter catches up", func(s *judgedStore) { s.Groups[0].Replicas[0].State = "catching up" }},
		{"one is being rebuilt", func(s *judgedStore) { s.Evidence.Topology.PGs[1].DirtySince[0], s.Redundancy.DirtySlots = 7, 1 }},
		{"a write has missed one", func(s *judgedStore) { s.MissedShards = 1 }},
		{"too many writes have missed one", func(s *judgedStore) { s.MissedShards, s.Redundancy.RepairMore = 1, true }},
		{"shards are corrupt", func(s *judgedStore) { s.Redundancy.DamagedShards = 40 }},
		{"two are on one file system", func(s *judgedStore) { s.shareFileSystem() }},
		{"objects are in STANDARD_IA", func(s *judgedStore) { s.Usage.Classes = []status.ClassUsage{{Class: "STANDARD_IA", Objects: 1}} }},
		{"objects are from the time of the first drive", func(s *judgedStore) {
			s.Evidence.Topology.PGs[999] = topology.PG{
				ID: 999, Class: storage.Standard, Scheme: storage.Scheme{K: 1}, Drives: []storage.DriveID{{1}},
			}
			s.Unrewritten = []storage.PGID{999}
		}},
		{"a group from the time of the first drive is empty, but not removed yet", func(s *judgedStore) {
			s.Evidence.Topology.PGs[999] = topology.PG{
				ID: 999, Class: storage.Standard, Scheme: storage.Scheme{K: 1}, Drives: []storage.DriveID{{1}},
			}
			s.Outdated = []storage.PGID{999}
		}},
		{"an object is being moved to STANDARD_IA", func(s *judgedStore) { s.Occupied = map[storage.StorageClass]bool{storage.StandardIA: true} }},
		{"the level is none", func(s *judgedStore) { s.Evidence.Topology.Protection.Store.Mode = topology.LevelNone }},
		{"the level is redundant-disks", func(s *judgedStore) { s.Evidence.Topology.Protection.Store.Mode = topology.LevelRedundant }},
		{"the keys are on one disk", func(s *judgedStore) { s.putKeysOn(1, 6) }},
		{"the keys are on one disk, and exported", func(s *judgedStore) { s.putKeysOn(1, 6); s.Secrets[0].Exported = true }},
		{"two are partitions of one disk", func(s *judgedStore) {
			setHardware(s.Evidence.Topology, func(h *topology.Hardware) { h.Disks = "sda" }, 1, 2)
		}},
		{"objects are lost", func(s *judgedStore) { s.Redundancy.LostObjects = 5 }},
		{"objects cannot be read", func(s *judgedStore) { s.Redundancy.Unreadable = 1 }},
		{"metadata is damaged", func(s *judgedStore) { s.Redundancy.MoreFaults = 1 }},
		{"metadata has no leader", func(s *judgedStore) { s.Groups[0].Leader = "" }},
	} {
		s := newJudgedStore(t, 6, "a1")
		state.cause(s)
		show("six drives: "+state.name, s)
	}
	s := newJudgedStore(t, 2, "a1", "b1", "c1")
	s.Nodes[2].Silent = true
	show("three zones: a node does not respond", s)
	s = newJudgedStore(t, 1, "a1", "b1", "c1")
	setHardware(s.Evidence.Topology, func(h *topology.Hardware) { h.Machine = "host" }, 1, 2)
	s.Evidence.Topology.Format = topology.FormatNewest
	show("three zones: two nodes share a machine", s)

	const file = "testdata/protection.txt"
	if *update {
		if err := os.WriteFile(file, []byte(got.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(file); err != nil || got.String() != string(want) {
		t.Errorf("want the text of %s (%v), or run the test with -update. Got:\n%s", file, err, &got)
	}
}
