package history

import (
	"cmp"
	"fmt"

	"cairn/server/status"
	"cairn/storage/base/errs"
)

// noteSet is what a plan or a result says about a key.
type noteSet uint64

const (
	noteReverted noteSet = 1 << iota
	noteRecreated
	noteRemoved
	noteCopied
	noteOldDate
	noteSkipped
	noteUnknown
	noteLate
	noteUnseen
	noteSuspended
	noteCustomerKey
	noteKMSKey
	noteLost
	noteGone
	noteError
	noteExpiring
	notePublic
	notePublicPolicy
	noteShared
	notePrivate
	noteArchived
	noteLocked
	noteRetained
	noteOtherSite
	noteDiffers
	noteNewIDs
	noteOlderVersions
	noteUndoImpossible
	noteUndoSuspended
	noteUndoExpires
	noteUndoCustomerKey

	changeNotes  = noteReverted | noteRecreated | noteRemoved
	failureNotes = noteUnknown | noteLate | noteUnseen | noteCustomerKey | noteKMSKey | noteLost | noteGone | noteError
)

func (s *noteSet) addIf(condition bool, note noteSet) {
	if condition {
		*s |= note
	}
}

// differsName is the name of noteDiffers, which the final comparison adds.
const differsName = "differs"

type noteKind struct {
	note       noteSet
	name, text string
}

func noteKinds() []noteKind {
	return []noteKind{
		{noteReverted, "reverted", "Overwritten objects get their earlier versions back."},
		{noteRecreated, "recreated", "Deleted objects return."},
		{noteRemoved, "removed", "Objects that were created later are removed."},
		{noteUnknown, "unknown", "Cannot be restored: the history does not show what these keys contained at that time. They stay as they are."},
		{noteLate, "late", "Not restored: these keys have changes from before that time that reached this site only later, so they stay as they are. Restore them at the site that made the changes. To revert those too, add --local-view."},
		{noteUnseen, "unseen", "Not removed: these objects seem to have been created later, but this site may have missed their earlier versions. To remove them, add --local-view."},
		{noteSuspended, "suspended", "Versioning is suspended. To get the last known versions of these keys, enable it and restore again."},
		{noteCustomerKey, "customer-key", "Cannot become current: these versions need a copy, and only the client has their encryption key (SSE-C). After the restore, find them with ListObjectVersions, and copy them with that key."},
		{noteKMSKey, "kms-key", "Cannot be restored: the KMS key of these versions is disabled or deleted, or its key service does not open it. Check 'cairn keys list'."},
		{noteLost, "lost", "Cannot be restored: the data of these versions cannot be read, so their keys stay as they are. Bring back the missing drives, or choose another time for these keys."},
		{noteGone, "gone", "Not restored: a version was permanently deleted or left the history during the restore."},
		{noteError, "error", "Not restored because of an error. Fix its cause, and run the restore again."},
		{noteSkipped, "skipped", "Left alone: a client or a lifecycle rule changed these keys during the restore. To restore them too, run it again."},
		{noteExpiring, "expiring", fmt.Sprintf("Lifecycle rules expire these restored versions immediately or within %d days. Change the rules to keep them.", soonDays)},
		{notePublic, "public", "These objects or their noncurrent versions become public again, because of their ACLs."},
		{notePublicPolicy, "public-policy", "The bucket's policy is public, so these objects may become public again."},
		{noteShared, "share-link", "A share link covers these objects, so anyone who has the link can read them after the restore. To prevent that, revoke the link in the console."},
		{notePrivate, "private", "These objects or their noncurrent versions had public ACLs. They return private. Another restore with --keep-public makes the current objects public again."},
		{noteArchived, "archived", "These objects return in their archive class. Clients must request them with RestoreObject before reading."},
		{noteRetained, "retained", "The bucket's default retention locks the copies of these objects. In COMPLIANCE mode, that cannot be undone. Check the bucket's object lock configuration."},
		{noteLocked, "locked", "These keys have newer versions under object lock, which stay as noncurrent versions."},
		{noteOtherSite, "other-site", "Another site may still show later versions of these keys that were deleted here. Only the client has their encryption key (SSE-C): if that site differs after the restore, copy them here with that key."},
		{noteDiffers, differsName, "Another site still shows something else for these keys."},
		{noteNewIDs, "new-ids", "Deleted versions of these keys return with new version IDs, because of replication or because another null version stays."},
		{noteOlderVersions, status.NoteOlderVersions, "Some deleted noncurrent versions of these keys cannot return. They stay in the history until they expire."},
		{noteUndoImpossible, status.NoteUndoImpossible, "Cannot be undone: history is off, so another restore does not remove these objects again. An undo needs history to be on before the restore begins."},
		{noteUndoSuspended, "undo-suspended", "Versioning is suspended. Enable it before an undo, which otherwise leaves these keys as they are."},
		{noteUndoExpires, "undo-expires", "The replaced versions of these keys become noncurrent, and a lifecycle rule then deletes them for good, which ends the undo. It may already have deleted the versions of that time. To keep them, change the rule or turn on history."},
		{noteUndoCustomerKey, "undo-customer-key", "The replaced versions of these keys become noncurrent. An undo may not bring them back, because only the client has their encryption key (SSE-C)."},
	}
}

