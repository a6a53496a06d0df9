package raftlog

import (
	"sync"
	"time"
)

const (
	tablePause     = time.Millisecond // after each tableBufferBytes, which take about a quarter of that to produce
	pauseBudgetMax = 3 * time.Second  // enough for five replicas to compact their level 0
)

// pacer spreads the flushes and compactions of a process over time. Go has no priorities, and looks for new requests
// only every 10 ms while all cores are busy. The replicas of a process fill at the same rate, so without pauses their
// tables occupy a small machine for a quarter of a second at a time.
//
// There are pauses only while tables are written less than half of the time, so they do not limit the throughput. All
// engines count together, because one that waits for its turn to compact is not idle. The zero value is ready to use.
type pacer struct {
	mu     sync.Mutex
	tables map[*Engine]int // being written
	budget time.Duration   // time without tables minus time with tables, from 0 to pauseBudgetMax
	at     time.Time       // when spare was updated; zero before the first table, so that a start is not delayed

	waiters int           // callers that wait for a flush; there are no pauses meanwhile
	wake    chan struct{} // closed to end the running pauses; nil until one needs it
}

// add notes that an engine begins (1) or ends (-1) a table. The tables of a failed engine never end, and do not count.
func (p *pacer) add(e *Engine, n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.update()
	if p.tables == nil {
		p.tables = map[*Engine]int{}
	}
	if p.tables[e] += n; p.tables[e] <= 0 || e.Err() != nil {
		delete(p.tables, e)
	}
}

func (p *pacer) update() {
	now := time.Now()
	switch {
	case p.at.IsZero():
	case len(p.tables) == 0:
		p.budget = min(p.budget+now.Sub(p.at), pauseBudgetMax)
	default:
		p.budget = max(p.budget-now.Sub(p.at), 0)
	}
	p.at = now
}

// pause lets other goroutines use the core, if there is time to spare.
func (p *pacer) pause() {
	p.mu.Lock()
	p.update()
	if p.budget == 0 || p.waiters > 0 {
		p.mu.Unlock()
		return
	}
	if p.wake == nil {
		p.wake = make(chan struct{})
	}
	wake := p.wake
	p.mu.Unlock()
	select {
	case <-time.After(tablePause):
	case <-wake:
	}
}

// suspend ends the running pauses, and prevents new ones until resume is called.
func (p *pacer) suspend() (resume func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiters++
	if p.wake != nil {
		close(p.wake)
		p.wake = nil
	}
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.waiters--
	}
}

// beginWriteStall suspends the pauses while Pebble blocks all writes until a flush or compaction ends. An engine has at
// most one stall at a time, and that of a failed engine never ends.
func (e *Engine) beginWriteStall() {
	resume := e.pacer.suspend()
	e.resumePacer.Store(&resume)
	if e.Err() != nil {
		e.endWriteStall()
	}
}

func (e *Engine) endWriteStall() {
	if resume := e.resumePacer.Swap(nil); resume != nil {
		(*resume)()
	}
}
