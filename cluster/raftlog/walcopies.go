package raftlog

import (
	"errors"
	"log/slog"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/vfsx"
)

// walFS shows Pebble the better copy of each WAL. It never repairs one, because a start moves all records into tables.
type walFS struct {
	vfs.FS
	unused bool // the store has no WAL, so its logs are empty, and damage of them must cost nothing
	log    *slog.Logger
}

func (fs walFS) Unwrap() vfs.FS { return fs.FS }

func (fs walFS) Open(path string, opts ...vfs.OpenOption) (vfs.File, error) {
	num, isWAL := walNumber(fs.PathBase(path))
	if !isWAL {
		return fs.FS.Open(path, opts...)
	}
	if fs.unused {
		return vfs.NewMemFile(nil), nil
	}
	b, damaged, err := readWAL(fs.FS, path, uint32(num))
	if err != nil {
		return nil, err
	}
	if damaged {
		fs.log.Warn("metadata log damaged, continuing with its other copy", "file", path)
	}
	return vfs.NewMemFile(b), nil
}

// readWAL returns the copy of log num that has the most records, and whether another one is known to be damaged. Both
// copies of a record are synced before it is acknowledged. So if one copy is intact, the result has all such records.
func readWAL(fs vfs.FS, path string, num uint32) (best []byte, damaged bool, err error) {
	copies, err := vfsx.ReadLogCopies(fs, path)
	if err != nil {
		return nil, false, err
	}
	bestEnd := -1
	for _, c := range copies {
		if c.Err != nil {
			err = errors.Join(err, c.Err)
			damaged = true
			continue
		}
		end, next := walDamage(c.Data, num)
		damaged = damaged || next >= 0
		if walClosedEmpty(c.Data[end:], num) {
			end += walHeader // Pebble needs this end in every log but the last
		}
		if end > bestEnd {
			best, bestEnd = c.Data, end
		}
	}
	if bestEnd < 0 {
		return nil, false, err
	}
	return best, damaged && len(copies) > 1, nil
}

// duplicateFS writes each WAL twice. It belongs below guardFS, which handles its errors, and which recycles a WAL with
// OpenReadWrite.
type duplicateFS struct{ vfs.FS }

func (fs duplicateFS) Unwrap() vfs.FS { return fs.FS }

func (fs duplicateFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, c)
	if err != nil {
		return nil, err
	}
	return fs.wrap(name, f)
}

func (fs duplicateFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.OpenReadWrite(name, c, opts...)
	if err != nil {
		return nil, err
	}
	return fs.wrap(name, f)
}

func (fs duplicateFS) wrap(name string, f vfs.File) (vfs.File, error) {
	if _, isWAL := walNumber(fs.PathBase(name)); !isWAL {
		return f, nil
	}
	duplicated, err := vfsx.Duplicate(f)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return duplicated, nil
}
