package client

import (
	"bytes"
	"context"
	"encoding/xml"
	"io"
	"strconv"
	"time"

	s3client "cairn/s3api/client"
)

const (
	partBytes = 16 << 20 // the size of parts, unless an object needs larger ones
	partsMax  = 10_000
)

// Entry is an entry of a listing, a bucket or a local file.
type Entry = s3client.Entry

// Buckets returns all buckets. Their keys end with a slash.
func (c *Client) Buckets(ctx context.Context) ([]Entry, error) {
	var list struct {
		XMLName xml.Name `xml:"ListAllMyBucketsResult"`
		Buckets []struct {
			Name         string
			CreationDate time.Time
		} `xml:"Buckets>Bucket"`
	}
	err := c.XML(ctx, Request{Method: "GET"}, &list)
	var all []Entry
	for _, b := range list.Buckets {
		all = append(all, Entry{Key: b.Name + "/", Modified: b.CreationDate})
	}
	return all, err
}

// Listing selects the entries of a bucket.
type Listing struct {
	Bucket, Prefix      string
	Recursive, Versions bool
}

// List calls visit for each entry, until it returns an error.
func (c *Client) List(ctx context.Context, l Listing, visit func(Entry) error) error {
	q := s3client.ListQuery{Versions: l.Versions, Prefix: l.Prefix}
	if !l.Recursive {
		q.Delimiter = "/"
	}
	get := func(query string, out *s3client.ListResult) error {
		return c.XML(ctx, Request{Method: "GET", Path: l.Bucket, RawQuery: query}, out)
	}
	for e, err := range s3client.List(q, get) {
		if err == nil {
			err = visit(e)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Put stores an object, in parts if it is large. size is an estimate that determines the size of the parts; with 0, the
// object can have up to 156 GiB.
func (c *Client) Put(ctx context.Context, path string, header Map, from io.Reader, size int64) error {
	limit := max(partBytes, size/partsMax+1)
	var part bytes.Buffer
	next := func() error {
		part.Reset()
		_, err := part.ReadFrom(io.LimitReader(from, limit))
		return err
	}
	if err := next(); err != nil {
		return err
	}
	if int64(part.Len()) < limit {
		return c.Do(ctx, Request{Method: "PUT", Path: path, Header: header, Body: part.Bytes()})
	}
	var upload struct{ UploadId string }
	if err := c.XML(ctx, Request{Method: "POST", Path: path, Query: Map{"uploads": ""}, Header: header}, &upload); err != nil {
		return err
	}
	err := c.putParts(ctx, path, upload.UploadId, &part, next)
	if err != nil {
		abort, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
		defer cancel()
		_ = c.Do(abort, Request{Method: "DELETE", Path: path, Query: Map{"uploadId": upload.UploadId}}) // the first error matters
	}
	return err
}

// putParts uploads part, refills it with next until it is empty, and completes the upload.
func (c *Client) putParts(ctx context.Context, path, id string, part *bytes.Buffer, next func() error) error {
	type uploaded struct {
		PartNumber int
		ETag       string
	}
	var all struct {
		XMLName xml.Name `xml:"CompleteMultipartUpload"`
		Part    []uploaded
	}
	for n := 1; part.Len() > 0; n++ {
		body, header, err := c.Open(ctx, Request{Method: "PUT", Path: path, Query: Map{"uploadId": id, "partNumber": strconv.Itoa(n)}, Body: part.Bytes()})
		if err != nil {
			return err
		}
		body.Close()
		all.Part = append(all.Part, uploaded{n, header.Get("ETag")})
		if err := next(); err != nil {
			return err
		}
	}
	list, err := xml.Marshal(all)
	if err != nil {
		return err
	}
	late := &s3client.Error{Status: 200} // this request can fail after its status was sent
	if err := c.XML(ctx, Request{Method: "POST", Path: path, Query: Map{"uploadId": id}, Body: list}, late); err != nil || late.Code == "" {
		return err
	}
	return withText(late)
}
