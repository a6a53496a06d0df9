package plain

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"net/http"
	"strconv"
	"strings"

	"github.com/minio/sha256-simd"
	"golang.org/x/sync/errgroup"

	"cairn/proto/metapb"
	"cairn/s3api/sigv4"
	"cairn/server/replicate"
	"cairn/server/site"
	"cairn/storage"
)

const (
	singleBytesMax = 64 << 20 // of a version that is sent in one request, and so starts again after an interruption
	partBytes      = 16 << 20 // of versions whose own parts are not used, unless that makes too many
	partsAtOnce    = 4

	// S3 does not show the metadata of an upload in progress. So the first part that is sent is a label, a hash of the
	// upload's headers, by which any node recognizes the upload. The completed object does not include it.
	labelPart   = storage.PartNumberMax
	labelPrefix = "cairn replication "
	labelBytes  = len(labelPrefix) + 2*sha256.Size
)

// inParts reports whether a version is sent as a multipart upload.
func (b *bucket) inParts(row *metapb.ObjectRow) bool {
	return b.has(featureMultipart) && (row.GetData().GetParts() > 0 || row.Size > singleBytesMax)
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

func labelOf(header http.Header) *piece {
	h := sha256.New()
	_ = header.Write(h) // never fails, and sorts the names
	return pieceOf([]byte(labelPrefix + hex.EncodeToString(h.Sum(nil))))
}

// part is a part of an upload at the destination.
type part struct {
	PartNumber     int
	ETag           string
	ChecksumSHA256 string `xml:",omitempty"`
	Size           int64  `xml:",omitempty"`
}

// holds reports whether the part has the bytes of a piece.
func (p part) holds(want *piece) bool {
	return p.Size == want.size && (p.ChecksumSHA256 == want.checksum() || strings.Trim(p.ETag, `"`) == hex.EncodeToString(want.md5))
}

// multipart is an upload at the destination.
type multipart struct {
	key, id string
	parts   map[int]part // that it had when it was found; read-only
}

func (u *multipart) query() string { return "uploadId=" + sigv4.EscapeQuery(u.id) }

// upload sends the parts of a version that an earlier attempt has not sent, and returns the ETag of its copy.
func (b *bucket) upload(ctx context.Context, k *key, v *replicate.Version, header http.Header) (string, error) {
	sizes, err := partSizes(ctx, v)
	if err != nil {
		return "", err
	}
	u, err := b.findUpload(ctx, k.name, labelOf(header))
	if err == nil && u == nil {
		u, err = b.beginUpload(ctx, k.name, header)
	}
	if err != nil {
		return "", err
	}
	parts := make([]part, len(sizes))
	sends, sending := errgroup.WithContext(ctx)
	sends.SetLimit(partsAtOnce)
	var next int64
	for i, size := range sizes {
		off := next
		if next += size; sending.Err() != nil {
			break
		}
		sends.Go(func() error {
			p, err := readPiece(sending, v, off, size)
			if err == nil {
				parts[i], err = b.putPart(sending, u, i+1, p)
			}
			return err
		})
	}
	if err := cmp.Or(sends.Wait(), ctx.Err()); err != nil {
		return "", err
	}
	// The parts may have taken days, and not every store checks the condition.
	if now, err := b.head(ctx, k.name); err != nil {
		return "", err
	} else if !now.same(k.remote) {
		return "", &site.Error{Status: http.StatusPreconditionFailed}
	}
	return b.complete(ctx, u, parts, b.condition(featureIfComplete, k.remote))
}

// beginUpload creates an upload with its label. If the label fails, it returns the upload with the error.
func (b *bucket) beginUpload(ctx context.Context, key string, header http.Header) (*multipart, error) {
	r := &site.Request{Method: http.MethodPost, Key: key, Query: "uploads=", Header: http.Header{}}
	if header != nil {
		r.Header = header.Clone()
	}
	if b.has(featureChecksums) {
		r.Header.Set("X-Amz-Checksum-Algorithm", "SHA256")
	}
	var out struct {
		ID string `xml:"UploadId"`
	}
	if _, err := b.document(ctx, r, &out); err != nil {
		return nil, err
	}
	if out.ID == "" {
		return nil, errors.New("the site has returned no upload ID")
	}
	u := &multipart{key: key, id: out.ID}
	_, err := b.putPart(ctx, u, labelPart, labelOf(header))
	return u, err
}

// putPart sends a part unless the upload has it, and returns it as the list for completion needs it.
func (b *bucket) putPart(ctx context.Context, u *multipart, number int, p *piece) (part, error) {
	done := part{PartNumber: number, ETag: u.parts[number].ETag}
	if b.has(featureChecksums) {
		done.ChecksumSHA256 = p.checksum()
	}
	if there, ok := u.parts[number]; ok && there.holds(p) {
		return done, nil
	}
	header, err := b.putPiece(ctx, p, u.key, "partNumber="+strconv.Itoa(number)+"&"+u.query(), nil)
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
	var out struct{ ETag, Code, Message string }
	if _, err := b.document(ctx, &site.Request{Method: http.MethodPost, Key: u.key, Query: u.query(), Header: header, Body: body}, &out); err != nil {
		return "", err
	}
	switch out.Code { // S3 sends its status before it knows the result
	case "":
		return out.ETag, nil
	case "PreconditionFailed":
		return "", &site.Error{Status: http.StatusPreconditionFailed, Code: out.Code}
	}
	return "", &site.Error{Status: http.StatusInternalServerError, Code: out.Code, Message: out.Message}
}

// findUpload returns the upload of a key that has this label, or nil. It aborts the key's other uploads that have a
// label, or no part at all. Those of other clients stay.
func (b *bucket) findUpload(ctx context.Context, key string, label *piece) (found *multipart, err error) {
	var out struct {
		EncodingType string
		Upload       []struct {
			Key string
			ID  string `xml:"UploadId"`
		}
	}
	// The key itself sorts before all others with this prefix, so one page is enough.
	if _, err := b.document(ctx, &site.Request{Method: http.MethodGet, Query: "uploads=&encoding-type=url&prefix=" + sigv4.EscapeQuery(key)}, &out); err != nil {
		return nil, err
	}
	for _, listed := range out.Upload {
		if listed.Key != key && decodeKey(listed.Key, out.EncodingType) != key {
			continue
		}
		u := &multipart{key: key, id: listed.ID}
		switch err = b.listParts(ctx, u); {
		case err != nil:
		case found == nil && label != nil && u.parts[labelPart].holds(label):
			found = u
		case len(u.parts) == 0 || u.parts[labelPart].Size == int64(labelBytes):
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
		if _, err := b.document(ctx, &site.Request{Method: http.MethodGet, Key: u.key, Query: "part-number-marker=" + strconv.Itoa(after) + "&" + u.query()}, &out); err != nil {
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
	_, _, err := b.do(ctx, &site.Request{Method: http.MethodDelete, Key: u.key, Query: u.query()})
	return err
}
