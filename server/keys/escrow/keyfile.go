package escrow

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"io"
	iofs "io/fs"
	"log/slog"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/server/config"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
	"cairn/storage/drive/vfsx"
)

// IdentityFile is the secret file in the data directory with a node's certificate and keys.
const IdentityFile = "node.pem"

// KeyFile is a file with a key in the data directory of a single-node store, and what to do if the file is damaged or
// missing.
type KeyFile struct{ Name, damaged, missing string }

// UsersKey is the key of the users' secrets in a single-node store. In a cluster, it is derived from the key that seals
// the CA.
func UsersKey() KeyFile {
	return KeyFile{
		Name:    "identities.key",
		damaged: "the key of the users' secrets is damaged, and its copy on the drives cannot be opened. Mount all drives, and start again",
		missing: "the key of the users' secrets is not in the data directory: restore the file",
	}
}

// UsersKeyLabel distinguishes that key from others that are derived from the same secret.
const UsersKeyLabel = "cairn: secrets of identities, 1"

// MetadataKey is the key that seals the keys of metadata files if the operator provides no seal key. Each node has its
// own: there is no metadata yet that could contain it.
func MetadataKey() KeyFile {
	return KeyFile{
		Name: "metadata.key",
		damaged: "the key of the encrypted metadata is damaged, and its copy on the drives cannot be opened. " +
			"Mount all drives, or move the file away and run 'cairn restore keys' (docs/failures/lost-system-disk.md)",
		missing: "the key of the encrypted metadata is not in the data directory. " +
			"If you have your own seal key, configure it with --seal-key-file. " +
			"Otherwise, mount all drives, which restore the file. " +
			"A node of a cluster needs a new join token or 'cairn restore keys' for that (docs/failures/lost-system-disk.md). " +
			"'cairn keys import keys.json --passphrase @passphrase.txt' restores either key from an export",
	}
}

// EventsKey is the key of the event targets' secrets in a single-node store.
func EventsKey() KeyFile {
	return KeyFile{
		Name: "events.key",
		damaged: "the key of the targets' secrets is damaged, and its copy on the drives cannot be opened. Mount all drives, and start again. " +
			"If they have no copy, move the file away, and configure the targets again with --replace",
		missing: "the key of the targets' secrets is not in the data directory: restore the file, or configure the targets again with --replace",
	}
}

// loadKey reads a key. If create is set and there is none, it comes from the copies on the drives, or is generated if
// these prove that there never was one. Calls for one data directory must not overlap.
func loadKey(fs vfsx.FS, cfg *config.Config, log *slog.Logger, of KeyFile, create bool) (seal.Key, error) {
	k, err := ReadKey(fs, cfg, of)
	if !create || !errs.Is(err, errs.NotFound) {
		return k, err
	}
	if err := RestoreAtStart(fs, cfg, log); err != nil {
		return k, err
	}
	if k, err = ReadKey(fs, cfg, of); !errs.Is(err, errs.NotFound) {
		return k, err
	}
	if err := checkNeverCreated(fs, cfg, of.Name); err != nil {
		return k, err
	}
	if in := cfg.StandIn; in.Dir != "" { // the key would be lost if the server ended before the drives had their copies
		return k, errs.Newf(errs.DriveFailed, "keys", of.Name,
			"the data directory %s cannot be used (%s), so no key can be created. Mount or replace its disk, and restart the server", in.For, in.Why)
	}
	rand.Read(k[:]) // never fails
	if err := CreateKeyFile(fs, cfg.DataDir, of.Name, k[:]); err != nil {
		return k, err
	}
	return ReadKey(fs, cfg, of)
}

// ReadKey reads a key. Errors: NotFound, Corrupt.
func ReadKey(fs vfsx.FS, cfg *config.Config, of KeyFile) (k seal.Key, err error) {
	b, err := ReadKeyFile(fs, filepath.Join(cfg.DataDir, of.Name))
	switch {
	case err == nil && len(b) == len(k):
		return seal.Key(b), nil
	case err == nil:
		return k, errs.New(errs.Corrupt, "seal key", of.Name, of.damaged)
	case errors.Is(err, iofs.ErrNotExist):
		return k, errs.New(errs.NotFound, "seal key", of.Name, of.missing)
	}
	return k, errs.Wrap(errs.Other, "seal key", of.Name, err)
}

// DeriveKey returns the key for the purpose label that is derived from secret.
func DeriveKey(secret []byte, label string) seal.Key {
	h := hmac.New(sha256.New, secret)
	h.Write([]byte(label))
	return seal.Key(h.Sum(nil))
}

// keyFileBytesMax limits the size of files that are read completely.
const keyFileBytesMax = 64 << 10

// ReadKeyFile reads a key or certificate file.
func ReadKeyFile(fs vfsx.FS, path string) ([]byte, error) {
	return readLimited(fs, path, keyFileBytesMax)
}

// readLimited reads a file, but not more than the given number of bytes.
func readLimited(fs vfsx.FS, path string, bytesMax int64, opts ...vfs.OpenOption) ([]byte, error) {
	f, err := fs.Open(path, opts...)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, bytesMax))
}
