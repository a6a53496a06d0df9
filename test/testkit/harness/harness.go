// Package harness opens complete stores inside a test, on an in-memory or a real file system, and provides their
// buckets to package checker.
package harness

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/checker"
)

// Account is the account that the harness uses.
var Account = objects.Account{ID: "tester", DisplayName: "tester"}

// UnencryptedVariable is an environment variable. By default, the stores of the harness encrypt objects, like
// the product. If it is set, they encrypt none unless a test specifies otherwise. For metadata, see EncryptMetadata.
const UnencryptedVariable = "CAIRN_TEST_UNENCRYPTED"

// Encrypted reports whether stores encrypt by default, which they do unless UnencryptedVariable is set.
func Encrypted() bool { return os.Getenv(UnencryptedVariable) == "" }

// Unencrypted sets UnencryptedVariable until the test ends, for tests that need unencrypted data. They cannot be
// parallel.
func Unencrypted(t testing.TB) { t.Setenv(UnencryptedVariable, "1") }

// Options are the options of a store under test.
type Options struct {
	FS            vfsx.FS
	Dir           string
	Zones         int
	DrivesPerZone int
	Workers       bool
	Log           bool // to standard error
	Tune          func(*core.Tuning)
	Config        func(*config.Config) // changes the configuration that Open uses
	Env           func(*core.Env)      // changes the environment that Open uses
}

// Small configures a store with small files and infrequent heartbeats. Elections then take a few seconds, which cost no
// time in a bubble.
func Small(t *core.Tuning) {
	t.Raft.HeartbeatTimeout = time.Second
	t.Raft.CommitTimeout = 500 * time.Millisecond
	t.Raft.LogMemTableBytes, t.Raft.StateMemTableBytes = 1<<20, 1<<20
	t.Controller.Tick = time.Second
	t.Drive = func(d *drive.Config) {
		d.ExtentBytes, d.MemTableBytes, d.FlushBytes = 8<<20, 256<<10, 2<<20
	}
}

// EncryptMetadata returns an Options.Tune. With false, a new store has its metadata in clear text, as before 0.7.0.
// With true, which is the default, such a store converts the metadata.
func EncryptMetadata(encrypt bool) func(*core.Tuning) {
	return func(t *core.Tuning) {
		if !encrypt {
			t.Controller.Format, t.Controller.KeepFormat = topology.FormatOldest, true
			t.EncryptMetadataFrom = topology.FormatNewest
		}
	}
}

