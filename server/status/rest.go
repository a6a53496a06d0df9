package status

import "time"

// DriveRest says whether cairn leaves a hard disk alone, so that the operating system can stop it.
type DriveRest struct {
	Resting  bool             `json:"resting"`
	Checked  time.Time        `json:"checked"`            // a later failure is unknown until the drive wakes
	Obstacle string           `json:"obstacle,omitempty"` // why it cannot rest, or only while the store is idle
	Wakes    map[string]int64 `json:"wakes,omitempty"`    // by cause, since the drive was opened
}
