//go:build e2e

package e2e

import (
	"bytes"
	"compress/gzip"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/feature/s3/transfermanager"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// proxyClient sends what proxies tend to change. Its address is proxyClientIP, so that it differs from the proxy's.
type proxyClient struct {
	*s3.Client
	web    *http.Client
	bucket string // has the name of the proxy
	url    string // of the bucket
}

const proxyClientIP = "127.0.0.2"

func newProxyClient(t *testing.T, proxy string, e endpoint, pool *x509.CertPool) *proxyClient {
	t.Helper()
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(proxyClientIP)}}
	web := &http.Client{Transport: &http.Transport{DialContext: dialer.DialContext, TLSClientConfig: &tls.Config{RootCAs: pool}, DisableCompression: true, ExpectContinueTimeout: time.Minute}}
	c := s3.New(e.once().Options(), func(o *s3.Options) {
		o.BaseEndpoint, o.HTTPClient, o.RequestChecksumCalculation = aws.String("https://"+e.host), web, aws.RequestChecksumCalculationWhenSupported
	})
	if _, err := c.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &proxy}); err != nil {
		t.Fatal(err)
	}
	return &proxyClient{c, web, proxy, "https://" + e.host + "/" + proxy}
}

// fetch sends a GET without the SDK.
func (c *proxyClient) fetch(t *testing.T, url string, header http.Header) (int, []byte) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	maps.Copy(req.Header, header)
	resp, err := c.web.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, body
}

// wantContent reads an object with the SDK and with a presigned URL.
func (c *proxyClient) wantContent(t *testing.T, key string, want []byte) {
	t.Helper()
	wantObject(t, c.Client, c.bucket, key, want)
	link, err := s3.NewPresignClient(c.Client).PresignGetObject(t.Context(), &s3.GetObjectInput{Bucket: &c.bucket, Key: &key})
	if err != nil {
		t.Fatal(err)
	}
	if status, got := c.fetch(t, link.URL, nil); status != http.StatusOK || !bytes.Equal(got, want) {
		t.Errorf("presigned %q: %d with %d bytes, want 200 with the %d stored bytes", key, status, len(got), len(want))
	}
}

func (c *proxyClient) keys(t *testing.T) {
	keys := []string{"plain", "a//b", "/leading", "trailing/", "a/./b", "a/../b", "..", "a%2Fb", "50%", "a+b c", "ü/日本", "q?x=1&y", "back\\slash", "semi;colon", "#",
		"two\nlines", "{a}[b]|*", strings.Repeat("ü", 512)}
	const aboveRoot = "../../a"
	if c.bucket != "nginx" {
		keys = append(keys, aboveRoot)
	} else if status, _ := c.fetch(t, c.url+"/"+aboveRoot, nil); status != http.StatusBadRequest {
		t.Errorf("%s: %d, but the manual says 400", aboveRoot, status)
	}
	for i, key := range keys {
		body := noiseBytes(uint64(i), int64(1000*i))
		put(t, c.Client, c.bucket, key, body)
		c.wantContent(t, key, body)
	}
	slices.Sort(keys)
	if got, _ := listKeys(t, c.Client, &s3.ListObjectsV2Input{Bucket: &c.bucket}); !slices.Equal(got, keys) {
		t.Errorf("listed %q, want %q", got, keys)
	}
}

func (c *proxyClient) metadata(t *testing.T) {
	want := map[string]string{"a_b": "c", "a.b": "two  spaces", "text": "Grüße", "empty": ""}
	for i := range 200 {
		want[fmt.Sprint("n", i)] = "v"
	}
	key, disposition := "metadata", "attachment; filename="+strings.Repeat("a", 8000)
	if _, err := c.PutObject(t.Context(), &s3.PutObjectInput{Bucket: &c.bucket, Key: &key, Metadata: want, ContentDisposition: &disposition}); err != nil {
		t.Fatal(err)
	}
	got, err := c.HeadObject(t.Context(), &s3.HeadObjectInput{Bucket: &c.bucket, Key: &key})
	if err != nil {
		t.Fatal(err)
	}
	if !maps.Equal(got.Metadata, want) || aws.ToString(got.ContentDisposition) != disposition {
		t.Errorf("got %v and a disposition of %d bytes, want %v and %d", got.Metadata, len(aws.ToString(got.ContentDisposition)), want, len(disposition))
	}
}

