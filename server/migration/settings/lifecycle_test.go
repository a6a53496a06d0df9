package settings_test

import (
	"cmp"
	"strings"
	"testing"

	"cairn/server/replication/site"
)

const (
	afterAWeek = "<Expiration><Days>7</Days></Expiration>"
	markers    = "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>"
	aborts     = "<AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>"
	tagged     = "<Tag><Key>a</Key><Value>b</Value></Tag>"
)

func element(name, content string) string { return "<" + name + ">" + content + "</" + name + ">" }

func lifecycleOf(rules ...string) (doc string) {
	for _, rule := range rules {
		doc += element("Rule", "<Status>Enabled</Status>"+rule)
	}
	return element("LifecycleConfiguration", doc)
}

// expiry returns the date in the x-amz-expiration of an object, or "".
func (b *bench) expiry(l *site.Link, bucket, key string) string {
	header, _, err := l.Do(b.Context(), &site.Request{Method: "HEAD", Bucket: bucket, Key: key}, 0)
	b.must(err)
	date, _, _ := strings.Cut(header.Get("X-Amz-Expiration"), ", rule-id")
	return date
}

func TestCompatModeTranslatesOrRefusesMinIOsLifecycleRules(t *testing.T) {
	b := newBench(t)
	own, plain := b.compatible(), b.link(b.endpoint, ownRoot)
	b.succeeds(own, "PUT files", "")
	b.succeeds(own, "PUT files?lifecycle=", lifecycleOf(afterAWeek))
	b.succeeds(own, "PUT files/a", "x")
	if b.expiry(own, "files", "a") == "" {
		t.Error("want a rule without Filter to expire all objects")
	}
	noncurrent := func(content string) string { return element("NoncurrentVersionExpiration", content) }
	for _, c := range []struct {
		doc    string
		status int
		want   string // in the stored rules, or in the error
	}{
		{lifecycleOf("<Prefix> </Prefix><Filter/>" + afterAWeek), 200, "<Filter><Prefix> </Prefix></Filter>"},
		{lifecycleOf("<Prefix>x</Prefix>" + element("Filter", tagged) + afterAWeek), 200, "<And><Prefix>x</Prefix>" + tagged},
		{lifecycleOf("<Prefix>y</Prefix>"+afterAWeek, "<Filter/>"+markers), 200, "<Filter><Prefix>y</Prefix></Filter>"},
		{lifecycleOf("<Filter><And/><Prefix>z</Prefix><Tag><Key/><Value/></Tag></Filter>" + afterAWeek), 200, "<Filter><Prefix>z</Prefix></Filter>"},
		{lifecycleOf(element("Filter", tagged) + afterAWeek + aborts), 200, afterAWeek + "</Rule>"},
		{lifecycleOf(noncurrent(element("MaxNoncurrentVersions", "3"))), 200, "<NoncurrentDays>1</NoncurrentDays><NewerNoncurrentVersions>3<"},
		{lifecycleOf("<Expiration><Days>7</Days><ExpiredObjectAllVersions>false</ExpiredObjectAllVersions></Expiration>"), 200, afterAWeek},
		{lifecycleOf("<Expiration><Days>7</Days><ExpiredObjectAllVersions>1</ExpiredObjectAllVersions></Expiration>"), 501, "ExpiredObjectAllVersions"},
		{lifecycleOf(afterAWeek + "<DelMarkerExpiration><Days>1</Days></DelMarkerExpiration>"), 501, "DelMarkerExpiration"},
		{lifecycleOf(element("Filter", element("ObjectSizeLessThan", "5")) + markers), 501, "without sizes"},
		{lifecycleOf("<Prefix>a</Prefix>" + element("Filter", element("And", "<Prefix>b</Prefix>"+tagged)) + afterAWeek), 501, "two prefixes"},
		{lifecycleOf("<Filter><ObjectSizeGreaterThan>0</ObjectSizeGreaterThan></Filter>"+afterAWeek, markers), 200, "<ObjectSizeGreaterThan>0<"},
		{lifecycleOf(element("Filter", element("ObjectSizeLessThan", "0")) + afterAWeek), 501, "ObjectSizeLessThan 0"},
		{lifecycleOf(element("Filter", element("And", "<Prefix>b</Prefix>"+tagged+element("ObjectSizeLessThan", "0"))) + afterAWeek), 501, "ObjectSizeLessThan 0"},
		{lifecycleOf("<Filter/>"+aborts, afterAWeek), 200, aborts},
		{lifecycleOf("<Filter><ObjectSizeLessThan/></Filter>" + afterAWeek), 501, "ObjectSizeLessThan 0"},
		{lifecycleOf("<Filter><ObjectSizeGreaterThan/></Filter>" + afterAWeek), 400, "MalformedXML"},
		{lifecycleOf(aborts), 400, "MalformedXML"},
		{lifecycleOf("<Filter><Tag><Key/><Key/></Tag></Filter>" + afterAWeek), 400, "MalformedXML"},
		// A mistake in a filter must not expire everything.
		{lifecycleOf("<Filter>logs/</Filter>" + afterAWeek), 400, "MalformedXML"},
		{lifecycleOf("<Filter>logs/<Prefix/></Filter>" + afterAWeek), 400, "MalformedXML"},
		{lifecycleOf("<Filter><Colour/></Filter>" + afterAWeek), 400, "MalformedXML"},
		{lifecycleOf("<filter><Prefix>logs/</Prefix></filter>" + afterAWeek), 400, "MalformedXML"},
		{lifecycleOf("<Filter><And><Prefix/></And></Filter>" + afterAWeek), 400, "MalformedXML"},
		{lifecycleOf(strings.Repeat("<a/>", 70_000)), 400, "MalformedXML"},
	} {
		before := b.succeeds(own, "GET files?lifecycle=", "")
		if _, status := sendWithMD5(plain, "PUT files?lifecycle=", c.doc); status == 200 {
			t.Errorf("%.300s: want an error without --compat minio", c.doc)
		}
		text, status := sendWithMD5(own, "PUT files?lifecycle=", c.doc)
		if after := b.succeeds(own, "GET files?lifecycle=", ""); status == 200 {
			text = after
		} else if after != before {
			t.Errorf("%.300s: the rules are %s after an error, want %s", c.doc, after, before)
		}
		if status != c.status || !strings.Contains(text, c.want) {
			t.Errorf("%.300s: got %d %s, want %d with %s", c.doc, status, text, c.status, c.want)
		}
	}
}

