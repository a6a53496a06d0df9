package history

import (
	"cmp"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/status"
)

// deletion collects the versions of a key, to find out whether only history has its object.
type deletion struct {
	visible bool              // the key has a visible version that is not a delete marker
	last    *metapb.ObjectRow // the hidden version that was current last
	endMS   int64             // when last ceased to be current
	// When the next newer version was created, if it is a delete marker, and otherwise 0.
	markerMS int64
}

// add takes the next older version.
func (d *deletion) add(row *metapb.ObjectRow) {
	switch {
	case row.DeleteMarker:
		d.markerMS = rangestate.CreatedMS(row)
		return
	case !rangestate.Hidden(row):
		d.visible = true
	default:
		if endMS := min(row.History.HiddenMs, cmp.Or(d.markerMS, never)); endMS > d.endMS {
			d.last, d.endMS = row, endMS
		}
	}
	d.markerMS = 0
}

// deletedObject returns the object if it was deleted after the selected time and only history has it, and otherwise nil.
func (k *keyState) deletedObject(s *selection) *status.PastObject {
	d := &k.deletion
	if d.visible || d.last == nil || d.endMS <= s.atMS {
		return nil
	}
	return &status.PastObject{
		Key: k.key, Size: int64(d.last.Size), ETag: d.last.Etag, Modified: timeOfMS(d.last.ModifiedMs), Now: "deleted",
		Before: timeOfMS(d.endMS - 1),
	}
}
