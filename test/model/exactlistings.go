package model

import (
	"cmp"
	"encoding/xml"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// listItem is a child of the root of any listing: an entry, or a value such as a marker.
type listItem struct {
	XMLName xml.Name // the decoder cannot set that of entry
	entry
	Prefix     string
	UploadID   string `xml:"UploadId"`
	PartNumber int
	Text       string `xml:",chardata"`
}

// listPages follows a listing through pages of a random size, and returns its entries and common prefixes. limit is the
// parameter for that size. markers has the parameters of the next page by the names of their elements.
func (x *exactClient) listPages(key string, q url.Values, limit string, markers map[string]string) (items []listItem, folders []string) {
	size := draw(x.call, 1, 2, 3, 7, 1000)
	q.Set(limit, strconv.Itoa(size))
	for range pagesMax {
		page, _ := expectDocument[struct {
			IsTruncated bool
			Items       []listItem `xml:",any"`
		}](x, request{method: http.MethodGet, key: key, query: q})
		before, values := len(items)+len(folders), map[string]string{}
		for _, item := range page.Items {
			switch name := item.XMLName.Local; name {
			case "Contents", "Version", "DeleteMarker", "Upload", "Part":
				items = append(items, item)
			case "CommonPrefixes":
				folders = append(folders, item.Prefix)
			default:
				values[name] = item.Text
			}
		}
		x.require(len(items)+len(folders)-before <= size, "a page of the listing %v is too long", q)
		if !page.IsTruncated {
			return items, folders
		}
		if len(items) > 0 { // ListObjects returns a marker only with a delimiter
			values["NextMarker"] = cmp.Or(values["NextMarker"], items[len(items)-1].Key)
		}
		for name, parameter := range markers {
			if q.Del(parameter); values[name] != "" {
				q.Set(parameter, values[name])
			}
		}
	}
	x.require(false, "the listing %v does not end", q)
	return nil, nil
}

// selectKeys divides the keys with a prefix into those that a listing shows, and the common prefixes of the others.
func (b *exactBucket) selectKeys(prefix, delimiter string, listed func(key string) bool) (keys, folders []string) {
	for _, key := range filter(sortedKeys(b.keys), listed) {
		rest, selected := strings.CutPrefix(key, prefix)
		if folder, _, nested := strings.Cut(rest, delimiter); selected && nested && delimiter != "" {
			folders = append(folders, prefix+folder+delimiter)
		} else if selected {
			keys = append(keys, key)
		}
	}
	return keys, slices.Compact(folders)
}

func (x *exactClient) list(after string) {
	prefix, delimiter := draw(x.call, "", "", "", "a", "a/", "a/b/3"), draw(x.call, "", "/", "/", ".l")
	x.listVersions(prefix, delimiter)
	x.listUploads(prefix)
	if delimiter != "" || draw(x.call, true, false) {
		after = ""
	}
	q, markers := query("prefix", prefix, "delimiter", delimiter, "marker", after), map[string]string{"NextMarker": "marker"}
	if draw(x.call, true, false) {
		q = query("prefix", prefix, "delimiter", delimiter, "start-after", after, "list-type", "2")
		markers = map[string]string{"NextContinuationToken": "continuation-token"}
	}
	items, got := x.listPages("", q, "max-keys", markers)
	keys, want := x.selectKeys(prefix, delimiter, func(key string) bool { return key > after && x.current(key) != nil })
	for _, e := range items {
		got = append(got, fmt.Sprintln(e.Key, e.Size, e.ETag, e.StorageClass))
	}
	for _, key := range keys {
		v := x.current(key)
		want = append(want, fmt.Sprintln(key, len(v.data), v.etag, v.class))
	}
	x.require(slices.Equal(got, want), "the listing %v has %q, want %q", q, got, want)
}

func (x *exactClient) listVersions(prefix, delimiter string) {
	q := query("versions", "", "prefix", prefix, "delimiter", delimiter)
	items, got := x.listPages("", q, "max-keys", map[string]string{"NextKeyMarker": "key-marker", "NextVersionIdMarker": "version-id-marker"})
	keys, want := x.selectKeys(prefix, delimiter, func(key string) bool { return len(x.keys[key]) > 0 })
	for _, e := range items {
		got = append(got, fmt.Sprintln(e.Key, e.VersionID, e.IsLatest, e.XMLName.Local == "DeleteMarker", e.Size, e.ETag, e.StorageClass))
	}
	var versions []*exactVersion
	for _, key := range keys {
		for i, v := range x.keys[key] {
			versions, want = append(versions, v), append(want, fmt.Sprintln(key, v.id, i == 0, v.marker, len(v.data), v.etag, v.class))
		}
	}
	if x.require(slices.Equal(got, want), "the listing %v has %q, want %q", q, got, want); x.err != nil {
		return
	}
	for i, v := range versions {
		date := items[i].LastModified
		v.modified = cmp.Or(v.modified, date)
		x.require(date.Equal(v.modified) && date.After(v.written.Add(-time.Second)), "%+v was written at %v, and first had the date %v", items[i].entry, v.written, v.modified)
	}
}

// listedUploads returns the IDs of the uploads with a prefix.
func (x *exactClient) listedUploads(prefix string) (ids []string) {
	markers := map[string]string{"NextKeyMarker": "key-marker", "NextUploadIdMarker": "upload-id-marker"}
	items, _ := x.listPages("", query("uploads", "", "prefix", prefix), "max-uploads", markers)
	for _, item := range items {
		ids = append(ids, item.UploadID)
	}
	return ids
}

func (x *exactClient) listUploads(prefix string) {
	var want []string
	for _, u := range filter(x.uploads, func(u *exactUpload) bool { return strings.HasPrefix(u.key, prefix) }) {
		want = append(want, u.id)
	}
	got := x.listedUploads(prefix)
	slices.Sort(got)
	slices.Sort(want)
	x.require(slices.Equal(got, want), "the uploads with the prefix %q are %q, want %q", prefix, got, want)
}

func (x *exactClient) auditParts(u *exactUpload) {
	var got, want []string
	items, _ := x.listPages(u.key, query("uploadId", u.id), "max-parts", map[string]string{"NextPartNumberMarker": "part-number-marker"})
	for _, p := range items {
		got = append(got, fmt.Sprintln(p.PartNumber, p.Size, p.ETag))
	}
	for _, n := range u.numbers() {
		want = append(want, fmt.Sprintln(n, len(u.parts[n]), etagOf(u.parts[n])))
	}
	x.require(slices.Equal(got, want), "an upload of %q has the parts %q, want %q", u.key, got, want)
}
