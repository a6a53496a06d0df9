package core

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	iofs "io/fs"
	"path/filepath"

	"cairn/cluster/pki"
	"cairn/cluster/seal"
	"cairn/s3api/kms"
	"cairn/storage/drive"
	"cairn/storage/vfsx"
)

// spareKeeper is the worker that stores, on every drive of this node, the sealed keys with which its objects can be
// read if all metadata is lost.
type spareKeeper struct {
	c      *Core
	mark   uint64 // of the configuration that spares follow from
	keepMS int64  // of the topology then
	ever   bool   // the configuration was read
	spares *kms.RecoveryKeys
	kept   map[*drive.Drive]*kms.RecoveryKeys // what each drive has, as far as this process wrote it
}

func newSpareKeeper(c *Core) *spareKeeper { return &spareKeeper{c: c} }

const sparesName = "spare keys"

func (*spareKeeper) Name() string { return sparesName }

// Step implements worker.Worker.
func (k *spareKeeper) Step(ctx context.Context) (done int64, more bool, err error) {
	mark, leased := k.c.Meta.ConfigMark()
	if !leased {
		return 0, false, nil
	}
	if keepMS := k.c.Controller.Topology().KeepMS; !k.ever || mark != k.mark || keepMS != k.keepMS {
		spares, err := k.c.Keys.RecoveryKeys(ctx)
		if err != nil {
			return 0, false, err
		}
		k.mark, k.keepMS, k.ever, k.spares = mark, keepMS, true, spares
	}
	if k.spares == nil {
		return 0, false, nil
	}
	kept := map[*drive.Drive]*kms.RecoveryKeys{}
	for _, d := range k.c.Controller.Drives() {
		if d.Failed() != nil {
			continue
		}
		if k.kept[d] != k.spares {
			if werr := replaceKeys(d, kms.RecoveryFileName, kms.RecoveryFileBytesMax, k.spares.File); werr != nil {
				err = errors.Join(err, werr)
				continue
			}
			done++
		}
		kept[d] = k.spares
	}
	k.kept = kept
	return done, false, err
}

// replaceKeys replaces a file on a drive that may contain the only copy of a key. next returns the new content. It gets
// the old content, or nil if there is none.
func replaceKeys(d shareDrive, name string, bytesMax int64, next func(old []byte) ([]byte, error)) error {
	path := filepath.Join(d.Dir(), name)
	fs := vfsx.WithTimeouts(d.FS(), []string{d.Dir()}) // another disk may be mounted there now, and this one may hang
	old, seen, err := vfsx.ReadSeen(fs, path, bytesMax)
	if err != nil {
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

// keptSpares returns the key files of this node's drives.
func (c *Core) keptSpares() (files [][]byte) {
	for _, d := range c.Controller.Drives() {
		if file, err := readWhole(c.env.FS, filepath.Join(d.Dir(), kms.RecoveryFileName), kms.RecoveryFileBytesMax); err == nil {
			files = append(files, file)
		}
	}
	return files
}

// OwnSealKeys returns the keys in a data directory with which its store seals others, unless the operator provides a
// seal key. There may be none. storeID is the store of the drives.
func OwnSealKeys(fs vfsx.FS, dataDir, storeID string) (keys []seal.Key, err error) {
	b, err := readSmall(fs, filepath.Join(dataDir, usersKey().name))
	if err == nil && len(b) == len(seal.Key{}) {
		keys = append(keys, seal.Key(b))
	}
	if err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return nil, err
	}
	secrets := [][]byte{[]byte("store " + storeID)} // of a cluster without certificates
	b, err = readSmall(fs, filepath.Join(dataDir, identityName))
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
		keys = append(keys, labelled(secret, usersKeyLabel))
	}
	return keys, nil
}

// labelled returns the key for the purpose label that is derived from secret.
func labelled(secret []byte, label string) seal.Key {
	h := hmac.New(sha256.New, secret)
	h.Write([]byte(label))
	return seal.Key(h.Sum(nil))
}

// SpareKeysOf reads the keys that a drive stores for its objects, with one of the seal keys. The error is
// fs.ErrNotExist if the drive has none.
func SpareKeysOf(fs vfsx.FS, dir string, seals func(storeID string) ([]seal.Key, error)) (kms.SalvageKeys, error) {
	file, err := readWhole(fs, filepath.Join(dir, kms.RecoveryFileName), kms.RecoveryFileBytesMax)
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