func TestImportAndAPIDropNoLifecycleCondition(t *testing.T) {
	b := newBench(t)
	own := b.compatible()
	b.succeeds(own, "PUT sent", "")
	b.succeeds(own, "PUT imported", "")
	for filter, want := range map[string]string{ // "": no rule is stored
		"<And><Prefix/><Tag/></And>":                           "",
		"<And><Prefix>logs/</Prefix><Tag/></And>":              "",
		"<And><Tag/><Tag/></And>":                              "",
		"<Tag><Foo/></Tag>":                                    "",
		"<Tag>a</Tag>":                                         "",
		element("ObjectSizeGreaterThan", " "):                  "",
		element("ObjectSizeLessThan", " "):                     "",
		"<Tag><Key> </Key></Tag>":                              "<Key> </Key><Value",
		"<Tag><Key>a</Key></Tag>":                              "<Key>a</Key><Value",
		"<And><Prefix>p</Prefix><Tag><Key>a</Key></Tag></And>": "<Key>a</Key><Value",
	} {
		doc := lifecycleOf(element("Filter", filter) + afterAWeek)
		sendWithMD5(own, "PUT sent?lifecycle=", doc)
		_, err := b.Lifecycle(t.Context(), b.old("MinIO", map[string]string{"/imported?lifecycle": doc}).Link, "imported")
		b.must(err)
		for _, bucket := range []string{"sent", "imported"} {
			if got, status := send(own, "GET "+bucket+"?lifecycle=", ""); (status == 404) != (want == "") || !strings.Contains(got, want) {
				t.Errorf("%s %s: got %s, want %s", bucket, filter, got, cmp.Or(want, "no rule"))
			}
			b.succeeds(own, "DELETE "+bucket+"?lifecycle=", "")
		}
	}
}

func TestImportReportsASizeLimitOfZero(t *testing.T) {
	b := newBench(t)
	b.succeeds(b.compatible(), "PUT files", "")
	doc := lifecycleOf(element("Filter", element("ObjectSizeLessThan", "0")) + afterAWeek)
	old := b.old("MinIO", map[string]string{"/files?lifecycle": doc})
	b.lists("lifecycle files: skipped: ObjectSizeLessThan 0")(b.Lifecycle(t.Context(), old.Link, "files"))
}
