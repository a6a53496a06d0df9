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

// slots is the largest number of stores: cairn, MinIO and another cairn.
const slots = 3

// benchmark compares cairn, in slot 0, with its peers, in the following slots. All run during all rows of a group, so that
// they can take turns without a restart.
type benchmark struct {
	method
	peers        []string // their names
	encrypted    []string // the layouts in which MinIO is also measured with encryption
	avx512       bool     // the stores can use it
	spaceBytes   float64  // that the stores may write before they are replaced
	open         func(slot int, s setup) (*store, error)
	table, saved io.Writer

	stores    [slots]*store
	openErrs  [slots]error // a store that has not started gets no second try in its group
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
	b.openErrs = [slots]error{}
	for _, r := range g.rows {
		sides := b.sidesOf(g.layout, r)
		if len(sides) == 1 {
			continue
		}
		if err := b.closeSpentStores(); err != nil {
			return err
		}
		b.openStores(g.setup, sides)
		results := b.compare(g.layout, r, sides)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		for _, measured := range results {
			if err := b.publish(measured); err != nil {
				return err
			}
		}
	}
	return nil
}

func (b *benchmark) publish(measured result) error {
	b.failedRow = b.failedRow || measured.failure() != ""
	if _, err := io.WriteString(b.table, detailsLine(measured)); err != nil {
		return err
	}
	return json.NewEncoder(b.saved).Encode(measured)
}

// sidesOf returns cairn's side of a row, followed by those that it is compared with. They have no stores yet.
func (b *benchmark) sidesOf(l layout, r row) []*side {
	clients := r.clients
	if r.forEachNode {
		clients *= l.nodes
	}
	var sides []*side
	add := func(name string, slot int, w workload) {
		sides = append(sides, &side{name: name, slot: slot, workload: w, clients: clients})
	}
	add("cairn", 0, r.workload)
	if r.standard != nil {
		add(againstStandard, 0, r.standard)
		return sides
	}
	for i, peer := range b.peers {
		if r.onlyCairn && peer == againstMinIO {
			continue
		}
		add(peer, i+1, r.workload)
		if peer == againstMinIO && r.encrypted != nil && slices.Contains(b.encrypted, l.name) {
			add(againstEncrypted, i+1, r.encrypted)
		}
	}
	return sides
}

// openStores gives each side its store, and starts those that do not run yet.
func (b *benchmark) openStores(s setup, sides []*side) {
	var opening sync.WaitGroup
	for slot := range slots {
		needed := slices.ContainsFunc(sides, func(s *side) bool { return s.slot == slot })
		if needed && b.stores[slot] == nil && b.openErrs[slot] == nil {
			opening.Go(func() { b.stores[slot], b.openErrs[slot] = b.open(slot, s) })
		}
	}
	opening.Wait()
	for _, s := range sides {
		s.store, s.err = b.stores[s.slot], b.openErrs[s.slot]
		s.idle = slices.DeleteFunc(slices.Clone(b.stores[:]), func(other *store) bool { return other == nil || other == s.store })
	}
}

// closeSpentStores closes a store that has lost a node, and all if they have used up their space.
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
	var errs [slots]error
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

// prepare prepares the stores at the same time, but the sides of one store in turn, because they share its fixtures.
func prepare(sides []*side) {
	var preparing sync.WaitGroup
	for slot := range slots {
		preparing.Go(func() {
			for _, s := range sides {
				if s.slot == slot {
					s.prepare()
				}
			}
		})
	}
	preparing.Wait()
}

// compare measures a row on all sides in turn, and returns the comparisons of the first side with each other one.
func (b *benchmark) compare(l layout, r row, sides []*side) []result {
	prepare(sides)
	order := slices.Clone(sides)
	for run := range b.runs {
		for _, s := range order {
			profile := ""
			if run == 0 {
				s.warmUp(min(b.length/5, maxWarmUp))
				profile = b.profileFile(l.name, r.name, s.name)
			}
			s.run(b.length, profile)
		}
		slices.Reverse(order) // no side always inherits the disk from the same other one
	}
	common := result{AVX512: b.avx512, Layout: l.name, Row: r.name, Bytes: r.bytes, Seconds: b.length.Seconds(), Own: b.outcome(sides[0])}
	var results []result
	for _, peer := range sides[1:] {
		common.Against, common.Peer = peer.name, b.outcome(peer)
		results = append(results, common)
	}
	return results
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
