// Package routes turns the rows of server.Routes into requests. The suite routes sends each of them as callers without
// permission, with too much input, and with a client that stalls. A new route is tested as soon as it has a row.
package routes

import (
	"bytes"
	"cmp"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/wire/routing"
)

// The object that requests are about. Prepare creates it.
const (
	Bucket  = "team"
	Key     = "private/salaries"
	Content = "confidential content"
)

// routes.Caller is a client with its console session. The zero value is anonymous.
type Caller struct {
	Keys   sigv4.Keys
	Cookie string
}

// routes.Target is a server with --compat minio that a test has started.
type Target struct {
	*testing.T
	Client                      *http.Client
	S3, Admin, Console, Website string // host and port
	Root                        Caller

	Account, Upload string // the IDs of the account and of an open upload, which Prepare sets
}

// Body is the body of a request with its digests, so that it can be sent often.
type Body struct {
	Bytes       []byte
	md5, sha256 string
}

// routes.NewBody returns the body with this text.
func NewBody(text string) Body {
	b := []byte(text)
	short, long := md5.Sum(b), sha256.Sum256(b)
	return Body{b, base64.StdEncoding.EncodeToString(short[:]), hex.EncodeToString(long[:])}
}

// routes.Name identifies a route in messages.
func Name(r routing.Route) string {
	return strings.TrimSpace(fmt.Sprintf("%s: %s %s", r.API, r.Pattern, r.Audit))
}

// routes.With returns a route with more query parameters.
func With(r routing.Route, params string) routing.Route {
	if strings.Contains(r.Pattern, "?") {
		r.Pattern += "&" + params
	} else {
		r.Pattern += "?" + params
	}
	return r
}

// Request returns a request for a route.
func (t *Target) Request(route routing.Route, as Caller, body Body) *http.Request {
	known := strings.NewReplacer("{bucket}", Bucket, "{key}", Key, "{account}", t.Account, "{upload}", t.Upload, "{arn}",
		url.QueryEscape("arn:aws:s3:::"+Bucket),
		"{check}", "live", "/api/admin/", "/api/admin/v1/users")
	if route.Audit == "UploadPart" || route.Audit == "UploadPartCopy" {
		route = With(route, "partNumber=1")
	}
	if strings.HasSuffix(route.Pattern, "?intelligent-tiering") && !strings.HasPrefix(route.Pattern, "GET") {
		route = With(route, "id=1")
	}
	if strings.HasPrefix(route.Pattern, "/") {
		route.Pattern = "POST " + route.Pattern
	}
	method, target, _ := strings.Cut(regexp.MustCompile(`\{\w+\}`).ReplaceAllString(known.Replace(route.Pattern), "1"), " ")
	host := cmp.Or(map[routing.API]string{routing.Admin: t.Admin, routing.Console: t.Console, routing.Website: t.Website}[route.API], t.S3)
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+host+target, bytes.NewReader(body.Bytes))
	if err != nil {
		panic(err) // the pattern is not valid
	}
	for name, value := range route.Header {
		r.Header.Set(name, known.Replace(value))
	}
	r.Header.Set("Content-Md5", body.md5)
	if isMultipart(route) {
		r.Header.Set("Content-Type", "multipart/form-data; boundary=B")
	}
	switch {
	case route.API == routing.Website:
		r.Host = Bucket
	case route.API == routing.Console:
		r.Header.Set("X-Cairn-Console", "1")
		r.Header.Set("Cookie", as.Cookie)
	case as.Keys.AccessKey == "" || isMultipart(route):
	default:
		region, service := "us-east-1", cmp.Or(route.Service, "s3")
		if route.API == routing.Admin {
			region, service = "cairn", "admin"
		}
		signed := &sigv4.Request{
			Method: method, Path: r.URL.EscapedPath(), Query: r.URL.RawQuery, Header: r.Header, Host: host, BodySHA256: body.sha256,
		}
		sigv4.NewVerifier().Sign(signed, as.Keys, region, service, time.Now())
	}
	return r
}

// Do returns the response to a request. If there is none, it returns 0 and the error.
func (t *Target) Do(r *http.Request) (status int, text string) {
	resp, err := t.Client.Do(r)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	b, _ := io.ReadAll(resp.Body) // a part is enough to check
	return resp.StatusCode, string(b)
}

// Must sends a request that has to succeed.
func (t *Target) Must(route routing.Route, as Caller, body string) string {
	t.Helper()
	status, text := t.Do(t.Request(route, as, NewBody(body)))
	if status/100 != 2 {
		t.Fatalf("%s: got %d %s, want success", Name(route), status, text)
	}
	return text
}

// IAM calls an action as root.
func (t *Target) IAM(action, form string) string {
	t.Helper()
	return t.Must(routing.Route{Pattern: "POST /?Version=2010-05-08&Action=" + action, Service: "iam"}, t.Root, form)
}

// Element returns the text of the first XML element with this name.
func Element(text, name string) string {
	_, text, _ = strings.Cut(text, "<"+name+">")
	text, _, _ = strings.Cut(text, "<")
	return text
}

// SignIn returns the caller with these keys.
func (t *Target) SignIn(accessKey, secretKey string) Caller {
	t.Helper()
	resp, err := t.Client.Do(t.Request(routing.Route{API: routing.Console, Pattern: "POST /api/session"}, Caller{}, NewBody(fmt.Sprintf(`{"name":%q,"secret":%q}`, accessKey, secretKey))))
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("got %v and %v, want a session", resp, err)
	}
	defer resp.Body.Close()
	cookie, _, _ := strings.Cut(resp.Header.Get("Set-Cookie"), ";")
	return Caller{sigv4.Keys{AccessKey: accessKey, SecretKey: secretKey}, cookie}
}

// User creates a user of the root account with the statements of a policy, which may be "".
func (t *Target) User(name, statements string) Caller {
	t.Helper()
	t.IAM("CreateUser", "UserName="+name)
	if statements != "" {
		t.IAM("PutUserPolicy", "UserName="+name+"&PolicyName=p&PolicyDocument="+url.QueryEscape(`{"Version":"2012-10-17","Statement":[`+statements+`]}`))
	}
	key := t.IAM("CreateAccessKey", "UserName="+name)
	return t.SignIn(Element(key, "AccessKeyId"), Element(key, "SecretAccessKey"))
}

// Prepare signs in as root, and creates a private bucket with a website, an object and an upload, and the user boss.
func (t *Target) Prepare(accessKey, secretKey string) {
	t.Helper()
	t.Root = t.SignIn(accessKey, secretKey)
	s3 := func(pattern, body string) string { return t.Must(routing.Route{Pattern: pattern}, t.Root, body) }
	s3("PUT /{bucket}", "")
	s3("PUT /{bucket}?versioning", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
	s3("PUT /{bucket}?website", "<WebsiteConfiguration><IndexDocument><Suffix>index.html</Suffix></IndexDocument></WebsiteConfiguration>")
	s3("PUT /{bucket}/{key}", Content)
	t.Upload = Element(s3("POST /{bucket}/{key}?uploads", ""), "UploadId")
	t.Account = strings.Split(Element(t.IAM("CreateUser", "UserName=boss"), "Arn"), ":")[4]
}
