package rangestate

import (
	"cmp"
	"math"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// ImportEntriesMax is the maximum number of entries in one Import.
const ImportEntriesMax = 1000

// writeBackSkewMS is how much earlier than a change in cairn the old store may date its copy of that change. Its clock
// is known only from responses, which have whole seconds.
const writeBackSkewMS = 5000

// Remote reports whether only the old store has the data of a version.
func Remote(row *metapb.ObjectRow) bool { return row.GetOrigin().GetRemote() }

// FromOldStore reports whether a version comes from the store that its bucket imports now. Versions of other stores,
// and replicas, have an origin as well.
func FromOldStore(now *metapb.BucketImport, row *metapb.ObjectRow) bool {
	return row.GetOrigin() != nil && (row.Origin.Store == now.GetStore() || Remote(row))
}

// LacksAttributes reports whether the metadata, tags and locks of an imported version are still unknown.
func LacksAttributes(row *metapb.ObjectRow) bool { return Remote(row) && !row.Origin.Described }

// mayBeLocked reports whether a version may have a lock in the old store that is not known here yet.
func mayBeLocked(b *metapb.BucketRow, row *metapb.ObjectRow) bool {
	return b.ObjectLock && LacksAttributes(row)
}

// ContentETag returns a version's ETag, or "" if that is known not to follow from its data.
func ContentETag(row *metapb.ObjectRow) string {
	if row.Origin != nil && row.Origin.Proof != metapb.Origin_MD5 {
		return ""
	}
	return row.Etag
}

// ClientChanges returns the numbers of the last changes that clients of cairn have made to a version's tags, legal hold
// and retention. 0: the property is as it was written, or as the old store has it.
func ClientChanges(row *metapb.ObjectRow) (tags, hold, retention uint64) {
	unless := func(last, imported uint64) uint64 {
		if last == imported {
			return 0
		}
		return last
	}
	s, o := row.GetSync(), row.GetOrigin()
	return unless(s.GetTagsAt(), o.GetTagsAt()), unless(s.GetHoldAt(), o.GetHoldAt()), unless(s.GetRetentionAt(), o.GetRetentionAt())
}

// countRemote adds a version to the counters of remote versions, or subtracts it if sign is -1.
func countRemote(c *metapb.CounterRow, row *metapb.ObjectRow, sign int64) {
	if Remote(row) {
		c.Remote += sign
		c.RemoteBytes += sign * int64(row.Size)
	}
}

// clientChange is what a client has done to a key.
type clientChange int

const (
	changedProperty clientChange = iota
	wroteObject                  // or deleted it, in a bucket without versioning
	wroteMarker
)

// recordClientChange records a client's change of a key for the bucket's import, if there is one.
func (m *Machine) recordClientChange(b *metapb.BucketRow, key []byte, what clientChange) error {
	if b.Import == nil { // the most frequent case
		return nil
	}
	row, err := m.importRow(b.Id, key)
	if err != nil {
		return err
	}
	row.TouchedMs = cmp.Or(row.TouchedMs, m.since())
	if what != changedProperty {
		row.WrittenMs = m.since()
	}
	if what == wroteMarker {
		row.MarkerMs = cmp.Or(row.MarkerMs, m.since())
	}
	return m.putImportRow(b.Id, key, row)
}

// recordClientRemoval records that a client has removed a version. The old store then gets a copy of the one below it.
func (m *Machine) recordClientRemoval(b *metapb.BucketRow, key []byte) error {
	if m.format < topology.Format4 {
		return nil
	}
	return m.recordClientChange(b, key, changedProperty)
}

// importRow returns what the import knows about a key, which may be nothing.
func (m *Machine) importRow(bucket uint64, key []byte) (*metapb.ImportKeyRow, error) {
	row := &metapb.ImportKeyRow{}
	m.key = appendRow(m.key[:0], kindImport, bucket, key)
	_, err := m.get(m.key, row)
	return row, err
}

func (m *Machine) putImportRow(bucket uint64, key []byte, row *metapb.ImportKeyRow) error {
	row.Format = 1
	m.key = appendRow(m.key[:0], kindImport, bucket, key)
	return m.put(m.key, row)
}

// importVersions adds the versions that a listing of the old store has found. It needs no outcome rows, because it adds
// nothing that it has added before.
func (m *Machine) importVersions(op *metapb.ImportOp) ([]byte, error) {
	if detail := m.checkImport(op); detail != "" {
		return m.encode(refuse(errs.InvalidArgument, detail))
	}
	if first := op.Keys[0].Key; !contains(&m.bounds, op.Bucket, first) {
		return m.wrongRange(op.Bucket, first)
	}
	b, refused, err := m.live(op.Bucket)
	switch {
	case err != nil:
		return nil, err
	case refused != nil:
		return m.encode(refused)
	case b.Import == nil || b.Import.State == metapb.BucketImport_CLOSED:
		return m.encode(refuse(errs.InvalidState, "the import of the bucket has ended"))
	}
	res := &metapb.RangeResult{Ok: true}
	for _, k := range op.Keys {
		one := refuse(errs.WrongRange, "")
		if contains(&m.bounds, op.Bucket, k.Key) {
			if one, err = m.importKey(b, k, op); err != nil {
				return nil, err
			}
		}
		res.Entries = append(res.Entries, one)
	}
	return m.encode(res)
}

// checkImport returns what is wrong with an Import, or "".
func (m *Machine) checkImport(op *metapb.ImportOp) string {
	if !m.usesVersionNumbers() {
		return "the command needs a later format"
	}
	n := 0
	for _, k := range op.GetKeys() {
		if detail := checkKey(op.Bucket, k.GetKey()); detail != "" {
			return detail
		}
		for _, e := range k.Entries {
			row := e.GetRow()
			switch id := row.GetOrigin().GetVersionId(); {
			case row.GetOrigin() == nil || row.NullVersion != (id == "") || id != "" && !storage.ValidForeignID(id):
				return "malformed ID of an imported version"
			case row.Data != nil || row.RemovedMs != 0 || row.Size > storage.ObjectBytesMax || row.Origin.Remote == row.DeleteMarker:
				return "an imported version comes without data"
			case e.CheckOnly && m.format < topology.Format4:
				return "the command needs a later format"
			case row.DeleteMarker && row.Size != 0, !row.DeleteMarker && len(row.WriteId) != idLen:
				return "malformed write id"
			}
			n++
		}
	}
	if n == 0 || n > ImportEntriesMax || len(op.Keys) > ImportEntriesMax {
		return "an import has 1 to 1000 entries"
	}
	return ""
}

// keyImport is the import of some versions of one key.
type keyImport struct {
	*Machine
	bucket    *metapb.BucketRow
	name      []byte
	row       *metapb.ImportKeyRow
	newest    *metapb.ObjectRow // before the command; nil: none
	listedMS  int64
	allowLoss bool
}

// importKey adds the new entries of a key. Each gets the number of its date, as far as the order of the listing allows:
// dates can be equal, and some stores date a multipart object by the start of its upload.
func (m *Machine) importKey(b *metapb.BucketRow, k *metapb.ImportKey, op *metapb.ImportOp) (*metapb.RangeResult, error) {
	in := &keyImport{Machine: m, bucket: b, name: k.Key, listedMS: op.ListedMs, allowLoss: op.AllowLoss}
	if err := in.load(); err != nil {
		return nil, err
	}
	res := &metapb.RangeResult{Ok: true, Entries: make([]*metapb.RangeResult, len(k.Entries))}
	highest := make([]uint64, len(k.Entries)) // number that each new entry can have
	newer := cmp.Or(k.NewerSeq, math.MaxUint64)
	for i, e := range k.Entries {
		one, err := in.classify(e)
		if err != nil {
			return nil, err
		}
		if res.Entries[i] = one; one.Imported == metapb.ImportOutcome_IMPORT_ADDED {
			newer--
			highest[i] = newer
		} else if one.VersionSeq != 0 {
			newer = one.VersionSeq
		}
	}
	var older uint64
	for i := len(k.Entries) - 1; i >= 0; i-- {
		if e := k.Entries[i]; highest[i] != 0 {
			seq, err := in.number(e, older, highest[i])
			if err == nil {
				res.Entries[i], err = in.add(e, seq, highest[i])
			}
			if err != nil {
				return nil, err
			}
		}
		older = cmp.Or(res.Entries[i].VersionSeq, older)
	}
	return res, nil
}

// number returns the number for an entry that is above older, which is 0 if the next older version is not known, and at
// most highest.
func (in *keyImport) number(e *metapb.ImportEntry, older, highest uint64) (uint64, error) {
	ms := min(e.AtMs, in.now())
	seq := uint64(storage.ImportedNumber(ms))
	switch {
	case older != 0:
		return min(max(seq, older+1), highest), nil
	case storage.NumberMS(storage.Seq(highest)) <= ms: // later pages may bring more versions of this date
		return highest, nil
	case in.newest == nil || in.bucket.Versioning == metapb.Versioning_VERSIONING_NEVER:
		return seq, nil
	}
	// Versions of this date that were imported earlier are older. Later pages may bring versions between them and this
	// one.
	end := uint64(storage.VersionNumber(0, ms+1, 0)) // the first number of the next millisecond
	top := in.newest
	if top.Seq >= end {
		var err error
		if top, err = newestBelow(in.b, in.bucket.Id, in.name, end); err != nil {
			return 0, err
		}
	}
	if top.GetOrigin() != nil && storage.NumberMS(storage.Seq(top.Seq)) == ms {
		seq = max(seq, top.Seq+(end-top.Seq)/2)
	}
	return seq, nil
}

// load reads what the import knows about the key. If clients have written it before, an earlier import may have sent
// anything to the old store.
func (in *keyImport) load() (err error) {
	if in.row, err = in.importRow(in.bucket.Id, in.name); err != nil {
		return err
	}
	newest, err := in.current(in.bucket.Id, in.name)
	if err == nil && newest == nil && in.bucket.Versioning != metapb.Versioning_VERSIONING_NEVER {
		newest, err = newestBelow(in.b, in.bucket.Id, in.name, 0)
	}
	if in.newest = newest; newest != nil && newest.Origin == nil && in.row.TouchedMs == 0 {
		in.row.TouchedMs, in.row.MarkerMs = 1, 1
	}
	return err
}

func importResult(outcome metapb.ImportOutcome, seq uint64) *metapb.RangeResult {
	return &metapb.RangeResult{Ok: true, Imported: outcome, VersionSeq: seq}
}

// classify decides about an entry. IMPORT_ADDED means that the caller must add it.
func (in *keyImport) classify(e *metapb.ImportEntry) (*metapb.RangeResult, error) {
	row, wasEcho := e.Row, false
	if row.NullVersion {
		if res, err := in.classifyNull(e); res != nil || err != nil {
			return res, err
		}
	} else if alias, err := aliasOf(in.b, in.bucket.Id, in.name, row.Origin.VersionId); err != nil {
		return nil, err
	} else if alias != nil {
		if holds, err := in.aliasIsValid(alias); holds || err != nil {
			return importResult(metapb.ImportOutcome_IMPORT_KNOWN, alias.Seq), err
		}
		wasEcho = alias.Seq == 0 && !row.DeleteMarker
	}
	// cairn sends its own writes to the old store. Such a copy has a later date, and must not return as a new version.
	since := func(ms int64) bool { return ms != 0 && e.AtMs >= ms-writeBackSkewMS }
	switch mayEcho := !row.DeleteMarker && since(in.row.TouchedMs); {
	case !in.wouldBeRecorded(e) && (row.DeleteMarker && since(in.row.MarkerMs) || mayEcho && e.Writer == metapb.ImportEntry_EITHER):
		return importResult(metapb.ImportOutcome_IMPORT_DOUBTFUL, 0), nil
	case (mayEcho || wasEcho) && e.Writer == metapb.ImportEntry_UNKNOWN:
		return importResult(metapb.ImportOutcome_IMPORT_NEEDS_WRITER, 0), nil
	case (mayEcho || wasEcho) && e.Writer == metapb.ImportEntry_CAIRN:
		return importResult(metapb.ImportOutcome_IMPORT_KNOWN, 0), in.skip(e)
	case in.bucket.Versioning == metapb.Versioning_VERSIONING_NEVER && (!row.NullVersion || row.DeleteMarker):
		return refuse(errs.InvalidState, "the bucket has versioning in the old store, and not in cairn"), nil
	case e.CheckOnly:
		refused, err := in.protectOwnData(row, uint64(storage.ImportedNumber(min(e.AtMs, in.now()))))
		return cmp.Or(refused, importResult(metapb.ImportOutcome_IMPORT_LACKING, 0)), err
	}
	return importResult(metapb.ImportOutcome_IMPORT_ADDED, 0), nil
}

// aliasIsValid reports whether an alias still accounts for its version. What an earlier import has left out, or clients
// have deleted during that, is judged again.
func (in *keyImport) aliasIsValid(alias *metapb.AliasRow) (bool, error) {
	if own := alias.ImportId == in.bucket.Import.Id; own || alias.Seq == 0 {
		return own, nil
	}
	have, _, err := in.versionBySeq(in.bucket.Id, in.name, alias.Seq)
	return have != nil && have.Nonce == alias.Nonce, err
}

// classifyNull is the part of classify for a null version, which either store can replace. It returns nil for a version
// that is newer than all that the key had.
func (in *keyImport) classifyNull(e *metapb.ImportEntry) (*metapb.RangeResult, error) {
	row, seen := e.Row, in.row
	switch {
	case seen.NullSeenMs == 0:
	case seen.NullEtag == row.Etag && seen.NullModifiedMs == row.ModifiedMs:
		return importResult(metapb.ImportOutcome_IMPORT_KNOWN, seen.NullSeq), nil
	case row.ModifiedMs <= seen.NullModifiedMs && in.listedMS <= seen.NullSeenMs:
		return importResult(metapb.ImportOutcome_IMPORT_STALE, 0), nil
	}
	have, _, err := in.findVersion(in.bucket.Id, in.name, storage.VersionID{})
	if err != nil {
		return nil, err
	}
	var replacedMS int64 // when a client of cairn last replaced the null version
	switch {
	case have != nil && have.Origin == nil:
		replacedMS = have.ModifiedMs
	case have != nil && have.Etag == row.Etag && have.ModifiedMs == row.ModifiedMs: // from an earlier import
		return importResult(metapb.ImportOutcome_IMPORT_KNOWN, have.Seq), in.recordNull(e, have.Seq)
	case have != nil && !FromOldStore(in.bucket.Import, have):
		replacedMS = have.ModifiedMs
	}
	if in.bucket.Versioning != metapb.Versioning_VERSIONING_ENABLED {
		replacedMS = max(replacedMS, seen.WrittenMs)
	} else if in.format >= topology.Format4 && replacedMS != 0 && have.Etag != row.Etag && !in.writtenDuringImport(have) {
		return refuse(errs.Conflict, "each store has another null version of this key: copy cairn's to another key, and delete that version in cairn"), nil
	}
	switch {
	case replacedMS == 0 || replacedMS < e.AtMs:
		return nil, nil
	case e.CheckOnly:
		return importResult(metapb.ImportOutcome_IMPORT_REPLACED, 0), nil
	}
	return importResult(metapb.ImportOutcome_IMPORT_KNOWN, 0), in.skip(e)
}

// writtenDuringImport reports whether a client of cairn has certainly written a version during this import. Only such a
// null version was meant to replace the old store's.
func (in *keyImport) writtenDuringImport(row *metapb.ObjectRow) bool {
	return row.Origin == nil && in.row.TouchedMs > 1 && row.ModifiedMs >= in.row.TouchedMs // 1: see load
}

// skip records that a version of the old store is not needed.
func (in *keyImport) skip(e *metapb.ImportEntry) error {
	if e.Row.NullVersion || e.CheckOnly {
		return in.recordNull(e, 0)
	}
	return in.putAlias(in.bucket.Id, in.name, e.Row.Origin.VersionId, nil)
}

// recordNull records the null version of the old store, unless the entry is only checked.
func (in *keyImport) recordNull(e *metapb.ImportEntry, seq uint64) error {
	if e.CheckOnly {
		return nil
	}
	row := e.Row
	in.row.NullSeenMs, in.row.NullEtag, in.row.NullModifiedMs, in.row.NullSeq = in.since(), row.Etag, row.ModifiedMs, seq
	return in.putImportRow(in.bucket.Id, in.name, in.row)
}

// add inserts a version with the number seq, or with the next free one up to highest, or else with a lower one.
func (in *keyImport) add(e *metapb.ImportEntry, seq, highest uint64) (*metapb.RangeResult, error) {
	b, row := in.bucket, e.Row
	if refused, err := in.protectOwnData(row, seq); refused != nil || err != nil {
		return refused, err
	}
	if row.NullVersion {
		null, isCurrent, err := in.findVersion(b.Id, in.name, storage.VersionID{})
		switch {
		case err != nil:
			return nil, err
		case null == nil:
		case in.locked(null, false):
			return refuse(errs.ObjectLocked, "a lock protects the null version that this one would replace"), nil
		default:
			if err := in.erase(b, in.name, null, isCurrent); err != nil {
				return nil, err
			}
		}
	}
	for up := true; b.Versioning != metapb.Versioning_VERSIONING_NEVER; {
		taken, _, err := in.versionOrTombstone(b.Id, in.name, seq)
		if err != nil {
			return nil, err
		}
		if taken == nil {
			break
		}
		if up = up && seq < highest; up {
			seq++
		} else {
			seq--
		}
	}
	row.Origin.Store = b.Import.Store
	in.stampArrival(b, row)
	row.Format, row.Seq, row.NoncurrentMs, row.Sync, row.Restore, row.Tiering = 1, seq, 0, nil, nil, nil
	in.clock.Version = max(in.clock.Version, seq) // place marks the clock as changed
	if row.DeleteMarker {                         // an object is replicated when it has its data
		row.Attributes = nil
		if err := in.replicateChange(b, in.name, row, false); err != nil {
			return nil, err
		}
	}
	if b.Versioning == metapb.Versioning_VERSIONING_SUSPENDED { // the version must not replace the null version, as a write would
		b = &metapb.BucketRow{Id: b.Id, Versioning: metapb.Versioning_VERSIONING_ENABLED}
	}
	if err := in.place(b, in.name, row); err != nil || !row.NullVersion {
		return importResult(metapb.ImportOutcome_IMPORT_ADDED, seq), err
	}
	return importResult(metapb.ImportOutcome_IMPORT_ADDED, seq), in.recordNull(e, seq)
}