func (c *proxyClient) encodedObject(t *testing.T) {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, err := w.Write(make([]byte, 5000))
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	if _, err := c.PutObject(t.Context(), &s3.PutObjectInput{Bucket: &c.bucket, Key: aws.String("packed"), Body: bytes.NewReader(packed.Bytes()), ContentEncoding: aws.String("gzip")}); err != nil {
		t.Fatal(err)
	}
	c.wantContent(t, "packed", packed.Bytes())
}

func (c *proxyClient) location(t *testing.T) {
	big := noiseBytes(99, 20<<20)
	out, err := transfermanager.New(c.Client).UploadObject(t.Context(), &transfermanager.UploadObjectInput{Bucket: &c.bucket, Key: aws.String("big"), Body: bytes.NewReader(big)})
	if err != nil {
		t.Fatal(err)
	}
	if got := aws.ToString(out.Location); got != c.url+"/big" {
		t.Errorf("Location is %q, want %s/big", got, c.url)
	}
	wantObject(t, c.Client, c.bucket, "big", big)
}

// failedUploads sends uploads that fail before, in and after their body.
func (c *proxyClient) failedUploads(t *testing.T) {
	const size = 16 << 20 // more than the buffers of the connections
	// The SDK sets no HTTP version, so net/http does not wait for 100 Continue. Caddy may then reset the connection
	// before the client has read the error, as the manual says.
	waitForContinue := func(o *s3.Options) {
		o.HTTPClient = smithyhttp.ClientDoFunc(func(r *http.Request) (*http.Response, error) {
			r.ProtoMajor, r.ProtoMinor = 1, 1
			return c.web.Do(r)
		})
	}
	put(t, c.Client, c.bucket, "kept", []byte("old"))
	for want, in := range map[string]*s3.PutObjectInput{
		"NoSuchBucket": {Bucket: aws.String("missing"), Body: noise(1, size)},
		"broken file":  {Bucket: &c.bucket, Body: io.MultiReader(noise(1, size/2), iotest.ErrReader(errors.New("broken file")))},
		"BadDigest":    {Bucket: &c.bucket, Body: noise(1, size), ContentMD5: aws.String("AAAAAAAAAAAAAAAAAAAAAA==")},
	} {
		in.Key, in.ContentLength = aws.String("kept"), aws.Int64(size)
		if _, err := c.PutObject(t.Context(), in, waitForContinue); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
		wantObject(t, c.Client, c.bucket, "kept", []byte("old"))
	}
}

// clientAddress checks that policies see the client's address and protocol, whatever the client claims.
func (c *proxyClient) clientAddress(t *testing.T) {
	put(t, c.Client, c.bucket, "guarded", nil)
	for ip, want := range map[string]int{proxyClientIP: http.StatusOK, "127.0.0.1": http.StatusForbidden, "192.0.2.1": http.StatusForbidden} {
		policy := fmt.Sprintf(`{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::%s/*",
			"Condition": {"IpAddress": {"aws:SourceIp": %q}, "Bool": {"aws:SecureTransport": "true"}}}]}`, c.bucket, ip)
		if _, err := c.PutBucketPolicy(t.Context(), &s3.PutBucketPolicyInput{Bucket: &c.bucket, Policy: &policy}); err != nil {
			t.Fatal(err)
		}
		if got, _ := c.fetch(t, c.url+"/guarded", http.Header{}); got != want {
			t.Errorf("with a policy for %s: %d, want %d", ip, got, want)
		}
		if c.bucket == "direct" { // no proxy replaces forged headers, so they take access away
			want = http.StatusForbidden
		}
		if got, _ := c.fetch(t, c.url+"/guarded", http.Header{"X-Forwarded-For": {"192.0.2.1"}, "X-Forwarded-Proto": {"http"}}); got != want {
			t.Errorf("with forged headers and a policy for %s: %d, want %d", ip, got, want)
		}
	}
}
