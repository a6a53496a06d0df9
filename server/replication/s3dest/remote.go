package s3dest

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"mime"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/minio/sha256-simd"

	"cairn/proto/metapb"
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/server/replication/site"
	"cairn/storage"
	"cairn/storage/base/errs"
)

const (
	metaPrefix       = "X-Amz-Meta-"
	markName         = "cairn-version"
	markHeader       = metaPrefix + "Cairn-Version"
	redirectHeader   = "X-Amz-Website-Redirect-Location"
	encryptionHeader = "X-Amz-Server-Side-Encryption"
	kmsKeyHeader     = encryptionHeader + "-Aws-Kms-Key-Id"
	classHeader      = "X-Amz-Storage-Class"
	metaBytesMax     = 2 << 10 // of the names and values of user metadata; some stores count metaPrefix
)

// remoteObject is the current object of a key at the destination. nil means that there is none.
type remoteObject struct {
	header  http.Header
	etag    string // with quotes
	version string // the store's ID; may be empty
	size    uint64
	mark    storage.VersionID // zero: it has none
}

// hasSize reports whether the object can have this size. Some stores do not report the size of every object.
func (r *remoteObject) hasSize(size uint64) bool {
	return r.size == size || r.header["Content-Length"] == nil
}

// head returns the current object of a key, or nil.
func (b *bucket) head(ctx context.Context, key string) (*remoteObject, error) {
	r, _, err := b.headAt(ctx, key)
	return r, err
}

// headAt is head, and also returns the store's time.
func (b *bucket) headAt(ctx context.Context, key string) (r *remoteObject, now time.Time, err error) {
	header, _, err := b.do(ctx, &site.Request{Method: http.MethodHead, Key: key})
	if statusOf(err) == http.StatusNotFound {
		return nil, dateOf(client.AsError(err).Header), nil
	}
	if err != nil {
		return nil, now, err
	}
	r = &remoteObject{header: header, etag: header.Get("ETag"), version: header.Get("X-Amz-Version-Id"), mark: parseMark(key, header.Get(markHeader))}
	if r.size, err = strconv.ParseUint(cmp.Or(header.Get("Content-Length"), "0"), 10, 64); err != nil {
		return nil, now, fmt.Errorf("the site reports a malformed size: %w", err)
	}
	return r, dateOf(header), nil
}

// dateOf returns the time of a response, or zero if it has none.
func dateOf(header http.Header) time.Time {
	date, _ := http.ParseTime(header.Get("Date"))
	return date
}

// same reports whether two reads have found the same object.
func (r *remoteObject) same(o *remoteObject) bool {
	if r == nil || o == nil {
		return r == o
	}
	return r.etag == o.etag && r.version == o.version && r.mark == o.mark
}

// query returns the query for a subresource of exactly this object.
func (r *remoteObject) query(subresource string) string {
	if r.version == "" || r.version == "null" {
		return subresource + "="
	}
	return subresource + "=&versionId=" + sigv4.EscapeQuery(r.version)
}

// preconditions returns the headers that make a write fail unless r is still the current object, if the store has the
// feature.
func (b *bucket) preconditions(feature string, r *remoteObject) http.Header {
	switch {
	case !b.supports(feature):
	case r == nil:
		return http.Header{"If-None-Match": {"*"}}
	case r.etag != "":
		return http.Header{"If-Match": {r.etag}}
	}
	return http.Header{}
}

func idOf(row *metapb.ObjectRow) storage.VersionID {
	return storage.VersionID{Seq: storage.Seq(row.Seq), Nonce: row.Nonce}
}

// markOf returns the mark of a version. It contains a hash of the key, because CopyObject carries metadata to other
// keys.
func markOf(key string, id storage.VersionID) string {
	sum := sha256.Sum256([]byte(key))
	return id.String() + "-" + hex.EncodeToString(sum[:4])
}

// otherParts replaces the hyphen in the mark of a copy that could not get the parts of its version.
const otherParts = "_"

// parseMark returns the version that a mark names, or zero if it is not a mark for this key.
func parseMark(key, mark string) storage.VersionID {
	mark, _, _ = strings.Cut(mark, contentSeparator)
	mark = strings.Replace(mark, otherParts, "-", 1)
	text, _, _ := strings.Cut(mark, "-")
	if id, err := storage.ParseVersionID(text); err == nil && markOf(key, id) == mark {
		return id
	}
	return storage.VersionID{}
}

// contentHeaders returns the headers and the user metadata of a version's copy, without its mark.
func (b *bucket) contentHeaders(row *metapb.ObjectRow) http.Header {
	a := row.GetAttributes()
	h := http.Header{"Content-Type": {cmp.Or(string(a.GetRawContentType()), a.GetContentType(), "binary/octet-stream")}}
	for _, kv := range a.GetHeaders() {
		h.Set(kv.Name, cmp.Or(string(kv.Raw), kv.Value))
	}
	for _, kv := range a.GetUser() {
		h.Set(metaPrefix+kv.Name, cmp.Or(string(kv.Raw), kv.Value))
	}
	if h.Del(markHeader); !b.supports(featureRedirects) {
		h.Del(redirectHeader)
	}
	for _, feature := range b.rejects {
		if name, is := strings.CutPrefix(feature, featureHeader); is {
			h.Del(name)
		}
	}
	return h
}

