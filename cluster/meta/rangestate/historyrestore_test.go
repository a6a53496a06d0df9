package rangestate

import (
	"testing"

	"cairn/proto/metapb"
)

func TestReplicaWithTheNumberOfADeleteMarkerChangesNoPast(t *testing.T) {
	for _, removes := range []bool{false, true} {
		s := historySite(t, versioningOn)
		s.written()
		marker, deleted := mName{"k", s.on("k", s.delete(1, "k")).Entries[0].VersionSeq}, s.moment()
		row := &metapb.ObjectRow{Seq: marker.seq, Nonce: s.stored(marker).Nonce + 1, DeleteMarker: true, ModifiedMs: s.now}
		if removes {
			row.RemovedMs = s.now
		}
		s.receive("k", row)
		if merged := s.stored(marker); merged.ModifiedMs <= deleted || !VisibleAt(merged, deleted) {
			t.Errorf("got %v, want a marker with the later date that was visible at %d", merged, deleted)
		}
	}
}

func TestLastEventOfARestoreDescribesTheNewestVersion(t *testing.T) {
	const created, marked, removed = "ObjectCreated:Put", "ObjectRemoved:DeleteMarkerCreated", "ObjectRemoved:Delete"
	s := newSite(t, 1)
	s.configure(func(b *metapb.BucketRow) { withHistory(versioningOn, 7)(b); b.Events = everything() })
	restore := func(ms int64, newest mName, want ...string) {
		t.Helper()
		events := s.tells(func() { s.mustRestore(s.planRestore(ms)) }, want...)
		if last := events[len(events)-1].Row; last.VersionSeq != newest.seq {
			t.Errorf("the last event is %v, want version %d", last, newest.seq)
		}
	}
	first, written := s.written(), s.moment()
	marker, deleted := mName{"k", s.on("k", s.delete(1, "k")).Entries[0].VersionSeq}, s.moment()
	second, rewritten := s.written(), s.moment()
	s.erase(marker, false)
	restore(rewritten, second, marked, created)
	s.erase(first, false)
	restore(deleted, marker, removed, created, marked)
	restore(written, first, removed, created)
}
