//go:build e2e

package e2e

import (
	"crypto/md5"
	"encoding/base64"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// TestPageOfAnotherOriginUploads runs testdata/uploads.html in Chromium: multipart uploads, a form, tags and deletes.
func TestPageOfAnotherOriginUploads(t *testing.T) {
	t.Parallel()
	e := anyServer(t)
	c, bucket := e.client(), newBucket(t, e)
	results := make(chan string, 1)
	mux := http.NewServeMux()
	serveJSON := func(path string, value func(*http.Request) (any, error)) {
		mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
			v, err := value(r)
			if err == nil {
				err = json.NewEncoder(w).Encode(v)
			}
			if err != nil {
				t.Errorf("cannot serve %s to the page: %v", r.URL, err)
			}
		})
	}
	serveJSON("/sign", func(r *http.Request) (any, error) { return signForPage(e, bucket, r) })
	serveJSON("/form", func(r *http.Request) (any, error) {
		return s3.NewPresignClient(c).PresignPostObject(r.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: aws.String("form")})
	})
	mux.HandleFunc("/report", func(_ http.ResponseWriter, r *http.Request) { results <- r.FormValue("result") })
	mux.Handle("/", http.FileServer(http.Dir("testdata")))
	app := httptest.NewServer(mux)
	t.Cleanup(app.Close)
	if _, err := c.PutBucketCors(t.Context(), &s3.PutBucketCorsInput{Bucket: &bucket, CORSConfiguration: &types.CORSConfiguration{CORSRules: []types.CORSRule{{
		AllowedOrigins: []string{app.URL}, AllowedMethods: []string{"GET", "PUT", "POST", "DELETE"}, AllowedHeaders: []string{"*"}, ExposeHeaders: []string{"ETag"}}}}}); err != nil {
		t.Fatal(err)
	}

	browse(t, app.URL+"/uploads.html")
	select {
	case result := <-results:
		if result != "passed" {
			t.Fatalf("the page reports %q, want passed", result)
		}
	case <-time.After(browserMax):
		t.Fatal("the page reports nothing")
	}
	want := []string{"form", "header", "query"}
	if got, _ := listKeys(t, c, &s3.ListObjectsV2Input{Bucket: &bucket}); !slices.Equal(got, want) {
		t.Errorf("the bucket has %q, want %q", got, want)
	}
	wantObject(t, c, bucket, "form", []byte("posted"))
	for _, key := range want[1:] {
		wantObject(t, c, bucket, key, append(make([]byte, 5<<20), "end"...))
	}
}

// signForPage returns the URL and the headers of the request that r describes.
func signForPage(e endpoint, bucket string, r *http.Request) (map[string]any, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequest(r.FormValue("method"), e.url()+"/"+bucket+r.FormValue("target"), nil)
	if err != nil {
		return nil, err
	}
	if req.URL.Query().Has("delete") {
		digest := md5.Sum(body)
		req.Header.Set("Content-Md5", base64.StdEncoding.EncodeToString(digest[:]))
	}
	keys, url := aws.Credentials{AccessKeyID: e.access, SecretAccessKey: e.secret}, req.URL.String()
	if r.FormValue("signature") == "query" {
		req.URL.RawQuery += "&X-Amz-Expires=900"
		url, _, err = v4.NewSigner().PresignHTTP(r.Context(), keys, req, "UNSIGNED-PAYLOAD", "s3", region, time.Now())
	} else {
		hash := sumBytes(body)
		req.Header.Set("X-Amz-Content-Sha256", hash)
		req.Header.Set("X-Amz-User-Agent", "page")
		req.Header.Set("Amz-Sdk-Request", "attempt=1")
		err = v4.NewSigner().SignHTTP(r.Context(), keys, req, hash, "s3", region, time.Now())
	}
	return map[string]any{"url": url, "headers": req.Header}, err
}
