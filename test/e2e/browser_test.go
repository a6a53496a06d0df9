//go:build e2e

package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// browserMax bounds how long the browser may take for a page. It needs a second or two, and a loaded machine many times
// that.
const browserMax = 2 * time.Minute

// visit is what a page of testdata/browser.html reports.
type visit struct{ Origin, Read, Wrote string }

// TestBrowser has a real browser visit pages that cairn serves as websites: one may read from and upload to another
// bucket by presigned URLs, since the rules of that bucket name its origin; the other may not.
func TestBrowser(t *testing.T) {
	t.Parallel()
	address := freePorts(t, 1)[0]
	p := start(t, "--website-listen", address, "--website-domain", "localhost")
	c := p.client()
	reports := make(chan visit, 10)
	ear := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var v visit
		if err := json.NewDecoder(r.Body).Decode(&v); err != nil {
			t.Errorf("report: %v", err)
		}
		reports <- v
	}))
	defer ear.Close()

	data, friend, stranger := newBucket(t, p.endpoint), newBucket(t, p.endpoint), newBucket(t, p.endpoint)
	put(t, c, data, "there", []byte("what is there"))
	_, port, _ := net.SplitHostPort(address)
	origin := func(bucket string) string { return "http://" + bucket + ".localhost:" + port }
	if _, err := c.PutBucketCors(t.Context(), &s3.PutBucketCorsInput{Bucket: &data, CORSConfiguration: &types.CORSConfiguration{CORSRules: []types.CORSRule{{
		AllowedOrigins: []string{origin(friend)}, AllowedMethods: []string{"GET", "PUT"}, AllowedHeaders: []string{"content-type"}, ExposeHeaders: []string{"ETag"}}}}}); err != nil {
		t.Fatal(err)
	}
	urls := s3.NewPresignClient(c)
	page, err := os.ReadFile(filepath.Join("testdata", "browser.html"))
	if err != nil {
		t.Fatal(err)
	}
	for site, next := range map[string]string{friend: origin(stranger), stranger: ""} {
		read, err := urls.PresignGetObject(t.Context(), &s3.GetObjectInput{Bucket: &data, Key: aws.String("there")})
		if err != nil {
			t.Fatal(err)
		}
		write, err := urls.PresignPutObject(t.Context(), &s3.PutObjectInput{Bucket: &data, Key: aws.String("by-" + site)})
		if err != nil {
			t.Fatal(err)
		}
		told, err := json.Marshal(map[string]string{"read": read.URL, "write": write.URL, "report": ear.URL, "next": next})
		if err != nil {
			t.Fatal(err)
		}
		makeSite(t, c, site, map[string][]byte{"index.html": page, "told.json": told})
	}

	began := time.Now()
	browse(t, origin(friend)+"/")
	next := func() (v visit) {
		t.Helper()
		select {
		case v = <-reports:
		case <-time.After(browserMax):
			t.Fatal("the page reports nothing")
		}
		return v
	}
	if v := next(); v.Origin != origin(friend) || v.Read != "what is there" || !strings.HasPrefix(v.Wrote, `200 "`) {
		t.Errorf("the page that may: %+v", v)
	}
	if v := next(); v != (visit{origin(stranger), "refused: TypeError", "refused: TypeError"}) {
		t.Errorf("the page that may not: %+v", v)
	}
	t.Logf("the browser took %v", time.Since(began).Round(time.Millisecond))
	wantObject(t, c, data, "by-"+friend, []byte("by "+origin(friend)))
	if got, err := get(t.Context(), c, data, "by-"+stranger); err == nil {
		t.Errorf("uploaded all the same: %q", got)
	}
}

// makeSite makes a website of a bucket, which everybody may read.
func makeSite(t *testing.T, c *s3.Client, bucket string, objects map[string][]byte) {
	t.Helper()
	for key, body := range objects {
		kind := http.DetectContentType(body)
		if _, err := c.PutObject(t.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: &key, Body: bytes.NewReader(body), ContentType: &kind}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := c.PutBucketWebsite(t.Context(), &s3.PutBucketWebsiteInput{Bucket: &bucket, WebsiteConfiguration: &types.WebsiteConfiguration{
		IndexDocument: &types.IndexDocument{Suffix: aws.String("index.html")}, ErrorDocument: &types.ErrorDocument{Key: aws.String("lost.html")}}}); err != nil {
		t.Fatal(err)
	}
	allow(t, c, bucket, "s3:GetObject", "/*")
}

// allow lets everybody do something in a bucket, and nothing else.
func allow(t *testing.T, c *s3.Client, bucket, action, below string) {
	t.Helper()
	policy := fmt.Sprintf(`{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": "*", "Action": %q, "Resource": ["arn:aws:s3:::%s%s", "arn:aws:s3:::%[2]s"]}]}`, action, bucket, below)
	if _, err := c.PutBucketPolicy(t.Context(), &s3.PutBucketPolicyInput{Bucket: &bucket, Policy: &policy}); err != nil {
		t.Fatal(err)
	}
}

// browse opens a page in a browser that lives until the test ends and reaches nothing but this machine.
func browse(t *testing.T, url string) {
	t.Helper()
	path := tool(t, "chromium", []string{"--version"}, "chromium", "chromium-browser", "google-chrome")
	dir, err := os.MkdirTemp("", "cairn-e2e-browser-")
	if err != nil {
		t.Fatal(err)
	}
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"--headless", "--user-data-dir=" + dir, "--disable-gpu", "--disable-dev-shm-usage", "--no-first-run", "--no-proxy-server",
		"--disable-background-networking", "--disable-component-update", "--disable-sync", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE *.localhost, EXCLUDE 127.0.0.1"}
	if os.Getuid() == 0 {
		args = append(args, "--no-sandbox") // it has none for root
	}
	cmd := exec.Command(path, append(args, url)...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // it has many processes
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait()
		if t.Failed() {
			text, _ := os.ReadFile(log.Name())
			t.Logf("the browser's log:\n%.5000s", text)
		}
		log.Close()
		os.RemoveAll(dir)
	})
}
