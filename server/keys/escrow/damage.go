package escrow

import (
	"bytes"
	"errors"
	iofs "io/fs"
	"path/filepath"
	"slices"

	"cairn/cluster/net/pki"
	"cairn/server/config"
	"cairn/storage/codec/seal"
	"cairn/storage/drive/vfsx"
)

// The secret files need no mirrors: the drives have a copy with a checksum, which earlier releases keep up to date too.
// But an operator may replace such a file on purpose, so a difference alone does not prove damage. A new key is random,
// and so has almost nothing in common with the previous one. A damaged key resembles it, or is not random.
const (
	changedBytesMax  = 24 // two random keys have the other 8 of their 32 bytes in common with a probability below 10^-12
	distinctBytesMin = 12 // a random key has fewer with a probability below 10^-18
)

// changedBytes returns in how many places a and b differ, or the greater length if their lengths do.
func changedBytes(a, b []byte) (n int) {
	if len(a) != len(b) {
		return max(len(a), len(b))
	}
	for i := range a {
		if a[i] != b[i] {
			n++
		}
	}
	return n
}

// isRemnant reports whether got is want with a few changed bytes, its beginning, or only zeros.
func isRemnant(got, want []byte, changedMax int) bool {
	return (len(got) == len(want) && changedBytes(got, want) <= changedMax) || bytes.HasPrefix(want, got) || len(bytes.Trim(got, "\x00")) == 0
}

// isDamaged reports whether a secret file that should contain want is damaged, rather than intact or replaced on purpose.
func isDamaged(name string, got, want []byte) bool {
	if bytes.Equal(got, want) {
		return false
	}
	switch name {
	case nodeFileName: // it has a mirror
		return false
	case config.CredentialsFile: // a typing error must not bring back the credentials that the operator is replacing
		_, err := config.ParseCredentials(name, got)
		return err != nil && isRemnant(got, want, 1)
	case IdentityFile:
		_, err := pki.Decode(got)
		return err != nil || changedBytes(got, want) <= changedBytesMax
	}
	distinct := len(slices.Compact(slices.Sorted(slices.Values(got))))
	return len(got) != len(seal.Key{}) || distinct < distinctBytesMin || changedBytes(got, want) <= changedBytesMax
}

// repairSecretFile writes want to a file that is unreadable, or that damaged rejects. It reports whether it has. A
// missing file stays missing.
func repairSecretFile(fs vfsx.FS, dataDir, name string, want []byte, damaged func(got []byte) bool) (bool, error) {
	path := filepath.Join(dataDir, name)
	got, seen, err := vfsx.ReadSeen(fs, path, savedBytesMax, vfsx.Uncached{})
	switch {
	case seen.Unreadable():
	case errors.Is(err, iofs.ErrNotExist):
		return false, nil
	case err != nil || !seen.There() || !damaged(got):
		return false, err
	case !isRemnant(got, want, changedBytesMax): // it may be of use to someone
		err := replaceKeyFile(fs, dataDir, name, want)
		return err == nil, err
	}
	_, err = vfsx.ReplaceSeen(fs, path, want, seen)
	return err == nil, err
}

// repairSecretFiles repairs the damaged secret files of a data directory from a copy, and returns their names. The
// readers of the files report those that stay damaged.
func repairSecretFiles(fs vfsx.FS, dataDir string, saved *savedFiles) (repaired []string) {
	has := func(name string) bool {
		b, err := ReadKeyFile(fs, filepath.Join(dataDir, name))
		return err == nil && bytes.Equal(b, saved.Files[name])
	}
	for _, name := range []string{UsersKey().Name, IdentityFile, EventsKey().Name, MetadataKey().Name, config.CredentialsFile} {
		want := saved.Files[name]
		if want == nil {
			continue
		}
		done, _ := repairSecretFile(fs, dataDir, name, want, func(got []byte) bool {
			if slices.ContainsFunc(saved.Keys[name], func(key []byte) bool { return bytes.Equal(key, got) }) {
				return false // the operator may have put it back, after an earlier release had accepted a damaged one
			}
			// No other key opens the metadata of these drives. But they may have been mounted here by mistake.
			return isDamaged(name, got, want) || (name == MetadataKey().Name && (has(UsersKey().Name) || has(IdentityFile)))
		})
		if done {
			repaired = append(repaired, name)
		}
	}
	return repaired
}
