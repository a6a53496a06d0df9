//go:build stores

package settings_test

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/server/migration/settings"
	"cairn/server/replication/site"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/wait"
)

// comparison is a real MinIO and a cairn, each with a webhook.
type comparison struct {
	*bench
	rnd              *rand.Rand
	minio, cairn     *site.Link
	oldHook, ownHook *webhook
}

func newComparison(t *testing.T) *comparison {
	b := newBench(t)
	c := &comparison{bench: b, rnd: rand.New(rand.NewPCG(seed.Of(t), 0)), cairn: b.compatible(), oldHook: b.webhook(), ownHook: b.deliverToWebhook()}
	// With synchronous events, the webhook has a message before the request returns.
	endpoint, _ := startMinIO(b, "MINIO_API_SYNC_EVENTS=on", "MINIO_NOTIFY_WEBHOOK_ENABLE_hook=on", "MINIO_NOTIFY_WEBHOOK_ENDPOINT_hook="+c.oldHook.url)
	c.minio = b.link(endpoint, oldRoot)
	b.succeeds(c.minio, "PUT ready", "")
	wait.Until(t, time.Minute, "MinIO has loaded its event target", func() bool {
		_, status := send(c.minio, "PUT ready?notification=", notifications(minioRule("hook", "", "", created)))
		return status == 200
	})
	return c
}

func (c *comparison) oneOf(choices ...string) string { return choices[c.rnd.IntN(len(choices))] }

// text joins up to most random parts.
func (c *comparison) text(most int, parts ...string) (text string) {
	for range c.rnd.IntN(most + 1) {
		text += c.oneOf(parts...)
	}
	return text
}

// notify creates a bucket with the same rules in both stores. cairn gets them from the import or from a client.
func (c *comparison) notify(bucket, doc string, imported bool) {
	for _, l := range []*site.Link{c.minio, c.cairn} {
		c.succeeds(l, "PUT "+bucket, "", "X-Amz-Bucket-Object-Lock-Enabled", "true")
	}
	c.succeeds(c.minio, "PUT "+bucket+"?notification=", doc)
	if imported {
		_, err := c.Bucket(c.Context(), c.minio, bucket, true)
		c.must(err)
	} else {
		c.succeeds(c.cairn, "PUT "+bucket+"?notification=", doc)
	}
}

func TestFiltersSelectKeysAsAtMinIO(t *testing.T) {
	c := newComparison(t)
	letters := []string{"a", "a", "a", "b", "+", " ", "%", "%61", "é", "a/b", "*", "*", "?"}
	const documents, keys = 100, 20
	selected := 0
	for i := range documents {
		bucket, prefix, suffix := fmt.Sprint("filters", i), c.text(3, letters...), c.text(3, letters...)
		doc := notifications(minioRule("hook", prefix, suffix, created), c.text(1, minioRule("hook", "a", c.text(2, letters...), "s3:ObjectCreated:Put")))
		c.notify(bucket, doc, i%2 == 0)
		for range keys {
			similar := strings.NewReplacer("*", c.text(2, letters...), "?", c.text(1, letters...), "+", c.oneOf("+", " "), "%61", c.oneOf("%61", "a"))
			key := similar.Replace(c.oneOf(prefix, prefix, "*") + c.oneOf("", "*") + c.oneOf(suffix, suffix, "*"))
			if key == "" {
				key = "a"
			}
			for _, l := range []*site.Link{c.minio, c.cairn} {
				_, _, err := l.Do(t.Context(), &site.Request{Method: "PUT", Bucket: bucket, Key: key}, 1<<10)
				c.must(err)
			}
		}
		const path = ".Records.s3.object.key"
		got, want := values(c.delivered(c.ownHook, bucket), path), values(c.oldHook.of(bucket), path)
		if selected += len(want); !slices.Equal(got, want) {
			t.Errorf("%s: cairn selects %q, MinIO %q", doc, got, want)
		}
	}
	if t.Logf("%d documents select %d of %d keys", documents, selected, documents*keys); selected == 0 {
		t.Error("want some keys to be selected")
	}
}

