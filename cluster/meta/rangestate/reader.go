package rangestate

import (
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Reader gives read access to a range's state. It is a *View if the range's leader is in this process; otherwise it
// sends queries to the leader's node. The descriptions of View's methods apply to every Reader, with these differences
// if the leader is on another node:
//
//   - Each call returns the state at its own point in time, which is not before the call. A response of more than a few
//     megabytes is composed of states from several points in time, in the order of its rows. Walk and Counters always
//     return a single state.
//   - In addition to its own errors, each method may return the errors of the connection: NotLeader, Unavailable, Busy,
//     Timeout. The function that was given the Reader returns such an error, and is then run again.
//   - The caller may keep and change the rows, including those of Bucket.
//
// A Reader is not safe for concurrent use and must not be retained.
type Reader interface {
	// TimeMS returns the range time, in unix ms, of the most recent response. It may be 0 before the first response.
	TimeMS() int64
	// Info returns general information about the range.
	Info() (Info, error)
	// Check returns WrongRange unless the position is in the range.
	Check(p topology.Pos) error

	Bucket(id storage.BucketID) (*metapb.BucketRow, error)
	// Object also fetches the bucket's row, so that a later call of Bucket needs no further query.
	Object(bucket storage.BucketID, key storage.Key, version *storage.VersionID) (*metapb.ObjectRow, error)
	Segments(bucket storage.BucketID, key storage.Key, row *metapb.ObjectRow, off, n int64, bytesMax int) ([]Segment, error)
	PartExtent(bucket storage.BucketID, key storage.Key, row *metapb.ObjectRow, number int) (off, n int64, err error)
	ObjectParts(bucket storage.BucketID, key storage.Key, row *metapb.ObjectRow, after, limit int) (rows []*metapb.PartRow, more bool, err error)

	ListCurrent(bucket storage.BucketID, prefix, delimiter, after string, limit int) (Page, error)
	ListVersions(bucket storage.BucketID, prefix, delimiter, keyAfter string, versionAfter *storage.VersionID, limit int) (VersionPage, error)
	ListUploads(bucket storage.BucketID, prefix, delimiter, keyAfter string, seqAfter storage.Seq, limit int) (UploadPage, error)

	Upload(bucket storage.BucketID, key storage.Key, id storage.UploadID) (*metapb.UploadRow, error)
	Parts(bucket storage.BucketID, key storage.Key, id storage.UploadID, after, limit int) (rows []*metapb.PartRow, more bool, err error)
	Part(bucket storage.BucketID, key storage.Key, upload storage.Seq, number int) (*metapb.PartRow, error)
	VersionBySeq(bucket storage.BucketID, key storage.Key, seq storage.Seq) (*metapb.ObjectRow, error)
	StoredVersion(bucket storage.BucketID, key storage.Key, seq storage.Seq) (*metapb.ObjectRow, error)
	Completed(bucket storage.BucketID, key storage.Key, id storage.UploadID) (*metapb.CompletedUploadRow, error)

	Garbage(seq storage.Seq, n uint32, limit int) ([]GarbageItem, error)
	Doomed(after *metapb.DoomedID, limit int) ([]DoomedItem, error)
	Repairs(after *metapb.RepairID, limit int) ([]RepairItem, error)
	Counters() ([]Counter, error)
	CountersOf(first, last storage.BucketID) ([]Counter, error)
	Survey(q *SurveyQuery) (SurveyPage, error)
	Refers(owner storage.Owner, chunk storage.ChunkID) (bool, error)
	FindChunk(owner storage.Owner, chunk storage.ChunkID) (*metapb.ChunkRef, error)
	FindHolder(owner storage.Owner, chunk storage.ChunkID) (*metapb.ChunkRef, *metapb.RepairRow, error)
	Events(q *EventQuery) (EventPage, error)
	EventState() (EventState, error)
	EventCounters(after *EventCounter, limit int) (out []EventCounter, next *EventCounter, err error)
	DeadEvents(target string, after uint64, limit int) ([]DeadEvent, error)
	EventTimers(after *metapb.EventTimerID, limit int) ([]EventTimer, error)
	Versions(q *metapb.VersionsQuery) (*metapb.VersionsPage, error)
	History(q *metapb.HistoryQuery) (*metapb.HistoryPage, error)
	Queues(q *metapb.QueuesQuery) (*metapb.QueuesPage, error)
	Entries(q *metapb.EntriesQuery) (*metapb.EntriesPage, error)
	Walk(fn func(*Item) error) error
}

var _ Reader = (*View)(nil)

// Info contains general information about a range.
type Info struct {
	TimeMS     int64 // range time, unix ms
	Seq        storage.Seq
	Bounds     topology.Bounds
	Descriptor *metapb.RangeDescriptor
}

// Info returns general information about the range.
func (v *View) Info() (Info, error) {
	return Info{TimeMS: v.TimeMS(), Seq: v.Seq(), Bounds: v.Bounds(), Descriptor: v.Descriptor()}, nil
}

// InRow returns the segments of an object that is not multipart, for which the row alone is sufficient. ok is false for
// multipart objects, whose segments only the range knows. It returns InvalidRange if the bytes are not within the
// object.
func InRow(row *metapb.ObjectRow, off, n int64) (segs []Segment, ok bool, err error) {
	size := int64(row.Size)
	if off < 0 || n < 0 || off > size || n > size-off {
		return nil, false, errs.Newf(errs.InvalidRange, "rangestate.segments", "", "%d bytes from %d on do not lie in %d", n, off, size)
	}
	if Remote(row) {
		return nil, false, errs.New(errs.Unavailable, "rangestate.segments", "", "the version has not been copied from the old store yet")
	}
	if n == 0 {
		return nil, true, nil
	}
	if row.GetData().GetUploadSeq() != 0 {
		return nil, false, nil
	}
	s := Segment{
		Size: size, Inline: row.GetData().GetInline(), Chunks: row.GetData().Refs(), Seal: row.GetData().GetSeal(),
		Offset: off, Length: n, Class: classOf(row),
	}
	copy(s.Write[:], row.WriteId)
	return []Segment{s}, true, nil
}

// WholePart returns the size of a part of an object that is not multipart. Such an object has only part 1, which is the
// whole object. ok is false for multipart objects. It returns InvalidRange if there is no such part.
func WholePart(row *metapb.ObjectRow, number int) (n int64, ok bool, err error) {
	switch {
	case row.GetData().GetUploadSeq() != 0:
		return 0, false, nil
	case number != 1:
		return 0, false, noPart(number)
	}
	return int64(row.Size), true, nil
}

func noPart(number int) error {
	return errs.Newf(errs.InvalidRange, "rangestate.part", "", "the object has no part %d", number)
}

func classOf(row *metapb.ObjectRow) storage.StorageClass {
	return storage.StorageClass(className(row.GetAttributes().GetStorageClass()))
}
