package status

import "time"

// Move is a movement of data: its reason, its size and the time left.
type Move struct {
	Kind     string  `json:"kind"`                       // see the constants
	Who      string  `json:"who,omitempty"`              // of MoveRemove: "drive b1:/mnt/disk1"
	Left     int64   `json:"bytes_left"`                 // approximate number of bytes to be written
	Done     int64   `json:"bytes_done"`                 // since the node that watches it noticed it
	Objects  int64   `json:"objects_left"`               // approximate; a large object counts once for each of its parts, or of 64 MiB
	Rate     float64 `json:"bytes_per_second,omitempty"` // recent; 0: nothing is being moved now, or it is not known yet
	Seconds  float64 `json:"seconds,omitempty"`          // estimated time left; absent if unknown
	WaitsFor string  `json:"waits_for,omitempty"`        // why nothing is being moved now, for operators
}

// Kinds of moves, the most urgent first.
const (
	MoveRepair   = "repair" // rebuilds shards that are missing on drives that were down or are new
	MoveRemove   = "leave"  // removes a drive or node
	MoveReencode = "lift"   // rewrites data that was stored with other drives, as its class requires now
	MoveEven     = "even"   // balances drives
)

// Risk is the data that lacks shards or copies now, and so survives fewer failures than it should. Numbers of objects
// are estimated.
type Risk struct {
	Objects int64 `json:"objects"` // a large one counts once for each of its parts, or of 64 MiB
	Bytes   int64 `json:"bytes"`   // as users count them

	BareObjects int64 `json:"bare_objects"` // of these: those that the loss of another drive may destroy
	BareBytes   int64 `json:"bare_bytes"`
}

// CapacityForecast describes until when there is free space.
type CapacityForecast struct {
	Until  time.Time `json:"until"`            // approximate, at the rate of the last day or week, whichever was faster
	Zone   string    `json:"zone"`             // the zone that will be full first
	Medium string    `json:"medium,omitempty"` // if set, the figures are those of the zone's drives of this medium
	Free   int64     `json:"free"`             // bytes that clients may still write on its drives
	PerDay int64     `json:"bytes_per_day"`
}

// CapacityWarningPeriod is how long before the end of the free space there is a warning.
const CapacityWarningPeriod = 14 * 24 * time.Hour
