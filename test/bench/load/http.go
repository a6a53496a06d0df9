package main

import (
	"bufio"
	"bytes"
	"crypto/hmac"
	"crypto/md5"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"
)

const (
	region     = "us-east-1"
	chunkBytes = 64 << 10 // of what is signed for itself
)

// body is a body with the hashes of its chunks.
type body struct {
	data []byte
	sums []string // of the chunks in order, and of nothing
	md5  string   // for Content-MD5; empty: none is sent
}

func newBody(size int) *body {
	b := &body{data: make([]byte, size)}
	rand.Read(b.data) // a store must not be able to compress it
	for p := b.data; ; {
		n := min(len(p), chunkBytes)
		sum := sha256.Sum256(p[:n])
		b.sums = append(b.sums, hex.EncodeToString(sum[:]))
		if p = p[n:]; n == 0 {
			return b
		}
	}
}

// signer signs requests of one moment (AWS Signature Version 4); S3 takes them for 15 minutes.
type signer struct {
	access, time, scope string
	key                 []byte
}

func mac(key []byte, data string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(data))
	return h.Sum(nil)
}

func newSigner(access, secret string, now time.Time) *signer {
	s := &signer{access: access, time: now.UTC().Format("20060102T150405Z")}
	day := s.time[:8]
	s.scope = day + "/" + region + "/s3/aws4_request"
	s.key = mac(mac(mac(mac([]byte("AWS4"+secret), day), region), "s3"), "aws4_request")
	return s
}

func (s *signer) sign(algorithm, text string) string {
	return hex.EncodeToString(mac(s.key, algorithm+"\n"+s.time+"\n"+s.scope+"\n"+text))
}

// request is a request as it goes over the wire, with a body in signed chunks or without one.
func (s *signer) request(method, host, path string, b *body, last bool) net.Buffers {
	payload, length, more, names := "UNSIGNED-PAYLOAD", 0, "", "host;x-amz-content-sha256;x-amz-date"
	if b != nil {
		payload = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"
		more, names = fmt.Sprintf("x-amz-decoded-content-length:%d\n", len(b.data)), names+";x-amz-decoded-content-length"
		for at := 0; at <= len(b.data); at += chunkBytes {
			length += len(frame(min(chunkBytes, len(b.data)-at), strings.Repeat("0", 64))) + 2
		}
		if len(b.data)%chunkBytes != 0 {
			length += len(frame(0, strings.Repeat("0", 64))) + 2
		}
		length += len(b.data)
	}
	head, signature := s.head(method, host, path, "", payload, more, names, length)
	if b != nil && b.md5 != "" {
		head = fmt.Appendf(head, "Content-MD5: %s\r\n", b.md5)
	}
	if last {
		head = append(head, "Connection: close\r\n"...)
	}
	out := net.Buffers{append(head, "\r\n"...)}
	if b == nil {
		return out
	}
	nothing := b.sums[len(b.sums)-1]
	for i, sum := range b.sums {
		part := b.data[min(i*chunkBytes, len(b.data)):min((i+1)*chunkBytes, len(b.data))]
		signature = s.sign("AWS4-HMAC-SHA256-PAYLOAD", signature+"\n"+nothing+"\n"+sum)
		out = append(out, frame(len(part), signature), part, []byte("\r\n"))
	}
	return out
}

// head is the first line and the signed headers of a request, and its signature. more are headers besides those that
// all have, names the names of all.
func (s *signer) head(method, host, path, query, payload, more, names string, length int) (head []byte, signature string) {
	headers := fmt.Sprintf("host:%s\nx-amz-content-sha256:%s\nx-amz-date:%s\n%s", host, payload, s.time, more)
	sum := sha256.Sum256([]byte(method + "\n" + path + "\n" + query + "\n" + headers + "\n" + names + "\n" + payload))
	signature = s.sign("AWS4-HMAC-SHA256", hex.EncodeToString(sum[:]))
	if query != "" {
		path += "?" + query
	}
	return fmt.Appendf(nil, "%s %s HTTP/1.1\r\n%sContent-Length: %d\r\nAuthorization: AWS4-HMAC-SHA256 Credential=%s/%s, SignedHeaders=%s, Signature=%s\r\n",
		method, path, strings.ReplaceAll(headers, "\n", "\r\n"), length, s.access, s.scope, names, signature), signature
}

// document is a request with a document, signed with it; query is in its canonical form.
func (s *signer) document(method, host, path, query string, doc []byte) net.Buffers {
	sum := sha256.Sum256(doc)
	head, _ := s.head(method, host, path, query, hex.EncodeToString(sum[:]), "", "host;x-amz-content-sha256;x-amz-date", len(doc))
	if len(doc) > 0 {
		sum := md5.Sum(doc) // DeleteObjects wants one
		head = fmt.Appendf(head, "Content-MD5: %s\r\n", base64.StdEncoding.EncodeToString(sum[:]))
	}
	return net.Buffers{append(head, "\r\n"...), doc}
}

func frame(n int, signature string) []byte {
	return []byte(strconv.FormatInt(int64(n), 16) + ";chunk-signature=" + signature + "\r\n")
}

const firstBytes = 4 << 10

// client is one connection after the other to a host.
type client struct {
	host   string
	fresh  bool
	secure bool
	conn   net.Conn
	in     *bufio.Reader
	skip   []byte
	first  []byte // of the last answer's body, as much as came at once
}

func (o *options) newClient(host string, fresh bool) *client {
	return &client{host: host, fresh: fresh, secure: o.secure, in: bufio.NewReaderSize(nil, 64<<10), skip: make([]byte, 256<<10)}
}

func (c *client) close() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
}

// send connects if necessary, and sends a request.
func (c *client) send(req net.Buffers) (err error) {
	if c.conn == nil {
		if c.conn, err = net.Dial("tcp", c.host); err != nil {
			return err
		}
		if c.secure {
			c.conn = tls.Client(c.conn, &tls.Config{InsecureSkipVerify: true}) // a server that is measured made its certificate itself
		}
		c.in.Reset(c.conn)
	}
	_, err = req.WriteTo(c.conn)
	return err
}

// do sends a request, reads the response to its end, and returns its status.
func (c *client) do(req net.Buffers, head bool) (status string, err error) {
	if c.fresh {
		defer c.close()
	}
	if err := c.send(req); err != nil {
		return "", err
	}
	length := 0
	for {
		line, err := c.in.ReadSlice('\n')
		if err != nil {
			return "", err
		}
		if line = bytes.TrimRight(line, "\r\n"); len(line) == 0 {
			break
		}
		if status == "" {
			if len(line) < 12 {
				return "", fmt.Errorf("not an answer: %q", line)
			}
			status = string(line[9:12])
		} else if name, value, _ := bytes.Cut(line, []byte(":")); bytes.EqualFold(name, []byte("Content-Length")) {
			if length, err = strconv.Atoi(string(bytes.TrimSpace(value))); err != nil {
				return "", err
			}
		}
	}
	c.first = c.first[:0]
	for !head && length > 0 {
		n, err := c.in.Read(c.skip[:min(length, len(c.skip))])
		if len(c.first) == 0 {
			c.first = append(c.first, c.skip[:min(n, firstBytes)]...)
		}
		if length -= n; err != nil {
			return "", err
		}
	}
	return status, nil
}
