package upgrade

import (
	"fmt"
	"strings"
	"testing"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
)

// storeOf returns the topology of a single-node store that has no protection level.
func storeOf(format topology.Format, drives int) *topology.Topology {
	t := &topology.Topology{Version: 1, Format: format, Drives: map[storage.DriveID]topology.Drive{}}
	for i := range drives {
		id := storage.DriveID{byte(i + 1)}
		t.Drives[id] = topology.Drive{ID: id, Node: "node-1", Zone: "a", Path: fmt.Sprint(i), State: topology.DriveActive}
	}
	return t
}

func TestMovesPauseFirstAndOnlyIfColderClassesMayGrow(t *testing.T) {
	for _, c := range []struct {
		topology *topology.Topology
		want     string
	}{
		{storeOf(topology.Format1, 8), "pause raise "},
		{storeOf(topology.Format4, 8), "pause raise "},
		{storeOf(topology.Format4, 3), "raise "},
		{storeOf(topology.Format5, 8), "raise "},
		{storeOf(topology.Format6, 8), "raise "},
		{storeOf(topology.FormatOldest, 8), ""},
		{storeOf(topology.FormatNewest-1, 8), ""},
		{storeOf(topology.FormatNewest, 8), ""},
		{&topology.Topology{}, ""},
	} {
		got := ""
		for _, command := range Commands(c.topology) {
			if command.GetPauseMoves().GetPaused() {
				got += "pause "
			}
			if command.GetRaiseFormat().GetFormat() == uint32(topology.FormatOldest) {
				got += "raise "
			}
		}
		format, drives := c.topology.Format, len(c.topology.Drives)
		if got != c.want {
			t.Errorf("format %d on %d drives gets the commands %q, want %q", format, drives, got, c.want)
		}
		row := &metapb.SysStore{StoreFormat: uint32(format)}
		ConvertRow(row, c.topology)
		if row.MovesPaused != strings.Contains(c.want, "pause") || row.StoreFormat != uint32(max(format, topology.FormatOldest)) {
			t.Errorf("a backup of format %d on %d drives gets the row %v, want the effect of %q", format, drives, row, c.want)
		}
	}
}

func TestOnlyAnOldStoreWithAnUnrecoveredRangeIsRefused(t *testing.T) {
	for content, refused := range map[string]bool{
		`{"format": 5, "recovery": {"number": 1, "unrecovered": [3]}}`: true,
		`{"format": 4, "recovery": {"number": 1, "unrecovered": [1]}}`: true,
		`{"format": 6, "recovery": {"number": 1, "unrecovered": [3]}}`: false,
		`{"format": 5, "recovery": {"number": 1}}`:                     false,
		`{"format": 1}`: false,
		`{"form`:        false,
	} {
		fs := memfs.New()
		testkit.Must(t, vfsx.MakeDir(fs, "/data"))
		testkit.Must(t, Check(fs, "/data"))
		testkit.Must(t, vfsx.ReplaceFile(fs, "/data/drives.json", []byte(content)))
		err := Check(fs, "/data")
		if (err != nil) != refused || (refused && !strings.Contains(err.Error(), "cairn 0.5.0")) {
			t.Errorf("%s: got %v, want a refusal that names the release: %t", content, err, refused)
		}
	}
}

func TestCommandOnAStoppedOldStoreNamesItsRelease(t *testing.T) {
	if err := CheckStopped(topology.Format3); !errs.Is(err, errs.InvalidArgument) || !strings.Contains(err.Error(), "cairn 0.3.0") {
		t.Errorf("got %v, want a refusal that names the release", err)
	}
	testkit.Must(t, CheckStopped(topology.FormatOldest))
}

func TestEachFormatNamesItsRelease(t *testing.T) {
	for format, want := range map[topology.Format]string{1: "0.1.0", 7: "0.7.0", 8: "at commit 363dac9b", 9: "0.8.0"} {
		if got := ReleaseOf(format); got != want {
			t.Errorf("format %d: got %q, want %q", format, got, want)
		}
	}
}
