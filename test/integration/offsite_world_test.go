//go:build integration

package integration

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/cmd/cairn/cli"
	"cairn/server"
	"cairn/server/config"
	"cairn/test/testkit"
	"cairn/test/testkit/clitest"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/servertest"
	"cairn/test/testkit/wait"
)

const (
	restorePatience = 2 * time.Minute
	anyPort         = "127.0.0.1:0"

	offsitePassphrase = "correct horse battery staple of this backup"
)

// offsiteStore is a running server.
type offsiteStore struct {
	*servertest.Server
	t        *testing.T
	dir, url string
	root     config.Credentials
	s3       *s3.Client
}

func offsiteConfig(dir string) config.Config {
	cfg := config.Default()
	cfg.DataDir, cfg.Listen, cfg.AdminListen, cfg.ConsoleListen = dir, anyPort, anyPort, config.ConsoleOff
	cfg.CustomerKeysOverHTTP, cfg.RestoreTimeMax = true, config.RestoreTimeMin
	return cfg
}

func startOffsiteStore(t *testing.T, cfg config.Config) *offsiteStore {
	t.Helper()
	s := &offsiteStore{Server: servertest.Start(t, cfg, server.Env{SaveAddresses: true}), t: t, dir: cfg.DataDir}
	addr, _ := s.WaitForAddrs()
	wait.NoError(t, restorePatience, s.Ready)
	var err error
	s.root, err = config.ReadCredentials(cfg.DataDir)
	testkit.Must(t, err)
	s.url = "http://" + addr.String()
	s.s3 = sdktest.NewClient(s.url, s.root.AccessKey, s.root.SecretKey)
	return s
}

func deps() cli.Deps {
	serve := func(ctx context.Context, cfg config.Config, logger *slog.Logger) error {
		return servertest.Serve(ctx, cfg, server.Env{Logger: logger, SaveAddresses: true})
	}
	return cli.Deps{Now: time.Now, Serve: serve}
}

// cairn runs a command that must succeed.
func cairn(t *testing.T, args ...string) string {
	t.Helper()
	code, out, errOut := clitest.Run(t.Context(), deps(), args...)
	if code != cli.ExitOK {
		t.Fatalf("cairn %s: exit code %d, want 0\n%s%s", strings.Join(args, " "), code, out, errOut)
	}
	return out
}

// refused runs a command that must fail with a text.
func refused(t *testing.T, want string, args ...string) {
	t.Helper()
	code, out, errOut := clitest.Run(t.Context(), deps(), args...)
	if code == cli.ExitOK || !strings.Contains(errOut, want) {
		t.Fatalf("cairn %s: exit code %d, want an error with %q\n%s%s", strings.Join(args, " "), code, want, out, errOut)
	}
}

func (s *offsiteStore) cairn(args ...string) string {
	s.t.Helper()
	return cairn(s.t, append(args, "--data-dir", s.dir)...)
}

func wantText(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Errorf("got %s\nwant %q in it", got, want)
	}
}

