package rangestate

import (
	"bytes"
	"errors"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate/notification"
	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// gapsMax limits the gaps that a version remembers. Each restore adds at most one, of 16 bytes.
const gapsMax = 1000

// restoreKeys hides and shows versions. It has one outcome, under its first key: a repetition goes to the range of that
// key, so the other keys need none.
func (m *Machine) restoreKeys(cmd *metapb.RangeCommand, op *metapb.RestoreKeysOp) (out []byte, err error) {
	if detail := m.checkRestoreKeys(op); detail != "" {
		return m.encode(refuse(errs.InvalidArgument, detail))
	}
	first := op.Entries[0].Key
	if out, err := m.enter(cmd, op.Bucket, first); out != nil || err != nil {
		return out, err
	}
	if m.now() <= op.AfterMs {
		return m.encode(refuse(errs.Unavailable, "the range's time has not passed the start of the restore"))
	}
	b, refused, err := m.writable(op.Bucket)
	if err != nil {
		return nil, err
	}
	if refused != nil {
		return m.leave(cmd, op.Bucket, first, refused)
	}
	defer func() { err = errors.Join(err, m.seekers.end()) }()
	if err := m.seek(op.Bucket); err != nil {
		return nil, err
	}
	m.keepDays = max(op.KeepDays, 1)
	res := &metapb.RangeResult{Ok: true}
	for _, e := range op.Entries {
		if !contains(&m.bounds, op.Bucket, e.Key) {
			break
		}
		k := keyRestore{m: m, b: b, key: e.Key, keepPublic: op.KeepPublic}
		one, err := k.load(e)
		if one == nil && err == nil {
			one, err = k.apply()
		}
		if err != nil {
			return nil, err
		}
		res.Entries, res.Events = append(res.Entries, one), res.Events || one.Events
	}
	return m.leave(cmd, op.Bucket, first, res)
}

// checkRestoreKeys checks the command without looking at the state. It returns what is wrong, or "".
func (m *Machine) checkRestoreKeys(op *metapb.RestoreKeysOp) string {
	var last []byte
	versions := 0
	for _, e := range op.GetEntries() {
		if detail := checkKey(op.Bucket, e.GetKey()); detail != "" {
			return detail
		}
		n := len(e.Hide) + len(e.Show)
		if n == 0 || bytes.Compare(e.Key, last) <= 0 || !ascending(e.Hide) || !ascending(e.Show) {
			return "a restore names its keys, and the versions of each, once and in ascending order"
		}
		last, versions = e.Key, versions+n
	}
	return m.checkHistoryBatch(versions)
}

// ascending reports whether each number is above the one before it, and the first one above 0.
func ascending(seqs []uint64) bool {
	var last uint64
	for _, seq := range seqs {
		if seq <= last {
			return false
		}
		last = seq
	}
	return true
}

// newest returns the newest visible version or delete marker of a key whose current version is cur, or nil.
func (m *Machine) newest(b *metapb.BucketRow, key []byte, cur *metapb.ObjectRow) (*metapb.ObjectRow, error) {
	if cur != nil || b.Versioning == metapb.Versioning_VERSIONING_NEVER {
		return cur, nil
	}
	return newestBelow(m.b, b.Id, key, 0)
}

// applyConditions returns a rejection unless the conditions of a new newest version hold. It also notes for how long
// they ask to keep the version that is replaced.
func (m *Machine) applyConditions(b *metapb.BucketRow, key []byte, c *metapb.Conditions, cur *metapb.ObjectRow) (*metapb.RangeResult, error) {
	if kind := holds(c, cur); kind != 0 {
		return refuse(kind, ""), nil
	}
	if c == nil || m.format < topology.Format4 {
		return nil, nil
	}
	if c.IfNewest != nil {
		newest, err := m.newest(b, key, cur)
		if err != nil || newest.GetSeq() != *c.IfNewest {
			return refuse(errs.PreconditionFailed, ""), err
		}
		if refused, err := m.checkUnchanged(b.Id, key, newest, c.IfUnchanged); refused != nil || err != nil {
			return refused, err
		}
	}
	m.keepDays = c.KeepDays
	return nil, nil
}

// VersionStateOf returns the condition that a version is neither removed nor gets other tags or grants.
func VersionStateOf(row *metapb.ObjectRow) *metapb.VersionState {
	return &metapb.VersionState{Seq: row.Seq, Hidden: Hidden(row), TagsAt: row.Sync.GetTagsAt(), AclAt: row.Sync.GetAclAt()}
}

// checkUnchanged returns a rejection unless versions of a key are as a restore has read them. newest may be nil.
func (m *Machine) checkUnchanged(bucket uint64, key []byte, newest *metapb.ObjectRow, states []*metapb.VersionState) (refused *metapb.RangeResult, err error) {
	if len(states) > 2 {
		return refuse(errs.InvalidArgument, "a restore has conditions for at most two versions of a key"), nil
	}
	for _, want := range states {
		row := newest
		if want.GetHidden() {
			if row, err = m.hiddenVersion(bucket, key, want.Seq); row == nil {
				return refuse(errs.NotFound, "the history of a version has ended"), err
			}
		} else if want.GetSeq() != newest.GetSeq() {
			row, err = m.version(bucket, key, want.GetSeq())
		}
		if row == nil || !proto.Equal(VersionStateOf(row), want) {
			return refuse(errs.Conflict, "a version was changed or removed meanwhile"), err
		}
	}
	return nil, nil
}

// keyRestore is one entry of a RestoreKeys.
type keyRestore struct {
	m          *Machine
	b          *metapb.BucketRow
	key        []byte
	keepPublic bool

	cur, newest *metapb.ObjectRow   // of the key at present; nil: there is none
	hide, show  []*metapb.ObjectRow // the oldest first
	events      []versionEvent
	// The events for the version that is the newest in the end, if it is an object or a delete marker.
	newestObject, newestMarker event

	newNumbers map[*metapb.ObjectRow]uint64 // of those in show that are reissued
	reserved   map[uint64]bool              // the values of newNumbers
}

type versionEvent struct {
	event
	row *metapb.ObjectRow
}

func needsCopy() *metapb.RangeResult {
	return refuse(errs.InvalidState, "only a copy can restore the key")
}

func (k *keyRestore) versioned() bool { return k.b.Versioning != metapb.Versioning_VERSIONING_NEVER }

func (k *keyRestore) readNewest() (err error) {
	if k.cur, err = k.m.current(k.b.Id, k.key); err == nil {
		k.newest, err = k.m.newest(k.b, k.key, k.cur)
	}
	return err
}

// ClockProbe returns an entry that changes nothing, because no version has its number. Its rejection has the time and
// the end of the key's range.
func ClockProbe(key string) *metapb.RestoreEntry {
	return &metapb.RestoreEntry{Key: []byte(key), IfNewest: math.MaxUint64, Hide: []uint64{math.MaxUint64}}
}

// load reads the rows that an entry names, and returns its rejection or nil. It changes nothing.
func (k *keyRestore) load(e *metapb.RestoreEntry) (*metapb.RangeResult, error) {
	if e.IfNewest == math.MaxUint64 { // see ClockProbe
		res := refuse(errs.Conflict, "")
		res.TimeMs, res.Ranges = k.m.now(), []*metapb.SysGroup{rangeOf(k.m.desc)}
		return res, nil
	}
	if err := k.readNewest(); err != nil || k.newest.GetSeq() != e.IfNewest {
		return refuse(errs.Conflict, "the key was changed meanwhile"), err
	}
	if refused, err := k.m.checkUnchanged(k.b.Id, k.key, k.newest, e.IfUnchanged); refused != nil || err != nil {
		return refused, err
	}
	for _, seq := range e.Hide {
		if refused, err := k.loadVisible(seq); refused != nil || err != nil {
			return refused, err
		}
	}
	for _, seq := range e.Show {
		if refused, err := k.loadHidden(seq); refused != nil || err != nil {
			return refused, err
		}
	}
	return k.prepareEvents()
}

func (k *keyRestore) loadVisible(seq uint64) (refused *metapb.RangeResult, err error) {
	row := k.newest
	if row.GetSeq() != seq {
		row, err = k.m.version(k.b.Id, k.key, seq)
	}
	switch {
	case row == nil:
		return refuse(errs.Conflict, "a version was removed meanwhile"), err
	case k.m.locked(row, false):
		return refuse(errs.ObjectLocked, ""), nil
	case !Movable(k.b, row):
		return needsCopy(), nil
	}
	k.hide = append(k.hide, row)
	return nil, nil
}

func (k *keyRestore) loadHidden(seq uint64) (*metapb.RangeResult, error) {
	row, err := k.m.hiddenVersion(k.b.Id, k.key, seq)
	if err != nil {
		return nil, err
	}
	if row == nil {
		if shown, _, err := k.m.versionBySeq(k.b.Id, k.key, seq); shown != nil || err != nil {
			return refuse(errs.Conflict, "a version was restored meanwhile"), err
		}
		return refuse(errs.NotFound, "the history of a version has ended"), nil
	}
	taken, err := k.idIsTaken(row)
	if k.show = append(k.show, row); !taken || err != nil {
		return nil, err
	}
	return k.reserveNumber(row)
}

// idIsTaken reports whether a hidden version cannot return under its ID.
func (k *keyRestore) idIsTaken(row *metapb.ObjectRow) (bool, error) {
	if !Movable(k.b, row) {
		return true, nil
	}
	if k.versioned() { // another site may have sent a tombstone since
		if tomb, err := k.m.tombstone(k.b.Id, k.key, row.Seq); tomb != nil || err != nil {
			return true, err
		}
	}
	switch isNull := (*metapb.ObjectRow).GetNullVersion; {
	case !row.NullVersion:
		return false, nil
	case slices.ContainsFunc(k.show, isNull):
		return true, nil
	case slices.ContainsFunc(k.hide, isNull):
		return false, nil
	case isNull(k.cur) || !k.versioned():
		return k.cur != nil, nil
	}
	null, err := k.m.nullVersion(k.b.Id, k.key)
	return null != nil, err
}

// prepareEvents prepares the events that a client would cause if it deleted and wrote the versions, the oldest first.
func (k *keyRestore) prepareEvents() (refused *metapb.RangeResult, err error) {
	if k.b.Events == nil {
		return nil, nil
	}
	for _, row := range slices.Concat(k.hide, k.show) {
		kind := notification.ObjectRemovedDelete
		switch {
		case Hidden(row) && row.DeleteMarker:
			kind = notification.ObjectRemovedDeleteMarkerCreated
		case Hidden(row):
			kind = notification.ObjectCreatedPut
		case !k.versioned() && len(k.show) > 0:
			continue // it is overwritten
		}
		e, refused, err := k.m.ask(k.b, kind, k.b.Id, k.key)
		if refused != nil || err != nil {
			return refused, err
		}
		k.events = append(k.events, versionEvent{e, row})
	}
	if !k.versioned() {
		return nil, nil
	}
	if k.newestObject, refused, err = k.m.ask(k.b, notification.ObjectCreatedPut, k.b.Id, k.key); refused == nil && err == nil {
		k.newestMarker, refused, err = k.m.ask(k.b, notification.ObjectRemovedDeleteMarkerCreated, k.b.Id, k.key)
	}
	return refused, err
}

// finalEvents returns the events of the applied entry. The last one describes the newest version, because a consumer
// that keeps an index takes it for the state of the key.
func (k *keyRestore) finalEvents() []versionEvent {
	switch {
	case len(k.events) == 0 || k.newest == nil || k.events[len(k.events)-1].row == k.newest:
		return k.events
	case k.newest.DeleteMarker:
		return append(k.events, versionEvent{k.newestMarker, k.newest})
	}
	return append(k.events, versionEvent{k.newestObject, k.newest})
}

// apply hides the oldest version first and shows the newest one first, so that the versions in between never become
// current, and the rows that load has read stay valid.
func (k *keyRestore) apply() (*metapb.RangeResult, error) {
	was := k.cur.GetSeq()
	for _, row := range k.hide {
		if err := k.hideVersion(row); err != nil {
			return nil, err
		}
	}
	for _, row := range slices.Backward(k.show) {
		if err := k.showVersion(row); err != nil {
			return nil, err
		}
	}
	if k.cur.GetSeq() != was && k.makePrivate(k.cur) {
		if err := k.m.store(k.b.Id, k.key, k.cur, true); err != nil {
			return nil, err
		}
	}
	res := &metapb.RangeResult{Ok: true, VersionSeq: k.newest.GetSeq()}
	for _, e := range k.finalEvents() {
		var named metapb.RangeResult
		if nameVersion(&named, k.b, e.row); Hidden(e.row) {
			e.row = nil // the event of a removal has no size
		}
		if err := k.m.tell(&e.event, k.b.Id, k.key, e.row, &named); err != nil {
			return nil, err
		}
		res.Events = res.Events || named.Events
	}
	return res, nil
}

func (k *keyRestore) hideVersion(row *metapb.ObjectRow) error {
	historyOf(row).ByRestore = true
	if err := k.m.erase(k.b, k.key, row, row == k.cur); err != nil || row != k.newest {
		return err
	}
	if k.cur, k.newest = nil, nil; k.versioned() {
		return k.readNewest()
	}
	return nil
}

func (k *keyRestore) showVersion(row *metapb.ObjectRow) error {
	if err := k.m.takeHidden(k.b.Id, k.key, row); err != nil {
		return err
	}
	h := row.History
	if h.Gaps = append(h.Gaps, &metapb.HistoryGap{FromMs: h.HiddenMs, ToMs: k.m.now()}); len(h.Gaps) > gapsMax {
		h.ForgottenMs, h.Gaps = h.Gaps[0].ToMs, h.Gaps[1:]
	}
	h.HiddenMs, h.ByRestore, row.NoncurrentMs = 0, false, 0
	if seq, ok := k.newNumbers[row]; ok {
		if err := k.reissue(row, seq); err != nil {
			return err
		}
	}
	k.makePrivate(row)
	b := k.b
	if b.Versioning == metapb.Versioning_VERSIONING_SUSPENDED { // the version must not replace the null version, as a write would
		b = &metapb.BucketRow{Id: b.Id, Versioning: metapb.Versioning_VERSIONING_ENABLED}
	}
	if err := k.m.placeAmong(b, k.key, row, k.cur, k.newest); err != nil || row.NoncurrentMs != 0 {
		return err
	}
	if k.cur, k.newest = nil, row; !row.DeleteMarker {
		k.cur = row
	}
	return nil
}

// makePrivate removes the public grants of a version, unless they are to stay, and reports whether it has changed. The
// version may have been deleted because it was public.
func (k *keyRestore) makePrivate(row *metapb.ObjectRow) bool {
	acl := row.GetAttributes().GetAcl()
	if k.keepPublic || !slices.ContainsFunc(acl.GetGrants(), PublicGrant) {
		return false
	}
	if syncOf(row).AclAt = k.m.nextVersion(); k.m.format >= topology.Format5 {
		historyOf(row).Withheld = &metapb.WithheldACL{Acl: proto.CloneOf(acl), SinceMs: k.m.now(), AclAt: row.Sync.AclAt}
	}
	if acl.Grants = slices.DeleteFunc(acl.Grants, PublicGrant); len(acl.Grants) == 0 {
		row.Attributes.Acl = nil
	}
	return true
}

// WithheldACL returns the public ACL that a version had at ms, if only a restore has changed it since, or nil.
func WithheldACL(row *metapb.ObjectRow, ms int64) *metapb.ACL {
	if w := row.GetHistory().GetWithheld(); ms < w.GetSinceMs() && w.GetAclAt() == row.GetSync().GetAclAt() {
		return w.GetAcl()
	}
	return nil
}

// PublicGrant reports whether a grant is for all users, or for all authenticated users.
func PublicGrant(g *metapb.Grant) bool {
	return g.Grantee == metapb.Grant_ALL_USERS || g.Grantee == metapb.Grant_AUTHENTICATED_USERS
}
