package vfsx

import (
	"cmp"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"cairn/storage/codec/seal"
)

// FileKeysName is the name of the file that contains the keys of the encrypted files in a directory. The keys in it are
// encrypted.
const FileKeysName = "metadata.keys"

const (
	fileKeysFormat   = 1
	fileKeysPurpose  = "keys of metadata files"
	fileKeysBytesMax = 4 << 20
	fileKeysMax      = 250 // earlier versions read at most 64 KiB, which is about 340 keys
)

type fileKeyID [8]byte

// fileKey encrypts files, each with a different position of the key stream.
type fileKey struct {
	id    fileKeyID
	made  time.Time
	plain seal.Key
	block cipher.Block
}

func newFileKey(id fileKeyID, made time.Time, plain *seal.Key) *fileKey {
	block, err := aes.NewCipher(plain[:])
	if err != nil {
		panic(err) // AES accepts every 32-byte key
	}
	return &fileKey{id, made, *plain, block}
}

func generateFileKey() *fileKey {
	var id fileKeyID
	rand.Read(id[:]) // never fails
	return newFileKey(id, time.Now().UTC().Truncate(time.Second), new(seal.NewKey()))
}

// keyRing is the content of a key file. A keyRing is never changed, only replaced.
type keyRing struct {
	keys  []*fileKey // the last one is for new files; empty: the directory has no encrypted files
	names *fileKey   // encrypts names in extents. It never changes, because frames do not contain the ID of the key. So it also identifies the drive
}

func (r keyRing) find(id fileKeyID) *fileKey {
	for _, k := range r.keys {
		if k.id == id {
			return k
		}
	}
	return nil
}

func (r keyRing) now() *fileKey {
	if len(r.keys) == 0 {
		return nil
	}
	return r.keys[len(r.keys)-1]
}

// with returns the ring with an additional key, which is used for new files.
func (r keyRing) with(k *fileKey) keyRing {
	if r.names == nil {
		r.names = generateFileKey()
	}
	r.keys = append(slices.Clone(r.keys), k)
	return r
}

func (r keyRing) isOfOtherDrive(o keyRing) bool {
	return r.names != nil && o.names != nil && r.names.id != o.names.id
}

// joined returns the ring with additional keys that exist only in an older ring of the same drive. It reports whether
// there are any.
func (r keyRing) joined(old keyRing) (keyRing, bool) {
	if r.isOfOtherDrive(old) {
		return r, false
	}
	var more []*fileKey
	for _, k := range old.keys {
		if r.find(k.id) == nil {
			more = append(more, k)
		}
	}
	lacked := len(more) > 0 || r.names == nil && old.names != nil
	if r.names == nil {
		r.names = old.names
	}
	r.keys = append(more, r.keys...)
	return r, lacked
}

// fileKeys contains the keys of one directory, which is usually a drive. The authoritative copy is the file on the
// drive. A drive can be mounted, unmounted or replaced with another one at any time. So the file is read again whenever
// it is not the one that was last read or written. It is written only by ReplaceSeen, while this process holds a lock
// on the directory. fileKeys is safe for concurrent use.
type fileKeys struct {
	fs        FS
	dir       EncryptedDir
	seals     func() ([]seal.Key, error)
	begun     *atomic.Bool // from Encrypted
	files     fileNames
	rewriting atomic.Bool
	clear     atomic.Pointer[Clear] // the result of the last pass; nil: there was none

	mu    ioMutex // held only during I/O on this directory, so that a drive that hangs blocks no other
	ring  keyRing // keys from the file, including those from before a deletion of the file
	seen  Seen    // the file when it was last read or written
	state ringState
	by    seal.Key // the key that encrypted the keys in the file, if state is settled

	dispensable bool     // the keys did not open, although those of a drive did. No drive needs them, so new ones replace them
	loadedUnder *dirLock // since this lock was taken, no other process can have added a key to ring's disk; or nil

	locking sync.Mutex // never held during I/O
	locks   []*dirLock // locks on the directory that this process holds
}

// ringState defines what must happen to a key file before a new file may depend on it.
type ringState int

const (
	settled  ringState = iota
	unsynced           // its directory entry may not be durable, because the process that wrote it may have been killed
	outdated           // it must be written again: with the newest seal key, with a key that it has lost, or because a write failed
)

