package s3dest

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/minio/sha256-simd"
	"golang.org/x/sync/errgroup"

	"cairn/proto/metapb"
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/server/replication/replicate"
	"cairn/server/replication/site"
	"cairn/storage"
)

const (
	singleBytesMax  = 64 << 20 // of a version that is sent in one request, and so starts again after an interruption
	partBytes       = 16 << 20 // of versions whose own parts are not used, unless that makes too many
	partConcurrency = 4

	// S3 does not show the metadata of an upload in progress. So the first part that is sent is a label, a hash of the
	// upload's headers, by which any node recognizes the upload. The completed object does not include it. Where all
	// parts must be included, as in Ceph, the label takes the place of the last one until all others have arrived.
	labelPart   = storage.PartNumberMax
	labelPrefix = "cairn replication "
	labelBytes  = len(labelPrefix) + 2*sha256.Size
)

// isMultipart reports whether a version is sent as a multipart upload.
func (b *bucket) isMultipart(row *metapb.ObjectRow) bool {
	return b.supports(featureMultipart) && (row.GetData().GetParts() > 0 || row.Size > singleBytesMax)
}

// partSizes returns the sizes of the parts of a version's copy: its own, which keeps its ETag, if it has any and they
// leave room for the label.
func partSizes(ctx context.Context, v *replicate.Version) (sizes []int64, err error) {
	if n := v.Row.GetData().GetParts(); n == 0 || n >= labelPart {
		return evenParts(int64(v.Row.Size)), nil
	}
	parts, err := v.Parts(ctx)
	for _, p := range parts {
		sizes = append(sizes, int64(p.Size))
	}
	return sizes, err
}

func evenParts(size int64) (sizes []int64) {
	for each := max(partBytes, size/(labelPart-1)+1); size > 0; size -= each {
		sizes = append(sizes, min(size, each))
	}
	return sizes
}

func labelOf(header http.Header) *payload {
	h := sha256.New()
	_ = header.Write(h) // never fails, and sorts the names
	return payloadOf([]byte(labelPrefix + hex.EncodeToString(h.Sum(nil))))
}

// part is a part of an upload at the destination.
type part struct {
	PartNumber     int
	ETag           string
	ChecksumSHA256 string `xml:",omitempty"`
	Size           int64  `xml:",omitempty"`
}

// matches reports whether the part has the bytes of a payload.
func (p part) matches(want *payload) bool {
	return p.Size == want.size && (p.ChecksumSHA256 == want.checksum() || strings.Trim(p.ETag, `"`) == hex.EncodeToString(want.md5))
}

// multipart is an upload at the destination.
type multipart struct {
	key, id string
	parts   map[int]part // that it had when it was found; read-only

	completed http.Header // of the response to its completion
}

func (u *multipart) query() string { return "uploadId=" + sigv4.EscapeQuery(u.id) }

// upload sends the parts of a version that an earlier attempt has not sent, and returns the ETag of its copy.
func (b *bucket) upload(ctx context.Context, k *keyState, v *replicate.Version, header http.Header) (string, error) {
	sizes, err := partSizes(ctx, v)
	if err != nil {
		return "", err
	}
	// Cloudflare R2 wants parts of one size, and says so only at the end. The copy then gets other parts and another ETag.
	even, evenHeader := evenParts(int64(v.Row.Size)), header.Clone()
	if mark := header.Get(markHeader); mark != "" {
		evenHeader.Set(markHeader, strings.Replace(mark, "-", otherParts, 1))
	}
	label, evenLabel := labelOf(header), labelOf(evenHeader)
	u, err := b.findUpload(ctx, k.name, []*payload{label, evenLabel})
	if err != nil {
		return "", err
	}
	if u == nil || b.labelIn(u).matches(label) {
		if u == nil {
			if u, err = b.beginUpload(ctx, k.name, header, len(sizes)); err != nil {
				return "", err
			}
		}
		etag, err := b.sendParts(ctx, k, v, u, sizes, label)
		if e := client.AsError(err); e == nil || e.Code != "InvalidPart" || isEven(sizes) {
			return etag, err
		}
		if err := b.abort(ctx, u); err != nil && statusOf(err) != http.StatusNotFound {
			return "", err
		}
		if u, err = b.beginUpload(ctx, k.name, evenHeader, len(even)); err != nil {
			return "", err
		}
	}
	return b.sendParts(ctx, k, v, u, even, evenLabel)
}

// isEven reports whether all parts have one size, except for a smaller last one.
func isEven(sizes []int64) bool {
	last := len(sizes) - 1
	return last < 1 || sizes[last] <= sizes[0] && slices.Min(sizes[:last]) == slices.Max(sizes[:last])
}

// sendParts sends the parts that an upload lacks, and completes it.
func (b *bucket) sendParts(ctx context.Context, k *keyState, v *replicate.Version, u *multipart, sizes []int64, label *payload) (etag string, err error) {
	parts := make([]part, len(sizes))
	send := func(ctx context.Context, i int, off int64) error {
		p, err := readPayload(ctx, v, off, sizes[i])
		if err == nil {
			parts[i], err = b.putPart(ctx, u, i+1, p)
		}
		return err
	}
	sends, sending := errgroup.WithContext(ctx)
	sends.SetLimit(partConcurrency)
	var next int64
	free := min(len(sizes), b.labelNumber(len(sizes))-1)
	for i := 0; i < free && sending.Err() == nil; i++ {
		off := next
		next += sizes[i]
		sends.Go(func() error { return send(sending, i, off) })
	}
	if err := cmp.Or(sends.Wait(), ctx.Err()); err != nil {
		return "", err
	}
	if free < len(sizes) {
		defer func() {
			if err != nil { // without its label, the upload could be neither resumed nor removed
				_, _ = b.putPart(ctx, &multipart{key: u.key, id: u.id}, len(sizes), label)
			}
		}()
		if err := send(ctx, free, next); err != nil {
			return "", err
		}
	}
	// The parts may have taken days, and not every store checks the condition.
	if now, err := b.head(ctx, k.name); err != nil {
		return "", err
	} else if !now.same(k.remote) {
		return "", &site.Error{Status: http.StatusPreconditionFailed}
	}
	etag, err = b.complete(ctx, u, parts, b.preconditions(featureIfComplete, k.remote))
	k.created = copyOf(u.completed, etag)
	return etag, err
}

