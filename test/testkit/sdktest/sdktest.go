// Package sdktest signs and sends requests with the AWS SDK. Unlike cairn's own client, the SDK cannot share a mistake
// with the server.
package sdktest

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/test/testkit"
)

// UnsignedPayload is the hash of a body that the signature does not cover.
const UnsignedPayload = "UNSIGNED-PAYLOAD"

const defaultRegion = "us-east-1"

// NewClient returns a path-style S3 client that does not retry. It is anonymous if key is empty.
func NewClient(endpoint, key, secret string, change ...func(*s3.Options)) *s3.Client {
	o := s3.Options{Region: defaultRegion, BaseEndpoint: &endpoint, UsePathStyle: true, RetryMaxAttempts: 1}
	o.Credentials = aws.AnonymousCredentials{}
	if key != "" {
		o.Credentials = credentials.NewStaticCredentialsProvider(key, secret, "")
	}
	return s3.New(o, change...)
}

// Signer signs requests with Signature Version 4. It takes their paths as they are, like a client of S3.
type Signer struct {
	Key, Secret, Token string
	Service            string    // default: s3
	Region             string    // default: us-east-1
	Time               time.Time // default: now
}

func (s Signer) withDefaults() (Signer, aws.Credentials) {
	s.Service, s.Region = cmp.Or(s.Service, "s3"), cmp.Or(s.Region, defaultRegion)
	if s.Time.IsZero() {
		s.Time = time.Now()
	}
	return s, aws.Credentials{AccessKeyID: s.Key, SecretAccessKey: s.Secret, SessionToken: s.Token}
}

func keepPath(o *v4.SignerOptions) { o.DisableURIPathEscaping = true }

// Sign signs a request in its headers. For S3, it also declares the hash of the body in X-Amz-Content-Sha256.
func (s Signer) Sign(t testing.TB, r *http.Request, hash string) {
	t.Helper()
	s, keys := s.withDefaults()
	if s.Service == "s3" {
		r.Header.Set("X-Amz-Content-Sha256", hash)
	}
	testkit.Must(t, v4.NewSigner(keepPath).SignHTTP(context.Background(), keys, r, hash, s.Service, s.Region, s.Time))
}

// SignAdmin signs a request for the admin API, as a script does. Call it last, because it covers the body and headers.
func SignAdmin(t testing.TB, r *http.Request, key, secret string) {
	t.Helper()
	var body []byte
	if r.GetBody != nil {
		content, err := r.GetBody()
		testkit.Must(t, err)
		body, err = io.ReadAll(content)
		testkit.Must(t, err)
	}
	hash := Hash(string(body))
	r.Header.Set("X-Amz-Content-Sha256", hash)
	Signer{Key: key, Secret: secret, Service: "admin", Region: "cairn"}.Sign(t, r, hash)
}

// Presign signs a request in its URL.
func (s Signer) Presign(t testing.TB, r *http.Request, expires time.Duration) {
	t.Helper()
	s, keys := s.withDefaults()
	query := r.URL.Query()
	query.Set("X-Amz-Expires", strconv.Itoa(int(expires.Seconds())))
	r.URL.RawQuery = query.Encode()
	signed, _, err := v4.NewSigner(keepPath).PresignHTTP(context.Background(), keys, r, UnsignedPayload, s.Service, s.Region, s.Time)
	testkit.Must(t, err)
	r.URL, err = url.Parse(signed)
	testkit.Must(t, err)
}

// PostForm calls IAM or STS. form contains names and values in turn. The zero Signer sends the request unsigned.
func (s Signer) PostForm(t testing.TB, client *http.Client, target string, form ...string) (status int, body string) {
	t.Helper()
	values := url.Values{}
	for i := 0; i < len(form); i += 2 {
		values.Set(form[i], form[i+1])
	}
	encoded := values.Encode()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, target, strings.NewReader(encoded))
	testkit.Must(t, err)
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if s != (Signer{}) {
		s.Sign(t, r, Hash(encoded))
	}
	return Send(t, client, r)
}

// Hash returns the hash of a body for Sign.
func Hash(body string) string {
	sum := sha256.Sum256([]byte(body))
	return hex.EncodeToString(sum[:])
}

// Send sends a request and reads the whole response.
func Send(t testing.TB, client *http.Client, r *http.Request) (status int, body string) {
	t.Helper()
	resp, err := client.Do(r)
	testkit.Must(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	testkit.Must(t, err)
	return resp.StatusCode, string(text)
}
