package history

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/s3api/rules/lifecycle"
	"cairn/storage"
)

// method is the work that a key still needs.
type method uint8

const (
	noChange    method = iota
	moveRows           // hide and show versions
	showRows           // show versions although later ones stay. keyState.afterShow follows
	copyVersion        // write the old version again
	addMarker
)

// soonDays is how far a plan looks ahead for lifecycle rules.
const soonDays = 7

// decideAll sets the method and the notes of each key.
func (s *selection) decideAll(ctx context.Context, keys []*keyState) error {
	if err := s.findLateDeletes(ctx, keys); err != nil {
		return err
	}
	if err := s.checkReadable(ctx, keys); err != nil {
		return err
	}
	for _, k := range keys {
		s.decide(k)
	}
	return nil
}

func (s *selection) decide(k *keyState) {
	k.method, k.notes = s.chooseMethod(k), 0
	enc := k.then.GetAttributes().GetEncryption()
	customerKey := k.method == copyVersion && enc.GetMode() == metapb.Encryption_SSE_C
	if customerKey {
		k.method, customerKey = noChange, !s.looksRestored(k)
		k.notes.addIf(k.differsAtPeer(), noteOtherSite)
	}
	if s.showFirst(k); k.method == showRows && k.returnsOnTop() && (customerKey || !k.laterAtPeer && !s.wantsCopy(k)) {
		k.afterShow, customerKey = noChange, false
	}
	switch {
	case k.late:
		k.leave(noteLate)
	case k.forgotten:
		k.leave(noteUnknown)
	case k.method == noChange && !customerKey:
		s.describe(k)
	case k.changed:
		k.leave(noteSkipped)
	case len(s.unseen) > 0 && !isObject(k.then) && (isObject(k.now) || k.objectOnTopAtPeer):
		k.leave(noteUnseen)
	case k.then == nil && k.oldest.NullVersion && s.atMS < s.keyCompleteSinceMS(k) && rangestate.CreatedMS(k.oldest) <= s.keyCompleteSinceMS(k):
		k.leave(noteUnknown) // it may have replaced an object, and then it is all that remains of the key
	case s.suspended() && k.laterNull != nil && !k.then.GetNullVersion() && s.atMS < s.keyCompleteSinceMS(k):
		// It may have replaced the null version of that time, and a restore would replace it in turn.
		k.leave(noteUnknown | noteSuspended)
	case k.unreadable != 0 && k.needsData():
		k.leave(k.unreadable)
	case customerKey:
		k.notes = noteCustomerKey
		k.notes.addIf(k.reissues && k.method == showRows, noteNewIDs)
		s.describeACL(k, k.method == showRows && k.showsPublic)
		s.describeReaders(k, k.method == showRows && k.showsOlder)
	default:
		s.describe(k)
	}
}

// leave records why a key stays as it is.
func (k *keyState) leave(why noteSet) { k.method, k.notes = noChange, why }

func (s *selection) suspended() bool {
	return s.bucket.Versioning == metapb.Versioning_VERSIONING_SUSPENDED
}

// mayHide reports whether later versions may move into the history, where they are freed in the end. If they can stay
// as noncurrent versions instead, it must be certain what their key contained.
func (s *selection) mayHide(k *keyState) bool {
	return s.atMS >= s.keyCompleteSinceMS(k) || s.bucket.Versioning == metapb.Versioning_VERSIONING_NEVER
}

// returnsOnTop reports whether the version of the selected time becomes the newest one just by being shown.
func (k *keyState) returnsOnTop() bool { return k.then.GetSeq() > k.now.GetSeq() }

// differsAtPeer reports whether another site may need a new version even if this one does not.
func (k *keyState) differsAtPeer() bool {
	return k.objectOnTopAtPeer || (k.markerOnTopAtPeer || k.returnsBelowAtPeer) && isObject(k.then)
}

func (k *keyState) needsCopy() bool {
	return k.method == copyVersion || k.method == showRows && k.afterShow == copyVersion
}

// needsData reports whether the version of the selected time must be readable for the restore to make sense.
func (k *keyState) needsData() bool { return k.then != k.now || k.needsCopy() }

// showFirst puts showRows before the method of a key whose later versions stay. A copy alone would let deleted
// noncurrent and SSE-C versions expire in the history.
func (s *selection) showFirst(k *keyState) {
	if k.afterShow = noChange; k.method == moveRows || k.immovable || s.wantsCopy(k) && s.bucket.Versioning == metapb.Versioning_VERSIONING_NEVER {
		return
	}
	k.hide = nil
	writesNull := s.suspended() && k.method != noChange && !k.returnsOnTop()
	switch { // a key has room for one null version
	case k.hiddenNull == nil || k.laterNull == nil && !writesNull:
	case !writesNull && s.mayHide(k) && k.laterNull != k.now && !k.laterStay && !s.isLocked(k.laterNull):
		k.hide = []uint64{k.laterNull.Seq}
	case k.laterNull != nil:
		k.reissues = true
	default: // the write would replace it
		k.show = slices.DeleteFunc(k.show, func(seq uint64) bool { return seq == k.hiddenNull.Seq })
		k.notes.addIf(k.hiddenNull != k.then && isObject(k.hiddenNull), noteOlderVersions)
	}
	if len(k.show) > 0 {
		k.method, k.afterShow = showRows, k.method
	}
}

// wantsCopy reports whether the request asks for something that the old row cannot give: a new date, or its old grants.
func (s *selection) wantsCopy(k *keyState) bool {
	return (s.NewDates && k.displaced || k.withheld != nil) && isObject(k.then) &&
		k.then.GetAttributes().GetEncryption().GetMode() != metapb.Encryption_SSE_C
}

