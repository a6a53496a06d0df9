package controller

import (
	"errors"
	"fmt"
	"io/fs"
	"time"

	"cairn/storage/errs"
	"cairn/storage/retry"
	"cairn/storage/vfsx"
)

// A drive goes out of use at the first error that makes its contents uncertain. Most causes are temporary, so the drive
// is reopened: recovery then rereads from the medium the data that a failed sync may have lost. No file is synced again
// after its sync failed. stepFormatted checks the conditions for the return of a drive; this table alone decides when
// that happens.

// cause is a reason why a drive is out of use.
type cause struct {
	name string // of the row, for tests and docs/drives.md
	is   func(error) bool
	// first is the pause before the drive is tried again, in units of Config.Tick. It doubles with each failure in a row,
	// up to most. If most is 0, the drive that is in the directory now is not opened again as it is (see readmitImage).
	first, most int
	then        func(cfg *Config, path string) string // cairn's next step, or advice for the operator
}

// causes are in the order in which they are checked: an error can match several rows.
var causes = [...]cause{
	{"other copy", func(err error) bool { return hasKind(err, errs.Foreign) }, 0, 0, func(cfg *Config, path string) string {
		return "If it does not catch up, and you cannot restore its latest state, " + replaceCommand(cfg, path) + " sets it aside and rebuilds the drive there"
	}},
	{"files gone", isGone, 0, 60, says("cairn uses the drive again when its files are back")},
	{"no space", vfsx.IsNoSpace, 1, 60, says("cairn uses the drive again when the file system has free space: delete what other programs have stored there, or raise the quota")},
	{"no descriptors or memory", vfsx.IsShortage, 1, 60, says("cairn tries the drive again")},
	{"no answer", func(err error) bool { return hasKind(err, errs.Timeout) }, 0, 60, says("cairn uses the drive again when it responds")},
	{"read-only", func(err error) bool { return isPermission(err) || hasKind(err, errs.AccessDenied) }, 5, 60, says("cairn uses the drive again when it can write to it: check the kernel log, and owner and mode of the directory")},
	{"corrupt metadata or index", func(err error) bool { return hasKind(err, errs.Corrupt) }, 0, 600, says("cairn opens the drive again and rebuilds what is damaged")},
	{"refused by the store", refused, 10, 600, says("cairn asks again from time to time")},
	{"I/O error", func(error) bool { return true }, 10, 600, says("cairn tries the drive again from time to time. If it keeps failing, check its cable and the kernel log, and replace the disk")},
}

func says(text string) func(*Config, string) string {
	return func(*Config, string) string { return text }
}

// causeOf returns the row of an error.
func causeOf(err error) *cause {
	for i := range causes {
		if causes[i].is(err) {
			return &causes[i]
		}
	}
	return &causes[len(causes)-1]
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

// troubleText describes an error of a drive for the operator.
func troubleText(cfg *Config, path, what string, err error) string {
	return fmt.Sprintf("%s: %v. %s", what, err, causeOf(err).then(cfg, path))
}

const (
	// forgetAfter is how long a drive must be in use before its earlier failures are forgotten, in units of Config.Tick.
	forgetAfter = 3600
	// A drive that was in use and failed this often in a row is retried only at this interval, in units of Config.Tick,
	// because each failure leaks some memory (see raftlog.Engine).
	failuresMax, longRest = 20, 6 * 3600
)

// retries decides when the drive in a slot is tried again. Only the slot's loop uses it.
type retries struct {
	seen   int       // slot.fails that were taken into account
	tries  int       // failures in a row, those to open it included
	broken int       // failures in a row while it was in use
	at     time.Time // the drive is not opened before
	opened time.Time // last
}

// failed takes an error into account: of a drive that was in use, or of one that could not be opened.
func (r *retries) failed(err error, inUse bool, tick time.Duration) {
	if inUse && time.Since(r.opened) > forgetAfter*tick {
		r.tries, r.broken = 0, 0
	}
	if inUse {
		r.broken++
	}
	c := causeOf(err)
	pause := time.Duration(c.first) * tick
	if r.tries > 0 {
		pause = retry.Delay(max(tick, pause), time.Duration(c.most)*tick, r.tries+1)
	}
	if r.broken >= failuresMax && c.most > 0 {
		pause = longRest * tick
	}
	r.tries++
	r.at = time.Now().Add(pause)
}

// again has the drive tried at the next look: something in the directory has changed.
func (r *retries) again() { r.at, r.tries, r.broken = time.Time{}, 0, 0 }

func (r *retries) rest() bool { return time.Now().Before(r.at) }