// objectHeaders returns the headers that create a version's copy. The error says why the store cannot have it.
func (b *bucket) objectHeaders(k *keyState) (http.Header, error) {
	a, h := k.want.GetAttributes(), b.contentHeaders(k.want)
	mark := markOf(k.name, idOf(k.want))
	size := len(markHeader) + len(mark)
	for name, values := range h {
		if strings.ContainsFunc(name+values[0], func(r rune) bool { return r < ' ' && r != '\t' || r == 0x7f }) {
			return nil, unsupported("its header " + name + " contains a control character")
		}
		if strings.HasPrefix(name, metaPrefix) {
			size += len(name) + len(values[0])
		}
	}
	if content := ContentOf(k.want).suffix(); k.describe && size+len(content) <= metaBytesMax {
		mark += content
	}
	if size <= metaBytesMax { // otherwise the copy is recognized by its ETag
		h.Set(markHeader, mark)
	}
	if class := cmp.Or(k.rule.StorageClass, a.GetStorageClass()); class != "" && b.supports(featureClass+class) {
		h.Set(classHeader, class)
	}
	if len(a.GetTags()) > 0 && b.supports(featureTags) {
		h.Set("X-Amz-Tagging", encodeTags(a.Tags))
	}
	switch mode := b.encryptionOf(k); {
	case mode == metapb.Encryption_NONE:
	case !b.supports(featureEncryption):
		return nil, unsupported("it is encrypted, and the site does not encrypt objects: register the site again with --replace, after enabling that there or with --allow-unencrypted")
	case mode == metapb.Encryption_SSE_KMS:
		if h.Set(encryptionHeader, "aws:kms"); k.rule.KmsKey != "" {
			h.Set(kmsKeyHeader, k.rule.KmsKey)
		}
	default:
		h.Set(encryptionHeader, "AES256")
	}
	return h, b.addLock(h, k)
}

func unsupported(why string) error { return errs.New(errs.NotImplemented, "replicate", "", why) }

// pathLike reports whether stores that map keys to files may take a key for another one.
func pathLike(key string) bool {
	for segment := range strings.SplitSeq(strings.TrimSuffix(key, "/"), "/") {
		if segment == "" || segment == "." || segment == ".." {
			return true
		}
	}
	return false
}

// sameContent reports whether the copy has the data and the headers of the wanted version.
func (b *bucket) sameContent(k *keyState) bool {
	row, r := k.want, k.remote
	if r == nil || !r.hasSize(row.Size) || b.unencrypted(k) || !b.sameHeaders(k) {
		return false
	}
	sameETag := strings.Trim(r.etag, `"`) == row.Etag
	switch {
	case r.mark == idOf(row):
		return sameETag || !b.keepsETag(k)
	case r.mark.IsNull():
		// Another tool has copied it, or the version is itself a copy of it. Sending that back would never end.
		return sameETag || k.copyOfRemote()
	}
	return false
}

// keepsETag reports whether a copy of the wanted version must have its ETag. Stores differ in the ETags of encrypted
// objects.
func (b *bucket) keepsETag(k *keyState) bool {
	mode, parts := k.want.GetAttributes().GetEncryption().GetMode(), k.want.GetData().GetParts()
	switch {
	case !b.supports(featureETags), mode == metapb.Encryption_SSE_KMS, strings.HasPrefix(k.remote.header.Get(encryptionHeader), "aws:kms"),
		strings.Contains(k.remote.header.Get(markHeader), otherParts):
		return false
	case k.want.Size == 0: // it says nothing, and MinIO has another one for an encrypted folder
		return false
	case parts == 0:
		return !b.isMultipart(k.want)
	}
	return mode == metapb.Encryption_NONE && b.isMultipart(k.want) && parts < labelPart
}

// sameHeaders reports whether the copy has the headers and the user metadata of the wanted version, and no others.
func (b *bucket) sameHeaders(k *keyState) bool {
	want, got := b.contentHeaders(k.want), k.remote.header
	for name := range got {
		stored := strings.HasPrefix(name, metaPrefix) && name != markHeader || name == redirectHeader && b.supports(featureRedirects) ||
			name == "Content-Disposition" || name == "Content-Encoding" || name == "Content-Language" || name == "Cache-Control" || name == "Expires"
		if stored && want[name] == nil && b.supports(featureNoHeader+name) {
			return false
		}
	}
	for name, values := range want {
		if name == "Content-Type" && strings.HasSuffix(k.name, "/") { // stores with directories have their own type for them
			continue
		}
		if !sameValue(name, values[0], strings.Join(got[name], ",")) {
			return false
		}
	}
	return true
}

// sameValue reports whether a store has returned the value of a header that it was given.
func sameValue(name, want, got string) bool {
	if want = strings.TrimSpace(want); want == got {
		return true
	}
	if name == "Expires" { // some stores keep only the time, and drop what is none
		wantTime, err := http.ParseTime(want)
		gotTime, _ := http.ParseTime(got)
		return err != nil || wantTime.Equal(gotTime)
	}
	// AWS returns other bytes than ASCII as in RFC 2047, and may have read them as Latin-1.
	var words mime.WordDecoder
	got, err := words.DecodeHeader(got)
	decoded, _ := words.DecodeHeader(want)
	latin := make([]rune, len(want))
	for i := range len(want) {
		latin[i] = rune(want[i])
	}
	return err == nil && got != "" && (got == decoded || got == string(latin))
}
