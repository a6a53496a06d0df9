// Package salvage reads objects from the frames on drives alone: without metadata, without an
// index, and without changing anything.
//
// A frame names the write to which its shard belongs (bucket ID, key, write ID), the chunk, and its
// layout. Three more things prove that an object is whole:
//
//   - The ID of a write has its size and time, and says whether it is a part (storage.WriteInfo).
//   - The ID of a chunk, or its encryption, shows its offset in the write.
//   - A completed upload leaves the list of its parts on the drives (storage.PartList).
//
// So an object is whole if readable chunks cover all its bytes. It does not matter how often they
// were rewritten, or whether their former copies still exist. Everything else is a fragment: see Kind.
//
// Frames do not contain:
//
//   - objects of up to 1 KiB, which are in the metadata, the names of buckets, and everything that
//     an object has besides its data
//   - whether a version was deleted recently: data that a drive was told to remove is omitted, if
//     the drive remembers that. Versions in a bucket's history are found like all others
//
// So the frames never show which version of a key is current. A small object, a delete marker or a restore of the
// bucket may have followed the last one that they have, and that one may be a write that was rejected.
package salvage

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"

	"cairn/storage"
	"cairn/storage/codec/erasure"
	"cairn/storage/drive/vfsx"
)

// Found is the result of a scan. It needs a few hundred bytes of memory per shard. Only one goroutine may use it.
type Found struct {
	Objects []Object // ordered by bucket, key and time
	Damaged []Damage

	fs     vfsx.FS
	codecs erasure.Codecs
	buf    []byte // the contents of one chunk
}

// Damage is a range of an extent whose frames cannot be read. It may have contained any object, version or removal.
type Damage struct {
	Path       string
	Off, Bytes int64
}

// Kind says whether an Object is a version or a fragment.
type Kind uint8

// Kinds of objects.
const (
	Version  Kind = iota // a version of the key. Found.Copy tells whether all its bytes are readable
	Part                 // a part whose upload was not completed, or has no readable part list
	Unproven             // a write from before 0.7.0 that may be a part, be compressed, or have lost its last chunk
	Piece                // some chunks of a write from before 0.7.0, whose position is unknown
)

// Object is a version of a key, or a fragment.
type Object struct {
	Owner  storage.Owner // of a multipart version: that of its part list
	Kind   Kind
	TimeMS int64   // when it was written, in Unix ms
	Number int     // of a Part or Piece
	Pieces int     // how many pieces the write of a Piece has
	Writes []Write // in the order of their bytes
}

// Write is the data of a PUT or a part.
type Write struct {
	Owner  storage.Owner
	Size   int64   // bytes of the object; 0 if unknown, or if there are none
	Chunks []Chunk // in order of creation

	all []Chunk // if Size is unknown: all chunks of the write, of which Chunks is one run
}

func (w *Write) storedBytes() (n int64) {
	for i := range w.Chunks {
		n += w.Chunks[i].Layout.Length
	}
	return n
}

// Bytes returns the size of the object, as far as the frames show it.
func (o *Object) Bytes() (n int64) {
	for i := range o.Writes {
		n += cmp.Or(o.Writes[i].Size, o.Writes[i].storedBytes())
	}
	return n
}

// Lacks says why the object cannot be read completely, or returns "". It judges by the frames that exist, so Found.Copy
// can find more.
func (o *Object) Lacks() string {
	for i := range o.Writes {
		w := &o.Writes[i]
		readable, why := int64(0), ""
		for j := range w.Chunks {
			if lacks := w.Chunks[j].lacks(); lacks != "" {
				why = cmp.Or(why, lacks)
			}
			readable += w.Chunks[j].readableBytes()
		}
		switch {
		case w.Size > 0 && len(w.Chunks) == 0:
			return fmt.Sprintf("part %d of %d is missing", i+1, len(o.Writes))
		case why != "" && (w.Size == 0 || readable < w.Size): // otherwise, other chunks may have these bytes
			return why
		}
	}
	return ""
}

