package raftlog

import (
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/drive/vfsx"
)

// walFS shows Pebble the records of both copies of each WAL. It never repairs one, because a start moves all records into tables.
type walFS struct {
	vfs.FS
	unused bool // the store has no WAL, so its logs are empty, and damage of them must cost nothing
	// checks applies checkWAL to each WAL that Pebble opens to replay it. Damage of the others does no harm: their records
	// are in tables, and the files only wait to be recycled.
	checks bool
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
	if err == nil && fs.checks {
		err = checkWAL(b, path, uint32(num))
	}
	if err != nil {
		return nil, err
	}
	if damaged {
		fs.log.Warn("metadata log damaged, continuing with its other copy", "file", path)
	}
	return vfs.NewMemFile(b), nil
}

// readWAL returns the records of log num that any of its copies has, and whether one of two copies is known to be
// damaged. Both copies of a record are synced before it is acknowledged, so an intact copy has all such records.
func readWAL(fs vfs.FS, path string, num uint32) (b []byte, damaged bool, err error) {
	copies, err := vfsx.ReadLogCopies(fs, path)
	if err != nil {
		return nil, false, err
	}
	if len(copies) == 1 {
		return copies[0].Data, false, copies[0].Err
	}
	var readable [][]byte
	for _, c := range copies {
		_, next := walDamage(c.Data, num)
		damaged = damaged || c.Err != nil || next >= 0
		if c.Err == nil {
			readable = append(readable, c.Data)
		}
	}
	if len(readable) == 0 {
		return nil, false, errors.Join(copies[0].Err, copies[1].Err)
	}
	return mergeWALs(readable, num), damaged, nil
}

// mergeWALs continues with another copy wherever the valid chunks of one end.
func mergeWALs(copies [][]byte, num uint32) []byte {
	merged := copies[0]
	for improved := true; improved; {
		improved = false
		for _, c := range copies {
			end, rank := rankWAL(merged, num)
			spliced := slices.Concat(merged[:end], c[min(end, len(c)):])
			if _, splicedRank := rankWAL(spliced, num); splicedRank > rank {
				merged, improved = spliced, true
			}
		}
	}
	return merged
}

// rankWAL returns where the valid chunks of log num end, and a number that is higher if it has more of them. With the
// same chunks, a log ranks higher if it shows that more were written, and highest if it has the header that ends a log.
func rankWAL(b []byte, num uint32) (end, rank int) {
	end, next := walDamage(b, num)
	switch {
	case walClosedEmpty(b[end:], num):
		return end, 3*end + 2
	case next >= 0:
		return end, 3*end + 1
	}
	return end, 3 * end
}

// duplicateFS writes each WAL twice. It belongs below guardFS, which handles its errors, and which recycles a WAL with
// OpenReadWrite.
type duplicateFS struct {
	vfs.FS
	active *atomic.Bool
}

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
	if _, isWAL := walNumber(fs.PathBase(name)); !isWAL || !fs.active.Load() {
		return f, nil
	}
	duplicated, err := vfsx.Duplicate(f)
	if err == nil {
		err = duplicated.SyncData() // a start must also recognize an empty log whose first sector is unreadable
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return duplicated, nil
}
