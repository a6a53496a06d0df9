package controller

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"cairn/cluster/controller/generation"
	"cairn/cluster/upgrade"
	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// A node belongs to the latest generation on its drives, and opens only drives of that one (package generation).
// drives.json and restore.json repeat the latest generation that it has heard of, because the drives may be away. That can
// only stop the node, so it does no harm if these files are lost or old.

const (
	generationName = "generation.json" // on a drive
	// againName is a file with which an operator has chosen a node's metadata over that of a recovery. The node then serves
	// nothing until it is recovered itself.
	againName = "recover.again"
)

// generationFile is the content of generationName.
type generationFile struct {
	Format int `json:"format"`
	generation.Record
}

// generations is the generation of this node.
type generations struct {
	*env
	onChange func() // applies the state to the replicas

	record    atomic.Pointer[generation.Record]  // never nil; replaced under mu
	stamped   atomic.Bool                        // its drives store the record, even if that is the zero value
	unsaved   atomic.Bool                        // see saveGeneration
	again     atomic.Bool                        // see againName
	rejoining atomic.Bool                        // no drive may open
	earlier   atomic.Pointer[upgrade.Recoveries] // never nil
	changing  *semaphore.Weighted                // held while the record is written to the drives
}

func newGenerations(e *env) *generations {
	g := &generations{env: e, onChange: func() {}, changing: semaphore.NewWeighted(1)}
	g.record.Store(&generation.Record{})
	g.earlier.Store(&upgrade.Recoveries{})
	return g
}

// Generation returns the record of this node.
func (g *generations) Generation() generation.Record { return *g.record.Load() }

// GenerationState returns what this node may do.
func (g *generations) GenerationState() generation.State {
	if state := g.Generation().State(); state != generation.Current || !g.again.Load() {
		return state
	}
	return generation.Superseded
}

// IsMarkedForRecovery reports whether the operator has chosen the metadata of this node with againName.
func (g *generations) IsMarkedForRecovery() bool { return g.again.Load() }

// hear stops this node if id is a later generation.
func (g *generations) hear(id generation.ID) {
	if !id.After(g.Generation().Heard) {
		return
	}
	g.mu.Lock()
	g.record.Store(new(g.Generation().Hear(id)))
	g.mu.Unlock()
	g.unsaved.Store(true)
	g.onChange()
}

// storedGeneration is what a drive says about its generation.
type storedGeneration struct {
	generation.Record
	stamped bool // it has the file
}

// readGeneration returns the record of a drive. Error: DriveFailed.
func readGeneration(cfg *Config, fsys vfsx.FS, dir string, ident drive.Identity, earlier *upgrade.Recoveries) (storedGeneration, error) {
	var file generationFile
	unknown := generation.Entered(generation.Generation{ID: generation.Unknown()})
	switch found, err := readJSON(fsys, filepath.Join(dir, generationName), &file); {
	case errs.Is(err, errs.Corrupt):
		return storedGeneration{Record: unknown}, nil
	case err != nil:
		return storedGeneration{}, errs.Wrap(errs.DriveFailed, "open", dir, err)
	case found:
		return storedGeneration{file.Record, true}, nil
	}
	givenUp, err := earlier.HasGivenUp(fsys, dir, ident, cfg.isPair())
	if givenUp {
		return storedGeneration{Record: unknown}, nil
	}
	return storedGeneration{}, err
}

func writeGeneration(fsys vfsx.FS, dir string, r generation.Record) error {
	return errs.Wrap(errs.DriveFailed, "record", dir, writeJSON(fsys, filepath.Join(dir, generationName),
		generationFile{int(topology.FormatOldest), r}))
}

// foundGenerations is what the directories of a node that does not run say about generations.
type foundGenerations struct {
	drives  map[string]storedGeneration // by directory; lacks those that cannot be read
	heard   generation.ID
	earlier *upgrade.Recoveries
}

