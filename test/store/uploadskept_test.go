package store

import (
	"context"
	"testing"

	"cairn/cluster/meta/metaclient"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/harness"
)

// beforeFence is a metadata plane that runs a function once, right before the first range of a bucket is fenced.
type beforeFence struct {
	metaclient.Groups
	do func()
}

func (m *beforeFence) Propose(ctx context.Context, g topology.GroupID, data []byte) ([]byte, error) {
	cmd := &metapb.RangeCommand{}
	if do := m.do; do != nil && g != topology.SystemGroup && cmd.UnmarshalVT(data) == nil && cmd.GetFenceBucket() != nil {
		m.do = nil
		do()
	}
	return m.Groups.Propose(ctx, g, data)
}

// TestDeletionThatFailsKeepsUploads deletes a bucket with an upload in progress. An object that is written at that
// moment prevents the deletion, so the upload must still exist.
func TestDeletionThatFailsKeepsUploads(t *testing.T) {
	c, b := openWith(t, harness.Options{})
	ctx := t.Context()
	up, err := c.Objects.CreateUpload(ctx, acct, &objects.CreateUploadInput{Bucket: b.Name, Key: "upload", Attributes: &metapb.Attributes{}})
	if err != nil {
		t.Fatal(err)
	}
	part := func() error {
		_, err := c.Objects.UploadPart(ctx, acct, &objects.UploadPartInput{Bucket: b.Name, Key: "upload", UploadID: up.ID, Number: 1, Body: harness.NewBody([]byte("part"))})
		return err
	}
	if err := part(); err != nil {
		t.Fatal(err)
	}
	at := &beforeFence{Groups: c.Groups, do: func() {
		if err := b.Put(ctx, "object", []byte("x")); err != nil {
			t.Error(err)
		}
	}}
	if err := over(c, at).DeleteBucket(ctx, acct, b.Name); !errs.Is(err, errs.BucketNotEmpty) {
		t.Fatalf("the bucket has an object, and its deletion got %v", err)
	}
	if err := part(); err != nil {
		t.Errorf("the bucket stays, and its upload does not: %v", err)
	}
	if err := b.Delete(ctx, "object"); err != nil {
		t.Fatal(err)
	}
	if err := c.Objects.DeleteBucket(ctx, acct, b.Name); err != nil {
		t.Errorf("an upload keeps the bucket: %v", err)
	}
}