// labelNumber returns the number of the label in an upload with that many parts.
func (b *bucket) labelNumber(parts int) int {
	if b.supports(featureUnlisted) {
		return labelPart
	}
	return parts
}

// labelIn returns the part of an upload that can be its label.
func (b *bucket) labelIn(u *multipart) part {
	last := 0
	for number := range u.parts {
		last = max(last, number)
	}
	return u.parts[b.labelNumber(last)]
}

// beginUpload creates an upload for that many parts, with its label. If the label fails, it returns the upload with the
// error.
func (b *bucket) beginUpload(ctx context.Context, key string, header http.Header, parts int) (*multipart, error) {
	r := &site.Request{Method: http.MethodPost, Key: key, Query: "uploads=", Header: http.Header{}}
	if header != nil {
		r.Header = header.Clone()
	}
	if b.supports(featureChecksums) {
		r.Header.Set("X-Amz-Checksum-Algorithm", "SHA256")
	}
	var out struct {
		ID string `xml:"UploadId"`
	}
	if _, err := b.doXML(ctx, r, &out); err != nil {
		return nil, err
	}
	if out.ID == "" {
		return nil, errors.New("the site has returned no upload ID")
	}
	u := &multipart{key: key, id: out.ID}
	_, err := b.putPart(ctx, u, b.labelNumber(parts), labelOf(header))
	return u, err
}

// putPart sends a part unless the upload has it, and returns it as the list for completion needs it.
func (b *bucket) putPart(ctx context.Context, u *multipart, number int, p *payload) (part, error) {
	done := part{PartNumber: number, ETag: u.parts[number].ETag}
	if b.supports(featureChecksums) {
		done.ChecksumSHA256 = p.checksum()
	}
	if there, ok := u.parts[number]; ok && there.matches(p) {
		return done, nil
	}
	header, err := b.putPayload(ctx, p, u.key, "partNumber="+strconv.Itoa(number)+"&"+u.query(), nil)
	done.ETag = header.Get("ETag")
	return done, err
}

// complete completes an upload, and returns the object's ETag.
func (b *bucket) complete(ctx context.Context, u *multipart, parts []part, header http.Header) (string, error) {
	body, err := xml.Marshal(struct {
		XMLName xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ CompleteMultipartUpload"`
		Part    []part
	}{Part: parts})
	if err != nil {
		return "", err
	}
	var out struct{ ETag string }
	u.completed, err = b.doXML(ctx, &site.Request{Method: http.MethodPost, Key: u.key, Query: u.query(), Header: header, Body: body}, &out)
	return out.ETag, err
}

// findUpload returns the upload of a key that has one of these labels, or nil. It aborts the key's other uploads that
// have a label, or no part at all. Those of other clients stay.
func (b *bucket) findUpload(ctx context.Context, key string, labels []*payload) (found *multipart, err error) {
	var out struct {
		EncodingType string
		Upload       []struct {
			Key string
			ID  string `xml:"UploadId"`
		}
	}
	// The key itself sorts before all others with this prefix, so one page is enough.
	if _, err := b.doXML(ctx, &site.Request{Method: http.MethodGet, Query: "uploads=&encoding-type=url&prefix=" + sigv4.EscapeQuery(key)}, &out); err != nil {
		return nil, err
	}
	for _, listed := range out.Upload {
		if listed.Key != key && decodeKey(listed.Key, out.EncodingType) != key {
			continue
		}
		u := &multipart{key: key, id: listed.ID}
		switch err = b.listParts(ctx, u); {
		case err != nil:
		case found == nil && slices.ContainsFunc(labels, b.labelIn(u).matches):
			found = u
		case len(u.parts) == 0 || b.labelIn(u).Size == int64(labelBytes):
			err = b.abort(ctx, u)
		}
		if err != nil && statusOf(err) != http.StatusNotFound {
			return nil, err
		}
	}
	return found, nil
}

func (b *bucket) listParts(ctx context.Context, u *multipart) error {
	u.parts = map[int]part{}
	for after := 0; ; {
		var out struct {
			IsTruncated bool
			Part        []part
		}
		if _, err := b.doXML(ctx, &site.Request{Method: http.MethodGet, Key: u.key, Query: "part-number-marker=" + strconv.Itoa(after) + "&" + u.query()}, &out); err != nil {
			return err
		}
		before := after
		for _, p := range out.Part {
			if p.PartNumber > 0 && p.PartNumber <= labelPart {
				u.parts[p.PartNumber], after = p, max(after, p.PartNumber)
			}
		}
		if !out.IsTruncated || after == before {
			return nil
		}
	}
}

func (b *bucket) abort(ctx context.Context, u *multipart) error {
	_, _, err := b.do(ctx, &site.Request{Method: http.MethodDelete, Key: u.key, Query: u.query(), Idempotent: true})
	return err
}

func decodeKey(key, encoding string) string {
	if decoded, err := url.QueryUnescape(key); err == nil && encoding == "url" {
		return decoded
	}
	return key
}
