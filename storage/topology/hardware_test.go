package topology

import (
	"slices"
	"testing"

	"cairn/storage"
)

func TestDomainsJoinWhatFailsTogether(t *testing.T) {
	for name, c := range map[string]struct {
		nodes         [3]Hardware
		machine, disk bool // the first two nodes share them
		sharing       string
	}{
		"unknown":          {},
		"separate":         {nodes: [3]Hardware{{Boot: "1", Disks: "sda"}, {Boot: "2", Disks: "sda"}}},
		"file server":      {nodes: [3]Hardware{{Boot: "1", Disks: "server:nas"}, {Boot: "2", Disks: "server:nas"}}, disk: true},
		"containers":       {[3]Hardware{{Boot: "1", Disks: "sda"}, {Boot: "1", Disks: "sda"}, {Boot: "2"}}, true, true, "The 3 nodes share 2 machines."},
		"pods":             {[3]Hardware{{Machine: "m", Disks: "sda"}, {Machine: "m", Disks: "sdb"}, {Machine: "m"}}, true, false, "All nodes share one machine, and fail with it."},
		"one is named":     {[3]Hardware{{Machine: "m", Boot: "1", Disks: "sda"}, {Boot: "1", Disks: "sda"}, {Boot: "2"}}, true, true, "The 3 nodes share 2 machines."},
		"named apart":      {nodes: [3]Hardware{{Machine: "m", Boot: "1", Disks: "sda"}, {Machine: "n", Boot: "1", Disks: "sda"}}},
		"virtual machines": {[3]Hardware{{Machine: "m", Boot: "1", Disks: "sdb"}, {Machine: "m", Boot: "2", Disks: "sdb"}}, true, false, "The 3 nodes share 2 machines."},
		"simulation":       {[3]Hardware{{Boot: "1", Disks: "sda"}, {Boot: "1", Disks: "sda"}}, false, false, "All nodes share one machine, and fail with it."},

		"LXC": {nodes: [3]Hardware{{Boot: "container:1"}, {Boot: "container:2"}},
			sharing: "Containers hide the machines of some nodes (a, b), which may fail together. Name the host of each node with --machine."},
		"LXC and its host": {[3]Hardware{{Machine: "m", Boot: "container:1", Disks: "sda"}, {Machine: "m", Boot: "2", Disks: "sda"}},
			true, true, "The 3 nodes share 2 machines."},
	} {
		var drives []Drive
		for i, node := range []NodeID{"a", "b", "c"} {
			drives = append(drives, Drive{ID: storage.DriveID{byte(i + 1)}, Node: node, Hardware: c.nodes[i]})
		}
		dom := NewDomains(drives)
		machine, disk := dom.Machine("a") == dom.Machine("b"), slices.Equal(dom.Disks(drives[0].ID), dom.Disks(drives[1].ID))
		if machine != c.machine || disk != c.disk || dom.Sharing() != c.sharing {
			t.Errorf("%s: one machine %v, one disk %v, %q; want %v, %v, %q", name, machine, disk, dom.Sharing(), c.machine, c.disk, c.sharing)
		}
	}
}

func TestAssumptionsAreNamedOnlyForUnseenDisks(t *testing.T) {
	for second, want := range map[Disks]bool{"sdb": false, "zfs:tank": true, "": true} {
		dom := NewDomains([]Drive{
			{ID: storage.DriveID{1}, Hardware: Hardware{Disks: "sda", DataDir: "sda"}},
			{ID: storage.DriveID{2}, Hardware: Hardware{Disks: second, DataDir: "sda"}},
		})
		if got := dom.Assumption(); (got != "") != want {
			t.Errorf("sda and %q: assumption %q, want one: %v", second, got, want)
		}
	}
}
