package console

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/server/admin"
)

// host is the host of signed requests. The handlers are in this process, and no bucket has this name.
const host = "localhost"

// callS3 sends a request to S3 with the credentials of a user and writes the response to w. query is S3's, still
// encoded.
func (c *console) callS3(w http.ResponseWriter, from *http.Request, p *Person, method, bucket, key, query string, header http.Header, body io.ReadCloser, length int64) {
	if strings.Contains(bucket, "/") || bucket == "" && key != "" { // S3 would split the path elsewhere, and see another operation
		w.Header().Set("Content-Type", "application/xml")
		w.WriteHeader(http.StatusBadRequest)
		_, _ = io.WriteString(w, "<Error><Code>InvalidBucketName</Code><Message>The specified bucket is not valid.</Message></Error>") // the client is gone
		return
	}
	path := client.Path(bucket, key)
	if p.agent != "" {
		header.Set("User-Agent", p.agent)
	}
	c.send(w, from, p, "s3", &sigv4.Request{Method: method, Path: path, Query: query, Header: header, Host: host, ContentLength: length}, body)
}

// send signs a request and delivers it.
func (c *console) send(w http.ResponseWriter, from *http.Request, p *Person, service string, ask *sigv4.Request, body io.ReadCloser) {
	c.signer.Sign(ask, p.Keys, c.cfg.Region, service, c.cfg.Now())
	c.deliver(w, from, ask, body)
}

// deliver passes a request to the handler of S3, IAM and STS, with the client's properties that policies can test.
func (c *console) deliver(w http.ResponseWriter, from *http.Request, ask *sigv4.Request, body io.ReadCloser) {
	target := ask.Path
	if ask.Query != "" {
		target += "?" + ask.Query
	}
	if ask.Header.Get("User-Agent") == "" {
		ask.Header.Set("User-Agent", from.UserAgent())
	}
	if body == nil {
		body = http.NoBody
	}
	r := (&http.Request{Method: ask.Method, URL: &url.URL{Path: "/", RawQuery: ask.Query}, RequestURI: target, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: ask.Header, Host: host, Body: body, ContentLength: ask.ContentLength, RemoteAddr: from.RemoteAddr, TLS: from.TLS}).WithContext(from.Context())
	c.cfg.S3.ServeHTTP(w, r)
}

// forwardedHeaders lists the headers, besides x-amz-*, that S3 uses.
var forwardedHeaders = [...]string{"Content-Type", "Content-Md5", "Content-Encoding", "Content-Disposition", "Content-Language", "Range", "If-Match", "If-None-Match", "User-Agent"}

// cacheHeader is the Cache-Control of an object. Browsers add a Cache-Control of their own to requests, which S3 would
// store with the object.
const cacheHeader = "X-Cairn-Cache-Control"

func headersOf(r *http.Request) http.Header {
	h := http.Header{}
	if v := r.Header.Get(cacheHeader); v != "" {
		h.Set("Cache-Control", v)
	}
	for _, name := range forwardedHeaders {
		if v := r.Header[name]; len(v) > 0 {
			h[name] = v
		}
	}
	for name, v := range r.Header {
		if strings.HasPrefix(name, "X-Amz-") {
			h[name] = v
		}
	}
	for _, name := range []string{"X-Amz-Date", "X-Amz-Content-Sha256", "X-Amz-Security-Token"} { // set by Sign
		delete(h, name)
	}
	return h
}

func (c *console) s3(w http.ResponseWriter, r *http.Request, p *Person) {
	q := r.URL.Query()
	c.callS3(&scriptResponseWriter{ResponseWriter: w, none: r.Header.Get(noneHeader) != ""}, r, p, r.Method, q.Get("bucket"), q.Get("key"), q.Get("ask"), headersOf(r), r.Body, r.ContentLength)
}

