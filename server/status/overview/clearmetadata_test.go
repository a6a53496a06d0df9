package overview

import (
	"slices"
	"testing"

	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

func TestOneSentenceNamesAllNodesThatNeedARestart(t *testing.T) {
	got := ClearMetadata(&topology.Topology{Format: topology.Format7}, map[topology.NodeID]*NodeReport{
		"a": {ClearMetadata: vfsx.ClearLogs}, "b": {ClearMetadata: vfsx.ClearNone}, "c": {ClearMetadata: vfsx.ClearLogs},
		"d": {ClearMetadata: vfsx.ClearUnknown}, "e": {Lost: "timeout"},
	})
	if want := "Some metadata of a, c is still in clear text, and one restart encrypts it."; !slices.Equal(got, []string{want}) {
		t.Errorf("got %q, want %q", got, want)
	}
}
