package rangestate

import (
	"testing"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
)

// inFormat applies a command of a format, which must succeed.
func (s *mSite) inFormat(f topology.Format, op any) *metapb.RangeResult {
	s.t.Helper()
	cmd := s.command(op)
	cmd.Version, cmd.Site, cmd.SureMs = uint32(f), s.number, s.now
	res := s.in(testGroup, cmd)
	if !res.Ok {
		s.t.Fatalf("got %v, want %v to succeed", res, op)
	}
	return res
}

func (s *mSite) wantFootprint(when, class string, measured, shards int64) {
	s.t.Helper()
	if c := s.counter(class); c.MeasuredBytes != measured || c.ShardBytes != shards {
		s.t.Fatalf("%s: %s counts %v, want %d measured bytes in %d of shards", when, class, c, measured, shards)
	}
}

// completeTwoOfThree uploads three parts with three copies of 100 bytes each, and completes the first two.
func (s *mSite) completeTwoOfThree(f topology.Format) (n mName, upload uint64) {
	key := []byte("k")
	up := s.inFormat(f, &metapb.CreateUploadOp{Bucket: 1, Key: key, Row: &metapb.UploadRow{WriteId: s.id16()}})
	for number := range uint32(3) {
		data, size := s.data(100)
		row := &metapb.PartRow{Number: number + 1, WriteId: s.id16(), Size: size, Data: data}
		s.inFormat(f, &metapb.PutPartOp{Bucket: 1, Key: key, UploadSeq: up.VersionSeq, Row: row})
	}
	res := s.inFormat(f, &metapb.CompleteUploadOp{
		Bucket: 1, Key: key, UploadSeq: up.VersionSeq, UploadGeneration: 4, VersionNonce: s.id(),
		Parts: []*metapb.ManifestPart{{Number: 1, Size: 100}, {Number: 2, Size: 100}},
	})
	return mName{"k", res.VersionSeq}, up.VersionSeq
}

func (s *mSite) compressPart(upload uint64, number, to int) {
	part := got(s.viewOf(testGroup).Part(1, "k", storage.Seq(upload), number))
	s.inFormat(topology.Format6, &metapb.RewriteDataOp{
		Bucket: 1, Key: []byte("k"), UploadSeq: upload, Part: part.Number, WriteId: part.WriteId, Generation: part.Data.Generation,
		Data: &metapb.Data{Chunks: []*metapb.ChunkRef{s.packed(to, 100)}}, Release: part.Data.Chunks,
	})
}

func TestFootprintFollowsThePartsOfAVersionWhereverItIs(t *testing.T) {
	s := newSite(t, 1)
	s.configure(withHistory(versioningOn, 7), newSite(t, 2))
	n, upload := s.completeTwoOfThree(topology.Format6)
	s.compressPart(upload, 3, 10)
	s.wantFootprint("with an unlisted part", "STANDARD", 200, 600)
	s.compressPart(upload, 1, 90)
	s.wantFootprint("current", "STANDARD", 200, 570)
	s.inFormat(topology.Format6, s.put(1, "k"))
	s.compressPart(upload, 1, 80)
	s.wantFootprint("noncurrent", "STANDARD", 200, 540)
	visible := s.moment()
	s.erase(n, false)
	s.compressPart(upload, 1, 70)
	s.wantFootprint("hidden", "STANDARD", 200, 510)
	s.configure(withHistory(versioningOn, 7))
	s.wantReissued(t, s.planRestore(visible), n)
	s.compressPart(upload, 1, 60)
	s.wantFootprint("under a new number", "STANDARD", 200, 480)
	s.sound(t)
}

func TestVersionsOfEarlierFormatsAreMeasuredWhenTheyMove(t *testing.T) {
	s := newSite(t, 1)
	s.configure(nil)
	parts, upload := s.completeTwoOfThree(topology.Format5)
	whole := mName{"k", s.inFormat(topology.Format5, s.put(1, "k", 10)).VersionSeq}
	s.inFormat(topology.Format5, s.rewriting(whole))
	s.compressPart(upload, 1, 50)
	s.wantFootprint("in format 5", "STANDARD", 0, 0)
	for _, n := range []mName{parts, whole} {
		op := s.rewriting(n)
		if op.StorageClass = "GLACIER"; n == parts {
			op.Data = s.stored(n).Data
		}
		s.inFormat(topology.Format6, op)
	}
	s.wantFootprint("after the moves", "STANDARD", 0, 0)
	s.wantFootprint("after the moves", "GLACIER", 210, 480)
	for _, n := range []mName{parts, whole} { // by a gateway that has not yet learned of the new format
		s.inFormat(topology.Format5, s.deleteVersion(1, "k", idOfRow(s.stored(n))))
	}
	s.compressPart(upload, 2, 50)
	s.wantFootprint("after the deletes", "GLACIER", 0, 0)
}

func TestOnlyPartsOfFormat6AreCountedUntilTheirUploadEnds(t *testing.T) {
	s, key := newSite(t, 1), []byte("k")
	s.configure(withHistory(versioningOn, 7), newSite(t, 2))
	up := s.inFormat(topology.Format5, &metapb.CreateUploadOp{Bucket: 1, Key: key, Row: &metapb.UploadRow{WriteId: s.id16()}})
	for _, c := range []struct {
		format topology.Format
		number uint32
		want   int64
	}{{topology.Format5, 1, 0}, {topology.Format6, 1, 0}, {topology.Format6, 2, 1}, {topology.Format6, 2, 1}, {topology.Format6, 3, 2}} {
		row := &metapb.PartRow{Number: c.number, WriteId: s.id16(), Data: &metapb.Data{}}
		s.inFormat(c.format, &metapb.PutPartOp{Bucket: 1, Key: key, UploadSeq: up.VersionSeq, Row: row})
		if got := s.counter("STANDARD").UploadParts; got != c.want {
			t.Errorf("after part %d in format %d: %d parts are counted, want %d", c.number, c.format, got, c.want)
		}
	}
	s.inFormat(topology.Format5, &metapb.AbortUploadOp{Bucket: 1, Key: key, UploadSeq: up.VersionSeq})
	s.completeTwoOfThree(topology.Format6)
	if got := s.counter("STANDARD").GetUploadParts(); got != 0 {
		t.Errorf("%d parts are counted after an abort and a completion, want none", got)
	}
}
