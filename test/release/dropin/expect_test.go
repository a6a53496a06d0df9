//go:build compose

package dropin

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/test/testkit/sdktest"
)

// expectation is the section x-expect.
type expectation struct {
	Server  string   // the service; default: minio
	Stay    []string // other services that keep running
	Wrapped bool     // the first process is a shell that does not pass signals on
	Keys    string   // "ACCESSKEY SECRETKEY"
	Region  string   // that the application signs for
	Port    int      // default: 9000
	Console int      // default: 9001; -1: none
	TLS     bool     // the test provides a certificate in ./certs
	Buckets []string // all buckets
	// Download and Upload are the buckets or "BUCKET/PREFIX" that need no keys. Everything else must be private.
	Download, Upload []string
	Objects          map[string]string // content by "BUCKET/KEY"; "-": it does not exist
	Versioned        []string
	Expire           map[string]int32  // days by bucket
	Retention        map[string]string // mode by bucket
	Origins          map[string]bool   // whether web pages may use the first bucket
	Users            []struct {
		Keys                 string
		Writes, Reads, Never string // buckets; Reads allows no writes
	}
	Logs []string
}

// check uses the server like an application, from outside the image and with AWS's SDK.
func (p *project) check() {
	t, w, id := p.t, p.want, p.containers[p.want.Server]
	host, _, _ := strings.Cut(docker(t, "inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}} {{end}}", id), " ")
	if host == "" {
		t.Fatal("the server has stopped")
	}
	scheme := map[bool]string{false: "http", true: "https"}[w.TLS]
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	defer transport.CloseIdleConnections()
	a := application{p, fmt.Sprintf("%s://%s:%d", scheme, host, cmp.Or(w.Port, 9000)), &http.Client{Transport: transport, Timeout: patience}}
	a.checkBuckets()
	a.checkSettings()
	a.checkUsers()
	if w.Console >= 0 {
		console := fmt.Sprintf("%s://%s:%d", scheme, host, cmp.Or(w.Console, 9001))
		if _, page, _ := a.send("GET", console+"/", nil); !strings.Contains(page, "<html") {
			t.Errorf("the console's port returns %.100q", page)
		}
		if _, page, _ := a.send("GET", console+"/metrics", nil); strings.Contains(page, "cairn_") {
			t.Error("the console's port serves the admin API")
		}
	}
	docker(t, "exec", id, "cairn", "status") // as docs/guides/minio-image.md says
	// Besides Docker's resolver, only S3 and the console may listen on anything but 127.0.0.1.
	listening := docker(t, "exec", id, "sh", "-c", `netstat -ltn | grep LISTEN | grep -vc ' 127\.0\.0\.'`)
	if want := map[bool]string{true: "2", false: "1"}[w.Console >= 0]; listening != want {
		t.Errorf("%s ports are open to the network, want %s", listening, want)
	}
	logs := docker(t, "logs", id)
	for _, text := range w.Logs {
		if !strings.Contains(logs, text) {
			t.Errorf("the log lacks %q", text)
		}
	}
	if strings.Contains(logs, "default credentials") != strings.HasSuffix(w.Keys, " minioadmin") {
		t.Error("the warning about default credentials is missing or wrong")
	}
	if !w.Wrapped {
		docker(t, "stop", "-t", "60", id)
		if code := docker(t, "wait", id); code != "0" {
			t.Errorf("exit code %s after docker stop", code)
		}
	}
}

type application struct {
	*project
	url  string
	http *http.Client
}

func (a application) client(keys string) *s3.Client {
	access, secret, _ := strings.Cut(keys, " ")
	return sdktest.NewClient(a.url, access, secret, func(o *s3.Options) {
		o.Region, o.HTTPClient = cmp.Or(a.want.Region, o.Region), a.http
	})
}

func (a application) send(method, url string, header http.Header) (int, string, http.Header) {
	a.t.Helper()
	request, err := http.NewRequestWithContext(a.t.Context(), method, url, nil)
	if err != nil {
		a.t.Fatal(err)
	}
	request.Header = header
	response, err := a.http.Do(request)
	if err != nil {
		a.t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		a.t.Fatal(err)
	}
	return response.StatusCode, string(body), response.Header
}

func (a application) put(c *s3.Client, path string) error {
	bucket, key, _ := strings.Cut(path, "/")
	_, err := c.PutObject(a.t.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: &key, Body: strings.NewReader("probe")})
	return err
}

