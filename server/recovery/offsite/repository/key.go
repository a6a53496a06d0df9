package repository

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"

	"cairn/server/keys/keyfile"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
)

const (
	keyFileBytesMax = 64 << 10
	keyFilesMax     = 32 // that are tried, because each takes a hash of the passphrase
)

// Key is the secret of a repository, and the content of its key files.
type Key struct {
	ID     ID       `json:"repository,string"`
	Secret seal.Key `json:"key"`
}

// NewKey returns the key for a new repository.
func NewKey() *Key {
	var id [8]byte
	rand.Read(id[:]) // never fails
	return &Key{ID: ID(binary.BigEndian.Uint64(id[:]) | 1), Secret: seal.NewKey()}
}

// File returns a key file that the passphrase opens.
func (k *Key) File(passphrase string) ([]byte, error) {
	text, err := json.Marshal(k)
	if err != nil {
		return nil, err
	}
	return keyfile.Seal(text, passphrase)
}

// Repository is an opened repository. It is safe for concurrent use.
type Repository struct {
	*Bucket
	Key *Key
}

// eachKeyFile calls fn with the readable key files until it returns true, and reports whether it has. If not, and a key
// file is archived, the error says so.
func (b *Bucket) eachKeyFile(ctx context.Context, fn func(file []byte) bool) (found bool, files int, err error) {
	var archived error
	for entry, err := range b.list(ctx, keysFolder) {
		if err != nil || files == keyFilesMax {
			return false, files, cmp.Or(err, archived)
		}
		file, err := b.get(ctx, keysFolder+entry.Key, keyFileBytesMax)
		if errors.Is(err, ErrArchived) || errors.Is(err, ErrNotRetrieved) {
			archived = err
		}
		if IsFileFault(err) {
			continue
		}
		if err != nil {
			return false, files, err
		}
		if files++; fn(file) {
			return true, files, nil
		}
	}
	return false, files, archived
}

// Open opens the repository in the bucket, and returns the key file that the passphrase has opened. It writes nothing.
// Errors: NotFound (there is none), AccessDenied (the passphrase is wrong), ErrArchived (its retrieval has started).
func (b *Bucket) Open(ctx context.Context, passphrase string) (r *Repository, keyFile []byte, err error) {
	r = &Repository{Bucket: b, Key: &Key{}}
	found, files, err := b.eachKeyFile(ctx, func(file []byte) bool {
		keyFile = file
		text, err := keyfile.Open(file, passphrase)
		return err == nil && json.Unmarshal(text, r.Key) == nil && r.Key.ID != 0
	})
	switch {
	case err != nil:
		return nil, nil, err
	case files == 0:
		return nil, nil, errs.New(errs.NotFound, "repository", b.Location.String(),
			"there is no backup or tier of cairn, because the folder keys/ has no readable file: check the bucket and the prefix")
	case !found && files == keyFilesMax:
		return nil, nil, errs.Newf(errs.AccessDenied, "repository", b.Location.String(), "the passphrase opens none of the first %d files "+
			"in the folder keys/, and cairn writes fewer: check the passphrase, and delete the files that someone else has added", files)
	case !found:
		return nil, nil, errs.New(errs.AccessDenied, "repository", b.Location.String(),
			"the passphrase is wrong: use the one that cairn showed when it began to use this bucket")
	}
	return r, keyFile, nil
}

// HasKeyFile reports whether the repository has an intact copy of a key file.
func (b *Bucket) HasKeyFile(ctx context.Context, file []byte) (bool, error) {
	found, _, err := b.eachKeyFile(ctx, func(other []byte) bool { return bytes.Equal(other, file) })
	return found, err
}

// KeepKeyFile writes a key file, unless the repository has an intact copy that is readable.
func (b *Bucket) KeepKeyFile(ctx context.Context, file []byte) error {
	found, err := b.HasKeyFile(ctx, file)
	if found || (err != nil && !IsFileFault(err)) {
		return err
	}
	return b.put(ctx, keysFolder+rand.Text()+".json", file, nil)
}

// CheckRoomForKeyFile returns InvalidState if another key file could keep Open from trying an earlier one.
func (b *Bucket) CheckRoomForKeyFile(ctx context.Context) error {
	const passphrasesMax = keyFilesMax / 4 // damaged files stay beside their replacements
	_, files, err := b.eachKeyFile(ctx, func([]byte) bool { return false })
	if files >= passphrasesMax {
		return errs.Newf(errs.InvalidState, "repository", b.Location.String(),
			"the bucket has %d passphrases, and takes no more: use one of them, or choose an empty prefix", files)
	}
	if IsFileFault(err) {
		return nil
	}
	return err
}

// IsUsed reports whether a store has written more than a key there.
func (b *Bucket) IsUsed(ctx context.Context) (bool, error) {
	for _, folder := range []string{roundsFolder, packsFolder} {
		for entry, err := range b.list(ctx, folder) {
			var id FileID
			if _, isRound := parseRoundName(entry.Key); err != nil || isRound || id.UnmarshalText([]byte(entry.Key)) == nil {
				return err == nil, err
			}
			break // a foreign folder may be huge
		}
	}
	return false, nil
}
