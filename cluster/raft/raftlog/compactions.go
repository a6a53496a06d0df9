package raftlog

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// Compactions limits the compactions that all engines of a process run at the same time. Unlike Pebble's own scheduler,
// it has no ticker, which would cost an idle process with a dozen engines a whole percent of a core.
type Compactions struct {
	pacer pacer

	mu struct {
		sync.Mutex
		max     int
		running int
		dbs     []*dbCompactions

		canceledAt time.Time // see lackSpace
	}
}

// NewCompactions returns a scheduler that runs at most max (at least 1) compactions at the same time.
func NewCompactions(max int) *Compactions {
	c := &Compactions{}
	c.mu.max = max
	if max < 1 {
		c.mu.max = 1
	}
	return c
}

func (c *Compactions) forDB() *dbCompactions { return &dbCompactions{c: c} }

// dbCompactions is the pebble.CompactionScheduler of one engine. c.mu protects all fields.
//
// Lock order: a DB's mutex comes before c.mu. So calls into a DB are made without c.mu, and in their own goroutine,
// because a DB on a failed drive may never return.
type dbCompactions struct {
	c        *Compactions
	db       pebble.DBForCompaction
	started  bool // the DB is open: see flushWAL
	running  int
	waiting  bool // a request was rejected since it last had nothing to do
	granting bool // a goroutine is asking the DB
	paused   bool // see awaitSpace
	gone     bool
	calls    sync.WaitGroup
}

var _ pebble.CompactionScheduler = (*dbCompactions)(nil)

func (s *dbCompactions) Register(_ int, db pebble.DBForCompaction) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.db = db
	if !s.gone {
		s.c.mu.dbs = append(s.c.mu.dbs, s)
	}
}

// start allows compactions once the DB is open.
func (s *dbCompactions) start() {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.started = true
	s.c.grantLocked()
}

// Unregister waits until no call into the DB is in progress.
func (s *dbCompactions) Unregister() {
	s.abandon()
	s.calls.Wait()
}

// abandon removes the DB and gives its slots to others. It waits for nothing.
func (s *dbCompactions) abandon() {
	s.c.mu.Lock()
	if !s.gone {
		s.gone = true
		s.c.mu.running -= s.running
		s.running = 0
		for i, d := range s.c.mu.dbs {
			if d == s {
				s.c.mu.dbs = append(s.c.mu.dbs[:i:i], s.c.mu.dbs[i+1:]...)
				break
			}
		}
	}
	s.c.grantLocked()
	s.c.mu.Unlock()
}

func (s *dbCompactions) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if s.takeLocked() {
		return true, s
	}
	s.waiting = true
	return false, nil
}

func (s *dbCompactions) takeLocked() bool {
	if s.gone || !s.started || s.paused || s.c.mu.running >= s.c.mu.max || s.running >= s.db.GetAllowedWithoutPermission() {
		return false
	}
	s.running++
	s.c.mu.running++
	return true
}

func (s *dbCompactions) UpdateGetAllowedWithoutPermission() {
	s.c.mu.Lock()
	s.c.grantLocked()
	s.c.mu.Unlock()
}

// Started, MeasureCPU, CumulativeStats and Done implement the grant's handle.
func (s *dbCompactions) Started()                                          {}
func (s *dbCompactions) MeasureCPU(pebble.CompactionGoroutineKind)         {}
func (s *dbCompactions) CumulativeStats(pebble.CompactionGrantHandleStats) {}

func (s *dbCompactions) Done() {
	s.c.mu.Lock()
	s.giveLocked()
	s.c.grantLocked()
	s.c.mu.Unlock()
}

func (s *dbCompactions) giveLocked() {
	if !s.gone {
		s.running--
		s.c.mu.running--
	}
}

// grantLocked offers free slots to the waiting DBs in turn.
func (c *Compactions) grantLocked() {
	for range c.mu.dbs {
		if c.mu.running >= c.mu.max {
			return
		}
		s := c.mu.dbs[0]
		c.mu.dbs = append(c.mu.dbs[1:], s)
		if s.waiting && !s.granting && s.takeLocked() {
			// Cleared before the DB is asked, so that a rejection from now on does not get lost.
			s.granting, s.waiting = true, false
			s.calls.Add(1)
			go s.grant()
		}
	}
}

// grant offers the slot taken for s to its DB, and releases the slot if there is nothing to do.
func (s *dbCompactions) grant() {
	defer s.calls.Done()
	accepted := false
	waiting, _ := s.db.GetWaitingCompaction()
	if waiting {
		accepted = s.db.Schedule(s)
	}
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.granting = false
	if accepted {
		s.waiting = true // it may have more
	} else {
		s.giveLocked()
	}
	s.c.grantLocked()
}