func TestEventTypesAndMessagesAreAsAtMinIO(t *testing.T) {
	c := newComparison(t)
	types := strings.Fields(`s3:ObjectCreated:* s3:ObjectCreated:Put s3:ObjectCreated:Copy s3:ObjectCreated:PutTagging s3:ObjectCreated:DeleteTagging
		s3:ObjectCreated:PutRetention s3:ObjectCreated:PutLegalHold s3:ObjectCreated:CompleteMultipartUpload s3:ObjectRemoved:* s3:ObjectRemoved:Delete
		s3:ObjectRemoved:DeleteMarkerCreated s3:ObjectTransition:* s3:ObjectRestore:* s3:Replication:*`)
	ownValue := regexp.MustCompile(`(?i)region$|eventTime|responseElements|sequencer|versionId|userAgent`)
	onlyAtMinIO := regexp.MustCompile(`responseElements.content-length|userMetadata.x-amz-object-lock-`) // see docs/reference/minio.md
	compared := 0
	for i := range 3 * len(types) {
		bucket := fmt.Sprint("types", i)
		doc := notifications(minioRule("hook", "", "", slices.Compact([]string{types[i%len(types)], c.oneOf(types...)})...))
		c.notify(bucket, doc, c.rnd.IntN(2) == 0)
		for _, l := range []*site.Link{c.minio, c.cairn} {
			c.changeObject(l, bucket)
			c.uploadAndRemove(l, bucket)
		}
		got, want := c.delivered(c.ownHook, bucket), c.oldHook.of(bucket)
		if got, want := values(got, ".EventName"), values(want, ".EventName"); !slices.Equal(got, want) {
			t.Errorf("%s: cairn sends %v, MinIO %v", doc, got, want)
			continue
		}
		for n, m := range want {
			compared++
			const sequencer = ".Records.s3.object.sequencer"
			if own, old := got[n][sequencer], m[sequencer]; len(own) != len(old) || own <= old {
				t.Errorf("the sequencer is %s, want one of the same length after MinIO's %s", own, old)
			}
			for path, value := range m {
				if own, has := got[n][path]; !onlyAtMinIO.MatchString(path) && (!has || own != value && !ownValue.MatchString(path)) {
					t.Errorf("%s: %s is %q, at MinIO %q", m[".EventName"], path, own, value)
				}
			}
		}
	}
	if t.Logf("compared %d messages", compared); compared == 0 {
		t.Error("want some messages")
	}
}

// uploadAndRemove creates a version from parts, and deletes it permanently.
func (c *comparison) uploadAndRemove(l *site.Link, bucket string) {
	find := func(name, request string) string {
		return regexp.MustCompile("<" + name + ">(.+?)<").FindStringSubmatch(c.succeeds(l, request, ""))[1]
	}
	object := bucket + "/parts?"
	upload := "uploadId=" + find("UploadId", "POST "+object+"uploads=")
	c.succeeds(l, "PUT "+object+"partNumber=1&"+upload, "x")
	part := element("PartNumber", "1") + element("ETag", find("ETag", "GET "+object+upload))
	c.succeeds(l, "POST "+object+upload, element("CompleteMultipartUpload", element("Part", part)))
	c.succeeds(l, "DELETE "+object+"versionId="+find("VersionId", "GET "+bucket+"?prefix=parts&versions="), "")
}

func (c *comparison) lifecycleRule() string {
	prefix := element("Prefix", c.oneOf("", "a", "a+", "b", "*"))
	size := element(c.oneOf("ObjectSizeLessThan", "ObjectSizeGreaterThan"), c.oneOf("0", "3"))
	filter := element("Filter", c.oneOf("", prefix, tagged, "<Tag><Key>a</Key></Tag>", size, prefix+tagged, "<And/><Tag/>"+prefix, element("And", c.text(1, prefix)+tagged+c.text(1, size))))
	days := element("Days", c.oneOf("2", "7", "30"))
	expiration := element("Expiration", c.oneOf(days, days, element("Date", "2099-01-01T00:00:00Z"),
		days+element("ExpiredObjectAllVersions", c.oneOf("true", "false")), c.text(1, days)+element("ExpiredObjectDeleteMarker", c.oneOf("true", "false"))))
	noncurrent := element("NoncurrentVersionExpiration", c.text(1, element("NoncurrentDays", "3"))+
		element(c.oneOf("NewerNoncurrentVersions", "MaxNoncurrentVersions"), c.oneOf("0", "2", "2")))
	return c.oneOf("", prefix, filter, filter, prefix+filter) + expiration + c.oneOf("", "", noncurrent, aborts)
}

