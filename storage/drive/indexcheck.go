package drive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/sstable"

	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
)

// manifestPause is far longer than Pebble needs to finish a record of the manifest that it has begun to write.
const manifestPause = time.Second

// CheckIndex reads the files of the index from the disk, because caches hide their damage from other reads. Corrupt
// means that one is damaged: as after such a read, the drive fails, and the next Open rebuilds the index. After any
// other error, the state of the index is unknown.
func (d *Drive) CheckIndex(ctx context.Context) error {
	result, done := make(chan error, 1), make(chan struct{})
	go func() { // the disk may hang
		defer close(done)
		err := d.checkIndex(ctx)
		result <- err // before the damage fails the drive, which ends the wait
		if errs.Is(err, errs.Corrupt) {
			d.indexCorrupt(err)
		}
	}()
	d.waitFor(ctx, done)
	select {
	case err := <-result:
		return err
	default:
		return errors.Join(ctx.Err(), d.Failed())
	}
}

func (d *Drive) checkIndex(ctx context.Context) error {
	if err := d.awaitWake(ctx); err != nil {
		return err
	}
	tables, err := d.indexTables()
	if err != nil {
		return err
	}
	fs, dir := &indexFS{FS: d.fs, d: d}, d.fs.PathJoin(d.dir, indexName)
	for _, path := range tables {
		if err := ctx.Err(); err != nil {
			return err
		}
		if cause := checkTable(fs, path); cause != nil {
			if now, err := d.indexTables(); err != nil {
				return err
			} else if slices.Contains(now, path) { // otherwise, a compaction has replaced it
				return indexDamage(path, cause)
			}
		}
	}
	// A record that is being written looks damaged. So only a failure counts that stays while the file does not change.
	for before := ""; ctx.Err() == nil && d.Failed() == nil; time.Sleep(manifestPause) {
		state, err := checkManifest(fs, dir)
		if err == nil || state == before {
			return indexDamage(dir, err)
		}
		before = state
	}
	return errors.Join(ctx.Err(), d.Failed())
}

// indexDamage classifies the error of a file that the index uses.
func indexDamage(path string, err error) error {
	if isIndexCorrupt(err) || vfsx.IsLoss(err) {
		return errs.Wrap(errs.Corrupt, "", path, err)
	}
	return err
}

// indexTables returns the paths of the tables that the index uses now.
func (d *Drive) indexTables() (paths []string, _ error) {
	if err := d.enter(); err != nil {
		return nil, err
	}
	defer d.gate.Leave()
	levels, err := d.index.db.SSTables()
	for _, t := range slices.Concat(levels...) {
		paths = append(paths, d.fs.PathJoin(d.dir, indexName, fmt.Sprintf("%s.sst", t.BackingSSTNum)))
	}
	return paths, err
}

func checkTable(fs *indexFS, path string) error {
	f, err := fs.Open(path, vfsx.Uncached{})
	if err != nil {
		return err
	}
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	filter := bloom.FilterPolicy(1) // only its name matters
	options := sstable.ReaderOptions{Filters: map[string]sstable.FilterPolicy{filter.Name(): filter}}
	r, err := sstable.NewReader(context.Background(), readable, options)
	if err != nil {
		_ = readable.Close() // nothing was written
		return err
	}
	defer r.Close()
	return r.ValidateBlockChecksums()
}

// checkManifest reads all records of the current manifest. state is not empty, and changes with the manifest.
func checkManifest(fs *indexFS, dir string) (state string, _ error) {
	desc, err := pebble.Peek(dir, fs)
	if err == nil && !desc.Exists {
		err = asCorruption(errors.New("no marker names the manifest"))
	}
	if err != nil {
		return dir, err
	}
	f, err := fs.Open(desc.ManifestFilename, vfsx.Uncached{})
	if err != nil {
		return desc.ManifestFilename, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return desc.ManifestFilename, err
	}
	for records := record.NewReader(f, 0); err == nil; {
		var r io.Reader
		if r, err = records.Next(); errors.Is(err, io.EOF) {
			return desc.ManifestFilename, nil
		} else if err == nil {
			_, err = io.Copy(io.Discard, r)
		}
	}
	if record.IsInvalidRecord(err) {
		err = asCorruption(err)
	}
	return fmt.Sprint(desc.ManifestFilename, " ", info.Size()), err
}
