package client

import (
	"cmp"
	"encoding/xml"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// ListResult is the XML document with which a server responds to a ListQuery.
type ListResult struct {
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

// Page checks the response to q, and returns its entries by key, newest first.
func (doc *ListResult) Page(q ListQuery) (Page, error) {
	if name := doc.XMLName.Local; !strings.HasPrefix(name, "List") {
		return Page{}, fmt.Errorf("the listing begins with <%s>", name)
	}
	if q.Versions && doc.XMLName.Local == "ListBucketResult" {
		return Page{}, ErrNoVersions
	}
	entries, err := doc.versions()
	if err != nil {
		return Page{}, err
	}
	if q.MaxKeys > 0 && len(entries) > pageEntriesMax {
		return Page{}, fmt.Errorf("the listing has %d entries on one page", len(entries))
	}
	var next Position
	if n := len(entries); n > 0 {
		next.Key, next.previous = entries[n-1].Key, entries[n-1].id()
		if entries[0].Key != "" && entries[0].id() == q.After.previous {
			entries = entries[1:]
		}
	}
	endsWithFolder := false
	for _, prefix := range doc.Prefixes {
		if prefix, err = doc.decode(prefix); err != nil {
			return Page{}, err
		}
		if prefix >= next.Key {
			next.Key, endsWithFolder = prefix, true
		}
		entries = append(entries, Entry{Key: prefix, Folder: true})
	}
	slices.SortStableFunc(entries, byKey)
	if !doc.IsTruncated {
		return Page{Entries: entries}, nil
	}
	if q.Versions {
		next.Version = doc.NextVersionIdMarker
	} else if !q.NoTokens {
		next.Token = doc.NextContinuationToken
	}
	if q.Versions && doc.NextKeyMarker != next.Key { // Ceph encodes the keys, and not the marker
		if next.Key, err = doc.decode(doc.NextKeyMarker); err != nil {
			return Page{}, err
		}
	} else if !q.Versions && endsWithFolder {
		next.Key += string(utf8.MaxRune)
	}
	if next == q.After || next.Token == "" && next.Key == "" || next.Token != "" && next.Token == q.After.Token {
		return Page{}, errNoProgress
	}
	return Page{entries, &next}, nil
}

func (doc *ListResult) decode(key string) (string, error) {
	if doc.EncodingType != "url" {
		return key, nil
	}
	return url.QueryUnescape(key)
}

// versions returns all entries except folders, sorted.
func (doc *ListResult) versions() (entries []Entry, err error) {
	for _, el := range doc.Elements {
		kind := el.XMLName.Local
		if kind != "Version" && kind != "DeleteMarker" && kind != "Contents" {
			continue
		}
		e := Entry{Version: el.VersionId, ETag: el.ETag, Class: el.StorageClass, Size: el.Size, Tags: el.UserTags}
		e.Latest, e.Marker = el.IsLatest || kind == "Contents", kind == "DeleteMarker"
		if e.Modified, err = time.Parse(time.RFC3339, el.LastModified); err != nil {
			return nil, err
		}
		if e.Key, err = doc.decode(el.Key); err != nil {
			return nil, err
		}
		if el.UserMetadata != nil {
			e.Metadata = http.Header{}
			for _, item := range el.UserMetadata.Items {
				e.Metadata.Add(item.XMLName.Local, item.Value)
			}
		}
		entries = append(entries, e)
	}
	sortVersions(entries)
	return entries, nil
}

func byKey(a, b Entry) int { return strings.Compare(a.Key, b.Key) }

// sortVersions allows for stores that list all delete markers apart from the versions. Then only their dates show
// their order. Otherwise, the order of the listing counts, because dates may be equal.
func sortVersions(entries []Entry) {
	date := func(e Entry) int64 { return max(e.Modified.UnixMilli(), 1) }
	changes, rises := 0, false
	for i := 1; i < len(entries); i++ {
		if a, b := entries[i-1], entries[i]; a.Marker != b.Marker {
			changes, rises = changes+1, a.Key == b.Key && date(b) > date(a)
		}
	}
	apart := changes == 1 && (rises || !slices.IsSortedFunc(entries, byKey))
	slices.SortStableFunc(entries, func(a, b Entry) int {
		switch {
		case a.Key != b.Key:
			return byKey(a, b)
		case a.Latest && !b.Latest:
			return -1
		case b.Latest && !a.Latest:
			return 1
		case apart:
			return cmp.Compare(date(b), date(a))
		}
		return 0
	})
}
