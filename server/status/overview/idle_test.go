package overview

import (
	"fmt"
	"testing"

	"cairn/proto/nodepb"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
	"cairn/test/testkit"
)

func TestReportsCostOnlyTheirChangesAndSurviveLostAnswers(t *testing.T) {
	var caller, node ReportDeltas
	report := &NodeReport{Version: fmt.Sprintf("%x", testkit.Content(1, 2000))}
	for i, step := range []struct{ small, lost bool }{{}, {small: true}, {small: true, lost: true}, {}, {small: true}} {
		request := &nodepb.LookRequest{}
		decode := caller.Ask("b", request)
		report.Repaired++
		answer, err := node.Answer("a", request, report)
		if err != nil || (answer.SizeVT() < 100) != step.small {
			t.Fatalf("answer %d has %d bytes (%v), want a small one: %v", i, answer.SizeVT(), err, step.small)
		}
		if step.lost {
			continue
		}
		if got, err := decode(answer); err != nil || got.Version != report.Version || got.Repaired != report.Repaired {
			t.Fatalf("report %d differs (%v), want what was sent", i, err)
		}
	}
}

func TestDrivesAreAskedForSizesOnlyAfterAChange(t *testing.T) {
	var cache LoadCache
	id, drives := storage.DriveID{1}, make([]status.Drive, 1)
	top := &topology.Topology{Drives: map[storage.DriveID]topology.Drive{id: {State: topology.DriveActive}}}
	var load placement.Load
	check := func(when string, want bool) {
		asked := false
		if cache.Get(top, drives, func() placement.Load { asked = true; return load }); asked != want {
			t.Errorf("%s, the drives were asked: %v, want %v", when, asked, want)
		}
	}
	check("at first", true)
	load.Sizes = map[storage.DriveID]map[storage.PGID]int64{id: nil}
	check("after a drive was silent", true)
	check("without a change", false)
	drives[0].Shards++
	check("after a write", true)
	top.Version++
	check("with a new topology", true)
}
