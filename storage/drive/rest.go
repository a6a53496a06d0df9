package drive

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
)

const (
	// RestAfter is how long a drive must be unused before it rests. That can be short, because the timer of the operating
	// system decides when the disk stops. Until then, a wake costs one small write and one read.
	RestAfter = 20 * time.Second
	// flushQuiet replaces RestAfter if the flush of the index was the only use since then.
	flushQuiet = 3 * time.Second
)

// restGate knows whether a hard disk is in use, rests or wakes. It sees every call through Drive.FS, so a caller that
// knows nothing about resting still wakes the drive, and is counted. It never holds a call back: the disk does that.
//
// Periodic work must ask Resting, and then wait or use what it remembers. Work with a deadline must call Wake first.
type restGate struct {
	d      *Drive
	opened time.Time

	calls   atomic.Int32                  // in progress
	lastUse atomic.Int64                  // end of the latest call, in ns since opened
	resting atomic.Bool                   // until a wake has succeeded; changed with mu held
	usage   atomic.Pointer[vfs.DiskUsage] // as last read

	mu      sync.Mutex
	waking  chan struct{} // closed when the wake in progress ends; nil: there is none
	flushed time.Time     // when TryRest last asked for a flush
	checked time.Time     // by Config.Now
	woken   time.Time
	wakes   map[storage.WakeCause]int64
}

// BeginCall implements vfsx.Observer.
func (g *restGate) BeginCall() {
	if g.calls.Add(1); g.resting.Load() {
		g.begin(storage.WakeOther)
	}
}

// EndCall implements vfsx.Observer.
func (g *restGate) EndCall() {
	g.lastUse.Store(int64(time.Since(g.opened)))
	g.calls.Add(-1)
}

// sinceUse returns the time since a call has last ended.
func (g *restGate) sinceUse() time.Duration {
	return time.Since(g.opened) - time.Duration(g.lastUse.Load())
}

// begin starts a wake, unless one is in progress. It returns nil if none is needed. A disk that does not rest may have
// stopped too, if it was unused for long. The daily window tests every disk.
func (g *restGate) begin(cause storage.WakeCause) <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	resting := g.resting.Load()
	if g.waking != nil || !g.d.cfg.Rotating || g.d.Failed() != nil || !resting && cause != storage.WakeWindow && g.sinceUse() < RestAfter {
		return g.waking
	}
	if resting {
		g.wakes[cause]++
	}
	g.waking = make(chan struct{})
	go g.wake(cause, resting)
	return g.waking
}

func (g *restGate) wake(cause storage.WakeCause, rested bool) {
	d := g.d
	if rested && d.cfg.OnWake != nil {
		d.cfg.OnWake(cause)
	}
	limit := time.AfterFunc(storage.WakeTimeout, func() {
		d.Fail(errs.Newf(errs.Timeout, "drive.wake", d.dir, "the disk did not wake within %s", storage.WakeTimeout))
	})
	if err := d.testDisk(cause == storage.WakeWindow); err != nil {
		d.Fail(err)
	}
	limit.Stop()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.resting.Store(false)
	close(g.waking)
	g.waking, g.woken, g.checked = nil, time.Now(), d.cfg.Now()
	d.keeper.poked()
}

// testDisk checks the identity, and writes and reads past all caches. It returns only errors of the disk.
func (d *Drive) testDisk(large bool) error {
	for !d.probes.busy.CompareAndSwap(false, true) {
		if err := d.Failed(); err != nil {
			return err
		}
		time.Sleep(10 * time.Millisecond)
	}
	defer d.probes.busy.Store(false)
	if d.enter() != nil {
		return nil
	}
	defer d.gate.Leave()
	err := d.Check()
	if err == nil {
		_, _, err = d.probe(large)
	}
	if vfsx.IsNoSpace(err) {
		_, err = d.probeRead()
	}
	if vfsx.IsShortage(err) {
		return nil
	}
	return err
}

// Wake implements storage.ShardStore.
func (d *Drive) Wake(ctx context.Context, cause storage.WakeCause) error {
	if done := d.rest.begin(cause); done != nil && !d.waitFor(ctx, done) && d.Failed() == nil {
		return d.ctxError(ctx)
	}
	return d.Failed()
}

// awaitWake precedes a read. Caches must not answer for a disk that has died during its rest.
func (d *Drive) awaitWake(ctx context.Context) error {
	if !d.Resting() {
		return nil
	}
	return d.Wake(ctx, storage.WakeBackground) // the data path of clients has begun the wake already
}

// BeginWake is Wake without waiting.
func (d *Drive) BeginWake(cause storage.WakeCause) { d.rest.begin(cause) }

// Resting reports whether the drive rests, or has not finished waking from its rest.
func (d *Drive) Resting() bool { return d.rest.resting.Load() }

// TryRest lets a hard disk rest if it has been unused for RestAfter. The owner calls it regularly, after Check.
// It flushes the index first, so that a power cut during the rest needs no recovery.
func (d *Drive) TryRest() {
	g := &d.rest
	g.mu.Lock()
	defer g.mu.Unlock()
	unused, need := g.sinceUse(), RestAfter
	if sinceFlush := time.Since(g.flushed); sinceFlush-unused < flushQuiet {
		unused, need = min(unused, sinceFlush), flushQuiet
	}
	if !d.cfg.Rotating || g.resting.Load() || g.waking != nil || g.calls.Load() > 0 || unused < need {
		return
	}
	if d.keeper.unflushed.Load() > 0 {
		g.flushed = time.Now()
		d.keeper.set(&d.keeper.due.flush, 0)
		return
	}
	g.resting.Store(true)
	if g.calls.Load() > 0 { // it may have missed the change
		g.resting.Store(false)
	}
	g.checked = d.cfg.Now()
}

// RestStats describes the rests of a drive since it was opened.
type RestStats struct {
	Resting bool
	Checked time.Time // when it last woke or began to rest; zero: never
	Wakes   map[storage.WakeCause]int64
}

// RestStats does no I/O.
func (d *Drive) RestStats() RestStats {
	d.rest.mu.Lock()
	defer d.rest.mu.Unlock()
	return RestStats{d.Resting(), d.rest.checked, maps.Clone(d.rest.wakes)}
}

// WokeWithin reports whether the drive was opened or woken within this time.
func (d *Drive) WokeWithin(span time.Duration) bool {
	d.rest.mu.Lock()
	defer d.rest.mu.Unlock()
	return time.Since(d.rest.woken) < span
}

// DiskUsage queries the file system, which does not count as a use. A resting drive returns the last result, unless
// space was scarce: a full store rejects uploads before they wake it, so it would not notice that a snapshot is gone.
func (d *Drive) DiskUsage() (vfs.DiskUsage, error) {
	if last := d.rest.usage.Load(); last != nil && d.Resting() && !d.isScarce(*last) {
		return *last, nil
	}
	u, err := d.ballast.adjust(d.cfg.FS.GetDiskUsage(d.dir))
	if err == nil && d.cfg.Rotating {
		d.rest.usage.Store(new(u))
	}
	return u, err
}
