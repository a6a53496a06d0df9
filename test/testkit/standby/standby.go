// Package standby simulates a hard disk that its standby timer stops.
package standby

import (
	"sync"
	"time"

	"cairn/test/testkit/memfs"
)

// Disk is the motor of a disk. It is safe for concurrent use.
type Disk struct {
	timer time.Duration

	mu      sync.Mutex
	spinUp  time.Duration
	lastUse time.Time // in the future during a spin-up
	counts  Counts
}

// Counts is what has happened to a Disk.
type Counts struct {
	Calls   int // including those that a cache answers
	SpinUps int
	Asleep  time.Duration
	Latest  string // path of the latest call
}

// New returns a spinning disk that stops when it was unused for the time of the timer.
func New(timer, spinUp time.Duration) *Disk {
	return &Disk{timer: timer, spinUp: spinUp, lastUse: time.Now()}
}

// SetSpinUp changes how long later spin-ups take.
func (d *Disk) SetSpinUp(to time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.spinUp = to
}

// Access waits until the disk can serve an operation. Call it in the hook of a memfs.Mem.
func (d *Disk) Access(op memfs.Op, path string) { time.Sleep(d.delay(op, path)) }

func (d *Disk) delay(op memfs.Op, path string) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.counts.Calls, d.counts.Latest = d.counts.Calls+1, path
	if op == memfs.OpStat {
		return 0
	}
	if unused := time.Since(d.lastUse); unused > d.timer {
		d.counts.SpinUps, d.counts.Asleep = d.counts.SpinUps+1, d.counts.Asleep+unused-d.timer
		d.lastUse = time.Now().Add(d.spinUp)
	} else if unused > 0 {
		d.lastUse = time.Now()
	}
	return time.Until(d.lastUse)
}

// Stopped reports whether the next access needs a spin-up.
func (d *Disk) Stopped() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Since(d.lastUse) > d.timer
}

// Take returns the counts since its last call.
func (d *Disk) Take() Counts {
	d.mu.Lock()
	defer d.mu.Unlock()
	c, sleeping := d.counts, max(0, time.Since(d.lastUse)-d.timer)
	c.Asleep += sleeping
	d.counts = Counts{Asleep: -sleeping}
	return c
}