func (c *console) iam(w http.ResponseWriter, r *http.Request, p *Person) {
	form, err := io.ReadAll(r.Body)
	if err != nil {
		refuse(w, http.StatusBadRequest, "the request ended early")
		return
	}
	sum := sha256.Sum256(form)
	service := "iam"
	if r.URL.Query().Get("service") == "sts" {
		service = "sts"
	}
	c.send(&scriptResponseWriter{ResponseWriter: w}, r, p, service, &sigv4.Request{Method: http.MethodPost, Path: "/", Header: http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}, Host: host,
		ContentLength: int64(len(form)), BodySHA256: hex.EncodeToString(sum[:])}, io.NopCloser(bytes.NewReader(form)))
}

// admin passes a request to the admin API, with the credentials of the user.
func (c *console) admin(w http.ResponseWriter, r *http.Request, p *Person) {
	to := r.Clone(admin.WithKeys(r.Context(), p.Keys.AccessKey, p.Keys.SecretKey))
	to.URL.Path = strings.TrimPrefix(r.URL.Path, "/api/admin")
	to.URL.RawPath = strings.TrimPrefix(r.URL.RawPath, "/api/admin")
	if !strings.HasPrefix(to.URL.Path, "/v1/") {
		refuse(w, http.StatusNotFound, "there is no such page")
		return
	}
	to.Header = http.Header{"User-Agent": {r.UserAgent()}}
	if kind := r.Header.Get("Content-Type"); kind != "" {
		to.Header.Set("Content-Type", kind)
	}
	to.Header.Set("X-Amz-Security-Token", p.Keys.Token)
	c.cfg.Admin.ServeHTTP(&scriptResponseWriter{ResponseWriter: w, none: r.Header.Get(noneHeader) != ""}, to)
}

// noneHeader requests a 204 with the same header instead of a 404 or 501. A bucket without a website is no error, but
// browsers log one for each 404.
const noneHeader = "X-Cairn-None"

// scriptResponseWriter is a response for the console's scripts. Whatever its headers are, a browser neither shows nor
// runs it, and does not ask for a password.
type scriptResponseWriter struct {
	http.ResponseWriter
	none, silent bool
}

// Unwrap implements the interface that http.ResponseController needs.
func (a *scriptResponseWriter) Unwrap() http.ResponseWriter { return a.ResponseWriter }

func (a *scriptResponseWriter) WriteHeader(status int) {
	h := a.Header()
	h.Del("Www-Authenticate")
	h.Del("Set-Cookie")
	h.Set("Cache-Control", "no-store")
	h.Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'; sandbox")
	if a.none && (status == http.StatusNotFound || status == http.StatusNotImplemented) {
		a.silent = true
		h.Set(noneHeader, strconv.Itoa(status))
		h.Del("Content-Length")
		h.Del("Content-Type")
		status = http.StatusNoContent
	}
	a.ResponseWriter.WriteHeader(status)
}

func (a *scriptResponseWriter) Write(p []byte) (int, error) {
	if a.silent {
		return len(p), nil
	}
	return a.ResponseWriter.Write(p)
}

// frameResponseWriter lets the page read why a form was rejected. The browser loads the response into a hidden frame of
// the page, unless it is a download.
type frameResponseWriter struct{ http.ResponseWriter }

// Unwrap implements the interface that http.ResponseController needs.
func (f *frameResponseWriter) Unwrap() http.ResponseWriter { return f.ResponseWriter }

func (f *frameResponseWriter) WriteHeader(status int) {
	if status >= http.StatusBadRequest {
		f.Header().Set("Content-Type", "text/plain; charset=utf-8") // some browsers show JSON in a page of their own
		f.Header().Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'self'")
	}
	f.ResponseWriter.WriteHeader(status)
}

// get sends a GET request whose response is recorded. ctx cancels it.
func (c *console) get(ctx context.Context, from *http.Request, p *Person, k *client.Recorder, bucket, key, query string) {
	c.callS3(k, from.WithContext(ctx), p, http.MethodGet, bucket, key, query, http.Header{}, nil, 0)
}
