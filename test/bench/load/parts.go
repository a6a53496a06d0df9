package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"html"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/minio/crc64nvme"
)

const (
	partsMax           = 10_000
	unsignedChunkBytes = 1 << 20 // as aws-cli sends them
)

// upload is a multipart upload whose parts all have the same bytes. It is never completed.
type upload struct {
	path, id                string
	payload, headers, names string // see signer.head
	unsigned                string // further lines of the head
	wire                    []byte // the body of a part
}

// beginUpload prepares parts as aws-cli sends them: with a trailing CRC64NVME, or as versions before 2.23 do over HTTP,
// with Content-MD5 and one SHA-256.
func (o *options) beginUpload(c *client, s *signer, b *body) (*upload, error) {
	const names = "host;x-amz-content-sha256;x-amz-date"
	u := &upload{path: "/" + o.bucket + "/parts"}
	doc, err := c.fetch(s.document("POST", c.host, u.path, "uploads=", nil))
	if u.id = element(doc, "UploadId"); err != nil {
		return nil, err
	}
	if b.md5 != "" {
		sum := sha256.Sum256(b.data)
		u.payload, u.names, u.unsigned, u.wire = hex.EncodeToString(sum[:]), names, "Content-MD5: "+b.md5+"\r\n", b.data
		return u, nil
	}
	crc := crc64nvme.New()
	for chunk := range slices.Chunk(b.data, unsignedChunkBytes) {
		crc.Write(chunk)
		u.wire = fmt.Appendf(u.wire, "%x\r\n%s\r\n", len(chunk), chunk)
	}
	u.wire = fmt.Appendf(u.wire, "0\r\nx-amz-checksum-crc64nvme:%s\r\n\r\n", base64.StdEncoding.EncodeToString(crc.Sum(nil)))
	u.payload, u.names = "STREAMING-UNSIGNED-PAYLOAD-TRAILER", names+";x-amz-decoded-content-length;x-amz-trailer"
	u.headers = fmt.Sprintf("x-amz-decoded-content-length:%d\nx-amz-trailer:x-amz-checksum-crc64nvme\n", len(b.data))
	u.unsigned = "Content-Encoding: aws-chunked\r\n"
	return u, nil
}

// part returns the request for a part.
func (u *upload) part(s *signer, host string, number int64) net.Buffers {
	query := fmt.Sprintf("partNumber=%d&uploadId=%s", 1+number%partsMax, escapeQuery(u.id))
	head, _ := s.head("PUT", host, u.path, query, u.payload, u.headers, u.names, len(u.wire))
	return net.Buffers{append(head, u.unsigned+"\r\n"...), u.wire}
}

// list reads the whole bucket page by page, at least once and until the time is over. It returns the durations of the
// full pages.
func (o *options) list(host string, s *signer, began time.Time) (took []time.Duration, err error) {
	c := o.newClient(host, false)
	defer c.close()
	for token, keys := "", int64(0); token != "" || time.Since(began) < o.duration; {
		query, at := "list-type=2", time.Now()
		if token != "" {
			query = "continuation-token=" + escapeQuery(token) + "&" + query
		}
		doc, err := c.fetch(s.document("GET", host, "/"+o.bucket, query, nil))
		if err != nil {
			return nil, err
		}
		n := bytes.Count(doc, []byte("<Key>"))
		if keys += int64(n); n == pageKeys {
			took = append(took, time.Since(at))
		}
		if token = html.UnescapeString(element(doc, "NextContinuationToken")); token == "" {
			if keys != o.objects {
				return nil, fmt.Errorf("the listing has %d keys, want %d", keys, o.objects)
			}
			keys = 0
		}
	}
	return took, nil
}

// fetch sends a request and returns the whole body of a successful response.
func (c *client) fetch(req net.Buffers) ([]byte, error) {
	if err := c.send(req); err != nil {
		return nil, err
	}
	resp, err := http.ReadResponse(c.in, nil)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	doc, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("status %d: %s", resp.StatusCode, doc)
	}
	return doc, err
}

func escapeQuery(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "+", "%20") }
