package importer

import (
	"context"
	"errors"
	"net/url"
	"strings"
	"unicode/utf8"

	"cairn/proto/metapb"
	"cairn/s3api/client"
	"cairn/server/migration/settings"
	"cairn/server/replication/site"
	"cairn/storage"
)

const (
	pageMax = 1000 // entries; S3's limit, and that of one command
)

// entry is a version or delete marker in a listing of the old store.
type entry struct {
	key        string
	id         string // "" is the null version
	marker     bool
	latest     bool
	modifiedMS int64
	size       int64
	etag       string
	class      string
	reported   *metapb.Attributes // its tags, locks and encryption; nil: the listing does not have them
}

type position = client.Position

// query selects a page of a listing.
type query struct {
	bucket, prefix, delimiter string
	after                     position
	max                       int
	metadata                  bool // include entry.reported, if the store can
	objects                   bool // list the current objects instead of the versions
	recheck                   bool // ask for versions even if the bucket had none
}

// page is the result of a query.
type page struct {
	entries  []entry // by key, newest first
	prefixes []string
	next     *position // nil: this is the last page
	listedMS int64     // range time before it was requested
}

// last returns the last key or common prefix of the page.
func (p *page) last() (last string) {
	if n := len(p.entries); n > 0 {
		last = p.entries[n-1].key
	}
	if n := len(p.prefixes); n > 0 {
		last = max(last, p.prefixes[n-1])
	}
	return last
}

// list returns a page of versions. A bucket without versions lists its objects instead.
func (src *source) list(ctx context.Context, q query) (*page, error) {
	unversioned := &src.traitsOf(q.bucket).unversioned
	plain := q.objects || (unversioned.Load() && !q.recheck)
	q.metadata = q.metadata && src.product == settings.MinIO
	p, doc := &page{listedMS: src.nowMS()}, &client.ListResult{}
	list := client.ListQuery{
		Versions: !plain, Prefix: q.prefix, Delimiter: q.delimiter, After: q.after, MaxKeys: q.max, Metadata: q.metadata, NoTokens: !q.objects,
		OmitEmptyPrefix: true,
	}
	err := src.getXML(ctx, &site.Request{Bucket: q.bucket, Query: list.Encode()}, doc)
	switch malformed := (*malformedError)(nil); {
	case q.metadata && errors.As(err, &malformed): // not every name of metadata is valid in XML
		q.metadata = false
		return src.list(ctx, q)
	case !plain && (isUnsupported(err) || err == nil && doc.XMLName.Local == "ListBucketResult"):
		if err := src.checkUnversioned(ctx, q.bucket, doc, err); err != nil {
			return nil, err
		}
		unversioned.Store(true)
		q.recheck = false
		return src.list(ctx, q)
	case err != nil:
		return nil, err
	case !plain:
		unversioned.Store(false)
	}
	if err := p.fill(doc, list); err != nil {
		return nil, sourceError{&malformedError{err}}
	}
	// Without a cached listing, MinIO stops after max-keys objects, including some before the marker, and reports the end.
	if p.next == nil && !plain && src.product == settings.MinIO && q.after.Key != "" && !strings.HasSuffix(q.after.Key, minioNewListing) {
		key, _, _ := strings.CutLast(q.after.Key, minioTag)
		q.after.Key = key + minioNewListing
		return src.list(ctx, q)
	}
	return p, nil
}

// MinIO appends a tag to the key in a marker, which names a cached listing or asks for a new one.
const (
	minioTag        = "[minio_cache:v2,"
	minioNewListing = minioTag + "return:]"
)

// find returns the entry of the current version in a response.
func (src *source) find(ctx context.Context, a *objectResponse) (entry, error) {
	reported := a.entry()
	p, err := src.list(ctx, query{bucket: a.bucket, prefix: a.key, max: firstPage})
	if err != nil {
		return reported, err
	}
	for _, e := range p.entries {
		if e.key == reported.key && e.id == reported.id && !e.marker && e.size == reported.size && max(e.modifiedMS-reported.modifiedMS, reported.modifiedMS-e.modifiedMS) < 1000 {
			return e, nil
		}
	}
	return reported, nil
}

// fill converts the response to q.
func (p *page) fill(doc *client.ListResult, q client.ListQuery) error {
	listed, err := doc.Page(q)
	for _, l := range listed.Entries {
		if l.Folder {
			p.prefixes = append(p.prefixes, l.Key)
			continue
		}
		e := entry{key: l.Key, id: normalizeVersionID(l.Version), marker: l.Marker, latest: l.Latest, modifiedMS: max(l.Modified.UnixMilli(), 1)}
		if !e.marker {
			e.size, e.etag, e.class, e.reported = l.Size, strings.Trim(l.ETag, `"`), l.Class, listedAttributes(&l)
		}
		p.entries = append(p.entries, e)
	}
	p.next = listed.Next
	return err
}

// listedAttributes returns what a listing with metadata says about a version, or nil.
func listedAttributes(e *client.Entry) *metapb.Attributes {
	tags, err := url.ParseQuery(e.Tags)
	if e.Metadata == nil || err != nil {
		return nil
	}
	a := attributesOf(e.Metadata)
	for name, values := range tags {
		a.Tags = append(a.Tags, &metapb.KV{Name: name, Value: values[0]})
	}
	sortKVs(a.Tags)
	return a
}

// whyUnsupported returns why cairn cannot store a version, or "".
func (e *entry) whyUnsupported() string {
	switch {
	case e.key == "" || len(e.key) > storage.KeyBytesMax || !utf8.ValidString(e.key):
		return "S3 keys have 1 to 1024 bytes of UTF-8: copy the object to another key in the old store"
	case e.id != "" && !storage.ValidForeignID(e.id):
		return "its version ID has unusual characters, or more than 256"
	case e.size < 0 || e.size > storage.ObjectBytesMax:
		return "it is larger than S3 allows"
	case !storage.ValidForeignETag(e.etag):
		return "its ETag has unusual characters, or more than 128"
	}
	return ""
}

// same reports whether an imported row has the state that the listing shows. The date counts only for a current null
// version, which may have been written again: the Versity gateway changes it when a version becomes noncurrent.
func (e *entry) same(row *metapb.ObjectRow) bool {
	return e.marker == row.DeleteMarker && e.etag == row.Etag && e.size == int64(row.Size) && (e.modifiedMS == row.ModifiedMs || e.id != "" || !e.latest)
}

// entryOf returns the entry from which a row was imported.
func entryOf(key string, row *metapb.ObjectRow) entry {
	return entry{key: key, id: row.Origin.VersionId, marker: row.DeleteMarker, latest: row.NoncurrentMs == 0, modifiedMS: row.ModifiedMs, size: int64(row.Size), etag: row.Etag}
}

func (e *entry) problem(kind, bucket, why string) Problem {
	return Problem{Kind: kind, Bucket: bucket, Key: e.key, VersionID: e.id, Why: why}
}
