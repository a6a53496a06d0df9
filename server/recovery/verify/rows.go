package verify

import (
	"bytes"
	"crypto/md5"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"iter"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
)

// Kinds of records about an upload, in the order in which they are read back.
const (
	upObject   = 'o' // a multipart version: size(8) parts(4) etag length(1) etag owner
	upPart     = 'p' // number in the key: size(8) length of the MD5, which is 0 if the MD5 is unknown (1) MD5 owner
	upListed   = 'q' // a part that a manifest names; number in the key: size(8)
	upManifest = 'r' // a manifest page; its number in the key: offset(8) owner
	upProgress = 'u' // an upload in progress; number of its parts in the key: owner
	upDoomed   = 'x' // a doomed row: keep(1) owner
	upNull     = 'n' // a row that points to a noncurrent null version, by the version's sequence: owner
	upNullOf   = 'v' // that version: owner
	upAlias    = 'a' // a row that points to a version with an ID of another store, by the version's sequence: owner
	upAliasOf  = 'f' // that version: owner
)

func (r *run) row(it *rangestate.Item) error {
	name := storage.Owner{Bucket: it.Bucket, Key: it.Key}
	h := uploadHash(it.Bucket, it.Key, uint64(it.Seq))
	switch {
	case it.Err != nil:
		r.problem(r.about(KindMetadata, it.Bucket, it.Key, "", "a row of kind %q: %v; if a replica differs from the others, it may still have the row", it.Kind, it.Err))
	case it.Object != nil:
		return r.object(it)
	case it.Part != nil:
		return r.part(it, h)
	case it.Manifest != nil:
		v := binary.BigEndian.AppendUint64(nil, it.Manifest.Offset)
		if err := r.putUpload(h, upManifest, it.Number, appendOwner(v, &name)); err != nil {
			return err
		}
		for _, p := range it.Manifest.Parts {
			if err := r.putUpload(h, upListed, p.Number, binary.BigEndian.AppendUint64(nil, p.Size)); err != nil {
				return err
			}
		}
	case it.Upload != nil:
		r.count(func(c *counts) { c.uploads++ })
		return r.putUpload(uploadHash(it.Bucket, it.Key, it.Upload.Seq), upProgress, it.Upload.Parts, appendOwner(nil, &name))
	case it.Doomed != nil:
		keep := byte(0)
		if it.Doomed.KeepManifestParts {
			keep = 1
		}
		return r.putUpload(uploadHash(it.Bucket, it.Key, it.Doomed.UploadSeq), upDoomed, 0, appendOwner([]byte{keep}, &name))
	case it.Garbage != nil:
		r.count(func(c *counts) { c.garbage++ })
		for _, ref := range it.Garbage.Chunks {
			if why := refWrong(ref); why != "" {
				r.problem(r.about(KindRow, it.Bucket, it.Key, "", "a garbage row names a chunk that cannot be: %s", why))
			}
		}
	case it.Repair != nil:
		r.count(func(c *counts) { c.repairs++ })
	case it.Kind == 'a':
		return r.putUpload(h, upAlias, 0, appendOwner(nil, &name))
	case it.Kind == 'n':
		return r.putUpload(h, upNull, 0, appendOwner(nil, &name))
	}
	return nil
}

// references returns the valid references of a row to chunks. Each value is overwritten by the next.
func references(it *rangestate.Item) iter.Seq[*named] {
	return func(yield func(*named) bool) {
		n := named{by: byGarbage, owner: storage.Owner{Bucket: it.Bucket, Key: it.Key}}
		refs, write := it.Garbage.GetChunks(), n.owner.Write[:]
		switch {
		case it.Object != nil && !it.Object.DeleteMarker && !rangestate.Remote(it.Object):
			n.by, n.version, refs, write = byVersion, VersionName(it.Object), it.Object.Data.GetChunks(), it.Object.WriteId
		case it.Part != nil:
			n.by, n.part, refs, write = byPart, it.Part.Number, it.Part.Data.GetChunks(), it.Part.WriteId
		}
		if it.Err != nil || len(write) != len(n.owner.Write) {
			return
		}
		n.owner.Write = storage.WriteID(write)
		for _, n.ref = range refs {
			if refWrong(n.ref) == "" && !yield(&n) {
				return
			}
		}
	}
}

