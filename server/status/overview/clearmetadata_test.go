package overview

import (
	"slices"
	"strings"
	"testing"

	"cairn/storage"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

func TestOneSentenceNamesAllNodesThatNeedARestart(t *testing.T) {
	got := ClearMetadata(&topology.Topology{Format: topology.FormatNewest}, map[topology.NodeID]*NodeReport{
		"a": {ClearMetadata: vfsx.ClearLogs}, "b": {ClearMetadata: vfsx.ClearNone}, "c": {ClearMetadata: vfsx.ClearLogs},
		"d": {ClearMetadata: vfsx.ClearUnknown}, "e": {Lost: "timeout"},
	})
	if want := "Some metadata of a, c is still in clear text, and one restart encrypts it."; !slices.Equal(got, []string{want}) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNodeWithoutDrivesHasNoClearMetadata(t *testing.T) {
	top := &topology.Topology{Format: topology.FormatNewest, Drives: map[storage.DriveID]topology.Drive{{1}: {Node: "old"}}}
	got := ClearMetadata(top, map[topology.NodeID]*NodeReport{"old": {ClearMetadata: ClearAll}, "joining": {ClearMetadata: ClearAll}})
	if len(got) != 1 || !strings.HasPrefix(got[0], "The metadata of old is in clear text") {
		t.Errorf("got %q, want one sentence that names only the node with a drive", got)
	}
}
