package history

import (
	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/rules/lifecycle"
	"cairn/storage"
)

// undoHorizonDays is how far a plan looks ahead for rules that delete the replaced versions.
const undoHorizonDays = 3650

// describeUndo notes what may keep another restore from returning a key that changes to its state before this one.
func (s *selection) describeUndo(k *keyState) {
	old := k.before
	switch { // the cases in which decide takes the past for unknown
	case s.completeSinceMS() != never:
	case old == nil && k.oldest.NullVersion && !k.reissues:
		k.notes |= noteUndoImpossible
	case s.suspended() && !old.GetNullVersion() && k.gainsNullVersion():
		k.notes |= noteUndoSuspended
	}
	if k.method == moveRows || old == k.then || !isObject(old) || rangestate.Hidden(old) {
		return
	}
	k.notes.addIf(old.GetAttributes().GetEncryption().GetMode() == metapb.Encryption_SSE_C, noteUndoCustomerKey)
	if s.bucket.History.GetDays() > 0 || s.rules.Empty() {
		return
	}
	o := lifecycle.Object{
		Key: storage.Key(k.key), Size: old.Size, Tags: old.GetAttributes().GetTags(), ModifiedMS: old.ModifiedMs,
		Kind: lifecycle.Noncurrent, NoncurrentMS: s.nowMS,
		Class: storage.DeepArchive, // so that no transition comes first
	}
	k.notes.addIf(s.rules.Decide(&o, s.nowMS+undoHorizonDays*s.cfg.LifecycleDay.Milliseconds()).What != lifecycle.Nothing, noteUndoExpires)
}

// gainsNullVersion reports whether a restore with suspended versioning gives a key a null version while it changes the
// newest one, or has done so in an earlier attempt.
func (k *keyState) gainsNullVersion() bool {
	writes := k.needsCopy() || k.method == addMarker || k.afterShow == addMarker
	return writes || k.hiddenNull != nil && k.returnsOnTop() || k.now != k.before && k.now.GetNullVersion()
}
