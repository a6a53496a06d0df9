package verify

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// scratch is where rows are collected and sorted. It is thrown away afterwards. Keys:
//
//	chunks:   chunk(16)                                           a row that names a suspect chunk (named)
//	uploads:  upload hash(16) 'o'                                 a multipart version (object)
//	          upload hash(16) 'p' number(4)                       a part row
//	          upload hash(16) 'q' number(4)                       a part that a manifest names
//	          upload hash(16) 'r' page(4)                         a manifest page
//	          (the other kinds are in rows.go)
type scratch struct {
	dir     string
	chunks  *sorter
	uploads *sorter
	content *sorter // see putContent; nil unless content must be read back
}

// sortBytes is the memory of each sorter.
const sortBytes = 32 << 20

const scratchPrefix = "cairn-verify-"

// Cleanup removes the scratch data that a crash has left in Config.DataDir. No check may be running.
func Cleanup(dataDir string) {
	entries, _ := os.ReadDir(dataDir) // what stays only takes space
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), scratchPrefix) {
			_ = os.RemoveAll(filepath.Join(dataDir, e.Name()))
		}
	}
}

func openScratch(cfg *Config, memory int, content bool) (*scratch, error) {
	dir, err := os.MkdirTemp(cfg.TempDir, scratchPrefix)
	if err != nil && cfg.DataDir != "" {
		dir, err = os.MkdirTemp(cfg.DataDir, scratchPrefix)
	}
	if err != nil {
		return nil, errs.Wrap(errs.Other, "verify: scratch data", cfg.TempDir, err)
	}
	s := &scratch{dir: dir, chunks: newSorter(dir, "chunks", memory), uploads: newSorter(dir, "uploads", memory)}
	if content {
		s.content = newSorter(dir, "content", memory)
	}
	return s, nil
}

func (s *scratch) close() error { return os.RemoveAll(s.dir) }

// hash16 returns enough bytes of SHA-256 to distinguish owners and uploads.
func hash16(parts ...[]byte) (h [16]byte) {
	s := sha256.New()
	for _, p := range parts {
		var n [8]byte
		binary.BigEndian.PutUint64(n[:], uint64(len(p)))
		s.Write(n[:])
		s.Write(p)
	}
	copy(h[:], s.Sum(nil))
	return h
}

func ownerHash(o *storage.Owner) [16]byte {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], uint64(o.Bucket))
	return hash16(b[:], []byte(o.Key), o.Write[:])
}

func uploadHash(b storage.BucketID, key storage.Key, upload uint64) [16]byte {
	var n [16]byte
	binary.BigEndian.PutUint64(n[:], uint64(b))
	binary.BigEndian.PutUint64(n[8:], upload)
	return hash16(n[:], []byte(key))
}

func appendOwner(dst []byte, o *storage.Owner) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(o.Bucket))
	dst = append(dst, o.Write[:]...)
	return append(dst, o.Key...)
}

func parseOwner(b []byte) (o storage.Owner) {
	o.Bucket = storage.BucketID(binary.BigEndian.Uint64(b))
	copy(o.Write[:], b[8:24])
	o.Key = storage.Key(b[24:])
	return o
}

// Kinds of rows that name a chunk.
const (
	byVersion = 'v'
	byPart    = 'p'
	byGarbage = 'g'
)

// named is a row's reference to a chunk.
type named struct {
	by      byte
	owner   storage.Owner // Write is zero for garbage rows, which do not contain it
	version string        // as clients see it; "" for the current one of a bucket without versions
	part    uint32
	ref     *metapb.ChunkRef
}

func (s *scratch) putNamed(n *named) error {
	v := []byte{n.by, byte(len(n.version))}
	v = append(v, n.version...)
	v = binary.BigEndian.AppendUint32(v, n.part)
	v = binary.BigEndian.AppendUint16(v, uint16(len(n.owner.Key)))
	v = appendOwner(v, &n.owner)
	ref, err := n.ref.MarshalVT()
	if err != nil {
		return err
	}
	return s.chunks.add(n.ref.Id, append(v, ref...))
}

func parseNamed(v []byte) (n named, err error) {
	if len(v) < 2 || len(v) < 2+int(v[1])+6+24 {
		return n, errShort
	}
	n.by = v[0]
	l := int(v[1])
	n.version, v = string(v[2:2+l]), v[2+l:]
	n.part = binary.BigEndian.Uint32(v)
	owner := 24 + int(binary.BigEndian.Uint16(v[4:]))
	n.owner = parseOwner(v[6 : 6+owner])
	n.ref = &metapb.ChunkRef{}
	return n, n.ref.UnmarshalVT(v[6+owner:])
}

var errShort = errors.New("verify: scratch data is damaged")

// putContent records a version or part whose data must be read back. The data is read in the order of first chunks.
func (s *scratch) putContent(n *named, d *metapb.Data, etag string) error {
	refs := &metapb.Data{Chunks: d.Chunks}
	b, err := refs.MarshalVT()
	if err != nil {
		return err
	}
	v := []byte{n.by, byte(len(etag))}
	v = append(v, etag...)
	v = append(append(v, byte(len(n.version))), n.version...)
	v = binary.BigEndian.AppendUint32(v, n.part)
	v = binary.BigEndian.AppendUint16(v, uint16(len(n.owner.Key)))
	v = appendOwner(v, &n.owner)
	return s.content.add(d.Chunks[0].Id, append(v, b...))
}

func parseContent(v []byte) (n named, d *metapb.Data, etag string, err error) {
	n.by = v[0]
	l := 2 + int(v[1])
	etag, v = string(v[2:l]), v[l:]
	l = 1 + int(v[0])
	n.version, v = string(v[1:l]), v[l:]
	n.part = binary.BigEndian.Uint32(v)
	owner := 24 + int(binary.BigEndian.Uint16(v[4:]))
	n.owner = parseOwner(v[6 : 6+owner])
	d = &metapb.Data{}
	return n, d, etag, d.UnmarshalVT(v[6+owner:])
}