// VersionName returns the version ID that clients see, or "" for the null version.
func VersionName(row *metapb.ObjectRow) string {
	if row.NullVersion {
		return ""
	}
	return rangestate.IDOf(row).String()
}

func (r *run) object(it *rangestate.Item) error {
	row := it.Object
	r.count(func(c *counts) {
		switch {
		case rangestate.Hidden(row):
			c.hidden++
		case row.DeleteMarker:
			c.markers++
		case it.Kind == 'c':
			c.objects++
		default:
			c.versions++
		}
		c.logical += int64(row.Size)
	})
	if it.Kind == 'v' && row.NullVersion {
		name := storage.Owner{Bucket: it.Bucket, Key: it.Key}
		if err := r.putUpload(uploadHash(it.Bucket, it.Key, row.Seq), upNullOf, 0, appendOwner(nil, &name)); err != nil {
			return err
		}
	}
	if row.GetOrigin().GetVersionId() != "" && !rangestate.Hidden(row) {
		name := storage.Owner{Bucket: it.Bucket, Key: it.Key}
		if err := r.putUpload(uploadHash(it.Bucket, it.Key, row.Seq), upAliasOf, 0, appendOwner(nil, &name)); err != nil {
			return err
		}
	}
	if row.DeleteMarker || rangestate.Remote(row) {
		return nil
	}
	version, etag := VersionName(row), rangestate.ContentETag(row)
	n := named{by: byVersion, owner: storage.Owner{Bucket: it.Bucket, Key: it.Key}, version: version}
	if copy(n.owner.Write[:], row.WriteId) != len(n.owner.Write) || len(row.WriteId) != len(n.owner.Write) {
		r.problem(r.about(KindRow, it.Bucket, it.Key, version, "the row names no write"))
		return nil
	}
	if up := row.GetData().GetUploadSeq(); up != 0 {
		v := binary.BigEndian.AppendUint64(nil, row.Size)
		v = binary.BigEndian.AppendUint32(v, row.Data.Parts)
		v = append(append(v, byte(len(etag))), etag...)
		return r.putUpload(uploadHash(it.Bucket, it.Key, up), upObject, 0, appendOwner(v, &n.owner))
	}
	return r.data(&n, row.Data, row.Size, etag)
}

func (r *run) part(it *rangestate.Item, h [16]byte) error {
	row := it.Part
	if row.Number != storage.PartListNumber {
		r.count(func(c *counts) { c.parts++ })
	}
	v := append(binary.BigEndian.AppendUint64(nil, row.Size), 0)
	if sum, err := hex.DecodeString(row.Etag); err == nil && len(sum) == md5.Size {
		v[8] = md5.Size
		v = append(v, sum...)
	}
	if err := r.putUpload(h, upPart, row.Number, appendOwner(v, &storage.Owner{Bucket: it.Bucket, Key: it.Key})); err != nil {
		return err
	}
	n := named{by: byPart, owner: storage.Owner{Bucket: it.Bucket, Key: it.Key}, part: row.Number}
	if len(row.WriteId) != len(n.owner.Write) || row.Number != it.Number {
		r.problem(r.about(KindRow, it.Bucket, it.Key, "", "the row of part %d names no write, or another part", it.Number))
		return nil
	}
	copy(n.owner.Write[:], row.WriteId)
	return r.data(&n, row.Data, row.Size, row.Etag)
}

