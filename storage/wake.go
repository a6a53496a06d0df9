package storage

import (
	"context"
	"time"
)

// WakeTimeout is how long a disk may take to spin up. Clients usually wait for 60 seconds.
const WakeTimeout = 45 * time.Second

// Waker is an optional capability of a ShardStore whose disk the operating system may have stopped.
type Waker interface {
	// Wake returns when the disk spins, which is immediately if it is in use. A drive that needs more than WakeTimeout
	// fails. Every other call wakes the disk too, but within the caller's deadline, and one disk after the other.
	Wake(ctx context.Context, cause WakeCause) error
}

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