// findGenerations reads the drives of a store. It completes an interrupted entry into a generation, but only in memory.
func findGenerations(cfg *Config, store string, slots []SlotState, reg *registry) (*foundGenerations, error) {
	var marker restoreMarker
	if _, err := readJSON(cfg.FS, filepath.Join(cfg.DataDir, restoreName), &marker); err != nil {
		return nil, err
	}
	all := &foundGenerations{map[string]storedGeneration{}, marker.Generation, findEarlierRecoveries(slots, reg, &marker)}
	if reg != nil {
		all.heard = generation.Latest(all.heard, reg.Heard)
	}
	for _, f := range slots {
		if f.Err != nil || f.State != drive.Formatted || f.Identity.StoreID != store || f.Identity.Starts == 0 {
			continue
		}
		if r, err := readGeneration(cfg, cfg.FS, f.Path, f.Identity, all.earlier); err == nil { // its opening reports the error
			all.drives[f.Path], all.heard = r, generation.Latest(all.heard, r.Heard)
		}
	}
	for dir, r := range all.drives {
		for _, other := range all.drives {
			if entered, ok := r.Enter(other.Generation); ok {
				all.drives[dir] = storedGeneration{entered, true}
			}
		}
	}
	return all, nil
}

// findEarlierRecoveries collects what releases without generations have recorded. reg may be nil.
func findEarlierRecoveries(slots []SlotState, reg *registry, marker *restoreMarker) *upgrade.Recoveries {
	e := &upgrade.Recoveries{Restored: marker.Era}
	for _, f := range slots {
		e.Restored = max(e.Restored, f.Identity.Era)
	}
	if marker.Generation.Number != 0 {
		e.Restored = 0
	}
	if reg != nil {
		e.Last, e.Lost = reg.Recovery, reg.LostNodes
	}
	return e
}

// latest returns the record of a node that uses the latest generation on the given drives.
func (all *foundGenerations) latest(slots []SlotState, uses func(SlotState) bool) (node storedGeneration) {
	found := false
	for _, f := range slots {
		r, ok := all.drives[f.Path]
		switch {
		case !ok || !uses(f):
		case !found || r.ID.After(node.ID):
			node, found = r, true
		case r.ID == node.ID:
			node.Promised, node.stamped = generation.Latest(node.Promised, r.Promised), node.stamped || r.stamped
		}
	}
	node.Record = node.Hear(all.heard)
	return node
}

// loadGeneration determines the generation of this node, before any drive is opened.
func (ld *localDrives) loadGeneration(state *StartupState) error {
	g := ld.generations
	if len(*ld.stores.Load()) > 0 { // the start is waiting for further drives
		return nil
	}
	all, err := findGenerations(&ld.cfg, state.StoreID, state.Slots, state.registry)
	if err != nil {
		return err
	}
	_, err = ld.cfg.FS.Stat(filepath.Join(ld.cfg.DataDir, againName))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return errs.Wrap(errs.DriveFailed, "start", againName, err)
	}
	g.again.Store(err == nil && ld.cfg.Cluster != nil)
	node := all.latest(state.Slots, func(f SlotState) bool { return f.HoldReason == "" })
	for i, s := range ld.slots {
		if r, ok := all.drives[state.Slots[i].Path]; ok && r.ID == node.ID {
			s.entered.Store(&node.ID)
		}
	}
	g.earlier.Store(all.earlier)
	g.stamped.Store(node.stamped)
	g.record.Store(&node.Record)
	if g.GenerationState() != generation.Current || ld.cfg.Groups.WritesHeld() != "" { // the first node of a cluster has no hold
		g.onChange()
	}
	return nil
}

// openSlots returns the slots with an open drive. The caller holds mu.
func (ld *localDrives) openSlots() map[*slot]*drive.Drive {
	open := map[*slot]*drive.Drive{}
	for _, s := range ld.slots {
		if s.drv != nil {
			open[s] = s.drv
		}
	}
	return open
}

// saveGeneration writes the record to the open drives and the data directory, if it has changed. A drive that cannot
// store it fails. Errors: DriveFailed, ctx's.
func (ld *localDrives) saveGeneration(ctx context.Context) error {
	g := ld.generations
	if err := g.changing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer g.changing.Release(1)
	if !g.unsaved.Swap(false) {
		return nil
	}
	return ld.writeGenerationToDrives(ctx, g.Generation())
}

