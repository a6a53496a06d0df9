package escrow

import (
	"strings"
	"testing"

	"cairn/cluster/plan/loss"
	"cairn/storage"
	"cairn/storage/topology"
)

func TestWarningAppearsWheneverOneOfSeveralDisksHasTheKey(t *testing.T) {
	for layout, want := range map[string]string{ // each drive is ZONE/DISK
		"a/1 a/2":                     "each drive",
		"a/1 a/2 a/3":                 "",
		"a/1 a/1 a/2 a/2":             "a disk",
		"a/1 a/1 a/2 a/2 a/3 a/3":     "",
		"a/1 a/2 a/3 a/4 a/5 a/6 b/7": "each drive",
		"a/1 a/2 a/3 a/4 b/5 b/6":     "",
	} {
		var drives []topology.Drive
		for i, text := range strings.Fields(layout) {
			zone, disk, _ := strings.Cut(text, "/")
			d := topology.Drive{ID: storage.DriveID{byte(i + 1)}, Node: "n", Zone: topology.Zone(zone)}
			d.Hardware.Disks = topology.Disks(disk)
			drives = append(drives, d)
		}
		if got := exposure(loss.SharesNeeded(drives), drives); !strings.HasPrefix(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: the warning is %q, want one that begins with %q", layout, got, want)
		}
	}
}
