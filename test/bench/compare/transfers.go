//go:build linux

package main

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"time"
)

func puts(size int, template request) workload {
	return func(c *client) job { return job{op: c.writes(c.store.newFolder(), size, template)} }
}

// pinnedPuts is puts, but each client stays with its first node. So a slow node does not collect the uploads.
func pinnedPuts(size int, template request) workload {
	return func(c *client) job {
		write := c.writes(c.store.newFolder(), size, template)
		return job{op: func(c *client, i int) {
			write(c, i)
			c.turn--
		}}
	}
}

// readable returns the number of objects that a row reads repeatedly.
func readable(size int) int { return min(64, 128*mib/size) }

// gets reads objects repeatedly, from the page cache or a cache of the store. The templates are those of their PUTs and GETs.
func gets(size int, put, get request) workload {
	return func(c *client) job {
		n := readable(size)
		read := reads(c.fill(size, n, put), size, n, get)
		c.cache(n, read)
		return job{op: read}
	}
}

// coldGets reads n new objects in each run, after they were read the given number of times and have left the page cache.
// No run can reuse the objects of another one, because a store may keep those that are read again in its own memory.
func coldGets(size, n, earlierReads int, put request) workload {
	return func(*client) job {
		var prefix string
		read := func(c *client, i int) {
			c.turn = i % n // all reads of an object use the same node, which would otherwise see a first one
			reads(prefix, size, n, request{})(c, i)
		}
		return job{
			op:    read,
			batch: n,
			renew: func(c *client) {
				prefix = c.store.newFolder()
				c.parallel(n, c.writes(prefix, size, put))
				for range earlierReads {
					c.check(c.store.dropCache())
					c.parallel(n, read)
				}
			},
			before:    func(c *client) { c.check(c.store.dropCache()) },
			coldBytes: size,
		}
	}
}

// restoredGets reads objects of 1 MiB that were stored in an archive class.
func restoredGets(archive request) workload {
	const restore = "<RestoreRequest><Days>1</Days><GlacierJobParameters><Tier>Expedited</Tier></GlacierJobParameters></RestoreRequest>"
	return func(c *client) job {
		prefix := c.fill(mib, readable(mib), archive)
		c.parallel(readable(mib), func(c *client, i int) {
			c.do(request{method: "POST", path: prefix + strconv.Itoa(i), query: "restore", document: restore, status: http.StatusAccepted})
		})
		for i := range readable(mib) {
			c.await(50*time.Millisecond, func() {
				state := c.do(request{method: "HEAD", path: prefix + strconv.Itoa(i)}).header.Get("X-Amz-Restore")
				c.require(strings.Contains(state, `ongoing-request="false"`), "the restore has not ended")
			})
		}
		return gets(mib, archive, request{})(c)
	}
}

func copies(size int) workload {
	return func(c *client) job {
		n, bodies := readable(size), c.store.content.objects(size)
		source, target := c.fill(size, n, request{}), c.store.newFolder()
		c.cache(n, reads(source, size, n, request{}))
		return job{op: func(c *client, i int) {
			c.do(request{method: "PUT", path: target + strconv.Itoa(i), header: header{"x-amz-copy-source": source + strconv.Itoa(i%n)}})
			c.require(strings.Contains(c.element("ETag"), bodies.at(i%n).md5), "the ETag is wrong")
		}}
	}
}

const partBytes = 8 * mib // as aws-cli sends them

func partUploads(c *client) job {
	u, bodies := c.beginUpload(c.store.newFolder()+"parts"), c.store.content.objects(partBytes)
	return job{op: func(c *client, i int) { c.putPart(u, i, bodies.at(i)) }}
}

func partCopies(c *client) job {
	source, u := plainObject().cached(c), c.beginUpload(c.store.newFolder()+"copy")
	var parts objects
	for i := range parts {
		parts[i] = c.store.content.payload(span{i * partBytes, partBytes})
	}
	return job{op: func(c *client, i int) {
		r, part := u.part(i), parts.at(i)
		r.header = header{"x-amz-copy-source": source, "x-amz-copy-source-range": byteRange(part.span)}
		c.do(r)
		c.require(strings.Contains(c.element("ETag"), part.md5), "the ETag is wrong")
	}}
}

