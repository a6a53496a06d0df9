package client

import (
	"cmp"
	"errors"
	"iter"
	"net/http"
	"strconv"
	"time"

	"cairn/s3api/auth/sigv4"
)

const pageEntriesMax = 1000 // S3's limit

// ErrNoVersions means that a server has responded to ListObjectVersions with another kind of listing. Some stores ignore
// the parameter, and Google Cloud Storage has its own format. It does not mean that the bucket has no versions.
var ErrNoVersions = errors.New("the store does not list versions as S3 does")

var errNoProgress = errors.New("the listing does not advance")

// ListQuery selects a page of ListObjectsV2 or ListObjectVersions.
type ListQuery struct {
	Versions          bool
	Prefix, Delimiter string
	After             Position
	MaxKeys           int  // up to 1000; 0: the server's default, which may be higher
	Metadata          bool // include Entry.Metadata and Entry.Tags, which only MinIO can
	NoTokens          bool // continue by key, because a token does not survive the storing of its Position
	// OmitEmptyPrefix sends no prefix instead of an empty one. Conditions on s3:prefix distinguish the two, so a change
	// of this field changes what existing policies allow.
	OmitEmptyPrefix bool
}

// Position is a place in a listing. The zero value is its start. Imports store it as JSON.
type Position struct {
	Key     string `json:"key,omitempty"` // as the server has returned it, which may be more than a key
	Version string `json:"version,omitempty"`
	Token   string `json:"-"` // continues a listing of objects, instead of Key

	previous [2]string // identifies the entry before it, which some stores repeat
}

// Entry is an object, version, delete marker or folder (common prefix) of a listing.
type Entry struct {
	Key, Version           string
	ETag, Class            string
	Size                   int64
	Modified               time.Time
	Latest, Marker, Folder bool
	Metadata               http.Header // nil: the listing has neither metadata nor tags
	Tags                   string      // encoded as a query
}

func (e *Entry) id() [2]string { return [2]string{e.Key, cmp.Or(e.Version, "null")} }

// Page is the result of a ListQuery.
type Page struct {
	Entries []Entry
	Next    *Position // nil: this is the last page
}

// Encode returns the query of the request.
func (q ListQuery) Encode() string {
	query, keyAfter := "encoding-type=url", "start-after"
	add := func(name, value string) {
		if value != "" {
			query += "&" + name + "=" + sigv4.EscapeQuery(value)
		}
	}
	if q.MaxKeys > 0 {
		add("max-keys", strconv.Itoa(q.MaxKeys))
	}
	if q.Versions {
		query, keyAfter = query+"&versions=", "key-marker"
		add("version-id-marker", q.After.Version)
	} else {
		add("list-type", "2")
	}
	if add("continuation-token", q.After.Token); q.After.Token == "" {
		add(keyAfter, q.After.Key)
	}
	if q.Prefix != "" || !q.OmitEmptyPrefix {
		query += "&prefix=" + sigv4.EscapeQuery(q.Prefix)
	}
	add("delimiter", q.Delimiter)
	if q.Metadata {
		add("metadata", "true")
	}
	return query
}

// List yields the entries of all pages from q on, until an error. get requests one page and decodes its XML into out.
func List(q ListQuery, get func(query string, out *ListResult) error) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		for q := q; ; {
			var doc ListResult
			var page Page
			err := get(q.Encode(), &doc)
			if err == nil {
				page, err = doc.Page(q)
			}
			if err != nil {
				yield(Entry{}, err)
				return
			}
			for _, e := range page.Entries {
				if !yield(e, nil) {
					return
				}
			}
			if page.Next == nil {
				return
			}
			q.After = *page.Next
		}
	}
}
