package vfsx

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Seen proves that a file was read, and what it contained. Files that may contain the only copy of a key are replaced
// by ReplaceSeen, which requires this proof. The reason is that a disk can be mounted, or replaced with another one, at
// any time between reading its directory and writing to it.
//
// The zero value proves nothing and allows no replacement.
type Seen struct {
	looked bool
	there  bool
	lost   bool   // see Unreadable
	id     FileID // of the file, or of the directory if it has no such file
	sum    [sha256.Size]byte
}

// There reports whether the file existed.
func (s Seen) There() bool { return s.there }

// Unreadable reports whether the file exists, but its disk has repeatedly failed to read it. The error may pass, so
// ReplaceSeen keeps such a file under another name.
func (s Seen) Unreadable() bool { return s.lost }

// shows reports whether the file with this ID is still the one that was read. The inode number alone is not sufficient,
// because inode numbers are reused, and every new disk begins with the same ones.
func (s Seen) shows(id FileID) bool {
	return s.there && id.Same(s.id) && id.Bytes == s.id.Bytes && id.Changed == s.id.Changed
}

// same reports whether both prove the same content, or that the same directory had no such file.
func (s Seen) same(o Seen) bool {
	if !s.looked || !o.looked || s.there != o.there {
		return false
	}
	return s.there && s.sum == o.sum || !s.there && s.id.Same(o.id)
}

// ErrNotSeen is the error of ReplaceSeen if the file is not the one that was read. The caller must read the file again
// and decide again.
var ErrNotSeen = errors.New("the file is not the one that was read before")

// readSeenTries is the maximum number of attempts of ReadSeen if the file is replaced while it is being read.
const readSeenTries = 5

// ReadSeen reads a file of up to bytesMax bytes and returns a proof of it. If the file does not exist, data and err are
// nil, and the proof states this. If the directory does not exist either, or after any other error, there is no proof,
// except for a file that is Unreadable. The file does not have to be writable.
func ReadSeen(fs FS, name string, bytesMax int64, opts ...vfs.OpenOption) (data []byte, seen Seen, err error) {
	for range readSeenTries {
		before, err := fs.StatID(name)
		if errors.Is(err, os.ErrNotExist) {
			dir, err := fs.StatID(fs.PathDir(name))
			if err != nil {
				return nil, Seen{}, err
			}
			return nil, Seen{looked: true, id: dir}, nil
		}
		if err != nil {
			return nil, Seen{}, err
		}
		data, err := ReadAtMost(fs, name, bytesMax, opts...)
		if IsLoss(err) { // a passing error is no damage
			data, err = ReadAtMost(fs, name, bytesMax, opts...)
		}
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil && !IsLoss(err) {
			return nil, Seen{}, err
		}
		seen := Seen{looked: true, there: true, lost: err != nil, id: before, sum: sha256.Sum256(data)}
		if after, statErr := fs.StatID(name); statErr == nil && seen.shows(after) {
			return data, seen, err
		}
	}
	return nil, Seen{}, fmt.Errorf("%s: %w: it is replaced again and again", name, ErrNotSeen)
}

// ReadAtMost reads a whole file. It is an error if the file has more than bytesMax bytes.
func ReadAtMost(fs FS, name string, bytesMax int64, opts ...vfs.OpenOption) ([]byte, error) {
	f, err := fs.Open(name, opts...)
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(io.LimitReader(f, bytesMax+1))
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	if int64(len(data)) > bytesMax {
		return nil, fmt.Errorf("%s has more than %d bytes", name, bytesMax)
	}
	return data, nil
}

// ReplaceSeen is like ReplacePrivateFile, but requires that the file was read: it replaces only a file with the content
// that seen proves, or creates one if seen proves that there was none. next is the proof of the new file. ErrNotSeen
// means that there is another file now, and that nothing was changed. As with ReplaceFile, calls for the same name must
// not run concurrently.
func ReplaceSeen(fs FS, name string, data []byte, seen Seen) (next Seen, err error) {
	return replaceSeen(fs, name, data, seen, func() error { return nil })
}

