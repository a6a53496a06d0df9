package s3dest

import (
	"encoding/xml"
	"testing"
)

func TestVersioningDoesNotCoverExcludedPrefixes(t *testing.T) {
	const doc = "<VersioningConfiguration><Status>Enabled</Status><ExcludedPrefixes><Prefix>tmp/</Prefix></ExcludedPrefixes>" +
		"<ExcludedPrefixes><Prefix>*/cache</Prefix></ExcludedPrefixes></VersioningConfiguration>"
	var v Versioning
	if err := xml.Unmarshal([]byte(doc), &v); err != nil {
		t.Fatal(err)
	}
	for key, want := range map[string]bool{"tmp/a": false, "a/b/cache/c": false, "a/tmp/b": true} {
		if got := v.Covers(key); got != want {
			t.Errorf("versioning covers %q: %v, want %v", key, got, want)
		}
	}
}