func (s *selection) chooseMethod(k *keyState) method {
	switch {
	case s.wantsCopy(k) && k.then == k.now:
		return copyVersion
	case s.mayHide(k) && !s.wantsCopy(k) && !k.immovable && !k.locked && !k.laterStay && !k.laterAtPeer && len(k.hide)+len(k.show) > 0:
		return moveRows
	case s.looksRestored(k) && !k.differsAtPeer():
		return noChange
	case isObject(k.then):
		return copyVersion
	}
	return addMarker
}

// looksRestored reports whether a copy of k.then would give clients nothing that they do not get from k.now.
func (s *selection) looksRestored(k *keyState) bool {
	return k.then == k.now || !k.nowLost && sameObject(k.then, k.now, s.KeepPublic)
}

// sameObject reports whether now has the content and the properties that a copy of then would have.
func sameObject(then, now *metapb.ObjectRow, keepPublic bool) bool {
	if then == now || !isObject(then) || !isObject(now) {
		return isObject(then) == isObject(now)
	}
	a, b := then.GetAttributes(), now.GetAttributes()
	samePairs := func(a, b []*metapb.KV) bool { return slices.EqualFunc(a, b, metapb.Equal) }
	return then.Etag == now.Etag && then.Size == now.Size && then.Owner == now.Owner &&
		now.GetSync().GetStatus() != metapb.ReplicationStatus_REPLICA && // its sender has chosen the ETag
		slices.EqualFunc(then.Checksums, now.Checksums, metapb.Equal) &&
		a.GetContentType() == b.GetContentType() && samePairs(a.GetHeaders(), b.GetHeaders()) &&
		samePairs(a.GetUser(), b.GetUser()) && samePairs(a.GetTags(), b.GetTags()) &&
		a.GetEncryption().GetMaster() == b.GetEncryption().GetMaster() && b.GetEncryption().GetMode() != metapb.Encryption_SSE_C &&
		(proto.Equal(a.GetAcl(), b.GetAcl()) || (!keepPublic && proto.Equal(objects.PrivateACL(a.GetAcl()), b.GetAcl()))) &&
		(rangestate.Archived(then) || !rangestate.Archived(now))
}

// describe sets the notes of a key that can be restored. It compares with the start of the restore, so that a repeated
// batch still counts what its first attempt has done.
func (s *selection) describe(k *keyState) {
	shows := k.method == moveRows || k.method == showRows
	k.notes.addIf(k.showsOlder && !shows, noteOlderVersions)
	k.notes.addIf(k.reissues && shows, noteNewIDs)
	s.describeACL(k, shows && k.showsPublic)
	s.describeReaders(k, shows && k.showsOlder)
	if k.method == noChange && (k.before == k.now || !isObject(k.before) && !isObject(k.now)) {
		return
	}
	switch was, is := isObject(k.then), isObject(k.before); {
	case was == is && k.method != addMarker:
		k.notes |= noteReverted
	case was:
		k.notes |= noteRecreated
	default:
		k.notes |= noteRemoved
	}
	s.describeUndo(k)
	k.notes.addIf(k.locked, noteLocked)
	k.notes.addIf(k.olderDue && shows, noteExpiring)
	if !isObject(k.then) || k.then == k.before && !k.needsData() {
		return
	}
	modifiedMS := k.then.ModifiedMs
	if k.needsCopy() || !shows && k.then != k.now {
		k.notes, modifiedMS = k.notes|noteCopied, s.nowMS
	}
	s.describeACL(k, isPublic(k.then))
	s.describeReaders(k, true)
	k.notes.addIf(k.notes&noteCopied == 0, noteOldDate)
	k.notes.addIf(k.notes&noteCopied != 0 && s.reverter.Bucket.Lock.Mode != "", noteRetained)
	k.notes.addIf(rangestate.Archived(k.then), noteArchived)
	k.notes.addIf(s.expiresSoon(k, k.then, modifiedMS), noteExpiring)
}

// describeReaders notes who can read a key without signing in, whatever its ACL, if a version of it returns.
func (s *selection) describeReaders(k *keyState, returns bool) {
	if returns {
		b := &s.reverter.Bucket
		k.notes.addIf(b.Policy != nil && b.Policy.Public() && !b.Forbids().RestrictPublicBuckets, notePublicPolicy)
		k.notes.addIf(s.shared(k.key), noteShared)
	}
}

// describeACL notes what happens to the grants if a public version returns.
func (s *selection) describeACL(k *keyState, public bool) {
	k.notes.addIf(public && s.KeepPublic, notePublic)
	k.notes.addIf(public && !s.KeepPublic, notePrivate)
}

func isPublic(row *metapb.ObjectRow) bool {
	return slices.ContainsFunc(row.GetAttributes().GetAcl().GetGrants(), rangestate.PublicGrant)
}

// expiresSoon reports whether a lifecycle rule removes a restored version within soonDays.
func (s *selection) expiresSoon(k *keyState, row *metapb.ObjectRow, modifiedMS int64) bool {
	if s.rules.Empty() {
		return false
	}
	o := lifecycle.Object{
		Key: storage.Key(k.key), Size: row.Size, Tags: row.GetAttributes().GetTags(), ModifiedMS: modifiedMS,
		Class: storage.DeepArchive, // so that no transition comes first
	}
	if row != k.then {
		o.Kind, o.NoncurrentMS, o.Newer = lifecycle.Noncurrent, cmp.Or(row.NoncurrentMs, s.nowMS), k.noncurrent
	}
	return s.rules.Decide(&o, s.nowMS+soonDays*s.cfg.LifecycleDay.Milliseconds()).What != lifecycle.Nothing
}
