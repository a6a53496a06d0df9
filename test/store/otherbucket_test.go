package store

import (
	"context"
	"crypto/rand"
	"testing"
	"time"

	"cairn/cluster/meta/metaclient"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/harness"
)

// meanwhile is a metadata plane that runs a function once, right before the first object is committed.
type meanwhile struct {
	metaclient.Groups
	do func()
}

func (m *meanwhile) Propose(ctx context.Context, g topology.GroupID, data []byte) ([]byte, error) {
	cmd := &metapb.RangeCommand{}
	if do := m.do; do != nil && g != topology.SystemGroup && cmd.UnmarshalVT(data) == nil && cmd.GetPutObject() != nil {
		m.do = nil
		do()
	}
	return m.Groups.Propose(ctx, g, data)
}

// TestRequestBelongsToOneBucket deletes a bucket and creates it again, encrypted, right before an object that was
// prepared for the old bucket is committed. The object must get the settings of the new bucket, or the request must
// fail.
func TestRequestBelongsToOneBucket(t *testing.T) {
	for name, size := range map[string]int{"in the row": 12, "in chunks": 100_000} {
		for _, copied := range []bool{false, true} {
			if copied {
				name += ", copied"
			}
			t.Run(name, func(t *testing.T) {
				e := openEncrypting(t)
				ctx := t.Context()
				testkit.Must(t, e.Objects.CreateBucket(ctx, acct, "source", objects.BucketOptions{Region: "us-east-1"}))
				testkit.Must(t, e.Objects.CreateBucket(ctx, acct, "plain", objects.BucketOptions{Region: "us-east-1"}))
				body := make([]byte, size)
				testkit.Must(t, harness.Bucket{Core: e.Core, Name: "source"}.Put(ctx, "from", body))

				swap := &meanwhile{Groups: e.Groups}
				remake := func() {
					testkit.Must(t, e.Objects.DeleteBucket(ctx, acct, "plain"))
					testkit.Must(t, e.Objects.CreateBucket(ctx, acct, "plain", objects.BucketOptions{Region: "us-east-1", Encrypted: true}))
				}
				s := objects.New(objects.Config{
					Meta: metaclient.New(swap,
						metaclient.Config{Staged: e.Chunks, Topology: e.Controller.Topology, Now: time.Now, Rand: rand.Reader, RetryMin: time.Millisecond}),
					Chunks: e.Bodies,
					Crypt:  e.Crypt,
					Keys:   e.keys,
					Pins:   e.Pins,
				})
				err := s.Authorize(ctx, acct, "plain", "k") // caches the bucket, as on a gateway that serves many requests
				testkit.Must(t, err)
				swap.do = remake
				if copied {
					_, err = s.CopyObject(ctx, acct, &objects.CopyInput{Bucket: "plain", Key: "k", SourceBucket: "source", SourceKey: "from"})
				} else {
					_, err = s.PutObject(ctx, acct, &objects.PutInput{Bucket: "plain", Key: "k", Attributes: &metapb.Attributes{}, Body: harness.NewBody(body)})
				}
				if swap.do != nil {
					t.Fatal("nothing was committed")
				}
				if !copied && size > storage.InlineBytesMax { // the body is gone
					if !errs.Is(err, errs.Unavailable) {
						t.Errorf("the body was read for another bucket, and the request got %v", err)
					}
					return
				}
				testkit.Must(t, err)
				o, err := e.Objects.GetObject(ctx, acct, &objects.GetInput{Bucket: "plain", Key: "k"})
				testkit.Must(t, err)
				defer o.Close()
				if mode := o.Attributes.GetEncryption().GetMode(); mode != metapb.Encryption_SSE_S3 {
					t.Errorf("the bucket encrypts its objects, and this one has the encryption %v", mode)
				}
			})
		}
	}
}