type fileKeysJSON struct {
	Format int           `json:"format"`
	Keys   []fileKeyJSON `json:"keys"` // the current one is last
	Names  *fileKeyJSON  `json:"names,omitempty"`
}

type fileKeyJSON struct {
	ID     string    `json:"id"`
	Made   time.Time `json:"made"`
	Sealed []byte    `json:"sealed"`
}

// at returns the file system for accessing the keys: that of the last lock on the directory. It always refers to its
// own disk, even if another one is mounted at the path (Hold).
func (k *fileKeys) at() FS {
	k.locking.Lock()
	defer k.locking.Unlock()
	if n := len(k.locks); n > 0 {
		return k.locks[n-1].fs
	}
	return k.fs
}

func (k *fileKeys) path() string { return k.fs.PathJoin(k.dir.Path, FileKeysName) }

// sealedError means that the keys of a directory exist, but cannot be decrypted.
type sealedError struct{ error }

func (e *sealedError) Unwrap() error { return e.error }

// refreshLocked reads the key file, unless it is the one that was last read or written. After an error, the file must
// not be written, because it may contain the only copy of the drive's keys.
func (k *fileKeys) refreshLocked() error {
	if id, err := k.at().StatID(k.path()); err == nil && k.seen.shows(id) {
		return nil
	}
	return k.readLocked()
}

// readLocked reads the key file. It replaces a damaged or unreadable one if this process has all keys of that disk in
// memory. Only a mirror replaces an intact one of another drive, because disks may have been exchanged.
func (k *fileKeys) readLocked() error {
	data, seen, readErr := ReadSeen(k.at(), k.path(), fileKeysBytesMax)
	if readErr != nil && !seen.Unreadable() {
		return readErr
	}
	ring, older, err := k.parse(data)
	if err != nil && seen.There() && len(k.ring.keys) > 0 && k.holds(k.loadedUnder) {
		k.seen, k.state = seen, outdated
		return k.settleLocked()
	}
	mirrored, mirrorErr := k.ringFromMirror(ring, !seen.There() && len(k.ring.keys) == 0)
	if seen.There() || len(mirrored.keys) > 0 {
		k.begun.Store(true)
	}
	switch {
	case mirrorErr != nil:
		return mirrorErr
	case len(mirrored.keys) > 0:
		ring, older = mirrored, true
	case !seen.There(): // the file was deleted, or the drive has none: keep the known keys, and write them again with the next new file
		k.seen = seen
		return nil
	case err != nil && k.dispensable:
		if ring, older = k.ring, true; ring.now() == nil {
			ring = ring.with(generateFileKey())
		}
	case readErr != nil && k.dir.Drive:
		return readErr
	case err != nil:
		return &sealedError{fmt.Errorf("%s: %w", k.path(), cmp.Or(readErr, err))}
	}
	if ring.isOfOtherDrive(k.ring) {
		k.loadedUnder = nil // the locked disk may return, but its keys are no longer in memory
	}
	ring, lacked := ring.joined(k.ring)
	if older || lacked {
		k.state = outdated
	}
	if seals, err := k.seals(); err == nil && len(seals) > 0 {
		k.by = seals[0]
	}
	k.ring, k.seen, k.state = ring, seen, max(k.state, unsynced)
	return nil
}

// settleLocked ensures that the known keys survive a power failure.
func (k *fileKeys) settleLocked() error {
	switch {
	case k.state == settled || !k.seen.There():
		return nil
	case k.state == outdated:
		return k.writeLocked(k.ring, k.path())
	}
	dir, err := k.at().OpenDir(k.dir.Path)
	if err != nil {
		return err
	}
	id, err := k.at().StatID(k.path()) // after opening the directory, so that both belong to the same disk
	if err == nil && !k.seen.shows(id) {
		err = ErrNotSeen
	}
	if err == nil {
		err = dir.Sync()
	}
	if err = errors.Join(err, dir.Close()); err == nil {
		k.state = settled
	}
	return err
}

