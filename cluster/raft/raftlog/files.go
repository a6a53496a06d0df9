package raftlog

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
)

// Engine returns the engine of the store.
func (s *Store) Engine() *Engine { return s.e }

// Files returns the paths of the manifest, its mirror, the WAL and the tables that the engine uses now. Its directory
// stands for the markers, which are only names.
func (e *Engine) Files() ([]string, error) {
	found := make(chan []string, 1)
	err := e.Do("raftlog.files", func(db *pebble.DB) error {
		levels, err := db.SSTables()
		paths := append(e.fs.appending.paths(), e.dir)
		for _, level := range levels {
			for _, t := range level {
				paths = append(paths, e.fs.PathJoin(e.dir, fmt.Sprintf("%s.sst", t.BackingSSTNum)))
			}
		}
		found <- paths
		return err
	})
	if err != nil {
		return nil, err
	}
	return <-found, nil
}

// CheckFile reads one of Files from the disk. A file that is wrong, missing or unreadable is Corrupt, unless the engine
// has stopped using it in the meantime. The check bypasses guardFS, so that the engine continues: it may have the only
// copy in memory. A damaged WAL is also replaced from there, and a missing marker is created again. With Duplicate, a
// table or WAL that can be repaired is no error. DriveFailed means that the engine has failed.
func (e *Engine) CheckFile(path string) error {
	const op = "raftlog.checkFile"
	err := e.Do(op, func(*pebble.DB) error { return e.fs.outlast(func() error { return e.checkFile(path) }) })
	if err == nil || e.Err() != nil {
		return errs.Wrap(errs.DriveFailed, op, path, e.Err())
	}
	files, listErr := e.Files()
	if !slices.Contains(files, path) {
		return listErr
	}
	if _, isWAL := walNumber(e.fs.PathBase(path)); isWAL {
		e.fs.damagedWALs.Store(path, true)
		if err := e.DoUnpaced(op, (*pebble.DB).Flush); err != nil {
			return err
		}
		if e.keeper.active.Load() { // no other replica will replace the store, and none has to
			e.fs.log.Warn("replaced damaged metadata log", "file", path, "err", err)
			return nil
		}
		err = fmt.Errorf("%w; cairn has saved its records from memory, so verify again first", err)
	} else if _, isManifest := mirrorOf(e.fs, path); isManifest || isNeededMirror(e.fs.FS, path) {
		err = fmt.Errorf("%w; a restart repairs a manifest or its spare copy if the other one is intact", err)
	}
	return errs.Wrap(errs.Corrupt, "", path, err)
}

func (e *Engine) checkFile(path string) error {
	switch {
	case isTable(path) && e.keeper.active.Load():
		damage, err := e.keeper.repair(path)
		if err != nil {
			e.keeper.suspect(path)
		}
		return damage
	case isTable(path):
		return checkTable(e.disk, path)
	case path != e.dir:
		return e.fs.appending.check(e.disk, path)
	}
	return repairMarkers(e.disk, path, e.fs.log)
}

// checkTable reads a table from the disk. Errors: Corrupt, or that of fs.
func checkTable(fs vfs.FS, path string) error {
	err := checkBlocks(fs, path)
	if err == nil || errors.As(err, new(*os.PathError)) {
		return err
	}
	return errs.Wrap(errs.Corrupt, "", "", err) // Pebble does not mark all of its findings as corruption
}

func checkBlocks(fs vfs.FS, path string) error {
	f, err := fs.Open(path, vfsx.Uncached{})
	if err != nil {
		return err
	}
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	filter := bloom.FilterPolicy(1) // only its name matters
	r, err := sstable.NewReader(context.Background(), readable, sstable.ReaderOptions{Filters: map[string]sstable.FilterPolicy{filter.Name(): filter}})
	if err != nil {
		_ = readable.Close() // nothing was written
		return err
	}
	defer r.Close()
	return r.ValidateBlockChecksums()
}

// Checkpoint creates a durable copy of the engine in a new directory of the same drive. It links the tables if the file
// system allows it.
func (e *Engine) Checkpoint(dir string) error {
	return e.DoUnpaced("raftlog.checkpoint", func(db *pebble.DB) error {
		if err := db.Flush(); err != nil {
			return err
		}
		return db.Checkpoint(dir)
	})
}
