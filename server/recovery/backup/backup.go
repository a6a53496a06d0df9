// Package backup writes the metadata of a store to a directory or a bucket elsewhere, and reads it
// back.
//
// # Files
//
//	20261223T035500Z-K7QXW2MA-000001.rows, ...  rows of the groups, in pieces, after the time at which the backup began; followed by .zst if they are compressed (zstd)
//	backup.json                                 the Manifest, written last: without it there is no backup
//
// The pieces of a group together are its rows as they are in a state store: length of the key
// (uvarint), key, length of the value (uvarint), value. The manifest names every piece with its
// length and SHA-256, and has a checksum of itself.
//
// # Encryption
//
// From format 2 on, each backup has a random key, which seals its pieces after their compression. The
// manifest has that key, sealed with keys of the store. See key.go.
//
// # Consistency
//
// Each range is read from one snapshot, one after the other in the order of the key space, and the
// system group comes last. Each range begins where the snapshot of the previous one ended. The
// start of a range never changes and its end only moves down, so a split in the meantime leaves no
// gap and no duplicates. So everything about a key is from the same moment between the beginning
// and the end of the backup.
package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"cairn/storage/base/errs"
)

// Format is the newest format of a backup that this version of cairn reads and writes.
const Format = 2

// ManifestName is the file that makes a backup complete.
const ManifestName = "backup.json"

// Manifest describes the contents of a backup.
type Manifest struct {
	Format      int       `json:"format"`
	Store       string    `json:"store"`        // its ID
	StoreFormat int       `json:"store_format"` // topology.Format
	Software    string    `json:"software"`     // version that wrote it
	Began       time.Time `json:"began"`        // everything acknowledged before this time is included
	Ended       time.Time `json:"ended"`        // nothing written after this time is included
	Rows        int64     `json:"rows"`
	Bytes       int64     `json:"bytes"` // of the rows, uncompressed
	Groups      []Group   `json:"groups"`
	Keys        [][]byte  `json:"keys,omitempty"`      // Key.Sealed; none in format 1
	Signature   []byte    `json:"signature,omitempty"` // see sign
	Sum         string    `json:"sha256"`              // of this document with an empty sha256 field
}

// Group describes the rows of a range, or of the system group.
type Group struct {
	Answer
	Pieces []Piece `json:"pieces"`
}

// Answer describes a group whose rows a Source has written.
type Answer struct {
	Store       string `json:"store"`
	StoreFormat int    `json:"store_format"`
	Group       uint64 `json:"group"`
	Generation  uint64 `json:"generation,omitempty"` // of a range's bounds
	Start       Pos    `json:"start"`
	End         *Pos   `json:"end,omitempty"` // of a range; nil: the end of the key space
	AtMS        int64  `json:"at_ms"`         // the group's time, unix ms
	Rows        int64  `json:"rows"`
	Bytes       int64  `json:"bytes"`
	// Next is the group of the range that began at End at that moment; 0: not known. Manifests do not contain it.
	Next uint64 `json:"next,omitempty"`
	// Levels is set for the system group, so that a restore can show them before it has the key.
	Levels *Levels `json:"levels,omitempty"`
}

// Pos is a position in the key space. From format 2 on, a manifest has a digest in place of its Key.
type Pos struct {
	Bucket uint64 `json:"bucket"`
	Key    []byte `json:"key,omitempty"`
}

// Piece is a file with rows.
type Piece struct {
	Name  string `json:"name"`
	Bytes int64  `json:"bytes"`
	Sum   string `json:"sha256"`
}

// Source is a running store.
type Source interface {
	// BackupKey returns a new key for one backup.
	BackupKey(ctx context.Context) (Key, error)
	// Rows writes the rows of the range that begins at from, or of the system group if from is nil. After an error, the
	// data written so far is not usable.
	Rows(ctx context.Context, from *Pos, w io.Writer) (Answer, error)
}

// Location is a directory, or a part of a bucket, for one backup. The bucket may belong to the store that is being
// backed up, see own.
type Location interface {
	// List returns the names of all files there; none if the place does not exist yet.
	List(ctx context.Context) ([]string, error)
	// Put writes a file or replaces it atomically. The file is durable when Put returns.
	Put(ctx context.Context, name string, data []byte) error
	// Get reads a file of up to max bytes. If it does not exist, the error matches fs.ErrNotExist.
	Get(ctx context.Context, name string, max int64) ([]byte, error)
	Remove(ctx context.Context, name string) error
	String() string
}

// RestoreOptions contains the options of a restore.
type RestoreOptions struct {
	Replace bool     // move existing metadata aside
	Lost    []string // nodes of the cluster that will never return
}

// Restored is the result of a restore.
type Restored struct {
	Drives  []string // that were found
	Missing []string // configured, but not a drive of the store
	Copies  []string // drives that now have a metadata replica
	Aside   string   // the directory on each drive to which old metadata was moved; empty if there was none
	Ranges  int
	Buckets int
}

func sum(b []byte) string {
	s := sha256.Sum256(b)
	return hex.EncodeToString(s[:])
}

// encode returns the document with its checksum.
func (m *Manifest) encode() ([]byte, error) {
	m.Sum = ""
	b, err := json.MarshalIndent(m, "", " ")
	if err != nil {
		return nil, err
	}
	m.Sum = sum(b)
	return json.MarshalIndent(m, "", " ")
}

// parseManifest reads a document written by encode.
func parseManifest(b []byte) (*Manifest, error) {
	m := &Manifest{}
	if err := json.Unmarshal(b, m); err != nil {
		return nil, errs.Wrap(errs.Corrupt, "backup", ManifestName, err)
	}
	if m.Format > Format {
		return nil, errs.Newf(errs.NotImplemented, "backup", ManifestName, "the backup has format %d, this version reads up to %d: use the newer version", m.Format, Format)
	}
	want := m.Sum
	again, err := m.encode()
	if err != nil || m.Format < 1 || m.Sum != want || !bytes.Equal(bytes.TrimSpace(b), again) {
		return nil, errs.New(errs.Corrupt, "backup", ManifestName, "it was changed since it was written")
	}
	return m, m.check()
}

// check verifies that the groups cover the entire key space, in order, and that the system group is present.
func (m *Manifest) check() error {
	bad := func(format string, args ...any) error {
		return errs.New(errs.Corrupt, "backup", ManifestName, fmt.Sprintf(format, args...))
	}
	if len(m.Groups) < 2 {
		return bad("it has %d groups", len(m.Groups))
	}
	next := &Pos{}
	for i := range m.Groups[:len(m.Groups)-1] {
		g := &m.Groups[i]
		if next == nil || g.Start.Bucket != next.Bucket || !bytes.Equal(g.Start.Key, next.Key) {
			return bad("the range of group %d does not begin where the one before ends", g.Group)
		}
		next = g.End
	}
	if next != nil {
		return bad("the last range does not reach the end of the key space")
	}
	return nil
}
