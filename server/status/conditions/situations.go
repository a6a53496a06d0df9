package conditions

import (
	"fmt"
	"strings"

	"cairn/server/status"
	"cairn/storage/topology"
)

// driveWords has the words for drives in a situation. None ends with a period.
type driveWords struct {
	state   string // follows the name of the drive
	dated   string // the same with %[1]s for "since 12:14 UTC", or with %[2]s for "at 12:14 UTC"; "": the time says nothing
	remedy  string // is always right
	rebuild string // continues remedy if the other drives can rebuild the data
}

// situationRow has the words for one drive and for several.
type situationRow struct{ one, several driveWords }

// situations is the table of what can be the matter with a drive. A newer node may report a kind that it lacks.
func situations() map[topology.SituationKind]situationRow {
	const (
		mountAnother = ", or mount an empty disk in its place"
		mountOthers  = ", or mount empty disks in their place"
		moreMemory   = "Give the server more memory or a higher limit of open files"
		rebuilds     = "cairn rebuilds them. If that fails, see docs/failures/recovery.md"
		asksAgain    = "cairn asks again from time to time"
	)
	return map[topology.SituationKind]situationRow{
		topology.SituationFailed: {
			driveWords{"has failed", "failed %[2]s", "Check its cable", mountAnother},
			driveWords{"have failed", "failed %[2]s", "Check their cables", mountOthers},
		},
		topology.SituationMissing: {
			driveWords{"is missing", "has been missing %[1]s", "Mount or reconnect its disk", ", or create an empty directory in its place"},
			driveWords{"are missing", "have been missing %[1]s", "Mount or reconnect their disks",
				", or create empty directories in their place"},
		},
		topology.SituationUnmounted: {
			driveWords{"is empty", "has been empty %[1]s", "Mount its disk", ", or an empty one in its place"},
			driveWords{"are empty", "have been empty %[1]s", "Mount their disks", ", or empty ones in their place"},
		},
		topology.SituationReadOnly: {
			driveWords{"is read-only", "has been read-only %[1]s", "Unmount its disk, check it (fsck) and mount it for writing", mountAnother},
			driveWords{"are read-only", "have been read-only %[1]s",
				"Unmount their disks, check them (fsck) and mount them for writing", mountOthers},
		},
		topology.SituationDenied: {
			driveWords{"denies cairn access", "has denied cairn access %[1]s", "Check the owner and mode of its directory and files", ""},
			driveWords{"deny cairn access", "have denied cairn access %[1]s", "Check the owner and mode of their directory and files", ""},
		},
		topology.SituationNoSpace: {
			driveWords{"is out of space", "ran out of space %[2]s", "Delete other files on its file system, or raise its quota", ""},
			driveWords{"are out of space", "ran out of space %[2]s", "Delete other files on their file system, or raise their quota", ""},
		},
		topology.SituationShortage: {
			driveWords{"cannot be opened", "", moreMemory, ""},
			driveWords{"cannot be opened", "", moreMemory, ""},
		},
		topology.SituationHung: {
			driveWords{"does not respond", "has not responded %[1]s", "Check its cable",
				", or disconnect it and mount an empty disk in its place"},
			driveWords{"do not respond", "have not responded %[1]s", "Check their cables",
				", or disconnect them and mount empty disks in their place"},
		},
		topology.SituationDamaged: {
			driveWords{"has a damaged index or metadata", "", rebuilds, ""},
			driveWords{"have a damaged index or metadata", "", rebuilds, ""},
		},
		topology.SituationRefused: {
			driveWords{"was refused by the store", "", asksAgain, ""},
			driveWords{"were refused by the store", "", asksAgain, ""},
		},
		topology.SituationOtherCopy: {
			driveWords{"holds an old image or a copy", "", "If it does not catch up, bring back its latest state", ""},
			driveWords{"hold an old image or a copy", "", "If they do not catch up, bring back their latest state", ""},
		},
		topology.SituationOtherFiles: {
			driveWords{"holds other files instead of its data", "", "Mount the right disk", ""},
			driveWords{"hold other files instead of their data", "", "Mount the right disks", ""},
		},
		topology.SituationOtherStore: {
			driveWords{"holds the data of another store", "", "Mount the right disk", ""},
			driveWords{"hold the data of another store", "", "Mount the right disks", ""},
		},
		topology.SituationUnconfigured: {
			driveWords{"is missing from the configuration of its node", "",
				"Configure it again and restart the node, or retire it (docs/start/drives.md)", ""},
			driveWords{"are missing from the configuration of their node", "",
				"Configure them again and restart the node, or retire them (docs/start/drives.md)", ""},
		},
		topology.SituationOpening: {
			driveWords{"is being opened", "", "Wait a minute", ""},
			driveWords{"are being opened", "", "Wait a minute", ""},
		},
	}
}

// DriveWords implements controller.Describer, so that the log and the refusals of a start use the words of the status.
type DriveWords struct{}

// Describe returns the words that follow the name of a drive: "has failed (input/output error). Check its cable".
func (DriveWords) Describe(is topology.Situation) string {
	words := situations()[is.Kind].one
	return withReason(words.state, is) + ". " + words.remedy
}

func withReason(state string, is topology.Situation) string {
	if is.Reason == "" {
		return state
	}
	return fmt.Sprintf("%s (%s)", state, is.Reason)
}

// DriveTrouble returns status.Drive.Trouble for a drive that works, or "" if nothing is wrong with it.
func DriveTrouble(d *status.Drive) string {
	if len(d.Slowness) > 0 {
		var takes []string
		for _, s := range d.Slowness {
			takes = append(takes, slownessText(s))
		}
		return "slow: " + strings.Join(takes, ", ")
	}
	if disk := d.FailingDisk(); disk != "" {
		return fmt.Sprintf("disk %s reports that it is failing (SMART): replace it", disk)
	}
	return ""
}

func slownessText(s topology.Slowness) string {
	operation := "a small read"
	switch {
	case s.Large && s.Write:
		operation = "writing 512 KiB"
	case s.Large:
		operation = "reading 512 KiB"
	case s.Write:
		operation = "a small write"
	}
	return fmt.Sprintf("%s takes %.1f ms (others %.1f)", operation, s.Seconds*1000, s.UsualSeconds*1000)
}
