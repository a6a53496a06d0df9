package rangestate

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/storage/topology"
)

// An object from an upload gets the default retention that its bucket had when the upload was created. In stores with
// the first format, it gets that of the upload's completion.
func TestUploadKeepsDefaultRetention(t *testing.T) {
	day := &metapb.BucketRow{DefaultLockMode: "GOVERNANCE", DefaultLockDays: 1}
	year := &metapb.BucketRow{DefaultLockMode: "COMPLIANCE", DefaultLockYears: 1}
	none := &metapb.BucketRow{}
	own := &metapb.Attributes{LockMode: "COMPLIANCE", LockUntilMs: 2_000_000_000_000}
	for _, c := range []struct {
		name       string
		format     topology.Format
		begin, end *metapb.BucketRow
		asked      *metapb.Attributes
		mode       string
		days       int64 // after the completion
	}{
		{"changed", topology.Format2, day, year, nil, "GOVERNANCE", 1},
		{"changed the other way", topology.Format2, year, day, nil, "COMPLIANCE", 365},
		{"removed", topology.Format2, day, none, nil, "GOVERNANCE", 1},
		{"put since", topology.Format2, none, day, nil, "", 0},
		{"asked for", topology.Format2, day, year, own, "COMPLIANCE", 0},
		{"first format", topology.Format1, day, year, nil, "COMPLIANCE", 365},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newStore(t)
			bucket := func(lock *metapb.BucketRow) {
				s.ok(&metapb.PutBucketOp{Row: &metapb.BucketRow{
					Id: 1, Generation: s.id(), Versioning: metapb.Versioning_VERSIONING_ENABLED, ObjectLock: true,
					DefaultLockMode: lock.DefaultLockMode, DefaultLockDays: lock.DefaultLockDays, DefaultLockYears: lock.DefaultLockYears,
				}})
			}
			bucket(c.begin)
			cmd := s.command(
				&metapb.CreateUploadOp{
					Bucket: 1, Key: []byte("k"), Row: &metapb.UploadRow{Nonce: 5, WriteId: s.id16(), Owner: "me", Attributes: proto.CloneOf(c.asked)},
				},
			)
			cmd.Version = uint32(c.format)
			up := s.apply(cmd)
			d, size := s.data(10)
			s.ok(&metapb.PutPartOp{Bucket: 1, Key: []byte("k"), UploadSeq: up.VersionSeq, UploadNonce: 5, Row: &metapb.PartRow{Number: 1, WriteId: s.id16(), Size: size, Etag: "e", Data: d}})
			s.now += 3 * dayMS
			bucket(c.end)
			s.ok(&metapb.CompleteUploadOp{Bucket: 1, Key: []byte("k"), UploadSeq: up.VersionSeq, UploadNonce: 5, UploadGeneration: 2, Etag: "e-1", Parts: []*metapb.ManifestPart{{Number: 1, Size: size}}})
			row, err := s.view().Object(1, "k", nil)
			if err != nil {
				t.Fatal(err)
			}
			until := c.asked.GetLockUntilMs()
			if c.days > 0 {
				until = s.now + c.days*dayMS
			}
			if a := row.Attributes; a.GetLockMode() != c.mode || a.GetLockUntilMs() != until {
				t.Errorf("%q until %d, want %q until %d", a.GetLockMode(), a.GetLockUntilMs(), c.mode, until)
			}
		})
	}
}
