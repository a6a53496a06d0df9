package escrow

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	iofs "io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/cluster/seal"
	"cairn/s3api/kms"
	"cairn/server/status"
	"cairn/storage/errs"
	"cairn/storage/retry"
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

// repairTimeout is how long CheckFiles waits for the workers, which run at least every ten seconds.
const repairTimeout = 25 * time.Second

// CheckFiles reads the key files of this node from their disks, except on resting drives. It has the workers repair the
// copies on the drives. DamagedFiles then returns the files that need an operator.
func (k *Keeper) CheckFiles(ctx context.Context) {
	defer k.checking.Lock(struct{}{})()
	var found []error
	for _, name := range k.secretNames() {
		if err := k.cfg.InUse.check(k.cfg.FS, k.cfg.Settings.DataDir, name); err != nil {
			found = append(found, err)
		}
	}
	found = append(found, k.cfg.CheckFileKeys()...)
	if _, err := k.cfg.Settings.SealKeys(); err != nil && !vfsx.IsTransient(err) {
		found = append(found, fmt.Errorf("your seal key cannot be read (%w). Put it back before you stop the server", err))
	}
	copies := k.checkCopies()
	k.rereadRecoveryKeys.Store(true) // their file has no checksum, so only the worker finds all damage
	for began := time.Now(); len(copies) > 0 && time.Since(began) < repairTimeout; copies = k.checkCopies() {
		k.rewriteShares.Store(true)
		if !retry.Sleep(ctx, time.Second) {
			break
		}
	}
	k.damaged.Store(new(append(found, copies...)))
}

// checkCopies reads the copies on the drives from their disks, and returns an error for each unusable one.
func (k *Keeper) checkCopies() (found []error) {
	for _, d := range k.cfg.Controller.Drives() {
		if d.Failed() != nil || d.Resting() {
			continue
		}
		check := func(name string, bytesMax int64, required bool, parse func([]byte) error) {
			path := filepath.Join(d.Dir(), name)
			b, err := readLimited(k.cfg.FS, path, bytesMax, vfsx.Uncached{})
			if err == nil {
				err = parse(b)
			}
			if err != nil && !vfsx.IsTransient(err) && (required || !errors.Is(err, iofs.ErrNotExist)) {
				found = append(found, fmt.Errorf("the copy of the keys in %s is unusable (%w). Move it away, check that the drive is writable, and verify again with a running server", path, err))
			}
		}
		hasShare := slices.ContainsFunc(k.state.Load().splits, func(s status.KeySplit) bool { return slices.Contains(s.Drives, d.ID().String()) })
		check(sharesName, sharesBytesMax, hasShare, func(b []byte) error { _, err := decodeShares(b); return err })
		check(kms.RecoveryFileName, kms.RecoveryFileBytesMax, false, kms.CheckRecoveryFile)
	}
	return found
}

// DamagedFiles returns the findings of the latest CheckFiles, each with advice.
func (k *Keeper) DamagedFiles() []error { return *k.damaged.Load() }
