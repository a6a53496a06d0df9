package reports

import (
	"testing"

	"cairn/proto/metapb"
	"cairn/server/status"
	"cairn/storage"
)

func TestLargestHolderIsNamedIfItMatters(t *testing.T) {
	for name, c := range map[string]struct {
		row  *metapb.CounterRow
		want status.Holder
	}{
		"current objects": {&metapb.CounterRow{Objects: 99, Versions: 1, Bytes: 1000}, status.Holder{}},
		"deleted objects": {&metapb.CounterRow{Versions: 4, Bytes: 800}, status.Holder{Kind: status.HeldByVersions, Count: 4, Bytes: 800}},
		"overwritten objects": {&metapb.CounterRow{Objects: 1, Versions: 3, Bytes: 800},
			status.Holder{Kind: status.HeldByVersions, Count: 3, Bytes: 600, Estimated: true}},
		"uploads": {&metapb.CounterRow{Uploads: 2, UploadBytes: 500, Hidden: 1, HiddenBytes: 9},
			status.Holder{Kind: status.HeldByUploads, Count: 2, Bytes: 500}},
		"history": {&metapb.CounterRow{Hidden: 1, HiddenBytes: 500}, status.Holder{Kind: status.HeldByHistory, Count: 1, Bytes: 500}},
	} {
		got, bucket := largestHolder(map[storage.BucketID]*metapb.CounterRow{1: {Objects: 5, Bytes: 1000}, 2: c.row})
		if (got == nil) != (c.want == status.Holder{}) || (got != nil && (*got != c.want || bucket != 2)) {
			t.Errorf("%s: got %+v in bucket %d, want %+v in bucket 2", name, got, bucket, c.want)
		}
	}
}
