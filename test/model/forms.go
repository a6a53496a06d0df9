package model

import (
	"bytes"
	"cmp"
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"net/http"
	"time"

	"github.com/minio/crc64nvme"

	"cairn/s3api/auth/sigv4"
)

// form is how a client signs a request and protects its body. It never changes the meaning of the request.
type form struct {
	signature  signature
	region     string // empty: that of the store
	checksum   string // a key of checksums; empty: Content-MD5
	onlySigned bool   // the body has no checksum
}

type signature int

const (
	signedHeader signature = iota
	signedBody
	signedChunks
	trailer // unsigned chunks, followed by the checksum
	presigned
	signedPolicy // see postForm
)

func checksums() map[string]hash.Hash {
	return map[string]hash.Hash{
		"x-amz-checksum-crc32": crc32.NewIEEE(), "x-amz-checksum-crc32c": crc32.New(crc32.MakeTable(crc32.Castagnoli)),
		"x-amz-checksum-crc64nvme": crc64nvme.New(), "x-amz-checksum-sha1": sha1.New(), "x-amz-checksum-sha256": sha256.New(),
	}
}

// chooseForm chooses the form of a PUT with some headers.
func (c *call) chooseForm(header map[string]string) form {
	f := form{signature: draw(c, signedHeader, signedBody, signedChunks, trailer, presigned), region: draw(c, "", "", "eu-central-1", "auto")}
	if f.signature == presigned && len(header) > 0 { // Presign signs no headers
		f.signature = signedHeader
	}
	if f.signature == trailer || f.signature != presigned && draw(c, true, false) {
		f.checksum = draw(c, sortedKeys(checksums())...)
	}
	return f
}

// encode adds the checksum, the signature and the body to an HTTP request.
func (r request) encode(req *http.Request) {
	region := cmp.Or(r.form.region, "us-east-1")
	name, h := "Content-MD5", md5.New()
	if r.form.checksum != "" {
		name, h = r.form.checksum, checksums()[r.form.checksum]
	}
	h.Write(r.body)
	sum, body := base64.StdEncoding.EncodeToString(h.Sum(nil)), r.body
	if !r.form.onlySigned && r.form.signature != trailer && r.form.signature != signedPolicy && (r.method == http.MethodPut || r.method == http.MethodPost) {
		req.Header.Set(name, sum)
	}
	signer := sigv4.NewVerifier()
	signed := &sigv4.Request{Method: r.method, Host: req.URL.Host, Path: req.URL.EscapedPath(), Query: req.URL.RawQuery, Header: req.Header}
	switch {
	case r.keys.AccessKey == "":
	case r.form.signature == signedPolicy:
		req.URL.Path = "/" + r.bucket // the key is in the body
	case r.form.signature == presigned:
		req.URL.RawQuery = signer.Presign(signed, *r.keys, region, time.Now(), 15*time.Minute)
	case r.form.signature == signedChunks:
		var encoded bytes.Buffer
		_, encoder := signer.SignChunks(signed, *r.keys, region, time.Now(), int64(len(body)))
		chunks := encoder(&encoded)
		_, err := chunks.Write(body)
		must(errors.Join(err, chunks.Close()))
		body = encoded.Bytes()
	case r.form.signature == trailer:
		req.Header.Set("Content-Encoding", "aws-chunked")
		req.Header.Set("X-Amz-Decoded-Content-Length", fmt.Sprint(len(body)))
		req.Header.Set("X-Amz-Trailer", name)
		signed.BodySHA256 = "STREAMING-UNSIGNED-PAYLOAD-TRAILER"
		signer.Sign(signed, *r.keys, region, "s3", time.Now())
		body = fmt.Appendf(nil, "%x\r\n%s\r\n0\r\n%s:%s\r\n\r\n", len(body), body, name, sum)
	default:
		if r.service != "" || r.form.signature == signedBody {
			signed.BodySHA256 = fmt.Sprintf("%x", sha256.Sum256(body))
		}
		signer.Sign(signed, *r.keys, region, cmp.Or(r.service, "s3"), time.Now())
	}
	if len(body) > 0 {
		req.Body, req.ContentLength = io.NopCloser(io.MultiReader(delayReader(r.bodyDelay), bytes.NewReader(body))), int64(len(body))
	}
}

// delayReader is an empty reader that takes some time.
type delayReader time.Duration

func (d delayReader) Read([]byte) (int, error) {
	time.Sleep(time.Duration(d))
	return 0, io.EOF
}