func (a application) get(c *s3.Client, path string) (string, error) {
	bucket, key, _ := strings.Cut(path, "/")
	out, err := c.GetObject(a.t.Context(), &s3.GetObjectInput{Bucket: &bucket, Key: &key})
	if err != nil {
		return "", err
	}
	defer out.Body.Close()
	content, err := io.ReadAll(out.Body)
	return string(content), err
}

func (a application) checkBuckets() {
	t, w, root := a.t, a.want, a.client(a.want.Keys)
	var names []string
	eventually(t, "ListBuckets", func() error {
		out, err := root.ListBuckets(t.Context(), nil)
		if err != nil {
			return err
		}
		names = nil
		for _, b := range out.Buckets {
			names = append(names, *b.Name)
		}
		if w.Wrapped && len(names) < len(w.Buckets) { // a script in the server's container is creating them
			return fmt.Errorf("buckets %q", names)
		}
		return nil
	})
	if !slices.Equal(names, slices.Sorted(slices.Values(w.Buckets))) {
		t.Fatalf("buckets %q, want %q", names, w.Buckets)
	}
	// Many applications create their bucket themselves.
	if _, err := root.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: aws.String("from-application")}); err != nil {
		t.Fatal(err)
	}
	for _, place := range slices.Concat(w.Buckets, w.Download, w.Upload, []string{"from-application"}) {
		if err := a.put(root, place+"/probe"); err != nil {
			t.Fatal(err)
		}
		for method, public := range map[string][]string{"GET": w.Download, "PUT": w.Upload} {
			want := map[bool]int{true: http.StatusOK, false: http.StatusForbidden}[slices.Contains(public, place)]
			if status, _, _ := a.send(method, a.url+"/"+place+"/probe", nil); status != want {
				t.Errorf("anonymous %s in %s: %d, want %d", method, place, status, want)
			}
		}
	}
	for path, want := range w.Objects {
		got, err := a.get(root, path)
		if want == "-" && (err == nil || !strings.Contains(err.Error(), "NoSuchKey")) || want != "-" && (err != nil || strings.TrimSpace(got) != want) {
			t.Errorf("%s: %q, %v; want %q", path, got, err, want)
		}
	}
}

func (a application) checkSettings() {
	t, w, root := a.t, a.want, a.client(a.want.Keys)
	for _, bucket := range w.Versioned {
		if out, err := root.GetBucketVersioning(t.Context(), &s3.GetBucketVersioningInput{Bucket: &bucket}); err != nil || out.Status != "Enabled" {
			t.Errorf("%s has no versioning: %v", bucket, err)
		}
	}
	for bucket, days := range w.Expire {
		out, err := root.GetBucketLifecycleConfiguration(t.Context(), &s3.GetBucketLifecycleConfigurationInput{Bucket: &bucket})
		if err != nil || *out.Rules[0].Expiration.Days != days {
			t.Errorf("objects in %s do not expire after %d days: %v", bucket, days, err)
		}
	}
	for bucket, mode := range w.Retention {
		out, err := root.GetObjectRetention(t.Context(), &s3.GetObjectRetentionInput{Bucket: &bucket, Key: aws.String("probe")})
		if err != nil || string(out.Retention.Mode) != mode {
			t.Errorf("new objects in %s have no retention %s: %v", bucket, mode, err)
		}
	}
	for origin, want := range w.Origins {
		_, _, header := a.send("OPTIONS", a.url+"/"+w.Buckets[0]+"/probe", http.Header{"Origin": {origin}, "Access-Control-Request-Method": {"PUT"}})
		if got := header.Get("Access-Control-Allow-Origin") != ""; got != want {
			t.Errorf("origin %s allowed: %v", origin, got)
		}
	}
}

func (a application) checkUsers() {
	denied := func(err error) bool { return err != nil && strings.Contains(err.Error(), "StatusCode: 403") }
	for _, u := range a.want.Users {
		c := a.client(u.Keys)
		if u.Writes != "" {
			if err := a.put(c, u.Writes+"/probe"); err != nil {
				a.t.Errorf("%s cannot write: %v", u.Keys, err)
			}
		}
		if u.Reads != "" {
			if _, err := a.get(c, u.Reads+"/probe"); err != nil || !denied(a.put(c, u.Reads+"/probe")) {
				a.t.Errorf("%s cannot read %s, or can write there: %v", u.Keys, u.Reads, err)
			}
		}
		if u.Never != "" {
			if _, err := a.get(c, u.Never+"/probe"); !denied(err) {
				a.t.Errorf("%s reading %s: %v, want 403", u.Keys, u.Never, err)
			}
		}
	}
}
