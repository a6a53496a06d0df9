package client

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"io"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	partBytes = 16 << 20 // the size of parts, unless an object needs larger ones
	partsMax  = 10_000
)

// Entry is a bucket, an object, a version or a common prefix.
type Entry struct {
	Key          string
	Size         int64
	LastModified time.Time
	ETag         string
	StorageClass string
	VersionID    string `xml:"VersionId"`
	Marker       bool   `xml:"-"` // a delete marker
}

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
		all = append(all, Entry{Key: b.Name + "/", LastModified: b.CreationDate})
	}
	return all, err
}

// Listing selects the entries of a bucket.
type Listing struct {
	Bucket, Prefix      string
	Recursive, Versions bool
}

type page struct {
	// Elements keeps versions and delete markers in their order, which their dates are too coarse to tell.
	Elements []struct {
		XMLName xml.Name
		Entry
	} `xml:",any"`
	Prefixes                                                  []string `xml:"CommonPrefixes>Prefix"`
	IsTruncated                                               bool
	EncodingType                                              string
	NextContinuationToken, NextKeyMarker, NextVersionIdMarker string
}

// entries returns the entries of the page with decoded keys, ordered by key and then newest first.
func (p *page) entries() (all []Entry, err error) {
	for _, e := range p.Elements {
		if e.Marker = e.XMLName.Local == "DeleteMarker"; e.Marker || e.XMLName.Local == "Version" || e.XMLName.Local == "Contents" {
			all = append(all, e.Entry)
		}
	}
	for _, prefix := range p.Prefixes {
		all = append(all, Entry{Key: prefix})
	}
	if p.EncodingType == "url" {
		for i := range all {
			if all[i].Key, err = url.QueryUnescape(all[i].Key); err != nil {
				return nil, err
			}
		}
		p.NextKeyMarker, err = url.QueryUnescape(p.NextKeyMarker)
	}
	slices.SortStableFunc(all, func(a, b Entry) int { return strings.Compare(a.Key, b.Key) })
	return all, err
}

// List calls visit for each entry, until it returns an error.
func (c *Client) List(ctx context.Context, l Listing, visit func(Entry) error) error {
	query := Map{"prefix": l.Prefix, "encoding-type": "url"}
	if l.Versions {
		query["versions"] = ""
	} else {
		query["list-type"] = "2"
	}
	if !l.Recursive {
		query["delimiter"] = "/"
	}
	for {
		var p page
		if err := c.XML(ctx, Request{Method: "GET", Path: l.Bucket, Query: query}, &p); err != nil {
			return err
		}
		entries, err := p.entries()
		if err != nil {
			return err
		}
		for _, e := range entries {
			if err := visit(e); err != nil {
				return err
			}
		}
		switch {
		case !p.IsTruncated:
			return nil
		case p.NextContinuationToken != "":
			query["continuation-token"] = p.NextContinuationToken
		case p.NextKeyMarker != "":
			query["key-marker"], query["version-id-marker"] = p.NextKeyMarker, p.NextVersionIdMarker
			if p.NextVersionIdMarker == "" {
				delete(query, "version-id-marker")
			}
		default:
			return errors.New("the server truncated a listing without saying where it continues")
		}
	}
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
	late := &Error{Status: 200} // this request can fail after its status was sent
	if err := c.XML(ctx, Request{Method: "POST", Path: path, Query: Map{"uploadId": id}, Body: list}, late); err != nil || late.Code == "" {
		return err
	}
	return late
}
