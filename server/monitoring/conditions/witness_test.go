package conditions

import (
	"testing"

	"cairn/cluster"
	"cairn/server/status"
)

func TestFreeSpaceOfWitnessDoesNotHideFullStore(t *testing.T) {
	all := zonesFull(&View{Status: &status.Status{Drives: []status.Drive{
		{Zone: "a", State: "active", BelowReserve: true},
		{Zone: "a", State: "active", Label: cluster.MetaLabel},
		{Zone: "w", State: "active", Label: cluster.MetaLabel},
	}}})
	if len(all) != 1 || all[0].title != "The store is full" {
		t.Errorf("found %+v, want a full store", all)
	}
}
