package escrow

import (
	"bytes"
	"context"
	"errors"
	iofs "io/fs"
	"path/filepath"
	"reflect"
	"sync/atomic"

	"cairn/cluster/net/pki"
	"cairn/s3api/kms"
	"cairn/storage"
	"cairn/storage/base/worker"
	"cairn/storage/codec/seal"
	"cairn/storage/drive"
	"cairn/storage/drive/vfsx"
)

// recoveryKeyWorker is the worker that stores, on every drive of this node, the sealed keys with which its objects can
// be read if all metadata is lost.
type recoveryKeyWorker struct {
	cfg     *Config
	written *atomic.Pointer[kms.RecoveryKeys] // Keeper.recovery
	mark    uint64                            // of the configuration that keys follow from
	keepMS  int64                             // of the topology then
	loaded  bool                              // the configuration was read
	keys    *kms.RecoveryKeys
	kept    map[*drive.Drive]*kms.RecoveryKeys // what each drive has, as far as this process wrote it
	copies  *driveCopies
}

// RecoveryKeyWorker returns a new worker that stores the recovery keys on the drives.
func (k *Keeper) RecoveryKeyWorker() worker.Worker {
	return &recoveryKeyWorker{cfg: &k.cfg, written: &k.recovery, copies: &k.copies}
}

// RecoveryKeyWorkerName is the name of that worker.
const RecoveryKeyWorkerName = "spare keys"

func (*recoveryKeyWorker) Name() string { return RecoveryKeyWorkerName }

// Step implements worker.Worker.
func (k *recoveryKeyWorker) Step(ctx context.Context) (done int64, more bool, err error) {
	mark, leased := k.cfg.Meta.ConfigMark()
	if !leased {
		return 0, false, nil
	}
	if keepMS := k.cfg.Controller.Topology().KeepMS; !k.loaded || mark != k.mark || keepMS != k.keepMS {
		keys, err := k.cfg.Keys.RecoveryKeys(ctx)
		if err != nil {
			return 0, false, err
		}
		k.mark, k.keepMS, k.loaded, k.keys = mark, keepMS, true, keys
	}
	if k.keys == nil {
		return 0, false, nil
	}
	kept := map[*drive.Drive]*kms.RecoveryKeys{}
	for _, d := range k.cfg.Controller.Drives() {
		if d.Failed() != nil {
			continue
		}
		// Most changes of the configuration leave the keys as they are.
		if k.kept[d] != k.keys && !(d.Resting() && reflect.DeepEqual(k.kept[d], k.keys)) {
			if d.Resting() {
				k.cfg.Controller.WakeDrives(ctx, storage.WakeKeys)
			}
			if werr := k.copies.update(d, kms.RecoveryFileName, kms.RecoveryFileBytesMax, k.keys.File); werr != nil {
				err = errors.Join(err, werr)
				continue
			}
			done++
		}
		kept[d] = k.keys
	}
	k.kept = kept
	k.written.Store(k.keys)
	return done, false, err
}

// HasSaved reports whether this node has written a version of a master key, and the shares of the key that seals it, to
// those of its drives that work.
func (k *Keeper) HasSaved(id string, version uint32) bool {
	keys := k.recovery.Load()
	return keys != nil && keys.Has(id, version) && (k.cfg.Settings.InCluster() || k.state.Load().key != "")
}

// UpdateDriveFile replaces a file on a drive that may contain the only copy of a key. next returns the new content. It
// gets the old content, or nil if there is none or its disk has lost it.
func UpdateDriveFile(d Drive, name string, bytesMax int64, next func(old []byte) ([]byte, error)) error {
	path := filepath.Join(d.Dir(), name)
	fs := vfsx.WithTimeouts(d.FS(), []string{d.Dir()}) // another disk may be mounted there now, and this one may hang
	old, seen, err := vfsx.ReadSeen(fs, path, bytesMax)
	if err != nil && !seen.Unreadable() {
		return err
	}
	file, err := next(old)
	if err != nil || bytes.Equal(file, old) {
		return err
	}
	if err := d.Check(); err != nil { // without its disk, the directory is a different one
		return err
	}
	_, err = vfsx.ReplaceSeen(fs, path, file, seen)
	return err
}

// RecoveryKeyFiles returns the key files of this node's drives.
func (k *Keeper) RecoveryKeyFiles() (files [][]byte) {
	k.cfg.Controller.WakeDrives(context.Background(), storage.WakeKeys)
	for _, d := range k.cfg.Controller.Drives() {
		if file, err := readLimited(k.cfg.FS, filepath.Join(d.Dir(), kms.RecoveryFileName), kms.RecoveryFileBytesMax); err == nil {
			files = append(files, file)
		}
	}
	return files
}

// OwnSealKeys returns the keys in a data directory with which its store seals others, unless the operator provides a
// seal key. There may be none. storeID is the store of the drives.
func OwnSealKeys(fs vfsx.FS, dataDir, storeID string) (keys []seal.Key, err error) {
	b, err := ReadKeyFile(fs, filepath.Join(dataDir, UsersKey().Name))
	if err == nil && len(b) == len(seal.Key{}) {
		keys = append(keys, seal.Key(b))
	}
	if err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return nil, err
	}
	secrets := [][]byte{[]byte("store " + storeID)} // of a cluster without certificates
	b, err = ReadKeyFile(fs, filepath.Join(dataDir, IdentityFile))
	if err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return nil, err
	}
	if err == nil {
		id, err := pki.Decode(b)
		if err != nil {
			return nil, err
		}
		secrets = append(secrets, id.Seal[:])
	}
	for _, secret := range secrets {
		keys = append(keys, DeriveKey(secret, UsersKeyLabel))
	}
	return keys, nil
}

// RecoveryKeysOf reads the keys that a drive stores for its objects, with one of the seal keys. The error is
// fs.ErrNotExist if the drive has none.
func RecoveryKeysOf(fs vfsx.FS, dir string, seals func(storeID string) ([]seal.Key, error)) (kms.SalvageKeys, error) {
	file, err := readLimited(fs, filepath.Join(dir, kms.RecoveryFileName), kms.RecoveryFileBytesMax)
	if err != nil {
		return nil, err
	}
	id, err := drive.ReadIdentity(fs, dir)
	if err != nil {
		return nil, err
	}
	keys, err := seals(id.StoreID)
	if err != nil {
		return nil, err
	}
	return kms.OpenRecoveryFile(file, keys)
}