// parse decrypts the keys in a file. older reports whether any of them is encrypted with a seal key other than the
// first.
func (k *fileKeys) parse(data []byte) (ring keyRing, older bool, err error) {
	var j fileKeysJSON
	if err := json.Unmarshal(data, &j); err != nil || j.Format != fileKeysFormat || len(j.Keys) == 0 {
		return ring, false, errors.New("the file is damaged, or a later release has written it: restore it from a backup, or replace the drive")
	}
	seals, err := k.seals()
	if err != nil {
		return ring, false, err
	}
	open := func(one *fileKeyJSON) (key *fileKey) {
		if err == nil {
			var by int
			key, by, err = openFileKey(one, seals)
			older = older || by > 0
		}
		return key
	}
	for i := range j.Keys {
		ring.keys = append(ring.keys, open(&j.Keys[i]))
	}
	if j.Names != nil {
		ring.names = open(j.Names)
	}
	if err != nil {
		return keyRing{}, false, err
	}
	return ring, older, nil
}

func openFileKey(j *fileKeyJSON, seals []seal.Key) (k *fileKey, by int, err error) {
	id, err := hex.DecodeString(j.ID)
	if err != nil || len(id) != len(fileKeyID{}) {
		return nil, 0, errors.New("the file is damaged: restore it from a backup, or replace the drive")
	}
	for i, s := range seals {
		if plain, err := s.Open(j.Sealed, fileKeysPurpose+j.ID); err == nil && len(plain) == len(seal.Key{}) {
			return newFileKey(fileKeyID(id), j.Made, (*seal.Key)(plain)), i, nil
		}
	}
	return nil, 0, errors.New("the metadata in this directory is encrypted, and no seal key opens its keys, so nothing was changed. " +
		"If you have your own seal key, also give the one that was last used here, with --seal-key-file. " +
		"Otherwise, move metadata.key out of the data directory, and start with all drives mounted, which restores it. " +
		"'cairn keys import keys.json --passphrase @passphrase.txt' restores either key from an export. " +
		"See 'A key file is damaged' in docs/failures/damaged-data.md")
}

// writeLocked writes ring to the file, encrypted with the first seal key. beside is a file or directory that must exist
// on the drive. Otherwise, the key file would make an empty disk, or an empty mount point, look used.
func (k *fileKeys) writeLocked(ring keyRing, beside string) error {
	check := func() error {
		if _, err := k.at().StatID(beside); err != nil {
			return err
		}
		if !k.held() {
			return fmt.Errorf("%s: not written, because this process has not locked the directory", k.path())
		}
		return nil
	}
	if err := check(); err != nil {
		return err
	}
	seals, err := k.seals()
	if err != nil {
		return err
	}
	if len(seals) == 0 {
		return errors.New("there is no seal key for the keys of metadata files")
	}
	j := fileKeysJSON{Format: fileKeysFormat}
	sealed := func(key *fileKey) fileKeyJSON {
		id := hex.EncodeToString(key.id[:])
		return fileKeyJSON{id, key.made, seals[0].Seal(key.plain[:], fileKeysPurpose+id)}
	}
	for _, key := range ring.keys {
		j.Keys = append(j.Keys, sealed(key))
	}
	if ring.names != nil {
		names := sealed(ring.names)
		j.Names = &names
	}
	b, err := json.MarshalIndent(&j, "", "  ")
	if err != nil {
		return err
	}
	seen, err := replaceSeen(k.at(), k.path(), append(b, '\n'), k.seen, check)
	if err != nil {
		k.state = outdated // the file may or may not have been replaced
		return err
	}
	k.begun.Store(true)
	k.ring, k.seen, k.state, k.by = ring, seen, settled, seals[0]
	_ = k.mirrorLocked() // check repeats it, and reports an error
	return nil
}

// load reads the keys. A missing directory has no keys.
func (k *fileKeys) load() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.refreshLocked(); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// current returns the key for a new file in the directory in. It ensures that the key is durable on the drive before it
// is used, even if the key file was deleted.
func (k *fileKeys) current(in string) (*fileKey, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.refreshLocked(); err != nil {
		return nil, err
	}
	if err := k.settleLocked(); err != nil {
		return nil, err
	}
	if now := k.ring.now(); now != nil && k.seen.There() {
		return now, nil
	}
	ring := k.ring
	if ring.now() == nil {
		ring = ring.with(generateFileKey())
	}
	if err := k.writeLocked(ring, in); err != nil {
		return nil, err
	}
	return ring.now(), nil
}

