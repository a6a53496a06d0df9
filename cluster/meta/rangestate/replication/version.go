package replication

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/minio/sha256-simd"

	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/storage"
	"cairn/storage/codec/checksum"
)

// rowBytesMax limits the row of a version from another site. S3's own limits on headers, tags and grants add up to
// less.
const rowBytesMax = 64 << 10

// Portable returns a copy of a row with only what is the same on all sites. Storage class and encryption are up to each
// site, and are not set.
func Portable(row *metapb.ObjectRow) *metapb.ObjectRow {
	out := &metapb.ObjectRow{
		Format: 1, Seq: row.GetSeq(), Nonce: row.GetNonce(), NullVersion: row.GetNullVersion(), DeleteMarker: row.GetDeleteMarker(), ModifiedMs: row.GetModifiedMs(),
		RemovedMs: row.GetRemovedMs(), Size: row.GetSize(), Etag: row.GetEtag(), Checksums: row.GetChecksums(),
	}
	if o := row.GetOrigin(); o != nil {
		out.Origin = &metapb.Origin{VersionId: o.VersionId, Described: true, Proof: o.Proof}
	}
	s := row.GetSync()
	if s.GetTagsAt()|s.GetAclAt()|s.GetHoldAt()|s.GetRetentionAt() != 0 {
		out.Sync = &metapb.VersionSync{TagsAt: s.TagsAt, AclAt: s.AclAt, HoldAt: s.HoldAt, RetentionAt: s.RetentionAt}
	}
	if s != nil && (s.BypassAt != nil || s.RemovedAt|s.KeptAt|s.Counter != 0) {
		out.Sync = cmp.Or(out.Sync, &metapb.VersionSync{})
		out.Sync.BypassAt, out.Sync.RemovedAt, out.Sync.Expiry, out.Sync.KeptAt, out.Sync.Counter = s.BypassAt, s.RemovedAt, s.Expiry, s.KeptAt, s.Counter
		if s.Counter != 0 { // sites of earlier releases know the version by this number
			out.Seq, out.Origin = s.Counter, nil
		}
	}
	if a := row.GetAttributes(); a != nil {
		out.Attributes = &metapb.Attributes{
			ContentType: a.ContentType, RawContentType: a.RawContentType, Headers: a.Headers, User: a.User, Tags: a.Tags, Acl: a.Acl, LegalHold: a.LegalHold,
			LegalHoldOff: a.LegalHoldOff, ChecksumAlgorithm: a.ChecksumAlgorithm, ChecksumFullObject: a.ChecksumFullObject,
		}
		if !s.GetDefaultRetention() {
			out.Attributes.LockMode, out.Attributes.LockUntilMs = a.LockMode, a.LockUntilMs
		}
	}
	return out
}