// writeGenerationToDrives is saveGeneration for a caller that holds generations.changing.
func (ld *localDrives) writeGenerationToDrives(ctx context.Context, r generation.Record) error {
	ld.mu.Lock()
	open := ld.openSlots()
	ld.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, ld.cfg.StartTimeout)
	defer cancel()
	var wg sync.WaitGroup
	var failed atomic.Pointer[error]
	for s, d := range open {
		wg.Go(func() {
			done := make(chan error, 1)
			go func() { done <- writeGeneration(d.FS(), s.Path, r) }() // it ends when the drive responds
			var err error
			select {
			case err = <-done:
			case <-ctx.Done():
				err = errs.New(errs.Timeout, "record", s.Path, "the drive does not respond")
			}
			if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
				ld.failSlot(s, d, err)
			}
			if err != nil {
				failed.Store(&err)
			}
		})
	}
	wg.Wait()
	_ = ld.writeRegistry() // it logs an error, and is repeated
	if err := failed.Load(); err != nil {
		ld.generations.unsaved.Store(true)
		return *err
	}
	ld.generations.stamped.Store(true)
	return nil
}

var errNotPromised = errs.New(errs.Conflict, "recover", "", "another recovery has begun, or a drive has just failed. "+
	"Run 'cairn recover' again")

// promise stops this node for a recovery of its generation. Errors: Conflict, and those of saveGeneration.
func (ld *localDrives) promise(ctx context.Context, from, next generation.ID) error {
	g := ld.generations
	ld.mu.Lock()
	r, ok := g.Generation().Promise(from, next)
	if ok = ok && !g.rejoining.Load(); ok {
		g.record.Store(&r)
		ld.promisedDrives = ld.openSlots()
	}
	ld.mu.Unlock()
	if !ok {
		return errNotPromised
	}
	g.unsaved.Store(true)
	g.onChange()
	return ld.saveGeneration(ctx)
}

// enter lets this node act in the generation that it has promised. With complete, it fails if a drive is missing whose
// replicas the cuts may count. Errors as for promise.
func (ld *localDrives) enter(ctx context.Context, next generation.Generation, complete bool) error {
	g := ld.generations
	if err := g.changing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer g.changing.Release(1)
	ld.mu.Lock()
	r, ok := g.Generation().Enter(next)
	done := g.Generation().ID == next.ID // it has met the generation already
	for s, d := range ld.promisedDrives {
		ok, done = ok && (s.drv == d || !complete), done && (s.drv == d || !complete)
	}
	g.rejoining.CompareAndSwap(false, ok)
	ld.mu.Unlock()
	if done {
		return nil
	} else if !ok {
		return errNotPromised
	}
	defer g.rejoining.Store(false)
	err := ld.writeGenerationToDrives(ctx, r) // the drives that have failed are closed, and the others have entered
	ld.mu.Lock()
	g.record.Store(new(r.Hear(g.Generation().Heard)))
	ld.mu.Unlock()
	if g.again.Swap(false) {
		marker := filepath.Join(ld.cfg.DataDir, againName)
		err = errors.Join(err, errs.Wrap(errs.DriveFailed, "recover", marker, removeFile(ld.cfg.FS, marker)))
	}
	g.onChange()
	poke(ld.prover.wanted)
	return err
}

// holdings returns the replicas on each open drive.
func (ld *localDrives) holdings() (map[*slot][]generation.Replica, error) {
	ld.mu.Lock()
	open := ld.openSlots()
	ld.mu.Unlock()
	all := map[*slot][]generation.Replica{}
	for s, d := range open {
		replicas, err := ld.cfg.Groups.Stored(d.ID(), stateReader{})
		if err != nil {
			return nil, err
		}
		all[s] = slices.Clip(replicas)
	}
	return all, nil
}

// nextGeneration returns an ID after the latest that is known.
func (c *Config) nextGeneration(heard generation.ID) (generation.ID, error) {
	var random [8]byte
	err := c.random(random[:])
	return heard.Next(c.Now().UnixMilli(), uint32(bigEndian64(random[:]))), err
}

// NextGeneration returns the ID for a recovery.
func (g *generations) NextGeneration(heard generation.ID) (generation.ID, error) {
	return g.cfg.nextGeneration(heard)
}
