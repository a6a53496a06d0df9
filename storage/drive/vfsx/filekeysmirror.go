package vfsx

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
)

// A drive has a mirror of its key file, because no other drive has these keys. The mirror's name ends with the ID of
// the ring, so the files of another drive never overwrite it. Earlier releases do not update it. So it replaces the key
// file only if that lacks keys of encrypted files, and the mirror has all of these.

const mirrorPrefix = FileKeysName + "."

// mirrorName returns "" for an empty ring.
func (r keyRing) mirrorName() string {
	if r.names == nil {
		return ""
	}
	return mirrorPrefix + hex.EncodeToString(r.names.id[:])
}

func (r keyRing) hasAll(ids []fileKeyID) bool {
	return !slices.ContainsFunc(ids, func(id fileKeyID) bool { return r.find(id) == nil })
}

// listMirrors returns the names of the mirrors in a directory.
func listMirrors(fs FS, dir string) ([]string, error) {
	names, err := fs.List(dir)
	return slices.DeleteFunc(names, func(name string) bool {
		return !strings.HasPrefix(name, mirrorPrefix) || len(name) != len(mirrorPrefix)+2*len(fileKeyID{})
	}), err
}

// ringFromMirror returns the keys of a mirror if they must replace those of the key file, and otherwise none. stored is
// empty if that file is missing or does not open. If there are no other keys (last), an unusable mirror is an error.
func (k *fileKeys) ringFromMirror(stored keyRing, last bool) (keyRing, error) {
	if !k.dir.Drive {
		return keyRing{}, nil
	}
	fs := k.at()
	names, err := listMirrors(fs, k.dir.Path)
	var others []keyRing
	for _, name := range names {
		data, _ := ReadAtMost(fs, fs.PathJoin(k.dir.Path, name), fileKeysBytesMax) // an unreadable one counts as damaged
		if ring, _, err := k.parse(data); err == nil && ring.mirrorName() == name && (stored.names == nil || stored.find(ring.now().id) == nil) {
			others = append(others, ring)
		}
	}
	unusable := err
	if last && len(names) > 0 {
		unusable = &sealedError{fmt.Errorf("%s is missing, and its spare copy %s is damaged, is outdated, or needs another seal key. "+
			"See 'A key file is damaged' in docs/failures/damaged-data.md", k.path(), names[0])}
	}
	if len(others) == 0 {
		return keyRing{}, unusable
	}
	needed, err := k.keysInUse(fs, "", 0)
	needed = slices.DeleteFunc(needed, func(id fileKeyID) bool { return stored.names != nil && stored.find(id) != nil })
	if err != nil || stored.names != nil && len(needed) == 0 {
		return keyRing{}, err
	}
	if others = slices.DeleteFunc(others, func(r keyRing) bool { return !r.hasAll(needed) }); len(others) != 1 {
		return keyRing{}, unusable
	}
	// The replaced keys stay until Rewrite finds them unused, because an earlier release may have generated them.
	ring, _ := others[0].joined(keyRing{keys: stored.keys})
	return ring, nil
}

// keysInUse returns the key of each encrypted file in a subdirectory of the drive, and below it.
func (k *fileKeys) keysInUse(fs FS, dir string, depth int) (ids []fileKeyID, err error) {
	names, err := fs.List(fs.PathJoin(k.dir.Path, dir))
	for _, name := range names {
		rest := fs.PathJoin(dir, name)
		if !k.dir.has(fs.PathJoin(rest, "file")) { // such as extents, or lost+found
			continue
		}
		var found []fileKeyID
		path := fs.PathJoin(k.dir.Path, rest)
		switch fi, statErr := fs.Stat(path); {
		case statErr != nil:
			err = statErr
		case !fi.IsDir():
			found, err = keyOfFile(fs, path)
		case depth < depthMax:
			found, err = k.keysInUse(fs, rest, depth+1)
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
		ids, err = append(ids, found...), nil
	}
	return ids, err
}

// keyOfFile returns no key for a file that is not encrypted, or whose header is damaged.
func keyOfFile(fs FS, path string) ([]fileKeyID, error) {
	f, err := fs.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	switch b, kind, err := firstBytes(f, func() bool { return false }); {
	case kind == isEncrypted:
		return []fileKeyID{fileKeyID(b[8:16])}, nil
	case errors.Is(err, errHeaderDamaged):
		return nil, nil
	default:
		return nil, err
	}
}

// mirrorLocked copies a settled key file to its mirror, unless they are equal.
func (k *fileKeys) mirrorLocked() error {
	if !k.dir.Drive || k.state != settled || !k.seen.There() || k.ring.names == nil {
		return nil
	}
	fs, path := k.at(), k.fs.PathJoin(k.dir.Path, k.ring.mirrorName())
	data, now, err := ReadSeen(fs, k.path(), fileKeysBytesMax)
	if err != nil || !now.same(k.seen) {
		return errors.Join(ErrNotSeen, err)
	}
	if have, _ := ReadAtMost(fs, path, fileKeysBytesMax, Uncached{}); bytes.Equal(have, data) {
		return nil
	}
	_, seen, err := ReadSeen(fs, path, fileKeysBytesMax)
	if err == nil || seen.Unreadable() {
		_, err = replaceSeen(fs, path, data, seen, func() error { return k.seen.check(fs, k.path()) })
	}
	return err
}
