package raftlog

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/atomicfs"

	"cairn/storage/drive/vfsx"
)

// RemoveLeftovers removes the tables that a closed store does not use, such as those of a compaction that has filled the
// drive. Pebble does the same when it opens the store, but only after it has written several files. RemoveLeftovers needs
// no space. It leaves a store with a damaged manifest alone.
func RemoveLeftovers(fs vfs.FS, dir string) error {
	view := StateView(fs, dir) // a WAL names no tables
	if err := confirmManifest(fs, view, dir); err != nil {
		return err
	}
	db, err := pebble.Open(dir, &pebble.Options{FS: view, ReadOnly: true, Logger: Quiet{}})
	if err != nil {
		return err
	}
	defer db.Close() // it has the store's lock
	levels, err := db.SSTables()
	if err != nil {
		return err
	}
	used := map[string]bool{}
	for _, level := range levels {
		for _, t := range level {
			used[fmt.Sprintf("%s.sst", t.BackingSSTNum)] = true
		}
	}
	names, err := view.List(dir)
	for _, name := range names {
		if isTable(name) && !used[name] {
			err = errors.Join(err, view.Remove(fs.PathJoin(dir, name)))
		}
	}
	return errors.Join(err, vfsx.SyncDir(fs, dir)) // some file systems return the space only then
}

// confirmManifest returns nil if the current manifest is intact, and no power failure can bring back an earlier state.
func confirmManifest(fs, view vfs.FS, dir string) error {
	name, err := atomicfs.ReadMarker(view, dir, "manifest")
	if err != nil {
		return err
	}
	if name == "" {
		return errors.New("the store has no manifest")
	}
	path := fs.PathJoin(dir, name)
	if err := checkManifest(view, path); err != nil {
		return err
	}
	f, err := fs.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close(), vfsx.SyncDir(fs, dir))
}

// Quiet is a Pebble logger that discards everything. While Pebble only reads, it also returns its fatal errors.
type Quiet struct{}

// Infof implements pebble.Logger.
func (Quiet) Infof(string, ...any) {}

// Errorf implements pebble.Logger.
func (Quiet) Errorf(string, ...any) {}

// Fatalf implements pebble.Logger.
func (Quiet) Fatalf(string, ...any) {}
