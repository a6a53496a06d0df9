package model

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
)

// expectedRejections returns the error codes with which operations may end, besides those of mayRejectAllWrites.
// Operations without an entry may end with any error.
func expectedRejections() map[string]string {
	const gone, unusableKey = " NoSuchKey NoSuchVersion", " KMS.DisabledException KMS.KMSInvalidStateException KMS.NotFoundException"
	return map[string]string{
		"put": "", "put-large": "", "put-long": "", "put-locked": "", "post-form": "", "begin-upload": "",
		"delete": "", "delete-batch": "", "read": "", "list": "",
		"exact-requests": "", "exact-rules": "", "exact-audit": "",
		"put-conditional": "PreconditionFailed ConditionalRequestConflict NoSuchKey",
		"copy":            "InvalidObjectState" + gone + unusableKey,
		"copy-part":       "InvalidObjectState" + gone + unusableKey,
		"end-upload":      "NoSuchUpload",
		"delete-version":  "AccessDenied",
		"tag":             gone,
		"hold":            gone,
	}
}

// checkRefusal checks that cairn had a reason not to carry out an operation.
func (c *call) checkRefusal(err error) {
	codes, predicted := expectedRejections()[c.Operation]
	if !predicted || err == nil || errors.Is(err, errSkip) || errors.Is(err, errAbandoned) {
		return
	}
	switch code := codeOf(err); {
	case slices.Contains(strings.Fields(codes), code) || c.ref.mayRejectAllWrites(c.Bucket, code):
	case statusOf(err) == http.StatusForbidden && c.ref.clocksWrong:
	case statusOf(err) == 0 && !os.IsTimeout(err) && (codes != "" || len(c.ref.flows) > 0 || c.ref.mayRejectAllWrites(c.Bucket, "NoSuchBucket")):
		// A client that is still sending its body may see a rejection only as a closed connection.
	case rejected(err):
		c.refute(WrongResponse, "%s rejects %s with %v", c.site.name, c.Operation, err)
	case !c.excused(NoProgress, "the site is not calm", !c.site.calm()):
		c.refute(NoProgress, "%s has no fault, but %s fails with %v", c.site.name, c.Operation, err)
		c.site.disturb() // the shards of this request are no second failure
	}
}

// currentObjects audits the step's bucket, and returns the versions that requests without a version ID must see. It
// returns errSkip if the bucket can change by other means than the step.
func (c *call) currentObjects() (listing, error) {
	if c.excused(WrongResponse, "the bucket may change", !c.ref.quiet(c.site.name, c.Bucket) || c.site.mayStayDegraded()) {
		return nil, errSkip
	}
	found, err := c.site.auditBucket(c.Bucket)
	for v, e := range found {
		if v.marker || !e.IsLatest {
			delete(found, v)
		}
	}
	return found, err
}

// prediction is a read with its only correct response.
type prediction struct {
	method, header, value string
	status                int
	body                  []byte
}

// readCurrent reads the step's key in several ways.
func readCurrent(c *call) error {
	current, err := c.currentObjects()
	if err != nil {
		return err
	}
	var want entry
	all := []prediction{{method: http.MethodGet, status: http.StatusNotFound}, {method: http.MethodHead, status: http.StatusNotFound}}
	for v, e := range current {
		if v.key == c.Key && v.kms { // its key may be disabled
			return errSkip
		} else if v.key == c.Key {
			want, all = e, c.predictReads(e)
		}
	}
	for _, p := range all {
		r := request{method: p.method, bucket: c.Bucket, key: c.Key, form: form{signature: draw(c, signedHeader, presigned)}}
		if p.header != "" {
			r.header = map[string]string{p.header: p.value}
		}
		resp, err := c.site.send(r)
		status := max(resp.status, statusOf(err))
		if status == 0 || status >= http.StatusInternalServerError {
			return err
		}
		if status != p.status || !bytes.Equal(resp.body, p.body) || err == nil && (resp.header.Get("ETag") != want.ETag || resp.versionID() != want.VersionID) {
			c.refute(WrongResponse, "%s %v returns %d, %d bytes and %v, want %d and %d bytes of %+v", p.method, r.header, status, len(resp.body), resp.header, p.status, len(p.body), want)
		}
	}
	c.count(WrongResponse)
	return nil
}

func (c *call) predictReads(e entry) []prediction {
	data, first := content(e.Size), c.random.IntN(e.Size)
	last := first + c.random.IntN(e.Size-first)
	return []prediction{
		{http.MethodHead, "", "", http.StatusOK, nil},
		{http.MethodGet, "If-Match", e.ETag, http.StatusOK, data},
		{http.MethodGet, "If-Match", `"0"`, http.StatusPreconditionFailed, nil},
		{http.MethodGet, "If-None-Match", e.ETag, http.StatusNotModified, nil},
		{http.MethodGet, "Range", fmt.Sprintf("bytes=%d-%d", first, last), http.StatusPartialContent, data[first : last+1]},
		{http.MethodGet, "Range", fmt.Sprintf("bytes=%d-%d", last, e.Size), http.StatusPartialContent, data[last:]},
		{http.MethodGet, "Range", fmt.Sprintf("bytes=-%d", e.Size-last), http.StatusPartialContent, data[last:]},
		{http.MethodGet, "Range", fmt.Sprintf("bytes=%d-", e.Size), http.StatusRequestedRangeNotSatisfiable, nil},
	}
}

// listCurrent lists the step's bucket in small pages, and may use a prefix and a delimiter.
func listCurrent(c *call) error {
	current, err := c.currentObjects()
	if err != nil {
		return err
	}
	prefix, delimiter, pageKeys := oneOf(c, "", "", "", c.Key[:1]), oneOf(c, "", "/"), 1+c.choose(3)
	want := map[string]bool{}
	for _, e := range current {
		rest, selected := strings.CutPrefix(e.Key, prefix)
		if folder, _, nested := strings.Cut(rest, "/"); selected && nested && delimiter != "" {
			want[prefix+folder+"/"] = true
		} else if selected {
			want[e.summary()] = true
		}
	}
	var got []string
	q := query("list-type", "2", "prefix", prefix, "delimiter", delimiter, "max-keys", fmt.Sprint(pageKeys))
	for range pagesMax {
		var page struct {
			NextContinuationToken string
			Contents              []entry
			Names                 []string `xml:"CommonPrefixes>Prefix"`
		}
		if err := c.site.sendXML(request{method: http.MethodGet, bucket: c.Bucket, query: q}, &page); err != nil {
			return err
		}
		for _, e := range page.Contents {
			page.Names = append(page.Names, e.summary())
		}
		if len(page.Names) > pageKeys {
			c.refute(WrongResponse, "a page for %v has %q", q, page.Names)
		}
		if got = append(got, slices.Sorted(slices.Values(page.Names))...); page.NextContinuationToken == "" {
			break
		}
		q.Set("continuation-token", page.NextContinuationToken)
	}
	if c.count(WrongResponse); !slices.Equal(got, sortedKeys(want)) {
		c.refute(WrongResponse, "the listing %v has %q, want %q", q, got, sortedKeys(want))
	}
	return nil
}

func (e entry) summary() string { return fmt.Sprintf("%s %d %s", e.Key, e.Size, e.ETag) }
