package replicate

import (
	"strings"
	"time"

	"cairn/proto/metapb"
)

// A failed entry of a queue stores only the text of its error, and other releases read and write the same rows. So these
// texts are a stored format, although operators read them too. They never change, and only this file uses them.
const (
	// The error of a held entry is heldPrefix, the effect, and heldSuffix.
	heldPrefix = "the "
	heldSuffix = " waits for 'cairn confirm'"

	// The error of a released entry is heldPrefix, the effect, releasedInfix and the time. releasedSeparator and the error of
	// the last attempt can follow.
	releasedInfix     = " was confirmed at "
	releasedSeparator = ", but: "

	// lockedDelete is how the state machine of a cairn site rejects a delete for a lock that no permission overcomes.
	lockedDelete = "a lock protects the version at the destination"
)

// heldText returns the error of an entry that is held because of an effect.
func heldText(effect string) string { return heldPrefix + effect + heldSuffix }

func isHeld(e *metapb.QueueEntry) bool { return strings.HasSuffix(e.Error, heldSuffix) }

// effectOfHeld returns the effect because of which an entry is held.
func effectOfHeld(e *metapb.QueueEntry) string {
	return strings.TrimSuffix(strings.TrimPrefix(e.Error, heldPrefix), heldSuffix)
}

func isLockedDelete(e *metapb.QueueEntry) bool { return strings.HasSuffix(e.Error, lockedDelete) }

func (r release) String() string {
	return heldPrefix + r.effect + releasedInfix + time.UnixMilli(r.atMS).UTC().Format(time.RFC3339Nano)
}

func releaseOf(e *metapb.QueueEntry) release {
	text, _, _ := strings.Cut(e.GetError(), releasedSeparator)
	effect, when, found := strings.Cut(text, releasedInfix)
	if !found {
		return release{}
	}
	effect, own := strings.CutPrefix(effect, heldPrefix)
	at, err := time.Parse(time.RFC3339Nano, when)
	if !own || err != nil {
		return release{}
	}
	return release{effect, at.UnixMilli()}
}

// failureText returns what the queue stores for a change that has failed. It keeps a release, unless the change is held again.
func failureText(c *Change) string {
	text, r := errorText(c.Err), releaseOf(c.QueueEntry)
	if r == (release{}) || strings.HasSuffix(text, heldSuffix) {
		return text
	}
	return r.String() + releasedSeparator + text
}
