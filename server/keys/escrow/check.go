package escrow

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/s3api/kms"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/textfile"
	"cairn/storage/codec/seal"
	"cairn/storage/drive/mirrored"
	"cairn/storage/drive/vfsx"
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
	switch {
	case filepath.Ext(path) == ".key":
		valid = len(b) == len(seal.Key{})
	case filepath.Base(path) == nodeFileName:
		valid = mirrored.Check(path, b) == nil
	case filepath.Ext(path) == ".json":
		text, err := textfile.Decode(b) // an operator may have edited it
		valid = err == nil && json.Valid([]byte(text))
	}
	if !valid || len(b) > savedBytesMax {
		return nil, errs.New(errs.Corrupt, "keys", path, "the file is damaged")
	}
	return b, nil
}

// unrepaired returns the advice for a file that could not be repaired.
func unrepaired(path string, err error) error {
	return fmt.Errorf("%s cannot be checked or rewritten (%w). Correct the cause, and verify again before you stop the server", path, err)
}

// CheckFiles reads the small files of this node from their disks, except on resting drives, and repairs them.
// DamagedFiles then returns the files that need an operator. The results say where it has checked all files.
func (k *Keeper) CheckFiles() (dataDir bool, drives []storage.DriveID) {
	defer k.checking.Lock(struct{}{})()
	found := k.cfg.Controller.RepairFiles()
	names := k.secretNames()
	if k.cfg.Controller.CheckDataDir() != nil { // RepairFiles has reported it
		names = nil
	}
	for _, name := range names {
		if repaired, err := k.cfg.InUse.repair(k.cfg.FS, k.cfg.Settings.DataDir, name, k.state.Load().files[name]); err != nil {
			found = append(found, err)
		} else if repaired {
			k.cfg.Logger.Warn("repaired damaged key file", "file", filepath.Join(k.cfg.Settings.DataDir, name))
		}
	}
	damaged, skipped := k.cfg.CheckFileKeys()
	found = append(found, damaged...)
	checked := func(dir string) bool { return !slices.Contains(skipped, filepath.Clean(dir)) }
	if _, err := k.sealKeys(); err != nil {
		found = append(found, fmt.Errorf("your seal key is unusable, so the next start can fail (%w)", err))
	}
	has := map[string][]storage.DriveID{}
	for _, d := range k.cfg.Controller.Drives() {
		if d.Failed() != nil || d.Resting() {
			continue
		}
		complete := checked(d.Dir())
		repair := func(name string, bytesMax int64, parse func([]byte) error) {
			switch exists, err := k.copies.repair(k.cfg.FS, d, name, bytesMax, parse); {
			case err != nil && (errs.Is(err, errs.Timeout) || d.Check() != nil):
				complete = false
			case err != nil:
				found = append(found, err)
			case exists && !k.copies.hasWritten(name):
				has[name] = append(has[name], d.ID())
			}
		}
		repair(sharesName, sharesBytesMax, func(b []byte) error { _, err := decodeShares(b); return err })
		repair(kms.RecoveryFileName, kms.RecoveryFileBytesMax, kms.CheckRecoveryFile)
		if complete {
			drives = append(drives, d.ID())
		}
	}
	// Until this process has written a file, as without a server, only the other drives show that it should exist.
	for _, holders := range has {
		drives = slices.DeleteFunc(drives, func(id storage.DriveID) bool { return !slices.Contains(holders, id) })
	}
	k.damaged.Store(&found)
	return checked(k.cfg.Settings.DataDir), drives
}

// DamagedFiles returns the findings of the latest CheckFiles, each with advice.
func (k *Keeper) DamagedFiles() []error { return *k.damaged.Load() }