func (o *Object) storedSince(ms int64) bool {
	if o.TimeMS >= ms {
		return true
	}
	return slices.ContainsFunc(o.Writes, func(w Write) bool {
		return len(w.Chunks) > 0 && w.Chunks[len(w.Chunks)-1].ID.BirthMS() >= ms
	})
}

// assemble returns the objects that the writes of one key make up, oldest first.
func (f *Found) assemble(ctx context.Context, writes []*Write, keys Keys) []Object {
	objects, rest := f.joinParts(ctx, writes)
	var old []*Write
	for _, w := range rest {
		info := w.Owner.Write.Info()
		if info.Kind != storage.WriteUnknown && f.contradicts(ctx, w, info, keys) {
			info = storage.WriteInfo{}
		}
		w.Size = info.Size
		switch info.Kind {
		case storage.WriteObject, storage.WriteForm:
			objects = append(objects, Object{Owner: w.Owner, TimeMS: info.TimeMS, Writes: []Write{*w}})
		case storage.WritePart:
			objects = append(objects, Object{Owner: w.Owner, Kind: Part, Number: info.Part, TimeMS: w.Chunks[0].ID.BirthMS(), Writes: []Write{*w}})
		case storage.WritePartList: // it is unreadable
		case storage.WriteUnknown:
			old = append(old, w)
		}
	}
	hasParts := slices.ContainsFunc(objects, func(o Object) bool { return o.Kind == Part }) // an upload can span the upgrade
	objects = append(objects, undescribed(old, hasParts || f.mayBeParts(ctx, old, keys))...)
	slices.SortFunc(objects, func(a, b Object) int {
		return cmp.Or(cmp.Compare(a.TimeMS, b.TimeMS), cmp.Compare(a.Number, b.Number), bytes.Compare(a.Owner.Write[:], b.Owner.Write[:]))
	})
	return objects
}

// joinParts returns the multipart versions among the writes of one key, and the writes that belong to none of their
// uploads. Parts that were replaced, or left out of the completion, are garbage and appear in neither.
func (f *Found) joinParts(ctx context.Context, writes []*Write) (objects []Object, rest []*Write) {
	chunks := map[storage.WriteID][]Chunk{}
	for _, w := range writes {
		chunks[w.Owner.Write] = w.Chunks
	}
	listed, completed := map[storage.WriteID]bool{}, map[storage.UploadTag][]storage.ListedPart{}
	for _, w := range writes {
		list, ok := f.partList(ctx, w)
		if !ok || slices.Equal(completed[list.Upload], list.Parts) { // a repeated request can leave a second list
			continue
		}
		completed[list.Upload] = list.Parts
		o := Object{Owner: w.Owner, TimeMS: w.Owner.Write.Info().TimeMS}
		for _, p := range list.Parts {
			listed[p.Write] = true
			owner := storage.Owner{Bucket: w.Owner.Bucket, Key: w.Owner.Key, Write: p.Write}
			o.Writes = append(o.Writes, Write{Owner: owner, Size: p.Size, Chunks: chunks[p.Write]})
		}
		objects = append(objects, o)
	}
	for _, w := range writes {
		info := w.Owner.Write.Info()
		if garbage := info.Kind == storage.WritePart && completed[info.Upload] != nil; !garbage && !listed[w.Owner.Write] {
			rest = append(rest, w)
		}
	}
	return objects, rest
}

// partList returns the part list in a write, if it has a readable one.
func (f *Found) partList(ctx context.Context, w *Write) (storage.PartList, bool) {
	info := w.Owner.Write.Info()
	if info.Kind != storage.WritePartList {
		return storage.PartList{}, false
	}
	encoded := make(memoryFile, info.Size)
	whole := Object{Writes: []Write{{Owner: w.Owner, Size: info.Size, Chunks: w.Chunks}}}
	if copied, err := f.Copy(ctx, &whole, nil, encoded); err != nil || copied.Lacks != "" {
		return storage.PartList{}, false
	}
	return storage.ParsePartList(encoded)
}

// memoryFile is a file of a fixed size.
type memoryFile []byte

// WriteAt implements io.WriterAt.
func (m memoryFile) WriteAt(p []byte, off int64) (int, error) { return copy(m[off:], p), nil }
