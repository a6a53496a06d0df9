//go:build linux

package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
)

const smallBytes = 4 * kib

// onSmallObjects sends a request for each of some tagged objects in turn.
func onSmallObjects(send func(c *client, path string, body *payload)) workload {
	return func(c *client) job {
		n, bodies := readable(smallBytes), c.store.content.objects(smallBytes)
		prefix := c.fill(smallBytes, n, request{header: header{"x-amz-tagging": "team=0"}})
		return job{op: func(c *client, i int) { send(c, prefix+strconv.Itoa(i%n), bodies.at(i%n)) }}
	}
}

func head(c *client, path string, body *payload) {
	etag := c.do(request{method: "HEAD", path: path}).header.Get("Etag")
	c.require(etag == `"`+body.md5+`"`, "the ETag is wrong")
}

func headMissing(c *client, path string, _ *payload) {
	c.do(request{method: "HEAD", path: path + "-" + strconv.Itoa(c.turn), status: http.StatusNotFound})
}

func getMissing(c *client, path string, _ *payload) {
	c.do(request{method: "GET", path: path + "-" + strconv.Itoa(c.turn), status: http.StatusNotFound})
	c.require(c.element("Code") == "NoSuchKey", "the error code is wrong")
}

func getTags(c *client, path string, _ *payload) {
	c.do(request{method: "GET", path: path, query: "tagging"})
	c.require(c.element("Key") == "team", "the tag is wrong")
}

func putTags(c *client, path string, _ *payload) {
	tags := "<Tagging><TagSet><Tag><Key>team</Key><Value>" + strconv.Itoa(c.turn) + "</Value></Tag></TagSet></Tagging>"
	c.do(request{method: "PUT", path: path, query: "tagging", document: tags})
}

func putRefused(c *client, path string, body *payload) {
	c.do(request{method: "PUT", path: path, header: header{"if-none-match": "*"}, body: body, status: http.StatusPreconditionFailed})
}

// newUser returns a user with five policies of four statements, and a session with the same policies. Only the last
// statement allows anything in the bucket that the rows read.
func (c *client) newUser() (user, session identity) {
	const statement = `{"Effect":"Allow","Action":["s3:GetObject","s3:PutObject","s3:DeleteObject"],"Resource":"arn:aws:s3:::%s/*"}`
	name, policies := c.store.newName(), map[string]json.RawMessage{}
	for i, last := range []string{"first", "second", "third", "fourth", "bench"} {
		var statements []string
		for _, bucket := range []string{last + "-a", last + "-b", last + "-c", last} {
			statements = append(statements, fmt.Sprintf(statement, bucket))
		}
		policies[fmt.Sprint(name, "-", i)] = json.RawMessage(policy(statements...))
	}
	user, role := c.store.product.addUser(c, name, policies)
	c.await(100*time.Millisecond, func() {
		for range c.store.endpoints { // each node must know the user
			c.call(user, "sts", "AssumeRole", role)
		}
	})
	return user, identity{c.element("AccessKeyId"), c.element("SecretAccessKey"), c.element("SessionToken")}
}

func userGets(c *client) job {
	user, _ := c.newUser()
	return gets(smallBytes, request{}, request{as: user})(c)
}

func sessionGets(c *client) job {
	_, session := c.newUser()
	return gets(smallBytes, request{}, request{as: session})(c)
}

func anonymousGets(c *client) job {
	bucket, n := c.newBucket(), readable(smallBytes)
	public := policy(`{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::` + bucket[1:] + `/*"}`)
	c.do(request{method: "PUT", path: bucket, query: "policy", document: public, status: http.StatusNoContent})
	c.parallel(n, c.writes(bucket+"/", smallBytes, request{}))
	return job{op: reads(bucket+"/", smallBytes, n, request{anonymous: true})}
}

func smallMultipartUploads(c *client) job {
	prefix, bodies := c.store.newFolder(), c.store.content.objects(smallBytes)
	return job{op: func(c *client, i int) {
		u := c.beginUpload(prefix + strconv.Itoa(i))
		c.putPart(u, 0, bodies.at(i))
		c.complete(u, bodies.at(i))
	}}
}

const versionedKeys = 256

func versionedPuts(c *client) job {
	prefix, bodies := c.newVersionedBucket()+"/", c.store.content.objects(smallBytes)
	return job{op: func(c *client, i int) {
		h := c.put(request{path: prefix + strconv.Itoa(i%versionedKeys), body: bodies.at(i)})
		c.require(h.Get("X-Amz-Version-Id") != "", "the version is missing")
	}}
}

func versionedDeletes(c *client) job {
	prefix := c.newVersionedBucket() + "/"
	c.parallel(versionedKeys, c.writes(prefix, smallBytes, request{}))
	return job{op: func(c *client, i int) {
		h := c.do(request{method: "DELETE", path: prefix + strconv.Itoa(i%versionedKeys), status: http.StatusNoContent}).header
		c.require(h.Get("X-Amz-Delete-Marker") == "true", "the delete marker is missing")
	}}
}

const treeKeys, treeFolders = 1000, 50

func treeFolder(i int) string { return fmt.Sprintf("folder-%02d/", i%treeFolders) }
func treeKey(i int) string    { return fmt.Sprintf("%sfile-%04d.json", treeFolder(i), i) }

// tree returns the path of a bucket with treeKeys objects in treeFolders folders.
func (c *client) tree() string {
	return c.fixture("tree", func() string {
		bucket, bodies := c.newBucket(), c.store.content.objects(smallBytes)
		c.parallel(treeKeys, func(c *client, i int) { c.put(request{path: bucket + "/" + treeKey(i), body: bodies.at(i)}) })
		return bucket
	})
}

// list checks that a listing has n entries that begin with tag.
func (c *client) list(bucket, query, tag string, n int) {
	text := c.do(request{method: "GET", path: bucket, query: query + "&encoding-type=url"}).text
	c.require(strings.Count(text, tag) == n, "the number of entries is wrong")
}

// listings lists the tree. In the query, FOLDER stands for each folder in turn.
func listings(query, tag string, n int) workload {
	return func(c *client) job {
		bucket := c.tree()
		return job{op: func(c *client, i int) {
			c.list(bucket, "list-type=2"+strings.Replace(query, "FOLDER", treeFolder(i), 1), tag, n)
		}}
	}
}

func versionListings(c *client) job {
	const keys, versions = 100, 1000
	bucket, bodies := c.newVersionedBucket(), c.store.content.objects(512)
	c.parallel(versions, func(c *client, i int) { c.put(request{path: bucket + "/" + treeKey(i%keys), body: bodies.at(i)}) })
	return job{op: func(c *client, _ int) { c.list(bucket, "versions", "<Version>", versions) }}
}

func bulkDeletes(*client) job {
	var bucket, keys string
	for i := range treeKeys {
		keys += "<Object><Key>" + treeKey(i) + "</Key></Object>"
	}
	return job{
		batch: 1,
		before: func(c *client) {
			bucket = c.tree()
			delete(c.store.fixtures, "tree")
		},
		op: func(c *client, _ int) {
			text := c.do(request{method: "POST", path: bucket, query: "delete", document: "<Delete>" + keys + "</Delete>"}).text
			c.require(strings.Count(text, "<Deleted>") == treeKeys, "the number of deleted keys is wrong")
		},
		finish: func(c *client, _ int) { c.list(bucket, "list-type=2", "<Contents>", 0) },
	}
}

func bucketLives(*client) job {
	return job{op: func(c *client, _ int) {
		c.do(request{method: "DELETE", path: c.newBucket(), status: http.StatusNoContent})
	}}
}
