package status

import (
	"fmt"
	"io"
	"slices"
	"time"

	"cairn/storage/base/terminal"
)

// DriveRest says whether cairn leaves a hard disk alone, so that the operating system can stop it.
type DriveRest struct {
	Resting  bool             `json:"resting"`
	Checked  time.Time        `json:"checked"`            // a later failure is unknown until the drive wakes
	Obstacle string           `json:"obstacle,omitempty"` // why it cannot rest, or only while the store is idle
	Wakes    map[string]int64 `json:"wakes,omitempty"`    // by cause, since the drive was opened
}

// restSummary returns the line about resting drives, or "" if there are none.
func (s *Status) restSummary() string {
	var checked []time.Time
	for i := range s.Drives {
		if r := s.Drives[i].Rest; r != nil && r.Resting {
			checked = append(checked, r.Checked)
		}
	}
	if len(checked) == 0 {
		return ""
	}
	return fmt.Sprintf("%s, last checked %s", count(len(checked), "drive"), moment(slices.MinFunc(checked, time.Time.Compare)))
}

// printRest writes a line for each hard disk.
func (s *Status) printRest(w io.Writer) {
	disks := slices.DeleteFunc(slices.Clone(s.Drives), func(d Drive) bool { return d.Rest == nil })
	if len(disks) == 0 {
		return
	}
	table(w, "RESTING", func(w io.Writer) {
		for _, d := range disks {
			state := "awake"
			if d.Rest.Resting {
				state = "resting, checked " + moment(d.Rest.Checked)
			}
			terminal.Fprintf(w, "  %s\t%s\t%s\t%s\n", short(d.ID), d.Path, state, d.Rest.Obstacle)
		}
	})
}
