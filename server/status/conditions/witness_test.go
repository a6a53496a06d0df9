package conditions

import (
	"testing"

	"cairn/server/status"
	"cairn/storage/topology"
)

func TestFreeSpaceOfWitnessDoesNotHideFullStore(t *testing.T) {
	all := zonesFull(&View{Status: &status.Status{Drives: []status.Drive{
		{Zone: "a", State: "active", BelowReserve: true},
		{Zone: "a", State: "active", Label: topology.MetaLabel},
		{Zone: "w", State: "active", Label: topology.MetaLabel},
	}}})
	if len(all) != 1 || all[0].title != "The store is full" {
		t.Errorf("found %+v, want a full store", all)
	}
}