func byteRange(s span) string { return fmt.Sprintf("bytes=%d-%d", s.offset, s.offset+s.size-1) }

// largeObject is an object for ranges. Its content begins at offset 0.
type largeObject struct {
	name  string
	size  int
	store func(c *client) (path string)
}

func plainObject() largeObject {
	const size = 64 * mib
	return largeObject{"a plain object", size, func(c *client) string {
		path := c.store.newFolder() + "plain"
		c.put(request{path: path, body: c.store.content.payload(span{size: size})})
		return path
	}}
}

const manyParts, smallestPartBytes = 100, 5 * mib

func multipartObject() largeObject {
	return largeObject{"100 parts", manyParts * smallestPartBytes, func(c *client) string {
		u, parts := uploadManyParts(c)
		c.complete(u, parts...)
		return u.path
	}}
}

func uploadManyParts(c *client) (upload, []*payload) {
	u, parts := c.beginUpload(c.store.newFolder()+"parts"), make([]*payload, manyParts)
	c.parallel(manyParts, func(c *client, i int) {
		parts[i] = c.store.content.payload(span{i * smallestPartBytes, smallestPartBytes})
		c.putPart(u, i, parts[i])
	})
	if c.err != nil {
		return u, nil
	}
	return u, parts
}

func completions(*client) job {
	var u upload
	var parts []*payload
	return job{
		batch:  1,
		before: func(c *client) { u, parts = uploadManyParts(c) },
		op:     func(c *client, _ int) { c.complete(u, parts...) },
	}
}

// cached returns the path of the object, which is in the page cache.
func (o largeObject) cached(c *client) string {
	const step = 4 * mib
	return c.fixture(o.name, func() string {
		path := o.store(c)
		c.cache(o.size/step, func(c *client, i int) {
			want := span{i * step, step}
			c.getRange(path, byteRange(want), want)
		})
		return path
	})
}

func (c *client) getRange(path, bytes string, want span) {
	c.do(request{method: "GET", path: path, header: header{"range": bytes}, status: http.StatusPartialContent, want: want})
}

func (o largeObject) randomRanges(size int) workload {
	return func(c *client) job {
		path := o.cached(c)
		return job{op: func(c *client, _ int) {
			want := span{rand.IntN(o.size - size), size}
			c.getRange(path, byteRange(want), want)
		}}
	}
}

func (o largeObject) lastBytes(size int) workload {
	return func(c *client) job {
		path := o.cached(c)
		return job{op: func(c *client, _ int) { c.getRange(path, "bytes=-"+strconv.Itoa(size), span{o.size - size, size}) }}
	}
}

// mixed has the default size and shares of `warp mixed`: 45% GET, 30% HEAD, 15% PUT and 10% DELETE. New objects are read as well.
func mixed(c *client) job {
	const size, initial, order = 10 * mib, 48, "GHPGHGDGHGPHGGHPGDHG"
	prefix, bodies := c.store.newFolder(), c.store.content.objects(size)
	write := c.writes(prefix, size, request{})
	unused := make(chan int, 1<<20) // the numbers of the objects that exist, and that no request is using
	c.parallel(initial, func(c *client, i int) {
		write(c, i)
		unused <- i
	})
	return job{op: func(c *client, i int) {
		kind := order[i%len(order)]
		if kind == 'P' {
			write(c, initial+i)
			unused <- initial + i
			return
		}
		n := <-unused
		path := prefix + strconv.Itoa(n)
		switch kind {
		case 'G':
			c.do(request{method: "GET", path: path, want: bodies.at(n).span})
		case 'H':
			head(c, path, bodies.at(n))
		case 'D':
			c.do(request{method: "DELETE", path: path, status: http.StatusNoContent})
			return
		}
		unused <- n
	}}
}
