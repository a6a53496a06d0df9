package store

import (
	"bytes"
	"crypto/rand"
	"io"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/s3api/objects"
	"cairn/server/core"
	"cairn/test/testkit"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
)

const cachedKeyARN = "arn:aws:kms:us-east-1:000000000000:key/one"

// cachingStore is a store with a cache of chunks, and a client for one of its objects.
type cachingStore struct {
	t          *testing.T
	client     *s3.Client
	keys       *harness.Keys
	shardReads atomic.Int64
}

func openCaching(t *testing.T) *cachingStore {
	s, fs := &cachingStore{t: t, keys: sharedKeys()}, memfs.New()
	c := harness.MustOpen(t, harness.Options{FS: fs, Dir: "/data", Zones: 1, DrivesPerZone: 1, Tune: func(tune *core.Tuning) {
		tune.Keys, tune.ChunkCacheBytes = s.keys, 16<<20
	}})
	t.Cleanup(func() { testkit.Must(t, c.Close()) })
	testkit.Must(t, c.Objects.CreateBucket(t.Context(), acct, "bucket", objects.BucketOptions{Region: "us-east-1", Encrypted: true}))
	fs.SetHook(func(op memfs.Op, path string) error {
		if op == memfs.OpRead && strings.Contains(path, "/extents/") {
			s.shardReads.Add(1)
		}
		return nil
	})
	s.client = viaSDK(t, c.Objects).client
	return s
}

func (s *cachingStore) put() (body []byte, version *string) {
	s.t.Helper()
	body = make([]byte, 1<<20)
	rand.Read(body)
	out, err := s.client.PutObject(s.t.Context(), &s3.PutObjectInput{
		Bucket: new("bucket"), Key: new("key"), Body: bytes.NewReader(body),
		ServerSideEncryption: types.ServerSideEncryptionAwsKms, SSEKMSKeyId: new(cachedKeyARN),
	})
	testkit.Must(s.t, err)
	return body, out.VersionId
}

func (s *cachingStore) get(version *string) ([]byte, error) {
	out, err := s.client.GetObject(s.t.Context(), &s3.GetObjectInput{Bucket: new("bucket"), Key: new("key"), VersionId: version})
	if err != nil {
		return nil, err
	}
	defer out.Body.Close()
	return io.ReadAll(out.Body)
}

// putAndCache writes the object, and reads it until that needs no drive.
func (s *cachingStore) putAndCache() (version *string) {
	s.t.Helper()
	want, version := s.put()
	for download := 1; download <= 4; download++ {
		before := s.shardReads.Load()
		got, err := s.get(nil)
		if err != nil || !bytes.Equal(got, want) {
			s.t.Fatalf("download %d: got %d bytes that differ, and %v", download, len(got), err)
		}
		if cached := s.shardReads.Load() == before; cached != (download == 4) {
			s.t.Fatalf("download %d came from the cache: %t", download, cached)
		}
	}
	return version
}

func (s *cachingStore) remove(version *string) {
	s.t.Helper()
	_, err := s.client.DeleteObject(s.t.Context(), &s3.DeleteObjectInput{Bucket: new("bucket"), Key: new("key"), VersionId: version})
	testkit.Must(s.t, err)
}

func (s *cachingStore) wantError(version *string, code string) {
	s.t.Helper()
	if got, err := s.get(version); len(got) > 0 || err == nil || !strings.Contains(err.Error(), code) {
		s.t.Errorf("got %d bytes and %v, want %s", len(got), err, code)
	}
}

func TestCachedObjectIsGoneAfterAnOverwriteDeleteOrPurge(t *testing.T) {
	s := openCaching(t)
	s.putAndCache()
	s.putAndCache()
	s.remove(nil)
	s.wantError(nil, "NoSuchKey")

	_, err := s.client.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{
		Bucket: new("bucket"), VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled},
	})
	testkit.Must(t, err)
	version := s.putAndCache()
	s.remove(version)
	s.wantError(version, "NoSuchVersion")
}

func TestCachedObjectNeedsItsKey(t *testing.T) {
	s := openCaching(t)
	s.putAndCache()
	s.keys.Disable(cachedKeyARN, true)
	s.wantError(nil, "AccessDenied")
}
