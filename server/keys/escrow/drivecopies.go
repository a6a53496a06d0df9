package escrow

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	iofs "io/fs"
	"path/filepath"
	"sync"

	"cairn/storage/base/syncx"
	"cairn/storage/drive/vfsx"
)

// driveCopies remembers the key files that this process has written to its drives. The zero value is ready to use.
type driveCopies struct {
	locks   syncx.KeyedMutex[string] // by path; held during I/O
	written sync.Map                 // a writtenCopy for each path
}

type writtenCopy struct {
	drive   Drive // one that is opened later at the same path may have other keys
	content []byte
}

// update is UpdateDriveFile.
func (c *driveCopies) update(d Drive, name string, bytesMax int64, next func(old []byte) ([]byte, error)) error {
	path, content := filepath.Join(d.Dir(), name), []byte(nil)
	defer c.locks.Lock(path)()
	err := UpdateDriveFile(d, name, bytesMax, func(old []byte) (_ []byte, err error) {
		content, err = next(old)
		return content, err
	})
	if err == nil {
		c.written.Store(path, writtenCopy{d, content})
	}
	return err
}

// repair reads a file from its disk, and writes it again if it has changed since update. Without an update, the file
// must be missing or pass parse. The error has advice.
func (c *driveCopies) repair(fs vfsx.FS, d Drive, name string, bytesMax int64, parse func([]byte) error) (exists bool, _ error) {
	path := filepath.Join(d.Dir(), name)
	defer c.locks.Lock(path)()
	got, err := readLimited(fs, path, bytesMax, vfsx.Uncached{})
	stored, _ := c.written.Load(path)
	switch want, _ := stored.(writtenCopy); {
	case err != nil && !vfsx.IsLoss(err):
		return false, unrepaired(path, err)
	case want.drive == d && !bytes.Equal(got, want.content):
		if err := UpdateDriveFile(d, name, bytesMax, func([]byte) ([]byte, error) { return want.content, nil }); err != nil {
			return false, unrepaired(path, err)
		}
	case errors.Is(err, iofs.ErrNotExist):
		return false, nil
	case err != nil || parse(got) != nil:
		return true, fmt.Errorf("%s is unusable (%w). A server rewrites it soon after its start, so verify again then. "+
			"If the problem stays, move the file away", path, cmp.Or(err, parse(got)))
	}
	return true, nil
}

// hasWritten reports whether update has written a file of this name to any drive.
func (c *driveCopies) hasWritten(name string) bool {
	for path := range c.written.Range {
		if filepath.Base(path.(string)) == name {
			return true
		}
	}
	return false
}