// CheckVersion returns what is wrong with a version from another site, or "". The other site has permission to write
// objects, and nothing more: it must not be able to store what a client could not.
func CheckVersion(v *sitepb.Version) string {
	row, a := v.GetRow(), v.GetRow().GetAttributes()
	bare := row.GetDeleteMarker() || row.GetRemovedMs() != 0
	switch {
	case len(v.GetKey()) == 0 || len(v.Key) > storage.KeyBytesMax || !utf8.Valid(v.Key):
		return "a key has 1 to 1024 bytes of UTF-8"
	case row.GetSeq() == 0 || row.ModifiedMs <= 0 || row.RemovedMs < 0:
		return "a version has a number and a date"
	case row.GetSync().GetCounter() != 0 && (row.Sync.Counter != row.Seq || row.Origin != nil):
		return "a version that is ordered by date is sent with its counter"
	case row.GetOrigin().GetVersionId() != "" && (row.NullVersion || !storage.ValidForeignID(row.Origin.VersionId)):
		return "malformed version ID"
	case row.SizeVT() > rowBytesMax || row.Size > storage.ObjectBytesMax || v.Parts > storage.PartNumberMax:
		return fmt.Sprintf("the version is too large: the limits are %d bytes of metadata, %d bytes of data and %d parts", rowBytesMax, int64(storage.ObjectBytesMax), storage.PartNumberMax)
	case bare && (v.WithData || v.Parts != 0 || row.Size != 0), v.WithData && v.Parts != 0:
		return "the version cannot have data in this form"
	case !bare && !ValidETag(row.Etag) && (row.Origin == nil || !storage.ValidForeignETag(row.Etag)), !ValidChecksums(row.Checksums):
		return "malformed ETag or checksum"
	case a.GetLockMode() != "" && a.LockMode != "GOVERNANCE" && a.LockMode != "COMPLIANCE", (a.GetLockMode() == "") != (a.GetLockUntilMs() == 0):
		return "malformed retention"
	case len(a.GetTags()) > 10 || len(a.GetAcl().GetGrants()) > 100:
		return "a version has at most 10 tags and 100 grants"
	case slices.ContainsFunc(a.GetHeaders(), func(h *metapb.KV) bool { return !storedHeader(h.GetName()) }):
		return "the version has a header that S3 does not store"
	case slices.ContainsFunc(a.GetUser(), func(h *metapb.KV) bool { return !isHeaderToken(h.GetName()) }):
		return "malformed name of user metadata"
	}
	return ""
}

// ValidETag reports whether an ETag consists of the characters that cairn uses for them.
func ValidETag(etag string) bool {
	return etag != "" && len(etag) <= 64 && strings.Trim(etag, "0123456789abcdef-") == ""
}

// ValidChecksums reports whether all checksums have a known algorithm and its length.
func ValidChecksums(sums []*metapb.Checksum) bool {
	return len(sums) <= 4 && !slices.ContainsFunc(sums, func(c *metapb.Checksum) bool {
		h := checksum.New(c.GetAlgorithm())
		return h == nil || h.Size() != len(c.Value)
	})
}

func storedHeader(name string) bool {
	switch strings.ToLower(name) {
	case "cache-control", "content-disposition", "content-encoding", "content-language", "expires", "x-amz-website-redirect-location":
		return true
	}
	return false
}

// isHeaderToken reports whether a name can be part of the name of an HTTP header.
func isHeaderToken(name string) bool {
	return !strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r >= 0x7f || strings.ContainsRune(`"(),/:;<=>?@[\]{}`, r) })
}

// digestBytes is the length of each hash in a digest.
const digestBytes = 16

// DigestOf returns what sites compare of a version. The hashed encoding is part of the protocol between sites.
func DigestOf(key []byte, row *metapb.ObjectRow) *sitepb.Digest {
	d := &sitepb.Digest{Key: key, Seq: row.Seq, Nonce: row.Nonce, NullVersion: row.NullVersion, Removed: row.RemovedMs != 0}
	if d.Expired = IsExpiry(row); d.Removed {
		return d
	}
	a, s := row.GetAttributes(), row.GetSync()
	var f fieldEncoder
	f.numbers(uint64(row.ModifiedMs), row.Size, flag(row.DeleteMarker), uint64(row.GetData().GetParts()), uint64(len(row.Checksums)))
	for _, c := range row.Checksums {
		f.numbers(uint64(c.Algorithm))
		f.texts(string(c.Value))
	}
	f.texts(row.Etag, a.GetContentType())
	f.pairs(a.GetHeaders())
	f.pairs(a.GetUser())
	d.Content = f.sum()

	f.pairs(a.GetTags())
	f.numbers(flag(a.GetLegalHold()))
	if a.GetLockMode() != "" && !s.GetDefaultRetention() {
		f.texts(a.LockMode)
		f.numbers(uint64(a.LockUntilMs))
	}
	d.Properties = f.sum()

	f.numbers(s.GetTagsAt(), s.GetAclAt(), s.GetHoldAt(), s.GetRetentionAt())
	d.Changes = f.sum()
	return d
}

