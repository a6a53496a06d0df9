// Package situation has the table of what can be the matter with a drive: one row for each situation, with its sentence
// and its remedy. The controller determines the situation, and the log, status, alarms and the console show the words
// of its row.
package situation

import (
	"errors"
	"fmt"
	"strings"
	"syscall"

	"cairn/storage/base/errs"
)

// Kind names a row of the table. The values appear in JSON and travel between nodes, so they never change.
type Kind string

// The situations of a drive.
const (
	Failed       Kind = "failed"
	Missing      Kind = "missing"
	Unmounted    Kind = "unmounted"
	ReadOnly     Kind = "read-only"
	Denied       Kind = "denied"
	NoSpace      Kind = "no-space"
	Shortage     Kind = "shortage"
	Hung         Kind = "hung"
	Damaged      Kind = "damaged"
	Refused      Kind = "refused"
	OtherCopy    Kind = "other-copy"
	OtherFiles   Kind = "other-files"
	OtherStore   Kind = "other-store"
	Unconfigured Kind = "unconfigured"
	Opening      Kind = "opening"
)

// row has the words for a situation. None ends with a period.
type row struct {
	state   string // follows the name of the drive
	dated   string // the same with %[1]s for "since 12:14 UTC", or with %[2]s for "at 12:14 UTC"; "": the time says nothing
	remedy  string // is always right
	rebuild string // continues remedy if the other drives can rebuild this one
}

const mountAnother = ", or mount an empty disk in its place"

func table() map[Kind]row {
	return map[Kind]row{
		Failed: {"has failed", "failed %[2]s", "Check its cable", mountAnother},
		Missing: {"is missing", "has been missing %[1]s", "Mount or reconnect its disk",
			", or create an empty directory in its place"},
		Unmounted:  {"is empty", "has been empty %[1]s", "Mount its disk", ", or an empty one in its place"},
		ReadOnly:   {"is read-only", "has been read-only %[1]s", "Unmount its disk, check it (fsck) and mount it for writing", mountAnother},
		Denied:     {"denies cairn access", "has denied cairn access %[1]s", "Check the owner and mode of its directory and files", ""},
		NoSpace:    {"is out of space", "ran out of space %[2]s", "Delete other files on its file system, or raise its quota", ""},
		Shortage:   {"cannot be opened", "", "Give the server more memory or a higher limit of open files", ""},
		Hung:       {"does not respond", "has not responded %[1]s", "Check its cable", ", or disconnect it and mount an empty disk in its place"},
		Damaged:    {"has a damaged index or metadata", "", "cairn rebuilds them. If that fails, see docs/recovery.md", ""},
		Refused:    {"was refused by the store", "", "cairn asks again from time to time", ""},
		OtherCopy:  {"holds an old image or a copy", "", "If it does not catch up, bring back its latest state", ""},
		OtherFiles: {"holds other files instead of its data", "", "Mount the right disk", ""},
		OtherStore: {"holds the data of another store", "", "Mount the right disk", ""},
		Unconfigured: {"is missing from the configuration of its node", "",
			"Configure it again and restart the node, or retire it (docs/drives.md)", ""},
		Opening: {"is being opened", "", "Wait a minute", ""},
	}
}

// Drive is the situation of a drive that is out of use. The zero value means that no row describes it.
type Drive struct {
	Kind   Kind
	Reason string // a few words, such as "input/output error"; may be empty
}

// Known reports whether the table has the situation. A newer node may report one that it lacks.
func (d Drive) Known() bool {
	_, known := table()[d.Kind]
	return known
}

// State returns the words that follow the name of the drive: "has failed (input/output error)".
func (d Drive) State() string { return d.withReason(table()[d.Kind].state) }

// StateSince is State with the time at which it began, in the forms "since 12:14 UTC" and "at 12:14 UTC".
func (d Drive) StateSince(since, at string) string {
	r := table()[d.Kind]
	if r.dated == "" {
		return d.State()
	}
	return d.withReason(fmt.Sprintf(r.dated, since, at))
}

func (d Drive) withReason(state string) string {
	if d.Reason == "" {
		return state
	}
	return fmt.Sprintf("%s (%s)", state, d.Reason)
}

// Remedy returns what to do, without the last period. It offers a new disk only if the other drives can rebuild this
// one.
func (d Drive) Remedy(rebuildable bool) string {
	r := table()[d.Kind]
	if rebuildable {
		return r.remedy + r.rebuild
	}
	return r.remedy
}

// reasonMax limits the characters of a Reason.
const reasonMax = 80

// Reason returns the innermost cause of an error, without the operations and paths around it.
func Reason(err error) string {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno.Error()
	}
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	if e, ok := errors.AsType[*errs.Error](err); ok {
		err = errs.New(e.Kind, "", "", e.Detail)
	}
	line, _, _ := strings.Cut(err.Error(), "\n")
	return fmt.Sprintf("%.*s", reasonMax, line)
}
