package importer

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"cairn/proto/metapb"
	"cairn/s3api/sigv4"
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
	said       *metapb.Attributes // its tags, locks and encryption; nil: the listing does not have them
}

// position is a place in a listing. The zero value is its start.
type position struct {
	Key     string `json:"key,omitempty"` // as the old store has returned it, which may be more than a key
	Version string `json:"version,omitempty"`

	token string    // continues a listing of objects, instead of Key
	last  [2]string // key and ID of the entry before it, which some stores repeat
}

// query selects a page of a listing.
type query struct {
	bucket, prefix, delimiter string
	after                     position
	max                       int
	metadata                  bool // include entry.said, if the store can
	objects                   bool // list the current objects instead of the versions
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

// listDocument is the response to ListObjectVersions or ListObjectsV2.
type listDocument struct {
	XMLName                            xml.Name
	IsTruncated                        bool
	EncodingType                       string
	NextKeyMarker, NextVersionIdMarker string
	NextContinuationToken              string
	Prefixes                           []string      `xml:"CommonPrefixes>Prefix"`
	Elements                           []listElement `xml:",any"` // keeps the order of versions and delete markers
}

type listElement struct {
	XMLName                                          xml.Name
	Key, VersionId, LastModified, ETag, StorageClass string
	Size                                             int64
	IsLatest                                         bool
	UserTags                                         string
	UserMetadata                                     *struct {
		Items []struct {
			XMLName xml.Name
			Value   string `xml:",chardata"`
		} `xml:",any"`
	}
}

// list returns a page of versions. A store without versions lists its objects instead.
func (src *source) list(ctx context.Context, q query) (*page, error) {
	plain := q.objects || src.noVersions.Load()
	q.metadata = q.metadata && src.product == settings.MinIO
	p, doc := &page{listedMS: src.nowMS()}, &listDocument{}
	err := src.decode(ctx, &site.Request{Bucket: q.bucket, Query: q.encode(plain)}, doc)
	switch malformed := (*malformedError)(nil); {
	case q.metadata && errors.As(err, &malformed): // not every name of metadata is valid in XML
		q.metadata = false
		return src.list(ctx, q)
	case !plain && (unsupported(err) || err == nil && doc.XMLName.Local == "ListBucketResult"):
		// With a store that has versions, its objects would pass for null versions, and the others for deleted.
		if state, failed := src.versioning(ctx, q.bucket); failed != nil || state != metapb.Versioning_VERSIONING_NEVER || src.product == settings.MinIO {
			return nil, cmp.Or(failed, err, blame(&malformedError{errors.New("it lists no versions")}))
		}
		src.noVersions.Store(true)
		return src.list(ctx, q)
	case err != nil:
		return nil, err
	}
	if err := p.fill(doc, plain); err != nil {
		return nil, sourceError{&malformedError{err}}
	}
	if p.next != nil && q.objects {
		p.next.token = doc.NextContinuationToken
	}
	if n := len(p.entries); p.next != nil && n > 0 {
		p.next.last = [2]string{p.entries[n-1].key, p.entries[n-1].id}
	}
	if len(p.entries) > 0 && q.after.last[0] != "" && q.after.last == [2]string{p.entries[0].key, p.entries[0].id} {
		p.entries = p.entries[1:]
	}
	if p.next != nil && (*p.next == q.after || p.next.Key == "" && p.next.token == "") {
		return nil, sourceError{&malformedError{errors.New("the listing does not advance")}}
	}
	// Without a cached listing, MinIO stops after max-keys objects, including some before the marker, and reports the end.
	if p.next == nil && !plain && src.product == settings.MinIO && q.after.Key != "" && !strings.HasSuffix(q.after.Key, minioNewListing) {
		if i := strings.LastIndex(q.after.Key, minioTag); i >= 0 {
			q.after.Key = q.after.Key[:i]
		}
		q.after.Key += minioNewListing
		return src.list(ctx, q)
	}
	return p, nil
}

// MinIO appends a tag to the key in a marker, which names a cached listing or asks for a new one.
const (
	minioTag        = "[minio_cache:v2,"
	minioNewListing = minioTag + "return:]"
)

// find returns the entry of the current version in an answer.
func (src *source) find(ctx context.Context, a *answer) (entry, error) {
	said := a.entry()
	p, err := src.list(ctx, query{bucket: a.bucket, prefix: a.key, max: firstPage})
	if err != nil {
		return said, err
	}
	for _, e := range p.entries {
		if e.key == said.key && e.id == said.id && !e.marker && e.size == said.size && max(e.modifiedMS-said.modifiedMS, said.modifiedMS-e.modifiedMS) < 1000 {
			return e, nil
		}
	}
	return said, nil
}

func (q *query) encode(plain bool) string {
	params, keyAfter := []string{"encoding-type=url", "max-keys=" + strconv.Itoa(q.max), "versions="}, "key-marker"
	add := func(name, value string) {
		if value != "" {
			params = append(params, name+"="+sigv4.EscapeQuery(value))
		}
	}
	if plain {
		params[2], keyAfter = "list-type=2", "start-after"
	} else {
		add("version-id-marker", q.after.Version)
	}
	if add("continuation-token", q.after.token); q.after.token == "" {
		add(keyAfter, q.after.Key)
	}
	add("prefix", q.prefix)
	add("delimiter", q.delimiter)
	if q.metadata {
		add("metadata", "true")
	}
	return strings.Join(params, "&")
}

// fill converts a response.
func (p *page) fill(doc *listDocument, plain bool) (err error) {
	if name := doc.XMLName.Local; !strings.HasPrefix(name, "List") {
		return fmt.Errorf("it begins with <%s>", name)
	}
	decode := func(s string) string {
		if doc.EncodingType != "url" {
			return s
		}
		decoded, failed := url.QueryUnescape(s)
		err = cmp.Or(err, failed)
		return decoded
	}
	for i := range doc.Elements {
		el := &doc.Elements[i]
		kind := el.XMLName.Local
		if kind != "Version" && kind != "DeleteMarker" && kind != "Contents" {
			continue
		}
		date, failed := time.Parse(time.RFC3339, el.LastModified)
		if failed != nil {
			return failed
		}
		e := entry{key: decode(el.Key), id: plainID(el.VersionId), marker: kind == "DeleteMarker", modifiedMS: max(date.UnixMilli(), 1)}
		e.latest = el.IsLatest || kind == "Contents"
		if !e.marker {
			e.size, e.etag, e.class, e.said = el.Size, strings.Trim(el.ETag, `"`), el.StorageClass, el.attributes()
		}
		p.entries = append(p.entries, e)
	}
	if len(p.entries) > pageMax {
		return fmt.Errorf("it has %d entries", len(p.entries))
	}
	for _, prefix := range doc.Prefixes {
		p.prefixes = append(p.prefixes, decode(prefix))
	}
	slices.Sort(p.prefixes)
	p.order()
	switch {
	case !doc.IsTruncated:
	case plain && len(p.prefixes) > 0 && p.last() == p.prefixes[len(p.prefixes)-1]:
		p.next = &position{Key: p.last() + string(utf8.MaxRune)}
	case plain:
		p.next = &position{Key: p.last()}
	case doc.NextKeyMarker == p.last(): // Ceph encodes the keys, and not the marker
		p.next = &position{Key: p.last(), Version: doc.NextVersionIdMarker}
	default:
		p.next = &position{Key: decode(doc.NextKeyMarker), Version: doc.NextVersionIdMarker}
	}
	return err
}

// order sorts the entries. Some stores list all delete markers apart from the versions. Then only their dates show
// their order. Otherwise, the order of the listing counts, because dates may be equal.
func (p *page) order() {
	byKey := func(a, b entry) int { return strings.Compare(a.key, b.key) }
	changes, rises := 0, false
	for i := 1; i < len(p.entries); i++ {
		if a, b := &p.entries[i-1], &p.entries[i]; a.marker != b.marker {
			changes, rises = changes+1, a.key == b.key && b.modifiedMS > a.modifiedMS
		}
	}
	apart := changes == 1 && (rises || !slices.IsSortedFunc(p.entries, byKey))
	slices.SortStableFunc(p.entries, func(a, b entry) int {
		switch {
		case a.key != b.key:
			return byKey(a, b)
		case a.latest && !b.latest:
			return -1
		case b.latest && !a.latest:
			return 1
		case apart:
			return cmp.Compare(b.modifiedMS, a.modifiedMS)
		}
		return 0
	})
}

// attributes returns what a listing with metadata says about a version, or nil.
func (el *listElement) attributes() *metapb.Attributes {
	tags, err := url.ParseQuery(el.UserTags)
	if el.UserMetadata == nil || err != nil {
		return nil
	}
	h := http.Header{}
	for _, item := range el.UserMetadata.Items {
		h.Add(item.XMLName.Local, item.Value)
	}
	a := attributesOf(h)
	for name, values := range tags {
		a.Tags = append(a.Tags, &metapb.KV{Name: name, Value: values[0]})
	}
	sorted(a.Tags)
	return a
}

// unfit returns why cairn cannot store a version, or "".
func (e *entry) unfit() string {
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
