package rangestate

import (
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

const (
	versioningOff       = metapb.Versioning_VERSIONING_NEVER
	versioningOn        = metapb.Versioning_VERSIONING_ENABLED
	versioningSuspended = metapb.Versioning_VERSIONING_SUSPENDED
)

func withHistory(v metapb.Versioning, days uint32) func(*metapb.BucketRow) {
	return func(b *metapb.BucketRow) {
		b.Versioning, b.ObjectLock, b.History = v, v == versioningOn, &metapb.BucketHistory{Days: days}
	}
}

// historySite returns a site whose bucket keeps removed versions for a week.
func historySite(t testing.TB, v metapb.Versioning) *mSite {
	s := newSite(t, 1)
	s.configure(withHistory(v, 7))
	return s
}

func (s *mSite) viewAt(key []byte) *View {
	return s.viewOf(s.route(topology.Pos{Bucket: 1, Key: storage.Key(key)}))
}

// history returns all rows of a query, read in small pages.
func (s *mSite) history(q *metapb.HistoryQuery) (rows []*metapb.KeyedRow) {
	for q.Bucket, q.Limit = 1, 7; ; {
		page := got(s.viewAt(HistoryStart(q).Key).History(q))
		rows = append(rows, page.Rows...)
		if q.After = page.Next; q.After == nil {
			return rows
		}
	}
}

func (s *mSite) stored(n mName) *metapb.ObjectRow {
	return got(s.viewAt([]byte(n.key)).StoredVersion(1, storage.Key(n.key), storage.Seq(n.seq)))
}

// moment returns a time between all earlier and all later commands.
func (s *mSite) moment() int64 { s.now++; return s.now - 1 }

// planRestore returns the command that restores the bucket to a time.
func (s *mSite) planRestore(ms int64) *metapb.RestoreKeysOp {
	op := &metapb.RestoreKeysOp{Bucket: 1}
	var e *metapb.RestoreEntry
	for _, r := range s.history(&metapb.HistoryQuery{}) {
		if string(e.GetKey()) != string(r.Key) {
			e = &metapb.RestoreEntry{Key: r.Key}
			op.Entries = append(op.Entries, e)
		}
		if !Hidden(r.Row) {
			e.IfNewest = max(e.IfNewest, r.Row.Seq)
		}
		if was := VisibleAt(r.Row, ms); was && Hidden(r.Row) {
			e.Show = slices.Insert(e.Show, 0, r.Row.Seq)
		} else if !was && !Hidden(r.Row) {
			e.Hide = slices.Insert(e.Hide, 0, r.Row.Seq)
		}
	}
	op.Entries = slices.DeleteFunc(op.Entries, func(e *metapb.RestoreEntry) bool { return len(e.Hide)+len(e.Show) == 0 })
	return op
}

func (s *mSite) mustRestore(op *metapb.RestoreKeysOp) {
	s.t.Helper()
	for len(op.Entries) > 0 {
		res := s.on(string(op.Entries[0].Key), op)
		if !res.Ok || slices.ContainsFunc(res.Entries, func(r *metapb.RangeResult) bool { return !r.Ok }) {
			s.t.Fatalf("got %v for %v, want all keys to be restored", res, op)
		}
		op.Entries = op.Entries[len(res.Entries):]
	}
}

// wantNoRestore checks that the restore of the key k is rejected, and changes nothing.
func (s *mSite) wantNoRestore(op *metapb.RestoreKeysOp, kind errs.Kind) {
	s.t.Helper()
	s.keeps("a rejected restore", func() {
		if res := s.on("k", op); !res.Ok || errs.Kind(res.Entries[0].Kind) != kind {
			s.t.Fatalf("got %v, want %v for the key", res, kind)
		}
	})
}

func freeing(n mName, purgeThrough int64) *metapb.FreeHistoryOp {
	return &metapb.FreeHistoryOp{Bucket: 1, Versions: []*metapb.VersionPos{{Key: []byte(n.key), Seq: n.seq}}, PurgeThroughMs: purgeThrough}
}

// wantEnd checks that a hidden version is freed at a time, and not before.
func (s *mSite) wantEnd(n mName, ms int64) {
	s.t.Helper()
	for want := range uint64(2) {
		s.now = ms - 1 + int64(want)
		if res := s.on(n.key, freeing(n, 0)); !res.Ok || res.Hidden != want {
			s.t.Fatalf("got %v at %d, want the version to end at %d", res, s.now, ms)
		}
	}
}

// rewriting returns a command that gives a version new chunks.
func (s *mSite) rewriting(n mName) *metapb.RewriteDataOp {
	row := s.stored(n)
	data, _ := s.data(int(row.Size))
	return &metapb.RewriteDataOp{Bucket: 1, Key: []byte(n.key), VersionSeq: n.seq, WriteId: row.WriteId, Generation: row.Data.Generation, Data: data, Release: row.Data.Chunks}
}

func TestHiddenChunksAreNoOrphans(t *testing.T) {
	for _, versions := range []int{1, namesRows + 2} { // views remember the chunks of keys with many rows
		s := historySite(t, versioningOn)
		var all []mName
		for range versions {
			all = append(all, s.written())
		}
		before := s.moment()
		s.now += 2 * dayMS
		wantFound := func(state string) {
			for _, n := range all {
				chunk := storage.ChunkID(s.stored(n).Data.Chunks[0].Id)
				if _, holder, err := s.viewOf(testGroup).FindHolder(storage.Owner{Bucket: 1, Key: "k"}, chunk); holder.GetVersionSeq() != n.seq {
					t.Fatalf("got %v and %v for the chunk of a %s version, want its row", holder, err, state)
				}
			}
		}
		wantFound("visible")
		for _, n := range all {
			s.erase(n, false)
		}
		wantFound("hidden")
		s.mustRestore(s.planRestore(before))
		wantFound("restored")
	}
}

func TestReadsOfClientsFindNoHiddenVersion(t *testing.T) {
	s := historySite(t, versioningOn)
	n := s.written()
	id := IDOf(s.stored(n))
	s.erase(n, false)
	v := s.view()
	if !errs.Is(second(v.Object(1, "k", &id)), errs.NoSuchVersion) || !errs.Is(second(v.VersionBySeq(1, "k", id.Seq)), errs.NotFound) {
		t.Error("the version can be read")
	}
	if len(got(v.ListVersions(1, "", "", "", nil, 9)).Rows)+len(got(v.Survey(&SurveyQuery{Bucket: 1})).Rows)+len(s.rows()) > 0 {
		t.Error("the version is listed")
	}
	s.keeps("a second delete", func() { s.on("k", s.deleteVersion(1, "k", id)) })
	var size Measure
	if got(size.Step(v, 9)); size.Rows != 1 {
		t.Errorf("the splitter counts %d rows, want the hidden one", size.Rows)
	}
}

func TestRewriteFollowsAVersionThatIsHiddenOrRestored(t *testing.T) {
	s := historySite(t, versioningOff)
	n, before := s.written(), s.moment()
	for _, between := range []func(){func() { s.written() }, func() { s.mustRestore(s.planRestore(before)) }} {
		op, rival := s.rewriting(n), s.rewriting(n)
		between()
		if res := s.on("k", op); !res.Ok || !proto.Equal(s.stored(n).Data.Chunks[0], op.Data.Chunks[0]) {
			t.Fatalf("got %v and %v, want the new chunk in the row", res, s.stored(n))
		}
		wantKind(t, s.on("k", rival), errs.Conflict, true)
	}
	transition := s.rewriting(n)
	transition.StorageClass = string(storage.Glacier)
	s.written()
	wantKind(t, s.on("k", transition), errs.Conflict, true)
	s.sound(t)
}

func TestHiddenVersionsNeverEndEarlier(t *testing.T) {
	s := historySite(t, versioningOff)
	n, before := s.written(), s.moment()
	s.written()
	end := s.now + 7*dayMS
	s.configure(withHistory(versioningOff, 0))
	s.mustRestore(s.planRestore(before))
	s.written()
	s.wantEnd(n, end)
}

func TestLongerPeriodAppliesToHiddenVersions(t *testing.T) {
	s := historySite(t, versioningOff)
	n := s.written()
	s.written()
	s.configure(withHistory(versioningOff, 30))
	s.wantEnd(n, s.now+30*dayMS)
}

func TestRecoveryDoesNotTurnHistoryOff(t *testing.T) {
	s := newStore(t)
	s.ok(&metapb.PutBucketOp{Row: &metapb.BucketRow{Id: 1, Generation: 1, History: &metapb.BucketHistory{Days: 7}}})
	cmd := s.command(&metapb.PutBucketOp{Row: &metapb.BucketRow{Id: 1, Generation: topology.Era(1).Count(1)}})
	cmd.Version = CommandVersion
	if res := s.apply(cmd); res.Kept == nil || got(s.view().Bucket(1)).GetHistory().GetDays() != 7 {
		t.Fatalf("got %v, want the range to keep the period and to report it", res)
	}
}

func TestRestoreDestroysNothingWithoutHistory(t *testing.T) {
	s := newSite(t, 1)
	s.configure(withHistory(versioningSuspended, 0))
	before, replaced := s.moment(), s.written()
	copied := s.put(1, "k", 10)
	copied.Conditions = &metapb.Conditions{KeepDays: 2}
	undone, start := mName{"k", s.on("k", copied).VersionSeq}, s.now
	op := s.planRestore(before)
	op.KeepDays = 3
	s.mustRestore(op)
	s.written()
	s.written()
	if c := s.counted(1, "STANDARD"); c.Hidden != 2 {
		t.Fatalf("got %v, want only the versions that the restores have removed to be hidden", c)
	}
	s.wantEnd(replaced, start+2*dayMS)
	s.wantEnd(undone, start+3*dayMS)
}

func TestHiddenVersionsKeepTheirBucketUntilTheyArePurged(t *testing.T) {
	s := historySite(t, versioningOff)
	n := s.written()
	s.on("k", s.delete(1, "k"))
	for _, through := range []int64{s.now - 1, s.now} {
		s.on("k", freeing(n, through))
		res := s.on("k", &metapb.FenceBucketOp{Bucket: 1, Generation: s.id(), Uploads: true})
		if purged := through == s.now; res.Empty != purged || (res.Hidden == 0) != purged || (len(s.garbageRows()) == 1) != purged {
			t.Fatalf("got %v, want the bucket to be empty only after a purge (%v)", res, purged)
		}
	}
}

func TestClockThatJumpsFreesNoHistory(t *testing.T) {
	s := historySite(t, versioningOff)
	n, proven := s.written(), s.now
	s.written()
	s.now += 1000 * dayMS
	for _, sure := range []int64{0, proven} {
		cmd := s.command(freeing(n, 0))
		cmd.Version, cmd.SureMs = CommandVersion, sure
		if res := s.apply(cmd); !res.Ok || res.Hidden != 0 {
			t.Fatalf("got %v with the proven time %d, want nothing to be freed", res, sure)
		}
	}
}

func TestFirstOfExpiryAndRestoreWins(t *testing.T) {
	s := historySite(t, versioningOff)
	n, before := s.written(), s.moment()
	s.written()
	s.now += 7 * dayMS
	s.mustRestore(s.planRestore(before))
	s.keeps("the expiry of a restored version", func() { s.on("k", freeing(n, s.now)) })
	s.written()
	s.keeps("the expiry of a version that is hidden again", func() { s.on("k", freeing(n, 0)) })
	op := s.planRestore(before)
	s.wantEnd(n, s.now+7*dayMS)
	s.wantNoRestore(op, errs.NotFound)
}

func TestRestoreLeavesAChangedKeyAlone(t *testing.T) {
	for name, change := range map[string]func(*mSite, mName){
		"write":           func(s *mSite, _ mName) { s.written() },
		"delete":          func(s *mSite, _ mName) { s.on("k", s.delete(1, "k")) },
		"deleted version": func(s *mSite, older mName) { s.erase(older, false) },
	} {
		t.Run(name, func(t *testing.T) {
			s := historySite(t, versioningOn)
			before, older := s.moment(), s.written()
			s.written()
			op, began := s.planRestore(before), s.moment()
			change(s, older)
			s.wantNoRestore(op, errs.Conflict)
			changed := func(r *metapb.KeyedRow) bool { return ChangedSince(r.Row, began) }
			if !slices.ContainsFunc(s.history(&metapb.HistoryQuery{}), changed) {
				t.Error("no row shows the change")
			}
			began = s.moment()
			if s.mustRestore(s.planRestore(before)); slices.ContainsFunc(s.history(&metapb.HistoryQuery{}), changed) {
				t.Error("a restore counts as a client's change")
			}
		})
	}
}

func TestCopyNamesTheNewestVersion(t *testing.T) {
	s := historySite(t, versioningOn)
	object := s.written().seq
	marker := s.on("k", s.delete(1, "k")).Entries[0].VersionSeq
	for _, seq := range []uint64{0, object, marker} {
		put, del := s.put(1, "k", 10), s.delete(1, "k")
		put.Conditions = &metapb.Conditions{IfNewest: &seq}
		if res := s.on("k", put); res.Ok != (seq == marker) {
			t.Errorf("got %v for %d, want only the marker %d to match", res, seq, marker)
		}
		del.Entries[0].Conditions = put.Conditions
		wantRejected(t, "a delete", s.on("k", del).Entries[0], errs.PreconditionFailed)
	}
}

// wantReissued checks that a restore shows a hidden version with its data, but under a new ID.
func (s *mSite) wantReissued(t *testing.T, op *metapb.RestoreKeysOp, n mName) {
	t.Helper()
	old := s.stored(n)
	s.mustRestore(op)
	rows := slices.DeleteFunc(s.history(&metapb.HistoryQuery{}), func(r *metapb.KeyedRow) bool { return !slices.Equal(r.Row.WriteId, old.WriteId) })
	if len(rows) != 1 || Hidden(rows[0].Row) || rows[0].Row.Seq == n.seq || rows[0].Row.NullVersion ||
		!proto.Equal(s.stored(mName{key: n.key, seq: rows[0].Row.Seq}).Data, old.Data) {
		t.Fatalf("got %v, want one visible row with a new ID and the data of %v", rows, old)
	}
	s.sound(t)
}

func TestReplicasCannotTakeTheNumbersThatAHiddenVersionNeeds(t *testing.T) {
	s := historySite(t, versioningOn)
	n := s.written()
	s.erase(n, false)
	s.receive("k", &metapb.ObjectRow{Seq: n.seq, RemovedMs: s.now})
	s.receive("k", &metapb.ObjectRow{Seq: n.seq + 1, RemovedMs: s.now})
	s.receive("k", &metapb.ObjectRow{Seq: n.seq + 2, DeleteMarker: true, ModifiedMs: s.now})
	e := &metapb.RestoreEntry{Key: []byte("k"), IfNewest: n.seq + 2, Show: []uint64{n.seq}}
	s.wantReissued(t, &metapb.RestoreKeysOp{Bucket: 1, Entries: []*metapb.RestoreEntry{e}}, n)
}

func TestVersionThatBothSitesHaveReissuedReturnsAgain(t *testing.T) {
	s := newSite(t, 1)
	s.configure(withHistory(versioningOn, 7), newSite(t, 2))
	n, date := s.written(), s.now
	for i := range uint64(2) {
		s.receive("k", &metapb.ObjectRow{Seq: n.seq + 1 + i, Nonce: 7, DeleteMarker: true, ModifiedMs: date})
	}
	both := s.moment()
	s.receive("k", &metapb.ObjectRow{Seq: n.seq + 1, Nonce: 7, RemovedMs: s.now})
	s.mustRestore(s.planRestore(both))
	s.sound(t)
}

func TestReissueKeepsTheOrderOfVersions(t *testing.T) {
	s := historySite(t, versioningOn)
	older, newer, before := s.writtenBefore(), s.writtenBefore(), s.moment()
	s.erase(older, false)
	for seq := older.seq; seq < newer.seq; seq++ {
		s.receive("k", &metapb.ObjectRow{Seq: seq, RemovedMs: s.now})
	}
	s.wantNoRestore(s.planRestore(before), errs.InvalidState)
}

func TestVersionOfAnotherSiteReturnsOnlyUnderANewID(t *testing.T) {
	s := newSite(t, 1)
	s.configure(withHistory(versioningOn, 7), newSite(t, 2))
	empty, n, written := s.moment(), s.written(), s.moment()
	s.wantNoRestore(s.planRestore(empty), errs.InvalidState)
	s.erase(n, false)
	s.configure(withHistory(versioningOn, 7))
	s.wantReissued(t, s.planRestore(written), n)

	n, written = s.written(), s.moment()
	tomb := &metapb.ObjectRow{Seq: n.seq, Nonce: s.stored(n).Nonce, RemovedMs: s.now}
	s.erase(n, false)
	s.receive("k", tomb)
	s.wantReissued(t, s.planRestore(written), n)
}

func TestReplicaWithTheNumberOfAHiddenVersionChangesNoPast(t *testing.T) {
	s := historySite(t, versioningOn)
	n, before := s.written(), s.moment()
	original := s.stored(n)
	s.erase(n, false)
	s.receive("k", original)
	s.erase(n, false)
	rows := s.history(&metapb.HistoryQuery{})
	past := slices.DeleteFunc(slices.Clone(rows), func(r *metapb.KeyedRow) bool { return !VisibleAt(r.Row, before) })
	if len(rows) != 2 || len(past) != 1 || !proto.Equal(s.stored(mName{"k", past[0].Row.Seq}).Data, original.Data) {
		t.Fatalf("got %v, want the original data at the earlier time, and the replica", rows)
	}
	s.sound(t)
}

func TestHiddenVersionsAreOrderedByDateToo(t *testing.T) {
	s := historySite(t, versioningOn)
	s.writtenBefore()
	s.now += 1000
	s.erase(s.writtenBefore(), false)
	s.on("k", &metapb.OrderByDateOp{Bucket: 1, Key: []byte("k")})
	if rows := s.history(&metapb.HistoryQuery{}); len(rows) != 2 || !Hidden(rows[0].Row) {
		t.Fatalf("got %v, want the hidden version to remain the newer one", rows)
	}
	s.sound(t)
}

func TestRestoreKeepsLockedAndNullVersions(t *testing.T) {
	s := historySite(t, versioningOff)
	null, before := s.written(), s.moment()
	s.written()
	s.configure(withHistory(versioningOn, 7))
	newest := s.written()
	s.hold(newest, true)
	s.wantNoRestore(s.planRestore(before), errs.ObjectLocked)
	secondNull := &metapb.RestoreEntry{Key: []byte("k"), IfNewest: newest.seq, Show: []uint64{null.seq}}
	s.wantReissued(t, &metapb.RestoreKeysOp{Bucket: 1, Entries: []*metapb.RestoreEntry{secondNull}}, null)
}

func TestRepeatedExpiryOfARestoredVersionCanBeUndone(t *testing.T) {
	for _, v := range []metapb.Versioning{versioningOff, versioningOn} {
		s := historySite(t, v)
		n, before := s.written(), s.moment()
		for range 2 { // the second marker must not take the number of the first
			s.mustExpire(n)
			s.mustRestore(s.planRestore(before))
			s.wantVersions(n)
			s.sound(t)
		}
	}
}

func TestPublicVersionsReturnPrivate(t *testing.T) {
	for _, v := range []metapb.Versioning{versioningOff, versioningOn} {
		for keep, want := range map[bool]int{false: 1, true: 2} {
			s := historySite(t, v)
			n, before := s.written(), s.moment()
			s.ok(update("k", nil, &metapb.SetACL{Acl: &metapb.ACL{Grants: []*metapb.Grant{
				{Account: "friend", Permission: metapb.Grant_READ}, {Grantee: metapb.Grant_ALL_USERS, Permission: metapb.Grant_READ},
			}}}))
			s.on("k", s.delete(1, "k"))
			op := s.planRestore(before)
			op.KeepPublic = keep
			s.mustRestore(op)
			if grants := s.stored(n).Attributes.Acl.Grants; len(grants) != want || PublicGrant(grants[0]) {
				t.Errorf("%v, keep %v: got %v, want %d grants", v, keep, grants, want)
			}
		}
	}
}

func TestImportedVersionIsHiddenOnlyWithItsData(t *testing.T) {
	s := newSite(t, 1)
	s.configure(func(b *metapb.BucketRow) {
		b.History, b.Import = &metapb.BucketHistory{Days: 7}, &metapb.BucketImport{}
	})
	var kept mName
	for _, key := range []string{"remote", "k"} {
		row := &metapb.ObjectRow{Nonce: 1, WriteId: s.id16(), Size: 10, ModifiedMs: s.now, Origin: &metapb.Origin{VersionId: "foreign", Remote: true}}
		res := s.on(key, &metapb.ImportOp{Bucket: 1, ListedMs: s.now, Keys: []*metapb.ImportKey{{Key: []byte(key), Entries: []*metapb.ImportEntry{{Row: row, AtMs: s.now}}}}})
		kept = mName{key, res.Entries[0].Entries[0].VersionSeq}
		op := &metapb.AmendImportOp{Bucket: 1, Key: []byte(key), VersionSeq: kept.seq, WriteId: row.WriteId, Forget: key == "remote"}
		if !op.Forget {
			op.Fill = s.put(1, key, 10).Row
		}
		s.ok(op)
	}
	if rows := s.history(&metapb.HistoryQuery{}); len(rows) != 1 {
		t.Fatalf("got %v, want only the version with data", rows)
	}
	s.configure(withHistory(versioningOn, 7))
	newer, before := s.written(), s.moment()
	s.erase(kept, false)
	s.wantVersions(newer)
	s.mustRestore(s.planRestore(before))
	if _, err := s.view().Object(1, "k", &storage.VersionID{Foreign: "foreign"}); err != nil {
		t.Fatalf("got %v, want the restored version under its old ID", err)
	}
}

func TestRestoreCausesEvents(t *testing.T) {
	for v, want := range map[metapb.Versioning][]string{versioningOff: {"ObjectCreated:Put"}, versioningOn: {"ObjectRemoved:Delete", "ObjectCreated:Put"}} {
		s := newSite(t, 1)
		s.configure(func(b *metapb.BucketRow) { withHistory(v, 7)(b); b.Events = everything() })
		n, before := s.written(), s.moment()
		s.erase(n, false)
		s.written()
		s.ok(&metapb.HoldEventsOp{Target: "q", Held: true})
		s.wantNoRestore(s.planRestore(before), errs.Busy)
		s.ok(&metapb.HoldEventsOp{Target: "q"})
		s.tells(func() {
			if res := s.on("k", s.planRestore(before)); !res.Events {
				t.Errorf("got %v, want it to report events", res)
			}
		}, want...)
	}
}

func TestInvalidOrEarlyRestoreChangesNothing(t *testing.T) {
	s := historySite(t, versioningOff)
	before := s.moment()
	s.written()
	for name, spoil := range map[string]func(*metapb.RestoreKeysOp){
		"no keys":         func(op *metapb.RestoreKeysOp) { op.Entries = nil },
		"a key twice":     func(op *metapb.RestoreKeysOp) { op.Entries = slices.Repeat(op.Entries, 2) },
		"a version twice": func(op *metapb.RestoreKeysOp) { op.Entries[0].Hide = slices.Repeat(op.Entries[0].Hide, 2) },
		"too early":       func(op *metapb.RestoreKeysOp) { op.AfterMs = s.now },
	} {
		op := s.planRestore(before)
		spoil(op)
		s.keeps(name, func() {
			if s.on("k", op).Ok {
				t.Errorf("%s: the command is accepted", name)
			}
		})
	}
	s.keeps("an earlier format", func() { s.refused(errs.InvalidArgument, s.planRestore(before)) })
}

func TestHistorySelectsKeysAcrossRanges(t *testing.T) {
	s := historySite(t, versioningOff)
	for _, key := range []string{"a", "b", "b\x00", "b/1", "b/2", "c"} {
		s.write(key)
		s.on(key, s.delete(1, key))
	}
	s.split(s.split(testGroup, 1, "b/2"), 1, "c")
	for want, q := range map[string]*metapb.HistoryQuery{
		`["b/1" "b/2"]`: {Prefix: []byte("b/"), After: Before([]byte("a"))},
		`["b"]`:         {Prefix: []byte("b"), Exact: true},
		`["b/2" "c"]`:   {After: &metapb.VersionPos{Key: []byte("b/1")}},
		`[]`:            {Prefix: []byte("b/"), Exact: true},
	} {
		for _, q.Due = range []*metapb.HistoryDue{nil, {HiddenMs: s.now}} {
			var keys [][]byte
			for _, r := range s.history(proto.CloneOf(q)) {
				keys = append(keys, r.Key)
			}
			if fmt.Sprintf("%q", keys) != want {
				t.Errorf("got %q for %v, want %s", keys, q, want)
			}
		}
	}
}

func TestVersionRecordsWhichGapsItHasForgotten(t *testing.T) {
	s := historySite(t, versioningOff)
	n, before := s.written(), s.moment()
	for range gapsMax + 1 {
		s.on("k", s.delete(1, "k"))
		s.now++
		s.mustRestore(&metapb.RestoreKeysOp{Bucket: 1, Entries: []*metapb.RestoreEntry{{Key: []byte("k"), Show: []uint64{n.seq}}}})
	}
	if h := s.stored(n).History; len(h.Gaps) != gapsMax || h.ForgottenMs != before+2 {
		t.Fatalf("got %d gaps since %d, want %d since %d", len(h.Gaps), h.ForgottenMs, gapsMax, before+2)
	}
}