// ACLHash returns the hash of an ACL for a digest, or nil if there is no ACL.
func ACLHash(acl *metapb.ACL) []byte {
	if acl == nil {
		return nil
	}
	var f fieldEncoder
	for _, g := range acl.Grants {
		f.numbers(uint64(g.GetGrantee()), uint64(g.GetPermission()))
		f.texts(g.GetAccount())
	}
	return f.sum()
}

// PartsHash returns the hash of the parts of a multipart object for a digest. The version's own ETag and checksum do
// not cover them, because a replica gets these from its source.
func PartsHash(parts []*metapb.PartRow) []byte {
	var f fieldEncoder
	for _, p := range parts {
		f.numbers(uint64(p.Number), p.Size, uint64(len(p.Checksums)))
		f.texts(p.Etag)
		for _, c := range p.Checksums {
			f.numbers(uint64(c.Algorithm))
			f.texts(string(c.Value))
		}
	}
	return f.sum()
}

// CopyDefaultRetention adds to a portable row, which has attributes, the retention that its original has got from its
// bucket. The other store of a pair needs it, because it adds none of its own.
func CopyDefaultRetention(portable, from *metapb.ObjectRow) {
	if a := from.GetAttributes(); from.GetSync().GetDefaultRetention() {
		portable.Sync = cmp.Or(portable.Sync, &metapb.VersionSync{})
		portable.Sync.DefaultRetention, portable.Attributes.LockMode, portable.Attributes.LockUntilMs = true, a.GetLockMode(), a.GetLockUntilMs()
	}
}

// DefaultRetentionHash returns the hash of a retention that a replica has got from its bucket, or nil if it has none.
func DefaultRetentionHash(row *metapb.ObjectRow) []byte {
	a := row.GetAttributes()
	if !row.GetSync().GetDefaultRetention() || a.GetLockMode() == "" {
		return nil
	}
	var f fieldEncoder
	f.texts(a.LockMode)
	f.numbers(uint64(a.LockUntilMs))
	return f.sum()
}

// PageHash returns the hash of a page of digests. Tombstones do not count: a site that never had a version has none.
// Details count only if a version has any, so most pages have the same hash at every level of detail.
func PageHash(digests []*sitepb.Digest) []byte {
	h := sha256.New()
	var f fieldEncoder
	for _, d := range digests {
		if !d.Removed {
			f = f[:0]
			f.numbers(d.Seq, d.Nonce, flag(d.NullVersion))
			f.texts(string(d.Key), string(d.Content), string(d.Properties), string(d.Changes))
			if len(d.Owner)+len(d.Acl)+len(d.Parts)+len(d.DefaultRetention)+len(d.KmsKey) > 0 {
				f.numbers(0) // no version has this number
				f.texts(d.Owner, string(d.Acl), string(d.Parts), string(d.DefaultRetention), d.KmsKey)
			}
			_, _ = h.Write(f) // never fails
		}
	}
	return h.Sum(nil)
}

// fieldEncoder is an unambiguous encoding of values.
type fieldEncoder []byte

func (f *fieldEncoder) numbers(all ...uint64) {
	for _, n := range all {
		*f = binary.AppendUvarint(*f, n)
	}
}

func (f *fieldEncoder) texts(all ...string) {
	for _, s := range all {
		f.numbers(uint64(len(s)))
		*f = append(*f, s...)
	}
}

func (f *fieldEncoder) pairs(all []*metapb.KV) {
	f.numbers(uint64(len(all)))
	for _, kv := range all {
		f.texts(kv.GetName(), kv.GetValue())
	}
}

// sum returns the hash of the values, and starts again.
func (f *fieldEncoder) sum() []byte {
	sum := sha256.Sum256(*f)
	*f = (*f)[:0]
	return sum[:digestBytes]
}

func flag(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}