// examplesMax limits the keys that a note names, unless a plan is asked for more.
const examplesMax = 5

// extraExampleBytesMax limits these further keys, so that a plan fits into a response even if JSON escapes every byte.
const extraExampleBytesMax = 8 << 20

// tally sums up keys. It is part of a stored job.
type tally struct {
	Counts   status.RestoreCounts `json:"counts"`
	Keys     map[string]int64     `json:"keys"`     // by the name of a note
	Examples map[string][]string  `json:"examples"` // likewise
	Cause    string               `json:"cause"`    // of the first noteError

	examples   int // requested for each note
	extraBytes int // of the keys beyond examplesMax
}

func (t *tally) add(keys []*keyState) {
	kinds := noteKinds()
	for _, k := range keys {
		t.count(k)
		if k.oneWay {
			t.addNote(oneWayNote, k.key)
		}
		if k.cause != nil && t.Cause == "" {
			t.Cause = errs.Message(k.cause)
		}
		for _, kind := range kinds {
			if k.notes&kind.note != 0 {
				t.addNote(kind.name, k.key)
			}
		}
	}
}

func (t *tally) addNote(name, key string) {
	if t.Keys == nil || t.Examples == nil {
		t.Keys, t.Examples = map[string]int64{}, map[string][]string{}
	}
	if t.Keys[name]++; t.admitExample(t.Keys[name], key) {
		t.Examples[name] = append(t.Examples[name], key)
	}
}

// admitExample reports whether a note names its nth key.
func (t *tally) admitExample(n int64, key string) bool {
	if n > int64(cmp.Or(t.examples, examplesMax)) {
		return false
	}
	if n <= examplesMax {
		return true
	}
	t.extraBytes += len(key) + 1
	return t.extraBytes <= extraExampleBytesMax
}

func (t *tally) count(k *keyState) {
	c := &t.Counts
	c.Examined++
	switch {
	case k.notes&failureNotes != 0:
		c.Failed++
	case k.notes&noteSkipped != 0:
		c.Skipped++
	case k.notes&noteReverted != 0:
		c.Reverted++
	case k.notes&noteRecreated != 0:
		c.Recreated++
	case k.notes&noteRemoved != 0:
		c.Removed++
	default:
		c.Unchanged++
	}
	if k.notes&noteCopied != 0 {
		c.Copied, c.CopiedBytes = c.Copied+1, c.CopiedBytes+int64(k.then.Size)
	}
}

// notes returns those of the selected notes that have keys.
func (t *tally) notes(selected noteSet) []status.RestoreNote {
	out := []status.RestoreNote{}
	for _, kind := range noteKinds() {
		if kind.note == noteError {
			kind.text = fmt.Sprintf("%s The first error: %s", kind.text, t.Cause)
		}
		if n := t.Keys[kind.name]; n > 0 && kind.note&selected != 0 {
			out = append(out, status.RestoreNote{Kind: kind.name, Text: kind.text, Keys: n, Examples: t.Examples[kind.name]})
		}
	}
	return out
}
