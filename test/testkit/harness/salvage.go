package harness

import (
	"errors"
	"io"
	"os"

	"cairn/cluster/seal"
	"cairn/storage/vfsx"
)

// Readable returns a file system through which package salvage can read the drives of a store, as the salvage command
// does. It decrypts the names that encrypted metadata hides.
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
		cfg.Dirs = append(cfg.Dirs, vfsx.EncryptedDir{Path: dir, Drive: true})
	}
	return vfsx.NewEncrypted(fs, cfg)
}
