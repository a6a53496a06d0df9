package sigv4

import (
	"net/http"
	"testing"
	"time"
)

// botocore 1.43 (HmacV1Auth) created the signatures for this date.
const headerV2Date = "Wed, 18 Nov 2026 10:25:07 GMT"

func headerV2(method, path, query, signature string, headers ...string) *Request {
	r := v2Request(method, path, query)
	r.Header.Set("Date", headerV2Date)
	r.Header.Set("Authorization", "AWS AKIDEXAMPLE:"+signature)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	return r
}

func putV2() *Request {
	return headerV2("PUT", "/b/k", "", "ssvPAtzxoGbD8kans/nRLUx4R+Q=", "Content-Type", "text/x", "X-Amz-Meta-A", "1", "Content-Md5", "1B2M2Y8AsgTpgAmY7PhCfg==")
}

func TestHeaderV2(t *testing.T) {
	now, _ := time.Parse(http.TimeFormat, headerV2Date)
	for name, r := range map[string]*Request{
		"version":   headerV2("GET", "/b/k%20%C3%BC", "versionId=7&prefix=x", "trVL4W3gbTt85jXoHPGh6Or6h1E="),
		"object":    putV2(),
		"operation": headerV2("PUT", "/b", "acl", "Ydu46bj1aDLXel1wwCrjf43C1CU=", "X-Amz-Acl", "private"),
	} {
		h, ok, err := ParseHeaderV2(r)
		if !ok || err != nil || h.AccessKey != "AKIDEXAMPLE" || !h.Time.Equal(now) {
			t.Fatalf("%s: %+v, %v, %v", name, h, ok, err)
		}
		if err := h.Check(r, "", v2Secret, now.Add(SkewMax)); err != nil {
			t.Errorf("%s: %v %v", name, err, err.Fields)
		}
		if err := h.Check(r, "", "other", now); err == nil || err.Code != "SignatureDoesNotMatch" {
			t.Errorf("%s with another secret: %v", name, err)
		}
		for _, at := range []time.Time{now.Add(SkewMax + time.Second), now.Add(-SkewMax - time.Second)} {
			if err := h.Check(r, "", v2Secret, at); err == nil || err.Code != "RequestTimeTooSkewed" {
				t.Errorf("%s at %v: %v", name, at, err)
			}
		}
	}
}

// TestHeaderV2Changed: no signed part can be changed, and ambiguous requests are rejected.
func TestHeaderV2Changed(t *testing.T) {
	now, _ := time.Parse(http.TimeFormat, headerV2Date)
	for want, changes := range map[string][]func(*Request){
		"SignatureDoesNotMatch": {
			func(r *Request) { r.Method = "DELETE" },
			func(r *Request) { r.Path += "x" },
			func(r *Request) { r.Query = "acl" },
			func(r *Request) { r.Query = "versionId=7" },
			func(r *Request) { r.Header.Set("Content-Type", "text/y") },
			func(r *Request) { r.Header.Set("Content-Md5", "x") },
			func(r *Request) { r.Header.Set("X-Amz-Acl", "public-read") },
			func(r *Request) { r.Header.Set("Date", "Wed, 18 Nov 2026 10:25:08 GMT") },
			func(r *Request) { r.Header.Set("X-Amz-Date", headerV2Date) }, // replaces the date
			func(r *Request) { r.Header.Set("Authorization", "AWS AKIDEXAMPLE:x") },
		},
		"AccessDenied": {
			func(r *Request) { r.Header.Del("Date") },
			func(r *Request) { r.Header.Set("X-Amz-Date", "") },
			func(r *Request) { r.Header.Set("X-Amz-Date", "Bad Date") },
			func(r *Request) { r.Header.Set("X-Amz-Date", "Tue, 07 Jul 1950 21:53:04 GMT") },
		},
		"InvalidArgument": {
			func(r *Request) { r.Header.Set("Authorization", "AWS HAHAHA") },
			func(r *Request) { r.Query = "x-amz-acl=public-read" },
			func(r *Request) { r.Query = "AWSAccessKeyId=x" },
		},
		"InvalidRequest": {func(r *Request) { r.Query = "versionId=7%26acl" }},
		"InvalidURI":     {func(r *Request) { r.Query = "a=%zz" }},
	} {
		for i, change := range changes {
			r := putV2()
			change(r)
			h, ok, err := ParseHeaderV2(r)
			if err == nil {
				err = h.Check(r, "", v2Secret, now)
			}
			if !ok || err == nil || err.Code != want {
				t.Errorf("%s %d: %v, %v", want, i, ok, err)
			}
		}
	}
	for _, other := range []string{"", "AWS4-HMAC-SHA256 Credential=x", "Basic x"} {
		r := putV2()
		r.Header.Set("Authorization", other)
		if _, ok, err := ParseHeaderV2(r); ok || err != nil {
			t.Errorf("%q is taken for version 2: %v", other, err)
		}
	}
}
