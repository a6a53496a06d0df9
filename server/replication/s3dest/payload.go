package s3dest

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"io"
	"maps"
	"net/http"

	"github.com/minio/sha256-simd"

	"cairn/server/replication/replicate"
	"cairn/server/replication/site"
	"cairn/storage"
)

const checksumHeader = "X-Amz-Checksum-Sha256"

// payload is the body of one request, with its hashes. The store verifies both: SHA-256 is part of the signature.
type payload struct {
	size        int64
	md5, sha256 []byte
	body        []byte
	stream      func(io.Writer) error // instead of body
}

func payloadOf(body []byte) *payload {
	short, long := md5.Sum(body), sha256.Sum256(body)
	return &payload{size: int64(len(body)), md5: short[:], sha256: long[:], body: body}
}

// readPayload reads n bytes of a version from off on. A large payload is not kept, but read again when it is sent:
// hashes in headers work with every store, and hashes in trailers do not.
func readPayload(ctx context.Context, v *replicate.Version, off, n int64) (*payload, error) {
	stream := func(w io.Writer) error { return v.Send(ctx, w, off, n) }
	if !replicate.IsLarge(uint64(n)) {
		buf := bytes.NewBuffer(make([]byte, 0, n))
		if err := stream(buf); err != nil {
			return nil, err
		}
		return payloadOf(buf.Bytes()), nil
	}
	short, long := md5.New(), sha256.New()
	if err := stream(io.MultiWriter(short, long)); err != nil {
		return nil, err
	}
	return &payload{size: n, md5: short.Sum(nil), sha256: long.Sum(nil), stream: stream}, nil
}

func (p *payload) checksum() string { return base64.StdEncoding.EncodeToString(p.sha256) }

// request returns a PUT with the payload as its body.
func (p *payload) request(key, query string, header http.Header) *site.Request {
	h := http.Header{}
	maps.Copy(h, header)
	r := &site.Request{Method: http.MethodPut, Key: key, Query: query, Header: h, Body: p.body, Stream: p.stream, Size: p.size}
	r.SHA256, r.MD5 = p.sha256, p.md5
	r.Idempotent = query != "" // a part or a property replaces itself, but an object may get a second version
	return r
}

// putPayload sends an object or a part, and returns the headers of the response.
func (b *bucket) putPayload(ctx context.Context, p *payload, key, query string, header http.Header) (http.Header, error) {
	r := p.request(key, query, header)
	if b.supports(featureChecksums) {
		r.Header.Set(checksumHeader, p.checksum())
	}
	got, _, err := b.do(ctx, r)
	return got, err
}

// put sends a version in one request, and returns the ETag of its copy.
func (b *bucket) put(ctx context.Context, k *keyState, v *replicate.Version, header http.Header) (string, error) {
	if v.Row.Size > storage.PutBytesMax {
		return "", unsupported("it is larger than 5 GiB, and the site does not support multipart uploads")
	}
	p, err := readPayload(ctx, v, 0, int64(v.Row.Size))
	if err != nil {
		return "", err
	}
	maps.Copy(header, b.preconditions(featureIfPut, k.remote))
	got, err := b.putPayload(ctx, p, k.name, "", header)
	k.created = copyOf(got, got.Get("ETag"))
	return got.Get("ETag"), err
}
