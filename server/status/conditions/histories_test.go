package conditions

import (
	"testing"

	"cairn/server/status"
)

func TestRolledBackNodeReportsItsDriveInsteadOfItsAbsence(t *testing.T) {
	v := &View{Status: &status.Status{
		Node: "a", Unsure: "no contact", Nodes: []status.Node{{Name: "a", State: "down"}},
		Drives: []status.Drive{{Node: "a", Path: "/d", State: "down", OldImage: true, Fault: "an old image", Trouble: "an old image"}},
	}}
	if nodes, drives := nodesAway(v), drivesFailing(v); len(nodes) != 0 || len(drives) != 1 {
		t.Errorf("found %+v and %+v, want only the drive", nodes, drives)
	}
}

func TestSecondHistoryIsReportedWhileItsNodeIsBeingRemoved(t *testing.T) {
	all := nodesAway(&View{Status: &status.Status{
		Nodes:    []status.Node{{Name: "a", State: "down", Leaving: true}},
		Troubles: []status.Trouble{{Name: "node-away", Subject: "a", Text: "It has a second history"}},
	}})
	if len(all) != 1 || all[0].subject != "a" {
		t.Errorf("the conditions are %+v, want one for node a", all)
	}
}
