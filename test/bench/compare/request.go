//go:build linux

package main

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash"
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	rootAccessKey = "benchkey"
	rootSecretKey = "benchsecret"

	signedChunks    = "signed-chunks"
	unsignedPayload = "UNSIGNED-PAYLOAD"
	emptySHA256     = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
)

type identity struct{ accessKey, secretKey, token string }

type header map[string]string // with names in lower case

// request describes a request and its expected response.
type request struct {
	method, path string
	query        string // as in a URL
	header       header
	document     string        // the body, unless it is an object
	body         *payload      // an object or a part
	framing      string        // of body: nothing, signedChunks, or the algorithm of a trailing checksum
	pause        time.Duration // after the first KiB of body

	as        identity // root by default
	service   string   // s3 by default
	presigned bool
	anonymous bool

	status int  // 200 by default
	want   span // the body of the response, if it is an object
}

// signer makes signatures of version 4. It keeps the key of the last identity and day.
type signer struct {
	who        identity
	now, scope string
	mac        hash.Hash
}

// begin prepares the signatures of one request.
func (s *signer) begin(r *request) {
	who := cmp.Or(r.as, identity{accessKey: rootAccessKey, secretKey: rootSecretKey})
	s.now = time.Now().UTC().Format("20060102T150405Z")
	scope := s.now[:8] + "/us-east-1/" + cmp.Or(r.service, "s3") + "/aws4_request"
	if who == s.who && scope == s.scope {
		return
	}
	s.who, s.scope = who, scope
	s.mac = hmac.New(sha256.New, []byte("AWS4"+who.secretKey))
	for word := range strings.SplitSeq(scope, "/") {
		s.mac.Write([]byte(word))
		s.mac = hmac.New(sha256.New, s.mac.Sum(nil))
	}
}

func (s *signer) sign(algorithm, text string) string {
	s.mac.Reset()
	s.mac.Write([]byte(algorithm + "\n" + s.now + "\n" + s.scope + "\n" + text))
	return hex.EncodeToString(s.mac.Sum(nil))
}

// encode frames and signs a request. The first buffer is its head.
func (c *client) encode(r *request, address string) net.Buffers {
	s := &c.signer
	s.begin(r)
	credential, bodyHash := s.who.accessKey+"/"+s.scope, c.bodyHash(r)
	query := r.query
	h := header{"host": address}
	maps.Copy(h, r.header)
	if r.presigned {
		query += "&X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Expires=600&X-Amz-SignedHeaders=host"
		query += "&X-Amz-Credential=" + credential + "&X-Amz-Date=" + s.now
	} else if !r.anonymous {
		h["x-amz-date"], h["x-amz-content-sha256"] = s.now, bodyHash
	}
	if s.who.token != "" {
		h["x-amz-security-token"] = s.who.token
	}
	if r.document != "" {
		h["content-md5"] = base64MD5([]byte(r.document))
	}
	if r.framing != "" {
		h["content-encoding"], h["x-amz-decoded-content-length"] = "aws-chunked", strconv.Itoa(r.body.size)
	}
	if r.hasTrailer() {
		h["x-amz-trailer"] = "x-amz-checksum-" + r.framing
	}
	if query != "" {
		values, err := url.ParseQuery(query)
		c.check(err)
		query = values.Encode()
	}

	names := slices.Sorted(maps.Keys(h))
	var lines strings.Builder
	lines.Grow(512)
	for _, name := range names {
		lines.WriteString(name + ":" + h[name] + "\n")
	}
	signedNames := strings.Join(names, ";")
	canonical := r.method + "\n" + r.path + "\n" + query + "\n" + lines.String() + "\n" + signedNames + "\n" + bodyHash
	signature := s.sign("AWS4-HMAC-SHA256", hexSHA256([]byte(canonical)))
	if r.presigned {
		query += "&X-Amz-Signature=" + signature
	} else if !r.anonymous {
		lines.WriteString("authorization:AWS4-HMAC-SHA256 Credential=" + credential)
		lines.WriteString(",SignedHeaders=" + signedNames + ",Signature=" + signature + "\n")
	}

	body, length := c.encodeBody(r, signature), 0
	for _, piece := range body {
		length += len(piece)
	}
	target := strings.TrimSuffix(r.path+"?"+query, "?")
	fields := strings.ReplaceAll(lines.String(), "\n", "\r\n")
	head := r.method + " " + target + " HTTP/1.1\r\n" + fields + "content-length:" + strconv.Itoa(length) + "\r\n\r\n"
	return append(net.Buffers{[]byte(head)}, body...)
}

func (r *request) hasTrailer() bool { return r.framing != "" && r.framing != signedChunks }

// bodyHash returns what the signature says about the body. Like aws-cli, the client signs an object only without TLS.
func (c *client) bodyHash(r *request) string {
	switch {
	case r.framing == signedChunks:
		return "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"
	case r.hasTrailer():
		return "STREAMING-UNSIGNED-PAYLOAD-TRAILER"
	case r.presigned, r.body != nil && c.store.tls:
		return unsignedPayload
	case r.body != nil:
		return r.body.sha256
	case r.document != "":
		return hexSHA256([]byte(r.document))
	}
	return emptySHA256
}

// encodeBody returns the body without copying its content. signature is that of the head.
func (c *client) encodeBody(r *request, signature string) net.Buffers {
	switch {
	case r.document != "":
		return net.Buffers{[]byte(r.document)}
	case r.body == nil:
		return nil
	case r.framing == "":
		return slices.Collect(c.store.content.pieces(r.body.span, mib))
	}
	var body net.Buffers
	digests, lineEnd := r.body.chunked(), []byte("\r\n")
	add := func(chunk []byte, sum string) {
		extension := ""
		if r.framing == signedChunks {
			signature = c.signer.sign("AWS4-HMAC-SHA256-PAYLOAD", signature+"\n"+emptySHA256+"\n"+sum)
			extension = ";chunk-signature=" + signature
		} else if len(chunk) == 0 {
			extension = "\r\nx-amz-checksum-" + r.framing + ":" + digests.trailers[r.framing]
		}
		body = append(body, fmt.Appendf(nil, "%x%s\r\n", len(chunk), extension), chunk, lineEnd)
	}
	for i, chunk := range slices.Collect(c.store.content.pieces(r.body.span, chunkBytes)) {
		add(chunk, digests.chunks[i])
	}
	add(nil, emptySHA256)
	return body
}
