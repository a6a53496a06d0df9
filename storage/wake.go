package storage

import "time"

// WakeTimeout is how long a disk may take to spin up. Clients usually wait for 60 seconds.
const WakeTimeout = 45 * time.Second

// WakeCause is the reason why a drive was woken. Its values are labels of a metric.
type WakeCause string

// The causes of wakes.
const (
	WakeClient     WakeCause = "client"     // a client reads or writes shards
	WakeBackground WakeCause = "background" // background work does
	WakeWindow     WakeCause = "window"     // the daily window begins
	WakeMetadata   WakeCause = "metadata"   // metadata changes
	WakeKeys       WakeCause = "keys"       // the copies of keys are read or written
	WakeTopology   WakeCause = "topology"   // placement groups have changed, or lack a drive
	WakeOperator   WakeCause = "operator"   // a command needs the drive
	WakeOther      WakeCause = "other"      // a file was accessed without a call of Wake
)
