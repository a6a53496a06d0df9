package bubble

import (
	"sync/atomic"
	"time"
)

// Clock is the clock of a machine. A test can set it while goroutines read it. The zero value shows the correct time.
type Clock struct {
	ahead atomic.Int64 // nanoseconds
}

// Set makes the clock differ from the true time by ahead.
func (c *Clock) Set(ahead time.Duration) { c.ahead.Store(int64(ahead)) }

// Ahead returns the difference to the true time.
func (c *Clock) Ahead() time.Duration { return time.Duration(c.ahead.Load()) }

// Now returns the time that the clock shows.
func (c *Clock) Now() time.Time { return time.Now().Add(c.Ahead()) }
