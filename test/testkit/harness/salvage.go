package harness

import (
	"context"
	"errors"
	"io"
	"os"

	"cairn/server/keys/escrow"
	"cairn/storage/codec/seal"
	"cairn/storage/drive/salvage"
	"cairn/storage/drive/vfsx"
)

// Readable returns a file system through which package salvage can read the drives of a store, as the salvage command
// does. It decrypts the names that encrypted metadata hides, and the state for tests that open it themselves.
func Readable(fs vfsx.FS, dataDir string, drives []string) (vfsx.FS, error) {
	cfg := vfsx.EncryptedConfig{Seals: func() ([]seal.Key, error) {
		f, err := fs.Open(fs.PathJoin(dataDir, "metadata.key"))
		if err != nil {
			return nil, err
		}
		b, err := io.ReadAll(f)
		if err = errors.Join(err, f.Close()); err != nil {
			return nil, err
		}
		if len(b) != len(seal.Key{}) {
			return nil, os.ErrInvalid
		}
		return []seal.Key{seal.Key(b)}, nil
	}}
	for _, dir := range drives {
		cfg.Dirs = append(cfg.Dirs, vfsx.EncryptedDir{Path: dir, DirPrefixes: []string{"state", "raftlog"}, Drive: true})
	}
	return vfsx.NewEncrypted(fs, cfg)
}

// Salvaged is an object or a fragment, as 'cairn salvage get' copies it.
type Salvaged struct {
	salvage.Object
	Body  []byte
	Lacks string
}

// Whole reports whether it is a version with all its bytes.
func (s *Salvaged) Whole() bool { return s.Kind == salvage.Version && s.Lacks == "" }

// Salvage reads objects from the drives alone. The first drive and the data directory provide the keys.
func Salvage(ctx context.Context, fs vfsx.FS, dataDir string, drives []string, want salvage.Filter) ([]Salvaged, error) {
	readable, err := Readable(fs, dataDir, drives)
	if err != nil {
		return nil, err
	}
	seals := func(storeID string) ([]seal.Key, error) { return escrow.OwnSealKeys(fs, dataDir, storeID) }
	keys, err := escrow.RecoveryKeysOf(fs, drives[0], seals)
	if err != nil && !errors.Is(err, os.ErrNotExist) { // without the file, nothing is encrypted
		return nil, err
	}
	found, err := salvage.Scan(ctx, readable, drives, want, keys.Find, nil)
	if err != nil {
		return nil, err
	}
	return CopyAll(ctx, found, keys.Find)
}

// CopyAll reads all objects of a scan.
func CopyAll(ctx context.Context, found *salvage.Found, keys salvage.Keys) (all []Salvaged, err error) {
	for _, o := range found.Objects {
		body := make(growingFile, 0, o.Bytes())
		copied, err := found.Copy(ctx, &o, keys, &body)
		if err != nil {
			return nil, err
		}
		all = append(all, Salvaged{Object: o, Body: body, Lacks: copied.Lacks})
	}
	return all, nil
}

type growingFile []byte

// WriteAt implements io.WriterAt.
func (f *growingFile) WriteAt(p []byte, off int64) (int, error) {
	*f = append(*f, make([]byte, max(0, int(off)+len(p)-len(*f)))...)
	return copy((*f)[off:], p), nil
}
