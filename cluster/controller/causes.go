package controller

import (
	"errors"
	"io/fs"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// A drive goes out of use at the first error that makes its contents uncertain. Most causes are temporary, so the drive
// is reopened: recovery then rereads from the medium the data that a failed sync may have lost. No file is synced again
// after its sync failed. handleFormatted checks the conditions for the return of a drive; this table alone decides when
// that happens.

// failureCause is a reason why a drive is out of use.
type failureCause struct {
	name    string // of the row, for tests
	matches func(error) bool
	// initialTicks is the pause before the drive is tried again, in units of Config.Tick. It doubles with each failure in
	// a row, up to maxTicks. If that is 0, the drive that is in the directory now is not opened again as it is (see
	// readmitImage).
	initialTicks, maxTicks int
	situation              topology.SituationKind
}

// failureCauses are in the order in which they are checked: an error can match several rows.
var failureCauses = [...]failureCause{
	{"other copy", func(err error) bool { return hasKind(err, errs.Foreign) }, 0, 0, topology.SituationOtherCopy},
	{"files gone", isGone, 0, 60, topology.SituationMissing},
	{"no space", vfsx.IsNoSpace, 1, 60, topology.SituationNoSpace},
	{"no descriptors or memory", vfsx.IsShortage, 1, 60, topology.SituationShortage},
	{"no answer", func(err error) bool { return hasKind(err, errs.Timeout) }, 0, 60, topology.SituationHung},
	{"read-only", func(err error) bool { return isPermission(err) || hasKind(err, errs.AccessDenied) }, 5, 60, topology.SituationReadOnly},
	{"corrupt metadata or index", func(err error) bool { return hasKind(err, errs.Corrupt) }, 0, 600, topology.SituationDamaged},
	{"refused by the store", refused, 10, 600, topology.SituationRefused},
	{"I/O error", func(error) bool { return true }, 10, 600, topology.SituationFailed},
}

// causeOf returns the row of an error.
func causeOf(err error) *failureCause {
	for i := range failureCauses {
		if failureCauses[i].matches(err) {
			return &failureCauses[i]
		}
	}
	return &failureCauses[len(failureCauses)-1]
}

// hasKind reports whether any error in the chain has the kind.
func hasKind(err error, kind errs.Kind) bool {
	for e := (*errs.Error)(nil); errors.As(err, &e); err = e.Err {
		if e.Kind == kind {
			return true
		}
	}
	return false
}

// isGone reports whether a drive failed because its files are missing.
func isGone(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || hasKind(err, errs.Gone)
}

const (
	// forgetAfter is how long a drive must be in use before its earlier failures are forgotten, in units of Config.Tick.
	forgetAfter = 3600
	// A drive that was in use and failed this often in a row is retried only at this interval, in units of Config.Tick,
	// because each failure leaks some memory (see raftlog.Engine).
	failuresMax, longBackoff = 20, 6 * 3600
)

// reopenBackoff decides when the drive in a slot is tried again. Only the slot's loop uses it.
type reopenBackoff struct {
	seen          int       // slot.fails that were taken into account
	tries         int       // failures in a row, those to open it included
	failuresInUse int       // failures in a row while it was in use
	at            time.Time // the drive is not opened before
	opened        time.Time // last
}

// recordFailure takes an error into account: of a drive that was in use, or of one that could not be opened.
func (r *reopenBackoff) recordFailure(err error, inUse bool, tick time.Duration) {
	if inUse && time.Since(r.opened) > forgetAfter*tick {
		r.tries, r.failuresInUse = 0, 0
	}
	if inUse {
		r.failuresInUse++
	}
	c := causeOf(err)
	pause := time.Duration(c.initialTicks) * tick
	if r.tries > 0 {
		pause = retry.Delay(max(tick, pause), time.Duration(c.maxTicks)*tick, r.tries+1)
	}
	if r.failuresInUse >= failuresMax && c.maxTicks > 0 {
		pause = longBackoff * tick
	}
	r.tries++
	r.at = time.Now().Add(pause)
}

// reset has the drive tried at the next look: something in the directory has changed.
func (r *reopenBackoff) reset() { r.at, r.tries, r.failuresInUse = time.Time{}, 0, 0 }

func (r *reopenBackoff) waiting() bool { return time.Now().Before(r.at) }
