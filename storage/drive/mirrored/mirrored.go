// Package mirrored stores small JSON files that a start cannot do without, such as drive.json.
//
// Each file has a checksum among its members, and a mirror with the same bytes. One rule decides between them: an intact
// file always wins, and the mirror replaces a damaged one. So a crash between the two writes needs no recovery.
//
// Earlier releases ignore the checksum and the mirror. They drop the checksum when they write the file, and so a file
// without one counts as intact, and wins over its outdated mirror.
package mirrored

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
)

// Suffix is appended to the name of a file for that of its mirror.
const Suffix = ".mirror"

const (
	checksumMember = "checksum"
	bytesMax       = 16 << 20
)

// parse returns the members of a JSON object without its checksum, the checksum that it has, and the one that it should
// have. White space and the order of the members do not count.
func parse(data []byte) (members int, has, want string, err error) {
	var all map[string]json.RawMessage
	if err := json.Unmarshal(data, &all); err != nil {
		return 0, "", "", err
	}
	has = string(all[checksumMember])
	delete(all, checksumMember)
	compact, err := json.Marshal(all)
	sum := sha256.Sum256(compact)
	return len(all), has, `"` + hex.EncodeToString(sum[:8]) + `"`, err
}

// Check returns Corrupt unless data is the content of an intact file.
func Check(path string, data []byte) error {
	members, has, want, err := parse(data)
	if err == nil && (members == 0 || (has != "" && has != want)) {
		err = errors.New("the file does not match its checksum")
	}
	return errs.Wrap(errs.Corrupt, "read", path, err)
}

// Write durably replaces a file with v, which must become a JSON object with members. A mirror that cannot be written
// is no error, because a full drive must still open: Repair reports it. Calls of Write and Repair for the same path must
// not run concurrently.
func Write[T any](fsys vfsx.FS, path string, v T) error {
	data, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	_, _, sum, err := parse(data)
	if err != nil {
		return err
	}
	data = fmt.Appendf(nil, "{\n  %q: %s,%s\n", checksumMember, sum, data[1:])
	if err := vfsx.ReplaceFile(fsys, path, data); err != nil {
		return err
	}
	_ = writeMirror(fsys, path, data)
	return nil
}

// writeMirror removes a mirror that it cannot update.
func writeMirror(fsys vfsx.FS, path string, data []byte) error {
	err := vfsx.ReplaceFile(fsys, path+Suffix, data)
	if err != nil {
		_ = fsys.Remove(path + Suffix) // err is the cause
	}
	return err
}

// ReadIntact returns the content of one file, which may be a mirror. Errors: Corrupt, or that of fsys.
func ReadIntact(fsys vfsx.FS, path string, opts ...vfs.OpenOption) ([]byte, error) {
	data, err := vfsx.ReadAtMost(fsys, path, bytesMax, opts...)
	if err != nil {
		return nil, err
	}
	return data, Check(path, data)
}

// isDamage is false for errors that say nothing about the file, such as a timeout.
func isDamage(err error) bool { return errs.Is(err, errs.Corrupt) || vfsx.IsLoss(err) }

// Read returns the content of a file, or of its mirror if the file is damaged or unreadable. It changes nothing. A
// missing file stays missing, because operators and earlier releases remove some on purpose. Errors: Corrupt, or that
// of fsys.
func Read(fsys vfsx.FS, path string) ([]byte, error) {
	data, err := ReadIntact(fsys, path)
	if !isDamage(err) || errors.Is(err, fs.ErrNotExist) {
		return data, err
	}
	if mirror, mirrorErr := ReadIntact(fsys, path+Suffix); !isDamage(mirrorErr) {
		return mirror, mirrorErr
	}
	return nil, err
}

// Repair reads a file that must exist and its mirror from their disk, and rewrites one from the other. It reports
// whether the file itself was missing or damaged.
func Repair(fsys vfsx.FS, path string) (damaged bool, err error) {
	data, err := ReadIntact(fsys, path, vfsx.Uncached{})
	mirror, mirrorErr := ReadIntact(fsys, path+Suffix, vfsx.Uncached{})
	switch {
	case isDamage(err) && mirrorErr == nil:
		return true, vfsx.ReplaceFile(fsys, path, mirror)
	case err != nil:
		return isDamage(err), err
	case !bytes.Equal(data, mirror):
		return false, writeMirror(fsys, path, data)
	}
	return false, nil
}

// Remove durably removes a file and its mirror. It is not an error if they do not exist.
func Remove(fsys vfsx.FS, path string) error {
	for _, name := range []string{path + Suffix, path} {
		if err := fsys.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return vfsx.SyncDir(fsys, fsys.PathDir(path))
}
