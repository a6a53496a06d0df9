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

	"cairn/storage/errs"
	"cairn/storage/vfsx"
)

// Engine returns the engine of the store.
func (s *Store) Engine() *Engine { return s.e }

// Files returns the paths of the manifest, the WAL and the tables that the engine uses now.
func (e *Engine) Files() ([]string, error) {
	found := make(chan []string, 1)
	err := e.Do("raftlog.files", func(db *pebble.DB) error {
		levels, err := db.SSTables()
		paths := e.fs.appending.paths()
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

// CheckFile reads one of Files from the disk, and checks it. Damage does not fail the engine. A file that the engine has
// stopped using in the meantime is no error. Errors: Corrupt, DriveFailed.
func (e *Engine) CheckFile(path string) error {
	const op = "raftlog.checkFile"
	err := e.Do(op, func(*pebble.DB) error {
		if isTable(path) {
			return e.checkBlocks(path)
		}
		return e.fs.appending.check(e.fs, path)
	})
	if err == nil || e.Err() != nil {
		return errs.Wrap(errs.DriveFailed, op, path, e.Err())
	}
	files, listErr := e.Files()
	if slices.Contains(files, path) && (errors.Is(err, os.ErrNotExist) || errs.Is(Classify(err), errs.Corrupt)) {
		return errs.Wrap(errs.Corrupt, op, path, err)
	}
	return listErr
}

func (e *Engine) checkBlocks(path string) error {
	f, err := e.fs.Open(path, vfsx.Uncached{})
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