// data checks the data in the row of a version or part.
func (r *run) data(n *named, d *metapb.Data, size uint64, etag string) error {
	sum := d.InlineBytes()
	for _, ref := range d.Refs() {
		why := refWrong(ref)
		if d.Repository() != 0 {
			why = offsiteWrong(d, ref)
		}
		if why != "" {
			r.problem(r.about(KindRow, n.owner.Bucket, n.owner.Key, n.version, "it names a chunk that cannot be: %s", why))
			return nil
		}
		sum += ref.ObjectBytes()
	}
	if sum != size || (len(d.GetInline()) > 0 && len(d.Refs()) > 0) {
		r.problem(r.about(KindRow, n.owner.Bucket, n.owner.Key, n.version, "its chunks or inline bytes are %d bytes, its size is %d", sum, size))
		return nil
	}
	if len(d.GetInline()) > 0 || size == 0 {
		r.count(func(c *counts) { c.inline++ })
		if d.GetSeal() == nil { // otherwise, the check would need the key
			r.checkETag(n, etag, md5.Sum(d.GetInline()))
		}
		return nil
	}
	if !r.cfg.Deep || d.Repository() != 0 {
		return nil
	}
	return r.scratch.putContent(n, d, etag)
}

// checkETag compares the MD5 of bytes with the ETag, if the ETag is an MD5.
func (r *run) checkETag(n *named, etag string, sum [md5.Size]byte) {
	want, err := hex.DecodeString(etag)
	if err != nil || len(want) != md5.Size || bytes.Equal(want, sum[:]) {
		return
	}
	what := "the bytes"
	if n.by == byPart {
		what = fmt.Sprintf("the bytes of part %d", n.part)
	}
	r.problem(r.about(KindContent, n.owner.Bucket, n.owner.Key, n.version, "%s have MD5 %x, the ETag is %s: restore it from a backup", what, sum, etag))
}

// refWrong returns why a reference to a chunk is invalid, or "" if it is valid.
func refWrong(ref *metapb.ChunkRef) string {
	switch l := layoutOf(ref); {
	case len(ref.Id) != len(storage.ChunkID{}):
		return "its id is not 16 bytes"
	case ref.K == 0 || ref.K > 64 || ref.M > 64 || ref.K+ref.M > 64:
		return fmt.Sprintf("code %d+%d", ref.K, ref.M)
	case l.StripeBytes <= 0 || l.Length <= 0 || l.Stripes() > 1<<16:
		return fmt.Sprintf("%d bytes in stripes of %d", ref.Length, ref.StripeBytes)
	case !ref.WellSealed():
		return fmt.Sprintf("%d bytes stored, which are not whole segments", ref.Length)
	case !ref.WellCompressed():
		return fmt.Sprintf("%d bytes stored for %d in frames of %d, compression %s", ref.Length, ref.RawLength, ref.FrameBytes, ref.Compression)
	}
	return ""
}

// offsiteWrong is refWrong for a chunk of off-site data. Whether its packs exist is not a matter of the row.
func offsiteWrong(d *metapb.Data, ref *metapb.ChunkRef) string {
	var length uint64
	for _, e := range ref.Extents {
		length += uint64(e.Length)
	}
	switch {
	case len(d.Chunks) > 0 || ref.Repository != d.Repository():
		return "the data is in more than one place"
	case len(ref.Extents) > 0 && length != ref.Length:
		return fmt.Sprintf("%d bytes in off-site extents of %d", ref.Length, length)
	}
	return ""
}

func layoutOf(ref *metapb.ChunkRef) storage.Layout {
	return storage.Layout{Scheme: storage.Scheme{K: uint8(ref.K), M: uint8(ref.M)}, StripeBytes: int(ref.StripeBytes), Length: int64(ref.Length)}
}

func (r *run) putUpload(h [16]byte, kind byte, n uint32, v []byte) error {
	key := append(append(make([]byte, 0, 21), h[:]...), kind)
	return r.scratch.uploads.add(binary.BigEndian.AppendUint32(key, n), v)
}
