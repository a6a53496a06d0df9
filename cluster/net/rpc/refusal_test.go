package rpc

import (
	"reflect"
	"testing"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

func TestMeetingArrivesWithItsFields(t *testing.T) {
	sent := &topology.Meeting{
		Mine: topology.DriveStart{Log: 1, Count: 2, Mark: 3}, Yours: topology.DriveStart{Log: 4, Count: 5, Mark: 6},
		Checkpoint: 7, Twice: true, Banned: true, Err: errs.New(errs.Foreign, "", "", "any wording"),
	}
	if got := FromStatus(t.Context(), "", ToStatus(sent)); !reflect.DeepEqual(got, error(sent)) {
		t.Errorf("got %#v, want %#v", got, sent)
	}
}