// doubtfulRule returns a rule with empty, blank, repeated or unknown parts in its filter or its actions.
func (c *comparison) doubtfulRule() string {
	odd := func(names ...string) string {
		return element(c.oneOf(names...), c.oneOf("", "", " ", "0", "0", "3", "a", "<Foo/>"))
	}
	condition := func() string {
		tag := element("Tag", c.text(2, "<Key/>", "<Value/>", "<Key>a</Key>", odd("Key"), odd("Value"), "<Foo/>", " "))
		return c.oneOf(tag, tag, tagged, odd("Prefix"), odd("ObjectSizeLessThan", "ObjectSizeGreaterThan"))
	}
	if c.rnd.IntN(3) > 0 {
		parts := condition() + c.text(2, "", condition(), condition())
		return c.oneOf("", "", "", odd("Prefix")) + element("Filter", c.oneOf(parts, element("And", parts), odd("And")+parts)) + afterAWeek
	}
	when := c.oneOf("", "<Days>2</Days>", odd("Days"), element("Date", "2099-01-01"+c.oneOf("", "T00:00:00Z", "T00:00:00+00:00")))
	expiration := element("Expiration", when+c.text(2, odd("ExpiredObjectAllVersions"), odd("ExpiredObjectDeleteMarker")))
	noncurrent := element("NoncurrentVersionExpiration", c.text(3, odd("NoncurrentDays"), odd("NewerNoncurrentVersions"), odd("MaxNoncurrentVersions")))
	return c.text(1, element("Filter", tagged)) + c.oneOf(expiration, expiration, noncurrent, expiration+noncurrent, "") + c.text(1, aborts)
}

func TestLifecycleRulesExpireObjectsAsAtMinIO(t *testing.T) {
	c, counts := newComparison(t), map[string]int{}
	keys := []string{"a", "a+long", "a long", "b", "*", "other"}
	for _, l := range []*site.Link{c.minio, c.cairn} {
		c.succeeds(l, "PUT files", "")
		for i, key := range keys {
			c.succeeds(l, "PUT files/"+key, key, "X-Amz-Tagging", []string{"a=b", "a=c", "a="}[i%3])
		}
	}
	compare := func(how, doc string) {
		counts[how]++
		for _, key := range keys {
			if got, want := c.expiry(c.cairn, "files", key), c.expiry(c.minio, "files", key); got != want {
				t.Errorf("%s %s: %q has %q, at MinIO %q", how, doc, key, got, want)
			}
		}
	}
	plain := c.link(c.endpoint, ownRoot)
	invalidInBoth := func(rule string) bool {
		_, inS3 := sendWithMD5(plain, "PUT files?lifecycle=", lifecycleOf(rule))
		_, atMinIO := sendWithMD5(c.minio, "PUT files?lifecycle=", lifecycleOf(rule))
		return inS3 != 200 && atMinIO != 200
	}
	for i := range 2000 {
		rules := []string{c.lifecycleRule(), c.lifecycleRule()}
		doubtful := i%4 != 0 // cairn may reject these, even if MinIO does not
		if doubtful {
			rules = []string{c.doubtfulRule(), markers}
		}
		rules = rules[:1+c.rnd.IntN(2)]
		doc := lifecycleOf(rules...)
		if why, status := sendWithMD5(c.minio, "PUT files?lifecycle=", doc); status != 200 {
			if _, status := sendWithMD5(c.cairn, "PUT files?lifecycle=", doc); status == 200 && slices.ContainsFunc(rules, invalidInBoth) {
				t.Errorf("%s: cairn translates it, want an error as at MinIO: %s", doc, why)
			}
			counts["rejected by MinIO"]++
			continue
		}
		switch text, status := sendWithMD5(c.cairn, "PUT files?lifecycle=", doc); {
		case status == 200:
			compare("sent", doc)
		case strings.Contains(text, "would not work as at MinIO"):
			counts["refused with the difference"]++
		case strings.Contains(text, "At least one action"):
			counts["refused for a rule without effect"]++
		case doubtful && (status == 400 || status == 501):
			counts["rejected only by cairn"]++
			continue
		default:
			t.Errorf("%s: got %s, want success or the difference", doc, text)
		}
		c.succeeds(c.cairn, "DELETE files?lifecycle=", "")
		items, err := c.Lifecycle(t.Context(), c.minio, "files")
		c.must(err)
		if strings.Contains(items[0].Why, "two prefixes") {
			counts["left out with a report"]++
		} else if compare("imported", doc); items[0].Outcome != settings.Imported {
			counts["imported with a report"]++
		}
	}
	if t.Log(counts); counts["sent"] == 0 {
		t.Error("want both stores to accept some documents")
	}
}
