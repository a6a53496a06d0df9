package rangestate

import (
	"math/bits"
	"slices"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// These functions check the contents of commands. A command that fails them is malformed, which means that a bug
// created it. It changes nothing and frees nothing.

const (
	idLen      = 16
	shardsMax  = 64 // ChunkRef.missing has this number of bits
	classMax   = 64
	lockDayMax = 36500
	yearDays   = 365 // for a default retention; leap years would need a calendar, on which a state machine should not depend
	dayMS      = 24 * 60 * 60 * 1000
)

func checkKey(bucket uint64, key []byte) string {
	switch {
	case bucket == 0:
		return "no bucket"
	case len(key) == 0 || len(key) > storage.KeyBytesMax:
		return "a key has 1 to 1024 bytes"
	}
	return ""
}

// checkData checks data of size bytes in a command. It returns what is wrong, or "" if nothing is.
func checkData(d *metapb.Data, size uint64) string {
	switch {
	case size > storage.ObjectBytesMax:
		return "too large"
	case d.GetUploadSeq() != 0 || d.GetParts() != 0:
		return "data must not name an upload"
	case len(d.GetInline()) > 0 && len(d.GetChunks()) > 0:
		return "data is inline or in chunks, not both"
	case len(d.GetChunks()) > storage.ObjectChunksMax:
		return "too many chunks"
	case !d.WellSealed():
		return "malformed encryption"
	}
	sum := d.InlineBytes()
	for i, c := range d.GetChunks() {
		switch {
		case c == nil || len(c.Id) != idLen:
			return "malformed chunk id"
		case c.K == 0 || c.K > shardsMax || c.M > shardsMax || c.K+c.M > shardsMax || c.StripeBytes == 0:
			return "malformed scheme of a chunk"
		case c.Length == 0 || c.Length > storage.ObjectBytesMax:
			return "malformed length of a chunk"
		case !c.WellCompressed():
			return "malformed compression of a chunk"
		case bits.Len64(c.Missing) > int(c.K+c.M):
			return "a chunk lacks shards it does not have"
		case findChunk(d.Chunks[:i], c.Id) >= 0:
			return "a chunk is named twice"
		}
		sum += c.ObjectBytes()
	}
	if sum != size {
		return "the data has another length than the row"
	}
	return ""
}

func findChunk(chunks []*metapb.ChunkRef, id []byte) int {
	return slices.IndexFunc(chunks, func(c *metapb.ChunkRef) bool { return string(c.GetId()) == string(id) })
}

// tooOld reports whether a chunk was created too long ago to be named by a new row (design rule 15). It may have been
// treated as an orphan.
func (m *Machine) tooOld(c *metapb.ChunkRef) bool {
	return storage.ChunkID(c.Id).BirthMS() < m.now()-chunkCommitMS
}

func tooOldResult() *metapb.RangeResult {
	return refuse(errs.TooLate, "a chunk was written too long ago")
}

// holds evaluates conditions for a version. row is nil if there is no version or if it is a delete marker. It returns
// the error kind of the condition that is not met, or 0.
func holds(c *metapb.Conditions, row *metapb.ObjectRow) errs.Kind {
	if c == nil {
		return 0
	}
	if row == nil {
		if len(c.IfMatch) > 0 || c.IfMatchModifiedMs != 0 || c.HasMatchSize {
			return errs.NoSuchKey
		}
		return 0
	}
	switch {
	case len(c.IfMatch) > 0 && !MatchesETag(c.IfMatch, row.Etag),
		MatchesETag(c.IfNoneMatch, row.Etag),
		c.IfMatchModifiedMs != 0 && c.IfMatchModifiedMs/1000 != row.ModifiedMs/1000, // HTTP dates have whole seconds
		c.HasMatchSize && c.IfMatchSize != int64(row.Size):
		return errs.PreconditionFailed
	}
	return 0
}

// MatchesETag reports whether the list of an If-Match or If-None-Match condition selects an object with this ETag.
func MatchesETag(etags []string, etag string) bool {
	for _, e := range etags {
		if e == "*" || e == etag {
			return true
		}
	}
	return false
}

// sureOf returns the time that a command uses to decide whether a retention has ended. The range's own time follows
// clocks that may be ahead, but commands before version 3 have no other time.
func (m *Machine) sureOf(cmd *metapb.RangeCommand) int64 {
	if cmd.Version < uint32(topology.Format3) {
		return m.now()
	}
	return min(m.now(), cmd.SureMs)
}

// locked reports whether object lock protects the version from deletion.
func (m *Machine) locked(row *metapb.ObjectRow, bypass bool) bool {
	a := row.GetAttributes()
	if a == nil || row.DeleteMarker {
		return false
	}
	if a.LegalHold {
		return true
	}
	return a.LockUntilMs > m.sure && a.LockMode != "" && !(bypass && a.LockMode == governance)
}

// noObjectLock is the detail of a rejected lock in a bucket without object lock.
const noObjectLock = "the bucket has no object lock configuration"

// lockAttributes applies the bucket's default retention to a new version. It returns a rejection if the client requests
// a lock that the bucket does not support.
func (m *Machine) lockAttributes(b *metapb.BucketRow, a *metapb.Attributes) (*metapb.Attributes, *metapb.RangeResult) {
	if !b.ObjectLock {
		if a.GetLockMode() != "" || a.GetLockUntilMs() != 0 || a.GetLegalHold() {
			return nil, refuse(errs.InvalidRequest, noObjectLock)
		}
		return a, nil
	}
	return m.retain(a, b.DefaultLockMode, b.DefaultLockDays, b.DefaultLockYears), nil
}

// retain gives a new version a default retention, unless it has its own.
func (m *Machine) retain(a *metapb.Attributes, mode string, days, years uint32) *metapb.Attributes {
	if mode == "" || a.GetLockMode() != "" {
		return a
	}
	if a == nil {
		a = &metapb.Attributes{}
	}
	a.LockMode = mode
	a.LockUntilMs = m.now() + min(int64(days)+int64(years)*yearDays, lockDayMax)*dayMS
	return a
}

// lost returns the largest number of shards that are missing in any one of the chunks.
func lost(chunks []*metapb.ChunkRef) (n int) {
	for _, c := range chunks {
		n = max(n, bits.OnesCount64(c.Missing))
	}
	return n
}
