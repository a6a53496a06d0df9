//go:build linux

package main

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// fixture returns the path of something that several rows need, and builds it only once for each store.
func (c *client) fixture(name string, build func() string) string {
	if path, found := c.store.fixtures[name]; found {
		return path
	}
	path := build()
	if c.err == nil {
		c.store.fixtures[name] = path
	}
	return path
}

// parallel calls op n times with 16 new clients.
func (c *client) parallel(n int, op operation) {
	if c.err != nil {
		return
	}
	c.disconnect() // the server might close an idle connection meanwhile
	clients := newClients(c.store, 16)
	defer disconnectAll(clients)
	_, err := repeat(clients, op, 0, n, time.Hour)
	c.check(err)
}

// newName returns a name for a bucket, folder or user that the store has not seen.
func (s *store) newName() string {
	s.names++
	return fmt.Sprint("bench-", s.names)
}

func (s *store) newFolder() string { return "/bench/" + s.newName() + "/" }

// fill returns the prefix of n objects, whose names end with their numbers.
func (c *client) fill(size, n int, template request) string {
	return c.fixture(fmt.Sprint(size, n, template.header, template.pause), func() string {
		prefix := c.store.newFolder()
		c.parallel(n, c.writes(prefix, size, template))
		return prefix
	})
}

// writes returns an operation that stores the i-th object.
func (c *client) writes(prefix string, size int, template request) operation {
	bodies := c.store.content.objects(size)
	return func(c *client, i int) {
		r := template
		r.path, r.body = prefix+strconv.Itoa(i), bodies.at(i)
		c.put(r)
	}
}

// reads returns an operation that gets n objects in turn.
func reads(prefix string, size, n int, template request) operation {
	return func(c *client, i int) {
		r := template
		r.method, r.path, r.want = "GET", prefix+strconv.Itoa(i%n), objectSpan(i%n, size)
		c.do(r)
	}
}

// cache calls read with each of n numbers three times through each node. Nodes may read different shards, and a store may
// cache only what is read repeatedly.
func (c *client) cache(n int, read operation) {
	c.parallel(n, func(c *client, i int) {
		for range 3 * len(c.store.endpoints) {
			read(c, i)
		}
	})
}

// newBucket returns the path of a new bucket.
func (c *client) newBucket() string {
	path := "/" + c.store.newName()
	c.do(request{method: "PUT", path: path})
	return path
}

func (c *client) enableVersioning(bucket string) {
	const enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
	c.do(request{method: "PUT", path: bucket, query: "versioning", document: enabled})
}

func (c *client) newVersionedBucket() string {
	bucket := c.newBucket()
	c.enableVersioning(bucket)
	return bucket
}

// upload is a multipart upload.
type upload struct{ path, query string }

func (c *client) beginUpload(path string) upload {
	c.do(request{method: "POST", path: path, query: "uploads"})
	return upload{path, "uploadId=" + c.element("UploadId")}
}

// part returns a request for the i-th part, counted from 0. The numbers begin again after the last one that S3 allows.
func (u upload) part(i int) request {
	return request{method: "PUT", path: u.path, query: u.query + "&partNumber=" + strconv.Itoa(i%10_000+1)}
}

func (c *client) putPart(u upload, i int, body *payload) {
	r := u.part(i)
	r.body = body
	c.put(r)
}

func (c *client) complete(u upload, parts ...*payload) {
	var document strings.Builder
	for i, part := range parts {
		fmt.Fprintf(&document, `<Part><PartNumber>%d</PartNumber><ETag>"%s"</ETag></Part>`, i+1, part.md5)
	}
	text := "<CompleteMultipartUpload>" + document.String() + "</CompleteMultipartUpload>"
	c.do(request{method: "POST", path: u.path, query: u.query, document: text})
	c.require(strings.Contains(c.element("ETag"), "-"+strconv.Itoa(len(parts))), "the ETag is wrong")
}

func policy(statements ...string) string {
	return `{"Version":"2012-10-17","Statement":[` + strings.Join(statements, ",") + `]}`
}
