package s3api

import (
	"bytes"
	"testing"

	"cairn/s3api/wire/s3err"
	"cairn/s3api/wire/s3xml"
)

// TestOneMoreSetting checks that one declaration adds a setting for buckets. Nothing else needs to know it, down to the
// store.
func TestOneMoreSetting(t *testing.T) {
	colour := setting{
		sub: "colour", get: "GetBucketColour", put: "PutBucketColour", del: "DeleteBucketColour", read: "s3:GetBucketColour", write: "s3:PutBucketColour",
		absent: s3err.NoSuchWebsiteConfiguration, kept: named("colour", "Colour", func(doc []byte) ([]byte, error) {
			inner, ok := bytes.CutPrefix(doc, []byte("<Colour>"))
			inner, end := bytes.CutSuffix(inner, []byte("</Colour>"))
			if !ok || !end || string(inner) != "red" && string(inner) != "blue" {
				return nil, s3err.New(s3err.MalformedXML, "")
			}
			return inner, nil
		}, func(w *s3xml.Writer, kept []byte) { w.B = append(w.B, kept...) }),
	}
	h := newHarness(t)
	h.handler.routes = newRoutes(append(operations(), settingOperations([]setting{colour})...))
	h.bucket("bucket")
	const target = "/bucket?colour"
	absent := func() {
		t.Helper()
		if a := h.want(h.do("GET", target, nil), 404, "NoSuchWebsiteConfiguration"); a.element("BucketName") != "bucket" {
			t.Error(a.body)
		}
	}
	absent()
	h.want(h.do("PUT", target, []byte("<Colour>loud</Colour>")), 400, "MalformedXML")
	h.want(h.do("PUT", target, nil), 400, "MissingRequestBodyError")
	absent()
	for _, c := range []string{"red", "blue"} {
		h.want(h.do("PUT", target, []byte("<Colour>"+c+"</Colour>")), 200, "")
		h.want(h.do("PUT", "/bucket/key", []byte("another body")), 200, "")
		if a := h.want(h.do("GET", target, nil), 200, ""); !bytes.Contains([]byte(a.body), []byte(">"+c+"</Colour>")) {
			t.Error(a.body)
		}
	}
	h.key, h.secret = "BOB", "bob-secret"
	for _, m := range []string{"GET", "DELETE"} {
		h.want(h.do(m, target, nil), 403, "AccessDenied")
	}
	h.key, h.secret = "ALICE", "alice-secret"
	for range 2 {
		h.want(h.do("DELETE", target, nil), 204, "")
		absent()
	}
}