// confirm returns nil if the drive to which fs currently refers has the key. It must be called between the creation of
// a file and its first write, because the drive may have been replaced since the call of current.
func (k *fileKeys) confirm(fs FS, key *fileKey) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	id, err := fs.StatID(k.path())
	if err == nil && k.seen.shows(id) && k.state == settled && k.ring.find(key.id) != nil {
		return nil
	}
	return errors.Join(fmt.Errorf("%s changed while a file was created: was the drive exchanged?", k.path()), err)
}

// rotate generates another key for new files. A directory without keys gets its first key with its first file.
func (k *fileKeys) rotate() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	held := k.held()
	if held {
		if err := k.refreshLocked(); err != nil {
			return err
		}
	}
	switch n := len(k.ring.keys); {
	case n == 0:
		return nil
	case !held || !k.seen.There():
		return fmt.Errorf("%s is not in use now and keeps its keys: rotate them again when it is back", k.dir.Path)
	case n >= fileKeysMax:
		return fmt.Errorf("%s: %d keys are in use, which is the limit: try again when older files are encrypted with the newest one", k.path(), n)
	}
	return k.writeLocked(k.ring.with(generateFileKey()), k.path())
}

// find returns the key that encrypted a file, or nil if the drive does not have it.
func (k *fileKeys) find(id fileKeyID) (*fileKey, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if key := k.ring.find(id); key != nil {
		return key, nil
	}
	err := k.refreshLocked()
	return k.ring.find(id), err
}

// reseal encrypts the keys again if the seal key was replaced while this process is running, because the operator may
// remove the old seal key soon.
func (k *fileKeys) reseal() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.ring.keys) == 0 {
		return nil
	}
	if err := k.refreshLocked(); err != nil {
		return err
	}
	seals, err := k.seals()
	if err != nil {
		return err
	}
	if len(seals) > 0 && seals[0] != k.by {
		k.state = outdated
	}
	return k.settleLocked()
}

// drop forgets the keys, because their file was deliberately removed, or was put aside together with all encrypted
// files.
func (k *fileKeys) drop() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.ring, k.seen, k.state = keyRing{}, Seen{}, settled
}

// none reports whether the directory has no keys, and therefore no encrypted files.
func (k *fileKeys) none() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.ring.keys) == 0
}

// dirLock is a lock on a directory that has keys.
type dirLock struct {
	io.Closer
	fs   FS // see Hold
	keys *fileKeys
	path string
	id   FileID
}

// hold records that this process holds a lock, and reads the keys. If the metadata of a drive cannot be decrypted, the
// process must notice this now, because the metadata would look damaged later.
func (k *fileKeys) hold(fs FS, l io.Closer, path string) (io.Closer, error) {
	id, err := fs.StatID(path)
	if err != nil {
		return nil, err
	}
	held := &dirLock{l, fs, k, path, id}
	k.locking.Lock()
	k.locks = append(k.locks, held)
	k.locking.Unlock()
	k.mu.Lock()
	defer k.mu.Unlock()
	k.loadedUnder = nil
	if err := k.readLocked(); err != nil { // without the lock, the file and its mirror may have been on different disks
		held.release()
		return nil, err
	}
	k.loadedUnder = held
	_ = k.settleLocked() // otherwise the first new file does it, or fails
	_ = k.mirrorLocked() // likewise, check
	return held, nil
}

// held reports whether this process holds a lock on the current directory, because another disk may have been mounted
// there.
func (k *fileKeys) held() bool {
	k.locking.Lock()
	locks := slices.Clone(k.locks)
	k.locking.Unlock()
	return slices.ContainsFunc(locks, (*dirLock).inPlace)
}

// holds is held for the lock whose file system is in use.
func (k *fileKeys) holds(l *dirLock) bool {
	k.locking.Lock()
	last := len(k.locks) > 0 && k.locks[len(k.locks)-1] == l
	k.locking.Unlock()
	return last && l.inPlace()
}

func (l *dirLock) inPlace() bool {
	id, err := l.fs.StatID(l.path)
	return err == nil && id.Same(l.id)
}

func (l *dirLock) release() {
	l.keys.locking.Lock()
	defer l.keys.locking.Unlock()
	l.keys.locks = slices.DeleteFunc(l.keys.locks, func(o *dirLock) bool { return o == l })
}

// Close releases the lock.
func (l *dirLock) Close() error {
	l.release()
	return l.Closer.Close()
}
