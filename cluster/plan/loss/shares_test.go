package loss

import (
	"strings"
	"testing"

	"cairn/storage"
	"cairn/storage/topology"
)

func TestSharesOutlastEveryLossThatObjectsSurviveAndAreOtherwiseAMajority(t *testing.T) {
	for layout, want := range map[string]int{ // each drive is NODE/ZONE/DISKS
		"n/a/1":                               1,
		"n/a/1 n/a/2":                         1,
		"n/a/ n/a/":                           1,
		"n/a/1 n/a/2 n/a/3":                   2,
		"n/a/1 n/a/2 n/a/3 n/a/4":             2,
		"n/a/1 n/a/2 n/a/3 n/a/4 n/a/5":       3,
		"n/a/1 n/a/2 n/a/3 n/a/4 n/a/5 n/a/6": 4,
		"n/a/1 n/a/1 n/a/1":                   2,
		"n/a/1 n/a/1 n/a/2":                   1,
		"n/a/1 n/a/1 n/a/1 n/a/2 n/a/2 n/a/2": 3,
		"n/a/1 n/a/1 n/a/1 n/a/2 n/a/3":       2,
		"n/a/1 n/a/1 n/a/2 n/a/2 n/a/3 n/a/4": 2,
		"n/a/1+2 n/a/3+4 n/a/5+6":             2,
		"n/a/0+1 n/a/0+2 n/a/0+3":             2,
		"n/a/1 n/a/2 n/a/3 n/b/4 n/b/5 n/b/6": 3,
		"n/a/1 n/a/2 n/b/3 n/b/4 n/c/5 n/c/6": 4,
		"m/a/1 n/a/1":                         1,
		"m/a/1 m/a/2 n/a/1 n/a/2":             2,
		"l/a/1 m/b/1 n/c/1":                   2,
		"m/a/1 m/a/2 m/a/3 n/b/1 n/b/2 n/b/3": 4,
	} {
		var drives []topology.Drive
		for i, text := range strings.Fields(layout) {
			parts := strings.Split(text, "/")
			d := topology.Drive{ID: storage.DriveID{byte(i + 1)}, Node: topology.NodeID(parts[0]), Zone: topology.Zone(parts[1])}
			d.Hardware.Disks = topology.Disks(parts[2])
			drives = append(drives, d)
		}
		if got := SharesNeeded(drives); got != want {
			t.Errorf("%s: %d shares are needed, want %d", layout, got, want)
		}
	}
}