func file(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "secret")
	testkit.Must(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// offsiteProvider is a store behind a proxy that counts its writes.
type offsiteProvider struct {
	*offsiteStore
	endpoint, secretFile, passphrase string
	writes                           atomic.Int64
	// deny is called for each request, unless it is nil.
	deny atomic.Pointer[func(*http.Request) bool]
}

func newProvider(t *testing.T) *offsiteProvider {
	p := &offsiteProvider{
		offsiteStore: startOffsiteStore(t, offsiteConfig(t.TempDir())),
		passphrase:   "@" + file(t, offsitePassphrase),
	}
	p.secretFile = file(t, p.root.SecretKey)
	p.endpoint = p.newEndpoint()
	return p
}

func (p *offsiteProvider) newEndpoint() string {
	target, err := url.Parse(p.url)
	testkit.Must(p.t, err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			p.writes.Add(1)
		}
		if deny := p.deny.Load(); deny != nil && (*deny)(r) {
			http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	p.t.Cleanup(front.Close)
	return front.URL
}

func (p *offsiteProvider) backUp(s *offsiteStore) {
	s.t.Helper()
	s.cairn("site", "add", "cloud", "--endpoint", p.endpoint, "--no-tls", "--access-key", p.root.AccessKey, "--secret-key-file", p.secretFile)
	s.cairn("backup", "start", "cloud/acme-backup", "--passphrase", p.passphrase, "--wait")
}

func (p *offsiteProvider) restore(more ...string) []string {
	return append([]string{
		"restore", "store", "s3://acme-backup", "--endpoint", p.endpoint, "--access-key", p.root.AccessKey,
		"--secret-key-file", p.secretFile, "--passphrase", p.passphrase,
	}, more...)
}

// customerKey returns the algorithm, key and digest for the objects whose names begin with sse-c.
func customerKey(name string) (algorithm, key, digest *string) {
	if !strings.HasPrefix(name, "sse-c") {
		return nil, nil, nil
	}
	raw := bytes.Repeat([]byte{7}, 32)
	sum := md5.Sum(raw)
	return new("AES256"), new(base64.StdEncoding.EncodeToString(raw)), new(base64.StdEncoding.EncodeToString(sum[:]))
}

func (s *offsiteStore) put(key string, size int, change func(*s3.PutObjectInput)) {
	s.t.Helper()
	in := &s3.PutObjectInput{Bucket: new("photos"), Key: &key, Body: bytes.NewReader(content(key, size))}
	in.SSECustomerAlgorithm, in.SSECustomerKey, in.SSECustomerKeyMD5 = customerKey(key)
	if change != nil {
		change(in)
	}
	_, err := s.s3.PutObject(s.t.Context(), in)
	testkit.Must(s.t, err)
}

func content(key string, size int) []byte {
	var b []byte
	for sum := md5.Sum([]byte(key)); len(b) < size; sum = md5.Sum(sum[:]) {
		b = append(b, sum[:]...)
	}
	return b[:size]
}

// fill creates the bucket photos, with every kind of object.
func (s *offsiteStore) fill() {
	t, ctx, bucket := s.t, s.t.Context(), new("photos")
	_, err := s.s3.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: bucket, ObjectLockEnabledForBucket: new(true)})
	testkit.Must(t, err)
	s.cairn("keys", "create", "--alias", "own")
	for _, size := range []int{0, 100, 20_000, 3 << 20} {
		s.put("versions", size, nil)
	}
	s.put("deleted", 5000, nil)
	_, err = s.s3.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: bucket, Key: new("deleted")})
	testkit.Must(t, err)
	s.put("sse-c", 70_000, nil)
	s.put("sse-kms", 70_000, func(in *s3.PutObjectInput) {
		in.ServerSideEncryption, in.SSEKMSKeyId = types.ServerSideEncryptionAwsKms, new("alias/own")
	})
	s.put("locked", 70_000, func(in *s3.PutObjectInput) {
		in.ObjectLockMode, in.ObjectLockRetainUntilDate = types.ObjectLockModeCompliance, new(time.Now().Add(time.Hour))
		in.ChecksumAlgorithm = types.ChecksumAlgorithmCrc32
		in.Tagging, in.Metadata, in.StorageClass = new("a=b"), map[string]string{"by": "ann"}, types.StorageClassStandardIa
	})
	s.put("archived", 70_000, func(in *s3.PutObjectInput) { in.StorageClass = types.StorageClassGlacier })
	upload, err := s.s3.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: bucket, Key: new("parts")})
	testkit.Must(t, err)
	done := &types.CompletedMultipartUpload{}
	for i, size := range []int{5 << 20, 3000} {
		in := &s3.UploadPartInput{Bucket: bucket, Key: upload.Key, UploadId: upload.UploadId, PartNumber: new(int32(i + 1))}
		in.Body = bytes.NewReader(content("part", size))
		part, err := s.s3.UploadPart(ctx, in)
		testkit.Must(t, err)
		done.Parts = append(done.Parts, types.CompletedPart{ETag: part.ETag, PartNumber: in.PartNumber})
	}
	_, err = s.s3.CompleteMultipartUpload(ctx,
		&s3.CompleteMultipartUploadInput{Bucket: bucket, Key: upload.Key, UploadId: upload.UploadId, MultipartUpload: done})
	testkit.Must(t, err)
	s.cairn("keys", "rotate", "alias/own")
	s.cairn("keys", "rotate", "store")
}

// describe reads all versions in the bucket photos.
func describe(t *testing.T, c *s3.Client) string {
	t.Helper()
	ctx, bucket := t.Context(), new("photos")
	list, err := c.ListObjectVersions(ctx, &s3.ListObjectVersionsInput{Bucket: bucket})
	testkit.Must(t, err)
	var text strings.Builder
	for _, marker := range list.DeleteMarkers {
		fmt.Fprintln(&text, "marker", *marker.Key, *marker.VersionId)
	}
	for _, v := range list.Versions {
		if v.StorageClass == "GLACIER" {
			request := &types.RestoreRequest{Days: new(int32(1))}
			_, err := c.RestoreObject(ctx, &s3.RestoreObjectInput{Bucket: bucket, Key: v.Key, RestoreRequest: request})
			testkit.Must(t, err)
		}
		in := &s3.GetObjectInput{Bucket: bucket, Key: v.Key, VersionId: v.VersionId}
		in.SSECustomerAlgorithm, in.SSECustomerKey, in.SSECustomerKeyMD5 = customerKey(*v.Key)
		var got *s3.GetObjectOutput
		wait.Until(t, restorePatience, "the end of the retrieval", func() bool {
			got, err = c.GetObject(ctx, in)
			return err == nil || v.StorageClass != "GLACIER"
		})
		testkit.Must(t, err)
		body, err := io.ReadAll(got.Body)
		testkit.Must(t, err)
		testkit.Must(t, got.Body.Close())
		fmt.Fprintf(&text, "%s %s %s %s %s %x %s %s %v %d %s %s\n", *v.Key, *v.VersionId, *v.ETag, v.LastModified, v.StorageClass, md5.Sum(body),
			got.ServerSideEncryption, aws.ToString(got.SSEKMSKeyId), got.Metadata, aws.ToInt32(got.TagCount), got.ObjectLockMode,
			got.ObjectLockRetainUntilDate)
	}
	return text.String()
}

func wantObjects(t *testing.T, c *s3.Client, want string) {
	t.Helper()
	if got := describe(t, c); got != want {
		t.Errorf("the store has\n%s\nwant\n%s", got, want)
	}
}

// addTarget adds the event target hooks for the bucket photos, with a secret, and returns the count of its messages.
func (s *offsiteStore) addTarget() *atomic.Int64 {
	var messages atomic.Int64
	hooks := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { messages.Add(1) }))
	s.t.Cleanup(hooks.Close)
	s.cairn("events", "target", "add", "hooks", "webhook", "--set", "url="+hooks.URL,
		"--secret", "secret=@"+file(s.t, "a secret for the signatures"))
	return &messages
}
