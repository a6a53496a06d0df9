package server_test

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// refusal is a row of testdata/minio-refusals.tsv.
type refusal struct{ minio, aws, caller, request, headers, body string }

func refusals(t *testing.T) (all []refusal) {
	text, err := os.ReadFile("testdata/minio-refusals.tsv")
	testkit.Must(t, err)
	for line := range strings.Lines(string(text)) {
		if f := append(strings.Split(strings.TrimSuffix(line, "\n"), "\t"), "", ""); line[0] != '#' && line != "\n" {
			all = append(all, refusal{f[0], cmp.Or(f[1], f[0]), f[2], f[3], f[4], f[5]})
		}
	}
	return all
}

// send returns the status and the code of an error, or else the status, the headers and the body.
func (r refusal) send(store *running) (result string, header http.Header, body string) {
	keys, now := sigv4.Keys{AccessKey: "ROOTKEY", SecretKey: "root-secret-key"}, time.Now
	switch r.caller {
	case "anonymous":
		keys = sigv4.Keys{}
	case "wrong":
		keys.SecretKey = "wrong-secret"
	case "token":
		keys.Token = "invalid"
	case "late":
		now = func() time.Time { return time.Now().Add(-time.Hour) }
	case "app", "disabled", "unknown":
		keys = sigv4.Keys{AccessKey: r.caller, SecretKey: "user-secret"}
	}
	method, target, _ := strings.Cut(r.request, " ")
	path, query, _ := strings.Cut(target, "?")
	request := &client.Request{Method: method, Query: query, Header: http.Header{}, Body: []byte(r.body)}
	request.Bucket, request.Key, _ = strings.Cut(path, "/")
	for line := range strings.SplitSeq(r.headers, "|") {
		if name, value, ok := strings.Cut(line, ":"); ok {
			request.Header.Set(name, value)
		}
	}
	endpoint, err := url.Parse(store.s3)
	testkit.Must(store, err)
	response, err := client.New(endpoint, "us-east-1", keys, http.DefaultTransport.RoundTrip, now).Open(store.Context(), request)
	if e := client.AsError(err); e != nil {
		return strings.TrimSpace(fmt.Sprint(e.Status, " ", e.Code)), nil, ""
	}
	testkit.Must(store, err)
	defer response.Body.Close()
	data, err := client.ReadBody(response.Body, 1<<20)
	testkit.Must(store, err)
	return fmt.Sprint(response.StatusCode), response.Header, string(data)
}

// addMinIOUsers creates the users of the table with MinIO's admin API.
func addMinIOUsers(store *running) {
	root := store.mc("ROOTKEY", "root-secret-key")
	root.call(200, "PUT add-canned-policy?name=app", `{"Version":"2012-10-17","Statement":[{"Effect":"Allow",
		"Action":["s3:GetObject","s3:PutObject","s3:GetObjectAttributes","s3:GetObjectTagging"],"Resource":["arn:aws:s3:::data/app/*"]}]}`)
	root.call(200, "PUT add-user?accessKey=app", `!{"secretKey":"user-secret","status":"enabled"}`)
	root.call(200, "PUT set-user-or-group-policy?policyName=app&userOrGroup=app&isGroup=false", "")
	root.call(200, "PUT add-user?accessKey=disabled", `!{"secretKey":"user-secret","status":"enabled"}`)
	root.call(200, "PUT set-user-status?accessKey=disabled&status=disabled", "")
}

// checkRefusals prepares the buckets of the table, and compares each response with want, unless that returns "".
func checkRefusals(store *running, want func(refusal) string) {
	do := func(request, headers, body string) (http.Header, string) {
		result, header, text := refusal{request: request, headers: headers, body: body}.send(store)
		if result[0] != '2' {
			store.Fatalf("%s: got %s, want success", request, result)
		}
		return header, text
	}
	for _, bucket := range []string{"data", "public", "versioned"} {
		do("PUT "+bucket, "", "")
	}
	do("PUT public?policy", "", `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:GetObject",
		"Resource":"arn:aws:s3:::public/*"}]}`)
	object, _ := do("PUT data/obj", "", "content")
	do("PUT versioned?versioning", "", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
	do("PUT versioned/gone", "", "content")
	marker, _ := do("DELETE versioned/gone", "", "")
	do("PUT locked", "X-Amz-Bucket-Object-Lock-Enabled:true", "")
	do("PUT locked/free", "", "content")
	locked, _ := do("PUT locked/obj", "X-Amz-Object-Lock-Mode:GOVERNANCE|X-Amz-Object-Lock-Retain-Until-Date:2099-01-01T00:00:00Z", "content")
	_, created := do("POST data/big?uploads", "", "")
	upload := regexp.MustCompile("<UploadId>([^<]*)").FindStringSubmatch(created)[1]
	do("PUT data/big?partNumber=1&uploadId="+upload, "", "content")
	do("PUT data/big?partNumber=2&uploadId="+upload, "", "content")
	values := strings.NewReplacer("$ETAG", object.Get("ETag"), "$MARKER", marker.Get("X-Amz-Version-Id"), "$UPLOAD", upload,
		"$LOCKED", locked.Get("X-Amz-Version-Id"), "$LONG", strings.Repeat("x", 1025))
	for _, r := range refusals(store.T) {
		sent := refusal{caller: r.caller, request: values.Replace(r.request), headers: values.Replace(r.headers), body: values.Replace(r.body)}
		if got, _, _ := sent.send(store); want(r) != "" && got != want(r) {
			store.Errorf("%s as %s with %q and %q: got %s, want %s", r.request, r.caller, r.headers, r.body, got, want(r))
		}
	}
}

func TestMinIOModeHasMinIOsRefusals(t *testing.T) {
	tier.CI(t)
	store := run(t, compat)
	addMinIOUsers(store)
	checkRefusals(store, func(r refusal) string {
		if both, kept := strings.CutPrefix(r.aws, "="); kept {
			return both
		}
		return r.minio
	})
}

// Users are left out, because only the mode has MinIO's admin API. test/store checks their refusals.
func TestRefusalsStayAWSsWithoutMinIOMode(t *testing.T) {
	tier.CI(t)
	checkRefusals(run(t), func(r refusal) string {
		if r.caller == "app" || r.caller == "disabled" {
			return ""
		}
		return strings.TrimPrefix(r.aws, "=")
	})
}
