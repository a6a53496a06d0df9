package escrow

import (
	"bytes"
	"errors"
	"fmt"
	iofs "io/fs"
	"log/slog"
	"path/filepath"
	"slices"

	"cairn/server/config"
	"cairn/storage/base/syncx"
	"cairn/storage/codec/seal"
	"cairn/storage/drive"
	"cairn/storage/drive/vfsx"
)

// KeysInUse has the key files of one data directory as this process has first read or last written them. They have no
// checksums, so a damaged file would otherwise become the new key, and replace its copies on the drives. The zero value
// is ready to use.
type KeysInUse struct {
	mu    syncx.KeyedMutex[struct{}] // held during I/O
	files map[string][]byte          // by name
	seals []seal.Key                 // the operator's
}

func (u *KeysInUse) lock() (unlock func()) {
	unlock = u.mu.Lock(struct{}{})
	if u.files == nil {
		u.files = map[string][]byte{}
	}
	return unlock
}

// Load returns a key, see loadKey. A file that has changed takes effect at the next start.
func (u *KeysInUse) Load(fs vfsx.FS, cfg *config.Config, log *slog.Logger, of KeyFile, create bool) (seal.Key, error) {
	defer u.lock()()
	if b, ok := u.files[of.Name]; ok {
		isMissing := func(name string) bool {
			_, err := fs.Stat(filepath.Join(cfg.DataDir, name))
			return errors.Is(err, iofs.ErrNotExist)
		}
		if create && isMissing(of.Name) && !isMissing(drive.ProcessLockName) { // without the lock, the disk may be unmounted
			_ = CreateKeyFile(fs, cfg.DataDir, of.Name, b) // check reports a failure
		}
		return seal.Key(b), nil
	}
	k, err := loadKey(fs, cfg, log, of, create)
	if err == nil {
		u.files[of.Name] = k[:]
	}
	return k, err
}

// SealKeys reads the operator's seal keys. A rotation keeps the key in use for a while, so a new key in its place is
// rejected as damage before anything is sealed with it.
func (u *KeysInUse) SealKeys(cfg *config.Config) ([]seal.Key, error) {
	defer u.lock()()
	keys, err := cfg.SealKeys()
	if err != nil || len(keys) == 0 {
		return nil, err
	}
	if len(u.seals) > 0 && !slices.Contains(keys, u.seals[0]) && !slices.Contains(u.seals, keys[0]) {
		return nil, errors.New("the seal key file no longer contains the key in use. Put that key back, or into the second line if you are replacing it. If the server was started with a wrong key, restart it")
	}
	u.seals = slices.Clone(keys)
	return keys, nil
}

// ReadIdentity reads IdentityFile at a start.
func (u *KeysInUse) ReadIdentity(fs vfsx.FS, dataDir string) ([]byte, error) {
	defer u.lock()()
	b, err := ReadKeyFile(fs, filepath.Join(dataDir, IdentityFile))
	if err == nil {
		u.files[IdentityFile] = b
	}
	return b, err
}

// WriteIdentity durably replaces IdentityFile.
func (u *KeysInUse) WriteIdentity(fs vfsx.FS, dataDir string, b []byte) error {
	defer u.lock()()
	err := vfsx.ReplacePrivateFile(fs, filepath.Join(dataDir, IdentityFile), b)
	if err == nil {
		u.files[IdentityFile] = b
	}
	return err
}

// read returns a secret file for its copies on the drives: from memory if it is a key in use. A file that cannot be
// valid is Corrupt.
func (u *KeysInUse) read(fs vfsx.FS, dataDir, name string) ([]byte, error) {
	defer u.lock()()
	if b, ok := u.files[name]; ok {
		return b, nil
	}
	b, err := readSecretFile(fs, filepath.Join(dataDir, name))
	if err == nil && filepath.Ext(name) == ".key" {
		u.files[name] = b
	}
	return b, err
}

// repair reads a secret file from its disk, and writes it again if it is missing or damaged. It reports whether it has.
// copied is the file's copy on the drives, or nil. The error has advice.
func (u *KeysInUse) repair(fs vfsx.FS, dataDir, name string, copied []byte) (repaired bool, err error) {
	defer u.lock()()
	path := filepath.Join(dataDir, name)
	want, inUse := u.files[name]
	if !inUse {
		want = copied
	}
	if _, statErr := fs.StatID(path); want != nil && errors.Is(statErr, iofs.ErrNotExist) {
		repaired, err = true, CreateKeyFile(fs, dataDir, name, want)
	} else if want != nil {
		repaired, err = repairSecretFile(fs, dataDir, name, want, func(got []byte) bool { return isDamaged(name, got, want) })
	}
	if err != nil {
		return false, unrepaired(path, err)
	}
	switch got, err := readSecretFile(fs, path, vfsx.Uncached{}); {
	case errors.Is(err, iofs.ErrNotExist):
	case err != nil:
		return false, fmt.Errorf("%s is unusable, so the next start can fail (%w). See "+
			"'A key file is damaged' in docs/failures/damaged-data.md", path, err)
	case inUse && !bytes.Equal(got, want):
		return false, fmt.Errorf("%s contains another key than the one in use. If you have replaced it on purpose, restart the server. "+
			"Otherwise, move the file away, and verify again, which writes a new one", path)
	}
	return repaired, nil
}
