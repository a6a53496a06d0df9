package verify

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"encoding/binary"
	"fmt"

	"cairn/storage"
)

// upload contains what rows say about one upload, either of a multipart version or in progress.
type upload struct {
	object, progress, doomed, keep bool
	null, nullOf                   bool          // of a noncurrent null version: the row that points to it, and its own row
	alias, aliasOf                 bool          // the same for a version with an ID of another store. An alias may outlive its version
	partList                       bool          // the row of a storage.PartList exists
	promised                       uint32        // expected parts of an upload in progress
	name                           storage.Owner // Write is the version's
	size                           uint64
	count                          uint32
	etag                           string
	parts                          map[uint32][]byte // value of the part's record
	listed                         []listed          // in order of number
	pages                          []uint64          // offsets, in order of page
	pageNo                         []uint32
}

type listed struct {
	number uint32
	size   uint64
}

// checkParts compares the parts that manifests name with the existing ones. All rows of a key come from one view, so no
// second check is needed.
func (r *run) checkParts(ctx context.Context) error {
	var at [16]byte
	var u *upload
	err := r.scratch.uploads.each(ctx, func(k, v []byte) error {
		if u == nil || !bytes.Equal(at[:], k[:16]) {
			r.upload(u)
			at, u = [16]byte(k), &upload{parts: map[uint32][]byte{}}
		}
		u.add(k[16], binary.BigEndian.Uint32(k[17:]), v)
		return ctx.Err()
	})
	r.upload(u)
	return cmp.Or(err, r.scratch.uploads.reset())
}

func (u *upload) add(kind byte, n uint32, v []byte) {
	switch kind {
	case upObject:
		u.object, u.size, u.count = true, binary.BigEndian.Uint64(v), binary.BigEndian.Uint32(v[8:])
		owner := 13 + int(v[12])
		u.etag, u.name = string(v[13:owner]), parseOwner(v[owner:])
	case upPart:
		sum := 9 + int(v[8])
		if n == storage.PartListNumber {
			u.partList = true
		} else {
			u.parts[n] = bytes.Clone(v[:sum])
		}
		u.nameFrom(v[sum:])
	case upListed:
		u.listed = append(u.listed, listed{n, binary.BigEndian.Uint64(v)})
	case upManifest:
		u.pages, u.pageNo = append(u.pages, binary.BigEndian.Uint64(v)), append(u.pageNo, n)
		u.nameFrom(v[8:])
	case upProgress:
		u.progress, u.promised = true, n
		u.nameFrom(v)
	case upAlias, upAliasOf:
		u.alias, u.aliasOf = u.alias || kind == upAlias, u.aliasOf || kind == upAliasOf
		u.nameFrom(v)
	case upNull, upNullOf:
		u.null, u.nullOf = u.null || kind == upNull, u.nullOf || kind == upNullOf
		u.nameFrom(v)
	case upDoomed:
		u.doomed, u.keep = true, v[0] == 1
		u.nameFrom(v[1:])
	}
}

func (u *upload) nameFrom(v []byte) {
	if !u.object {
		u.name = parseOwner(v)
	}
}

// upload checks that the rows of one upload are consistent.
func (r *run) upload(u *upload) {
	if u == nil {
		return
	}
	bad := func(format string, args ...any) {
		if r.unknown(&u.name) {
			return
		}
		r.problem(r.about(KindRow, u.name.Bucket, u.name.Key, "", format, args...))
	}
	if u.null != u.nullOf {
		bad("the null version is not found by its name: its row is missing, or the one that refers to it")
	}
	if u.aliasOf && !u.alias {
		bad("an imported version is not found by its ID: the row that refers to it is missing")
	}
	switch {
	case u.object:
	case u.progress && int(u.promised) != len(u.parts) && !u.doomed:
		bad("an upload in progress has %d parts, and there are rows of %d: upload it again", u.promised, len(u.parts))
		return
	case u.progress || u.doomed || r.unknown(&u.name):
		return // its parts change constantly
	case (u.null || u.nullOf || u.alias || u.aliasOf) && len(u.parts)+len(u.pages) == 0:
		return
	case len(u.parts) > 0:
		bad("%d parts belong neither to a version nor to an upload: they are never freed", len(u.parts))
		return
	case u.partList && len(u.pages) == 0:
		bad("a part list belongs to no version: it is never freed")
		return
	default:
		bad("a manifest belongs to no version")
		return
	}
	var sum uint64
	md := md5.New()
	known := true
	for i, l := range u.listed {
		if page := i / manifestParts; i%manifestParts == 0 && (page >= len(u.pages) || u.pageNo[page] != uint32(page) || u.pages[page] != sum) {
			bad("page %d of its manifest is missing, or begins at another byte than %d", page, sum)
		}
		p, ok := u.parts[l.number]
		if !ok {
			bad("part %d has no row: its bytes are lost; restore the object from a backup", l.number)
			known = false
		} else if size := binary.BigEndian.Uint64(p); size != l.size {
			bad("part %d has %d bytes, the manifest says %d", l.number, size, l.size)
		} else if len(p) != 9+md5.Size {
			known = false
		} else {
			_, _ = md.Write(p[9:])
		}
		sum += l.size
	}
	if sum != u.size || int(u.count) != len(u.listed) {
		bad("its manifest lists %d parts of %d bytes in all, the row says %d parts and %d bytes", len(u.listed), sum, u.count, u.size)
		known = false
	}
	if etag := fmt.Sprintf("%x-%d", md.Sum(nil), len(u.listed)); known && u.etag != "" && u.etag != etag {
		bad("its ETag is %s, but its parts give %s", u.etag, etag)
	}
	if extra := len(u.parts) - len(u.listed); extra > 0 && !(u.doomed && u.keep) {
		bad("%d parts are not in its manifest and nothing is going to free them", extra)
	}
}

// manifestParts is how many parts a manifest page lists.
const manifestParts = 1000