// replaceSeen is like ReplaceSeen, with an additional check.
func replaceSeen(fs FS, name string, data []byte, seen Seen, also func() error) (next Seen, err error) {
	if !seen.looked {
		return Seen{}, fmt.Errorf("%s: %w", name, ErrNotSeen)
	}
	if err := removeLeftovers(fs, name); err != nil {
		return Seen{}, err
	}
	// Every temporary file has a different name. Otherwise, if a disk was mounted during the operation, a remaining file
	// on it could replace the disk's own file.
	var random [8]byte
	rand.Read(random[:]) // never fails
	tmp := name + "." + hex.EncodeToString(random[:]) + tmpSuffix
	f, err := createPrivate(fs, tmp)
	if err != nil {
		return Seen{}, err
	}
	if _, err = f.Write(data); err == nil {
		err = f.Sync()
	}
	if err == nil {
		err = renameSeen(fs, tmp, name, func() error {
			if err := seen.check(fs, name); err != nil {
				return err
			}
			if err := also(); err != nil || !seen.lost {
				return err
			}
			return keepUnreadable(fs, name)
		})
	}
	id, iderr := f.ID()
	if err = errors.Join(err, iderr, f.Close()); err != nil {
		_ = fs.Remove(tmp) // otherwise the next call does it
		return Seen{}, err
	}
	return Seen{looked: true, there: true, id: id, sum: sha256.Sum256(data)}, nil
}

// unreadableKeptMax limits the files that keepUnreadable keeps for one name. A disk that loses more is broken.
const unreadableKeptMax = 9

// keepUnreadable durably gives a file a second name, such as "objects.keys.unreadable-1", before it is replaced.
func keepUnreadable(fs FS, name string) error {
	for n := 1; n <= unreadableKeptMax; n++ {
		kept := fmt.Sprintf("%s.unreadable-%d", name, n)
		if _, err := fs.StatID(kept); err == nil {
			continue
		} else if !errors.Is(err, os.ErrNotExist) {
			return err
		}
		if fs.Link(name, kept) != nil { // some file systems have no links. A missing file is repaired like an unreadable one
			if err := fs.Rename(name, kept); err != nil {
				return err
			}
		}
		return SyncDir(fs, fs.PathDir(name))
	}
	return fmt.Errorf("%s is unreadable again, and %d earlier versions are kept beside it: replace the disk", name, unreadableKeptMax)
}

// check returns nil if the file is still the one that was read.
func (s Seen) check(fs FS, name string) error {
	id, err := fs.StatID(name)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err == nil != s.there || s.there && id.Bytes != s.id.Bytes {
		return fmt.Errorf("%s: %w", name, ErrNotSeen)
	}
	_, now, err := ReadSeen(fs, name, s.id.Bytes)
	if s.lost && now.looked && s.shows(now.id) { // the cache may still have it
		return nil
	}
	if err == nil && !now.same(s) {
		err = fmt.Errorf("%s: %w", name, ErrNotSeen)
	}
	return err
}

// renameSeen durably renames a file if check returns nil. It opens the directory before the check, because afterwards,
// the path may refer to another disk.
func renameSeen(fs FS, tmp, name string, check func() error) error {
	dir, err := fs.OpenDir(fs.PathDir(name))
	if err != nil {
		return err
	}
	if err = check(); err == nil {
		err = fs.Rename(tmp, name)
	}
	if err == nil {
		err = dir.Sync()
	}
	return errors.Join(err, dir.Close())
}

// removeLeftovers removes temporary files of an interrupted ReplaceSeen.
func removeLeftovers(fs FS, name string) error {
	names, err := fs.List(fs.PathDir(name))
	if err != nil {
		return err
	}
	for _, n := range names {
		if strings.HasPrefix(n, fs.PathBase(name)+".") && strings.HasSuffix(n, tmpSuffix) {
			if err := fs.Remove(fs.PathJoin(fs.PathDir(name), n)); err != nil && !errors.Is(err, os.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}
