package escrow

import (
	"encoding/json"
	"errors"
	"fmt"
	iofs "io/fs"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/cluster/seal"
	"cairn/s3api/kms"
	"cairn/storage/errs"
	"cairn/storage/textfile"
	"cairn/storage/vfsx"
)

// savedBytesMax limits the size of a secret file. node.json contains the addresses of all nodes.
const savedBytesMax = 1 << 20

// readSecretFile reads a secret file of a data directory. Errors: Corrupt (it lacks the form of its kind), or that of
// fs.
func readSecretFile(fs vfsx.FS, path string, opts ...vfs.OpenOption) ([]byte, error) {
	b, err := readLimited(fs, path, savedBytesMax+1, opts...)
	if err != nil {
		return nil, err
	}
	valid := true
	switch filepath.Ext(path) {
	case ".key":
		valid = len(b) == len(seal.Key{})
	case ".json":
		text, err := textfile.Decode(b) // an operator may have edited it
		valid = err == nil && json.Valid([]byte(text))
	}
	if !valid || len(b) > savedBytesMax {
		return nil, errs.New(errs.Corrupt, "keys", path, "the file is damaged")
	}
	return b, nil
}

// CheckFiles reads the key files of this node from their disks, except on resting drives. It has the workers repair the
// copies on the drives. DamagedFiles then returns the files that need an operator.
func (k *Keeper) CheckFiles() {
	defer k.checking.Lock(struct{}{})()
	var found []error
	for _, name := range k.secretNames() {
		if err := k.cfg.InUse.check(k.cfg.FS, k.cfg.Settings.DataDir, name); err != nil {
			found = append(found, err)
		}
	}
	found = append(found, k.cfg.CheckFileKeys()...)
	for _, d := range k.cfg.Controller.Drives() {
		if d.Failed() == nil && !d.Resting() {
			found = append(found, k.checkCopies(d.Dir())...)
		}
	}
	k.rereadRecoveryKeys.Store(true)
	k.damaged.Store(&found)
}

// checkCopies reads the copies on a drive from its disk. It returns the errors of unreadable ones, which the workers
// never replace.
func (k *Keeper) checkCopies(dir string) (found []error) {
	read := func(name string, bytesMax int64) []byte {
		path := filepath.Join(dir, name)
		b, err := readLimited(k.cfg.FS, path, bytesMax, vfsx.Uncached{})
		if err != nil && !errors.Is(err, iofs.ErrNotExist) {
			found = append(found, unreadableError(path, err))
		}
		return b
	}
	read(kms.RecoveryFileName, kms.RecoveryFileBytesMax)
	if _, err := decodeShares(read(sharesName, sharesBytesMax)); err != nil {
		k.rewriteShares.Store(true)
	}
	return found
}

func unreadableError(path string, err error) error {
	return fmt.Errorf("%s cannot be read (%w). Correct that or move the file away, and verify again before you stop the server", path, err)
}

// DamagedFiles returns the findings of the latest CheckFiles, each with advice.
func (k *Keeper) DamagedFiles() []error { return *k.damaged.Load() }
