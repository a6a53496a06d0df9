//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// maxWarmUp limits the warm-up of a row, which otherwise takes a fifth of a run.
const maxWarmUp = 500 * time.Millisecond

// benchmark compares cairn, in slot 0, with its peer, in slot 1. Both run during all rows of a group, so that they can take
// turns without a restart.
type benchmark struct {
	method
	peerName     string
	spaceBytes   float64 // that the stores may write before they are replaced
	open         func(slot int, s setup) (*store, error)
	table, saved io.Writer

	stores    [2]*store
	openErrs  [2]error // a store that has not started gets no second try in its group
	failedRow bool
}

func (b *benchmark) run(ctx context.Context, plan []group) error {
	if _, err := io.WriteString(b.table, detailsHead()); err != nil {
		return err
	}
	for _, g := range plan {
		began := time.Now()
		if err := errors.Join(b.runGroup(ctx, g), b.closeStores()); err != nil {
			return err
		}
		log.Printf("%s, TLS %t: %d rows took %.0f s", g.layout.name, g.tls, len(g.rows), time.Since(began).Seconds())
	}
	if b.failedRow {
		return errors.New("some rows have failed")
	}
	return nil
}

func (b *benchmark) runGroup(ctx context.Context, g group) error {
	b.openErrs = [2]error{}
	for _, r := range g.rows {
		if r.onlyCairn && b.peerName == againstMinIO {
			continue
		}
		if err := b.closeSpentStores(); err != nil {
			return err
		}
		b.openStores(g.setup, r)
		measured := b.compare(g.layout, r)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		b.failedRow = b.failedRow || measured.failure() != ""
		if _, err := io.WriteString(b.table, detailsLine(measured)); err != nil {
			return err
		}
		if err := json.NewEncoder(b.saved).Encode(measured); err != nil {
			return err
		}
	}
	return nil
}

// openStores starts the stores that a row needs and that do not run yet.
func (b *benchmark) openStores(s setup, r row) {
	var opening sync.WaitGroup
	for slot := range b.stores {
		needed := slot == 0 || r.standard == nil
		if needed && b.stores[slot] == nil && b.openErrs[slot] == nil {
			opening.Go(func() { b.stores[slot], b.openErrs[slot] = b.open(slot, s) })
		}
	}
	opening.Wait()
}

// closeSpentStores closes a store that has lost a node, and both if they have used up their space.
func (b *benchmark) closeSpentStores() error {
	written := 0.0
	for slot, s := range b.stores {
		if s == nil {
			continue
		}
		n, err := s.sum("io", "write_bytes")
		written += n
		if err != nil || s.exitError() != nil {
			if err := b.closeStore(slot); err != nil {
				return err
			}
		}
	}
	if written > b.spaceBytes {
		return b.closeStores()
	}
	return nil
}

func (b *benchmark) closeStores() error {
	var errs [2]error
	var closing sync.WaitGroup
	for slot := range b.stores {
		closing.Go(func() { errs[slot] = b.closeStore(slot) })
	}
	closing.Wait()
	return errors.Join(errs[:]...)
}

func (b *benchmark) closeStore(slot int) error {
	s := b.stores[slot]
	if s == nil {
		return nil
	}
	b.stores[slot] = nil
	return s.close()
}

func (b *benchmark) newSide(slot int, w workload, clients int) *side {
	return &side{store: b.stores[slot], idle: b.stores[1-slot], err: b.openErrs[slot], workload: w, clients: clients}
}

// compare measures a row on both sides in turn.
func (b *benchmark) compare(l layout, r row) result {
	own, peer, against := b.newSide(0, r.workload, r.clients), b.newSide(1, r.workload, r.clients), b.peerName
	if r.standard != nil {
		peer, against = b.newSide(0, r.standard, r.clients), againstStandard
		own.prepare() // the fixtures of one store are not for concurrent use
		peer.prepare()
	} else {
		var preparing sync.WaitGroup
		preparing.Go(own.prepare)
		preparing.Go(peer.prepare)
		preparing.Wait()
	}

	order, names := []*side{own, peer}, map[*side]string{own: "cairn", peer: against}
	for run := range b.runs {
		for _, s := range order {
			profile := ""
			if run == 0 {
				s.warmUp(min(b.length/5, maxWarmUp))
				profile = b.profileFile(l.name, r.name, names[s])
			}
			s.run(b.length, profile)
		}
		slices.Reverse(order) // no side always inherits the disk from the other
	}
	return result{Layout: l.name, Row: r.name, Against: against, Seconds: b.length.Seconds(), Own: b.outcome(own), Peer: b.outcome(peer)}
}

func (b *benchmark) profileFile(words ...string) string {
	if b.profiles == "" {
		return ""
	}
	name := strings.NewReplacer(",", "", " ", "-").Replace(strings.Join(words, " "))
	return filepath.Join(b.profiles, name+".perf")
}

// outcome returns the samples of a side, or its error. A store that no longer works is closed, so the next row gets a new one.
func (b *benchmark) outcome(s *side) outcome {
	if s.err == nil {
		return outcome{Samples: s.samples}
	}
	if s.store == nil || b.stores[s.store.slot] == nil {
		return outcome{Error: s.err.Error()}
	}
	log.Printf("after the error, the server's log ends with %q", s.store.logEnd())
	c := newClient(s.store, 0)
	defer c.disconnect()
	s.store.probe(c)
	if c.err != nil || len(s.store.endpoints) == 0 {
		if err := b.closeStore(s.store.slot); err != nil {
			return outcome{Error: fmt.Sprintf("%v; then its store could not be removed: %v", s.err, err)}
		}
	}
	return outcome{Error: s.err.Error()}
}
