package importer

import (
	"encoding/xml"
	"slices"
	"strings"
	"testing"

	"cairn/s3api/client"
)

func parsePage(text string, plain bool) (*page, error) {
	p, doc := &page{}, &client.ListResult{}
	if err := xml.Unmarshal([]byte(text), doc); err != nil {
		return nil, err
	}
	return p, p.fill(doc, client.ListQuery{Versions: !plain, MaxKeys: pageMax})
}

const (
	someDate    = "<LastModified>2020-01-02T03:04:05.678Z</LastModified>"
	objectsPage = "<ListBucketResult><IsTruncated>true</IsTruncated><Contents><Key>k</Key>" + someDate +
		"<Size>1</Size></Contents><CommonPrefixes><Prefix>p/</Prefix></CommonPrefixes></ListBucketResult>"
)

func versionsPage(key, next string) string {
	return "<ListVersionsResult><EncodingType>url</EncodingType><IsTruncated>true</IsTruncated><NextKeyMarker>" + next +
		"</NextKeyMarker><Version><Key>" + key + "</Key><VersionId>1</VersionId>" + someDate +
		"<UserTags>a=b</UserTags><UserMetadata><X-Amz-Meta-A>b</X-Amz-Meta-A></UserMetadata></Version>" +
		"<DeleteMarker><Key>A</Key><VersionId>null</VersionId>" + someDate + "</DeleteMarker></ListVersionsResult>"
}

// The comparison reports a write in both stores only for a key's latest version.
func TestListedObjectsAreLatest(t *testing.T) {
	if p, err := parsePage(objectsPage, true); err != nil || !p.entries[0].latest {
		t.Errorf("got %+v (%v), want the first entry to be the latest version", p, err)
	}
}

// Some stores encode the keys of a listing, and not its marker.
func TestNextKeyMarkerMayBeUnencoded(t *testing.T) {
	for key, encoded := range map[string]string{"a%7a": "a%257a", "a+b": "a%2Bb", "a%": "a%25"} {
		for _, marker := range []string{key, encoded} {
			if p, err := parsePage(versionsPage(encoded, marker), false); err != nil || p.next.Key != key {
				t.Errorf("marker %q: next %+v, %v", marker, p.next, err)
			}
		}
	}
}

// FuzzListing checks that every response is either rejected or gives a page that a merge can rely on.
func FuzzListing(f *testing.F) {
	f.Add(objectsPage, true)
	f.Add(versionsPage("a%2Bb", "a+b"), false)
	f.Add(versionsPage("%ff", "%"), false)
	f.Add("<html/>", false)
	f.Fuzz(func(t *testing.T, text string, plain bool) {
		p, err := parsePage(text, plain)
		if err != nil {
			return
		}
		(&Service{}).newMerge(nil, nil, p, 0)
		if len(p.entries) > pageMax || !slices.IsSorted(p.prefixes) || !slices.IsSortedFunc(p.entries, func(a, b entry) int { return strings.Compare(a.key, b.key) }) {
			t.Fatalf("not in order: %+v", p)
		}
		seen := map[[2]string]bool{}
		for _, e := range p.entries {
			id := [2]string{e.key, e.id}
			if seen[id] || e.key > p.last() || e.modifiedMS < 1 || e.id == "null" || e.marker && e.size != 0 || e.whyUnsupported() == "" && (e.key == "" || e.size < 0) {
				t.Fatalf("entry %+v", e)
			}
			seen[id] = true
		}
	})
}
