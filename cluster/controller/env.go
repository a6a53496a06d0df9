package controller

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"cairn/storage/topology"
)

// env is what all parts of a controller share. It refers to none of them.
type env struct {
	cfg       Config
	log       *slog.Logger
	startedAt time.Time      // of this process
	loops     sync.WaitGroup // all loops, and the goroutines that they start
	poked     chan struct{}  // wakes topologyLoop

	dataDirMount string      // the mount point of a single-node store's data directory at the start; "" for a stand-in
	dataDirIsNew atomic.Bool // see RelockDataDir
	stopping     atomic.Bool // closed, for callers that must not take mu

	// mu guards what follows, and the marked fields of the parts and of slots. It is one lock, because closed must not
	// change while a drive is taken into use or a lease is extended.
	mu         sync.Mutex
	closed     bool
	lastLogged map[string]string // the last logged message, by subject
}

// poke wakes a loop that waits on ch.
func poke(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// logOnce logs a line about a subject unless it was the last one logged about it; an empty line forgets the subject.
func (e *env) logOnce(subject string, level slog.Level, line string) {
	e.mu.Lock()
	same := e.lastLogged[subject] == line
	if line == "" {
		delete(e.lastLogged, subject)
	} else {
		e.lastLogged[subject] = line
	}
	e.mu.Unlock()
	if !same && line != "" {
		e.log.Log(context.Background(), level, line, "subject", subject)
	}
}

func (e *env) logErrorOnce(subject, line string) { e.logOnce(subject, slog.LevelError, line) }

// newID returns 16 random bytes that are not all zero.
func (e *env) newID() (id [16]byte, err error) {
	for id == ([16]byte{}) {
		if err := e.cfg.random(id[:]); err != nil {
			return id, err
		}
	}
	return id, nil
}

func (e *env) newReplicaID(g topology.GroupID) (topology.ReplicaID, error) {
	var b [8]byte
	if err := e.cfg.random(b[:]); err != nil {
		return "", err
	}
	return topology.MakeReplicaID(g, bigEndian64(b[:])), nil
}

// waitBounded waits for done, but not for ever on a hung drive.
func (e *env) waitBounded(done <-chan struct{}, what string) {
	timer := time.NewTimer(e.cfg.HangAfter)
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.C:
		e.log.Error("a drive hangs: not waiting for it any longer", "what", what)
	}
}
