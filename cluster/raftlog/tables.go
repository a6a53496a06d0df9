package raftlog

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/sstable"

	"cairn/storage/errs"
)

// Engine returns the engine of the store.
func (s *Store) Engine() *Engine { return s.e }

// Tables returns the paths of the tables that the engine uses now.
func (e *Engine) Tables() ([]string, error) {
	found := make(chan []string, 1)
	err := e.Do("raftlog.tables", func(db *pebble.DB) error {
		levels, err := db.SSTables()
		var paths []string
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

// CheckTable reads all blocks of a table without the block cache, and checks them. Damage does not fail the engine. A
// table that a compaction has removed in the meantime is no error. Errors: Corrupt, DriveFailed.
func (e *Engine) CheckTable(path string) error {
	err := e.Do("raftlog.checkTable", func(*pebble.DB) error { return e.checkBlocks(path) })
	if err == nil || e.Err() != nil {
		return errs.Wrap(errs.DriveFailed, "raftlog.checkTable", path, e.Err())
	}
	tables, terr := e.Tables()
	for _, t := range tables {
		if t == path && (errors.Is(err, os.ErrNotExist) || errs.Is(Classify(err), errs.Corrupt)) {
			return errs.Wrap(errs.Corrupt, "raftlog.checkTable", path, err)
		}
	}
	return terr
}

func (e *Engine) checkBlocks(path string) error {
	f, err := e.fs.Open(path)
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