// Open opens a store with the settings of Small.
func Open(ctx context.Context, o Options) (*core.Core, error) {
	cfg := config.Default()
	cfg.DataDir = o.Dir
	cfg.Zones, cfg.DrivesPerZone = o.Zones, o.DrivesPerZone
	cfg.CacheBytes, cfg.BufferBytes = 4<<20, 32<<20
	cfg.Reserve = 1
	env := core.Env{FS: o.FS, Tune: func(t *core.Tuning) {
		t.Workers = o.Workers
		Small(t)
		if o.Tune != nil {
			o.Tune(t)
		}
	}}
	if o.Log {
		env.Logger = slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
	if o.Config != nil {
		o.Config(&cfg)
	}
	if o.Env != nil {
		o.Env(&env)
	}
	return core.Open(ctx, cfg, env)
}

// MustOpen is like Open, but ends the test on an error. The caller closes the store.
func MustOpen(t testing.TB, o Options) *core.Core {
	t.Helper()
	c, err := Open(t.Context(), o)
	testkit.Must(t, err)
	return c
}

// TellTime makes a client confirm the store's clock and waits until the store uses this clock for scheduled work. After
// a start, the store does not know for how long it was stopped.
func TellTime(c *core.Core) {
	for {
		c.Groups.ClientAgrees(time.Now())
		if c.Groups.Time().Reached(time.Now().Add(-time.Second)) {
			return
		}
		time.Sleep(time.Second)
	}
}

// Bucket is a bucket of a store. It implements checker.Store.
type Bucket struct {
	Core *core.Core
	Name string
}

// MakeBucket creates a bucket, or uses an existing one of the same name.
func MakeBucket(ctx context.Context, c *core.Core, name string) (Bucket, error) {
	err := c.Objects.CreateBucket(ctx, Account, name, objects.BucketOptions{Region: "us-east-1", Encrypted: Encrypted()})
	if errs.Is(err, errs.BucketAlreadyOwned) {
		err = nil
	}
	return Bucket{c, name}, err
}

// MustMakeBucket is like MakeBucket, but ends the test on an error.
func MustMakeBucket(t testing.TB, c *core.Core, name string) Bucket {
	t.Helper()
	b, err := MakeBucket(t.Context(), c, name)
	testkit.Must(t, err)
	return b
}

// body is an objects.Body without expected checksums.
type body struct {
	*bytes.Reader
	sums []*metapb.Checksum
}

func (b *body) Size() int64                   { return b.Reader.Size() }
func (b *body) Checksums() []*metapb.Checksum { return b.sums }

func (b *body) Algorithm() metapb.ChecksumAlgorithm { return metapb.ChecksumAlgorithm_CHECKSUM_NONE }

// NewBody returns a body with these bytes.
func NewBody(p []byte) objects.Body { return &body{Reader: bytes.NewReader(p)} }

// Put stores an object.
func (b Bucket) Put(ctx context.Context, key string, p []byte) error {
	return b.PutInClass(ctx, key, "", p)
}

// PutInClass stores an object in a storage class. An empty class selects the default.
func (b Bucket) PutInClass(ctx context.Context, key string, class storage.StorageClass, p []byte) error {
	_, err := b.Core.Objects.PutObject(ctx, Account, &objects.PutInput{
		Bucket: b.Name, Key: storage.Key(key), Body: NewBody(p), Attributes: &metapb.Attributes{StorageClass: string(class)},
	})
	return err
}

// Delete deletes an object.
func (b Bucket) Delete(ctx context.Context, key string) error {
	_, err := b.Core.Objects.DeleteObject(ctx, Account, b.Name, objects.DeleteItem{Key: storage.Key(key)})
	return err
}

// Get reads an entire object.
func (b Bucket) Get(ctx context.Context, key string) ([]byte, error) {
	o, err := b.Core.Objects.GetObject(ctx, Account, &objects.GetInput{Bucket: b.Name, Key: storage.Key(key)})
	if errs.Is(err, errs.NoSuchKey) || errs.Is(err, errs.IsDeleteMarker) {
		return nil, checker.ErrNotFound
	}
	if err != nil {
		return nil, err
	}
	defer o.Close()
	var buf bytes.Buffer
	if err := o.Send(&buf); err != nil {
		return nil, err
	}
	if int64(buf.Len()) != o.Size {
		return nil, fmt.Errorf("%d bytes of %d came: %w", buf.Len(), o.Size, io.ErrUnexpectedEOF)
	}
	return buf.Bytes(), nil
}

// List lists all keys, page by page.
func (b Bucket) List(ctx context.Context) (keys []string, err error) {
	for after := ""; ; {
		page, err := b.Core.Objects.ListObjects(ctx, Account, &objects.ListInput{Bucket: b.Name, After: after, Max: 100})
		if err != nil {
			return nil, err
		}
		for _, o := range page.Objects {
			keys = append(keys, string(o.Key))
		}
		if !page.Truncated {
			return keys, nil
		}
		after = page.Next
	}
}

// PutParts stores an object with a multipart upload. The parts are numbered from 1.
func PutParts(ctx context.Context, s *objects.Store, in *objects.CreateUploadInput, parts ...[]byte) error {
	up, err := s.CreateUpload(ctx, Account, in)
	if err != nil {
		return err
	}
	complete := &objects.CompleteInput{Bucket: in.Bucket, Key: in.Key, UploadID: up.ID}
	for i, p := range parts {
		part := &objects.UploadPartInput{Bucket: in.Bucket, Key: in.Key, UploadID: up.ID, Number: i + 1, Body: NewBody(p)}
		if in.Encryption != nil {
			part.Customer = in.Encryption.Customer
		}
		out, err := s.UploadPart(ctx, Account, part)
		if err != nil {
			return err
		}
		complete.Parts = append(complete.Parts, objects.CompletePart{Number: part.Number, ETag: out.ETag})
	}
	_, err = s.CompleteUpload(ctx, Account, complete)
	return err
}

// ReadObject returns the bytes of the object, version or range that the input selects.
func ReadObject(ctx context.Context, s *objects.Store, in *objects.GetInput) ([]byte, error) {
	o, err := s.GetObject(ctx, Account, in)
	if err != nil {
		return nil, err
	}
	defer o.Close()
	var buf bytes.Buffer
	err = o.Send(&buf)
	return buf.Bytes(), err
}
