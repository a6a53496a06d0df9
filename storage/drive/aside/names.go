package aside

import (
	"regexp"
	"strings"
	"time"
)

// Reason says why files were set aside. The values appear in the JSON of 'cairn status'.
type Reason string

// The reasons.
const (
	Corrupt  Reason = "corrupt"  // a store of the metadata could not be read
	Restore  Reason = "restore"  // a backup has replaced the metadata
	Outdated Reason = "outdated" // the store has continued without this metadata, and may lack its changes: it raises an alarm
	Spare    Reason = "spare"    // the metadata is proved to have no change that the store lacks
	Replaced Reason = "replaced" // everything that a directory had before it became a new drive
	Unused   Reason = "unused"   // a single-node store in which nothing was stored
)

// Prefix begins the names of the entries on a drive. Every release ignores such directories, and retains the keys of
// their encrypted files.
const Prefix = "replaced-"

// Name returns the name of the entry for files that are set aside now. For Unused, see UnusedName.
func Name(reason Reason, now time.Time) string {
	stamp := now.UTC().Format("20060102T150405")
	switch reason {
	case Replaced:
		return Prefix + stamp + "Z"
	case Restore:
		return Prefix + "metadata-" + stamp
	}
	return Prefix + string(reason) + "-" + stamp
}

// UnusedName returns the name of the entry for an unused store. It has no time, so that a later start finds it.
func UnusedName(storeID string) string { return "unused-" + storeID }

// ReasonOf returns the reason that the name of an entry stands for, or "" for any other name. The patterns are strict,
// because Free deletes what they match.
func ReasonOf(name string) Reason {
	// An idle node asks this for each name in its drives every few seconds, and the patterns are costly to compile.
	if !strings.HasPrefix(name, Prefix) && !strings.HasPrefix(name, "unused-") && !strings.Contains(name, ".corrupt") {
		return ""
	}
	const stamp = `\d{8}T\d{6}`
	for reason, pattern := range map[Reason]string{
		Corrupt:  Prefix + `corrupt-` + stamp + `|(state|raftlog)\.corrupt(-2)?`, // the latter are of earlier releases
		Restore:  Prefix + `metadata-` + stamp + `(\.tmp)?`,                      // an earlier release was interrupted
		Outdated: Prefix + `outdated-` + stamp,
		Spare:    Prefix + `spare-` + stamp,
		Replaced: Prefix + stamp + `Z`,
		Unused:   `unused-[0-9a-f]{8,}`,
	} {
		if ok, _ := regexp.MatchString(`^(`+pattern+`)$`, name); ok {
			return reason
		}
	}
	return ""
}
