package store

import (
	"context"
	"sync"
	"testing"

	"cairn/cluster/meta/metaclient"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/core"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/harness"
)

// holding is a metadata plane that delays the first range command that held selects.
type holding struct {
	metaclient.Groups
	held func(*metapb.RangeCommand) bool
	once sync.Once
	at   chan struct{} // closed when the command has arrived
	on   chan struct{} // close it to let the command continue
}

func newHolding(g metaclient.Groups, held func(*metapb.RangeCommand) bool) *holding {
	return &holding{Groups: g, held: held, at: make(chan struct{}), on: make(chan struct{})}
}

func (h *holding) Propose(ctx context.Context, g topology.GroupID, data []byte) ([]byte, error) {
	cmd := &metapb.RangeCommand{}
	if g != topology.SystemGroup && cmd.UnmarshalVT(data) == nil && h.held(cmd) {
		h.once.Do(func() {
			close(h.at)
			<-h.on
		})
	}
	return h.Groups.Propose(ctx, g, data)
}

func putsBucket(cmd *metapb.RangeCommand) bool    { return cmd.GetPutBucket() != nil }
func fencesBucket(cmd *metapb.RangeCommand) bool  { return cmd.GetFenceBucket() != nil }
func removesBucket(cmd *metapb.RangeCommand) bool { return cmd.GetDropBucket() != nil }

// TestHeldUpGateway has three gateways. One of them is delayed at some command of a creation or deletion while the
// others continue. Its later commands must not undo what was decided meanwhile.
func TestHeldUpGateway(t *testing.T) {
	c, _ := openWith(t, harness.Options{}) // without workers, so that nothing else completes the operations
	ctx := t.Context()
	const name = "held-up"
	key := func(s *objects.Store) harness.Bucket {
		return harness.Bucket{Core: &core.Core{Objects: s}, Name: name}
	}
	// begin starts what on a gateway that is delayed and waits until it is. It returns a function that lets the gateway
	// continue to the end.
	begin := func(held func(*metapb.RangeCommand) bool, what func(*objects.Store) error) (end func() error) {
		h := newHolding(c.Groups, held)
		done := make(chan error, 1)
		go func() { done <- what(over(c, h)) }()
		<-h.at
		return func() error {
			close(h.on)
			return <-done
		}
	}

	create := func(s *objects.Store) error { return s.CreateBucket(ctx, acct, name, objects.BucketOptions{}) }
	remove := func(s *objects.Store) error { return s.DeleteBucket(ctx, acct, name) }

	two := func() (b, other *objects.Store) { return c.Objects, over(c, c.Groups) }

	t.Run("creation", func(t *testing.T) {
		b, other := two()
		end := begin(putsBucket, create)
		testkit.Must(t, create(b))
		testkit.Must(t, key(other).Put(ctx, "key", []byte("body"))) // it caches the bucket from now on
		testkit.Must(t, key(other).Delete(ctx, "key"))
		testkit.Must(t, remove(b))
		if err := end(); !errs.Is(err, errs.BucketBusy) {
			t.Errorf("the creation that came late: %v", err)
		}
		if err := key(other).Put(ctx, "key", []byte("body")); !errs.Is(err, errs.NoSuchBucket) {
			t.Errorf("a put into the deleted bucket: %v", err)
		}
	})
	t.Run("creation, between fence and drop", func(t *testing.T) {
		b, other := two()
		endCreation := begin(putsBucket, create)
		testkit.Must(t, create(b))
		endDeletion := begin(removesBucket, remove)
		if err := endCreation(); !errs.Is(err, errs.BucketBusy) {
			t.Errorf("the creation that came late: %v", err)
		}
		if err := key(other).Put(ctx, "key", nil); !errs.Is(err, errs.BucketBusy) {
			t.Errorf("a put into the fenced bucket: %v", err)
		}
		testkit.Must(t, endDeletion())
		if err := key(other).Put(ctx, "key", nil); !errs.Is(err, errs.NoSuchBucket) {
			t.Errorf("a put into the deleted bucket: %v", err)
		}
	})
	t.Run("lift", func(t *testing.T) {
		b, other := two()
		testkit.Must(t, create(b))
		testkit.Must(t, key(other).Put(ctx, "key", []byte("body")))
		end := begin(putsBucket, remove) // it found the key
		testkit.Must(t, key(other).Delete(ctx, "key"))
		finishBuckets(t, b)
		testkit.Must(t, end()) // one of the gateways has deleted the bucket
		if err := key(other).Put(ctx, "key", []byte("body")); !errs.Is(err, errs.NoSuchBucket) {
			t.Errorf("a put into the deleted bucket: %v", err)
		}
		if _, err := other.HeadBucket(ctx, acct, name); !errs.Is(err, errs.NoSuchBucket) {
			t.Errorf("the deleted bucket: %v", err)
		}
	})
	t.Run("lift, in the next deletion", func(t *testing.T) {
		b, other := two()
		testkit.Must(t, create(b))
		testkit.Must(t, key(other).Put(ctx, "key", []byte("body")))
		end := begin(putsBucket, remove)
		finishBuckets(t, b) // active again
		testkit.Must(t, key(other).Delete(ctx, "key"))
		endNext := begin(removesBucket, remove)
		if err := end(); !errs.Is(err, errs.BucketBusy) {
			t.Errorf("the deletion that came late: %v", err)
		}
		if err := key(other).Put(ctx, "key", []byte("body")); !errs.Is(err, errs.BucketBusy) {
			t.Errorf("a put into the fenced bucket: %v", err)
		}
		testkit.Must(t, endNext())
	})
	t.Run("fence", func(t *testing.T) {
		b, other := two()
		testkit.Must(t, create(b))
		testkit.Must(t, key(other).Put(ctx, "key", []byte("body")))
		end := begin(fencesBucket, remove)
		finishBuckets(t, b) // the bucket is not empty, so this makes it active again
		testkit.Must(t, key(other).Delete(ctx, "key"))
		if err := end(); !errs.Is(err, errs.BucketNotEmpty) {
			t.Errorf("the deletion that came late: %v", err)
		}
		testkit.Must(t, key(other).Put(ctx, "key", []byte("body")))
		testkit.Must(t, key(other).Delete(ctx, "key"))
		testkit.Must(t, remove(b))
	})
	enable := func(s *objects.Store) error { return s.PutBucketVersioning(ctx, acct, name, true) }
	suspend := func(s *objects.Store) error { return s.PutBucketVersioning(ctx, acct, name, false) }
	t.Run("configuration, by the next one", func(t *testing.T) {
		b, other := two()
		testkit.Must(t, create(b))
		end := begin(putsBucket, enable)
		testkit.Must(t, suspend(b))
		if got := putVersion(t, other, name, "key"); got != "null" {
			t.Errorf("after versioning was suspended a put made version %q", got)
		}
		testkit.Must(t, end()) // it was enabled, and then suspended
		if got := putVersion(t, other, name, "key"); got != "null" {
			t.Errorf("the configuration that came late: a put made version %q", got)
		}
		testkit.Must(t, key(other).Delete(ctx, "key"))
		if _, err := other.DeleteObject(ctx, acct, name, objects.DeleteItem{Key: "key", VersionID: "null"}); err != nil {
			t.Fatal(err)
		}
		testkit.Must(t, remove(b))
		noPending(t, b)
	})
	t.Run("configuration, deleted", func(t *testing.T) {
		b, other := two()
		testkit.Must(t, create(b))
		end := begin(putsBucket, enable)
		testkit.Must(t, remove(b))
		if err := end(); !errs.Is(err, errs.NoSuchBucket) {
			t.Errorf("the configuration that came late: %v", err)
		}
		if err := key(other).Put(ctx, "key", nil); !errs.Is(err, errs.NoSuchBucket) {
			t.Errorf("a put into the deleted bucket: %v", err)
		}
		noPending(t, b)
	})
	t.Run("configuration, between fence and drop", func(t *testing.T) {
		b, other := two()
		testkit.Must(t, create(b))
		end := begin(putsBucket, enable)
		endDeletion := begin(removesBucket, remove)
		if err := end(); !errs.Is(err, errs.BucketBusy) {
			t.Errorf("the configuration that came late: %v", err)
		}
		if err := enable(other); !errs.Is(err, errs.BucketBusy) {
			t.Errorf("a configuration in the deletion: %v", err)
		}
		if err := key(other).Put(ctx, "key", nil); !errs.Is(err, errs.BucketBusy) {
			t.Errorf("a put into the fenced bucket: %v", err)
		}
		testkit.Must(t, endDeletion())
		noPending(t, b)
	})
	t.Run("configuration, deletion given up", func(t *testing.T) {
		b, other := two()
		testkit.Must(t, create(b))
		testkit.Must(t, key(other).Put(ctx, "key", []byte("body")))
		end := begin(putsBucket, enable)
		if err := remove(b); !errs.Is(err, errs.BucketNotEmpty) {
			t.Fatalf("a deletion of what is not empty: %v", err)
		}
		if got := putVersion(t, other, name, "key"); len(got) != 32 {
			t.Errorf("the deletion that was given up brought the configuration decided before it: version %q", got)
		}
		testkit.Must(t, end())
		noPending(t, b)
		emptyBucket(t, b, name)
		testkit.Must(t, remove(b))
	})
	t.Run("lift, after a configuration", func(t *testing.T) {
		b, other := two()
		testkit.Must(t, create(b))
		testkit.Must(t, key(other).Put(ctx, "key", []byte("body")))
		end := begin(putsBucket, remove) // it found the key
		finishBuckets(t, b)              // active again
		testkit.Must(t, enable(b))
		if err := end(); !errs.Is(err, errs.BucketNotEmpty) {
			t.Errorf("the deletion that came late: %v", err)
		}
		if got := putVersion(t, other, name, "key"); len(got) != 32 {
			t.Errorf("the lift that came late took the configuration back: version %q", got)
		}
		noPending(t, b)
		emptyBucket(t, b, name)
		testkit.Must(t, remove(b))
	})
	t.Run("drop", func(t *testing.T) {
		b, other := two()
		testkit.Must(t, create(b))
		end := begin(removesBucket, remove)
		finishBuckets(t, b)
		testkit.Must(t, create(other))
		testkit.Must(t, key(other).Put(ctx, "key", []byte("body")))
		testkit.Must(t, end())
		if got, err := key(b).Get(ctx, "key"); err != nil || string(got) != "body" {
			t.Errorf("the bucket that was created since: %q, %v", got, err)
		}
	})
}

// putVersion writes a key and returns the version ID.
func putVersion(t *testing.T, s *objects.Store, bucket, key string) string {
	t.Helper()
	out, err := s.PutObject(t.Context(), acct, &objects.PutInput{Bucket: bucket, Key: storage.Key(key), Body: harness.NewBody([]byte("body")), Attributes: &metapb.Attributes{}})
	if err != nil {
		t.Fatal(err)
	}
	return out.VersionID
}

// emptyBucket deletes all versions of a bucket that has only a few.
func emptyBucket(t *testing.T, s *objects.Store, bucket string) {
	t.Helper()
	page, err := s.ListVersions(t.Context(), acct, &objects.ListVersionsInput{Bucket: bucket, Max: 1000})
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range page.Versions {
		if _, err := s.DeleteObject(t.Context(), acct, bucket, objects.DeleteItem{Key: v.Key, VersionID: v.VersionID}); err != nil {
			t.Fatal(err)
		}
	}
}

// noPending fails if a finisher would find anything to do.
func noPending(t *testing.T, s *objects.Store) {
	t.Helper()
	if n, err := s.FinishBuckets(t.Context(), 1000); n != 0 || err != nil {
		t.Errorf("%d buckets are pending, %v", n, err)
	}
}

func finishBuckets(t *testing.T, s *objects.Store) {
	t.Helper()
	for {
		n, err := s.FinishBuckets(t.Context(), 0)
		if err != nil {
			t.Fatal(err)
		}
		if n == 0 {
			return
		}
	}
}

// TestRememberedBucket has a gateway that caches a bucket which others have deleted and created again, for the same or
// another account. Its responses must never depend on the cached bucket.
func TestRememberedBucket(t *testing.T) {
	c, _ := openWith(t, harness.Options{})
	ctx := t.Context()
	const name = "moved"
	a, b := c.Objects, over(c, c.Groups)
	other := objects.Account{ID: "other", DisplayName: "other"}
	put := func(s *objects.Store, who objects.Account, key string, body []byte) error {
		_, err := s.PutObject(ctx, who, &objects.PutInput{Bucket: name, Key: storage.Key(key), Body: harness.NewBody(body), Attributes: &metapb.Attributes{}})
		return err
	}
	large := make([]byte, storage.InlineBytesMax+1)
	// anew creates the bucket again for who through a. b does not know that, and still caches the previous bucket.
	owner := acct
	if err := a.CreateBucket(ctx, owner, name, objects.BucketOptions{}); err != nil {
		t.Fatal(err)
	}
	anew := func(t *testing.T, who objects.Account) {
		t.Helper()
		if err := put(b, owner, "key", nil); err != nil {
			t.Fatal(err)
		}
		if _, err := a.DeleteObjects(ctx, owner, name, []objects.DeleteItem{{Key: "key"}, {Key: "source"}}); err != nil {
			t.Fatal(err)
		}
		if err := a.DeleteBucket(ctx, owner, name); err != nil {
			t.Fatal(err)
		}
		owner = who
		if err := a.CreateBucket(ctx, who, name, objects.BucketOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	t.Run("inline", func(t *testing.T) {
		anew(t, acct)
		if err := put(b, acct, "key", []byte("body")); err != nil {
			t.Errorf("a small put: %v", err)
		}
	})
	t.Run("chunks", func(t *testing.T) {
		anew(t, acct)
		if err := put(b, acct, "key", large); !errs.Is(err, errs.Unavailable) {
			t.Errorf("a large put, whose body cannot be read again: %v", err)
		}
		if err := put(b, acct, "key", large); err != nil {
			t.Errorf("its repeat: %v", err)
		}
	})
	t.Run("part", func(t *testing.T) {
		up, err := b.CreateUpload(ctx, acct, &objects.CreateUploadInput{Bucket: name, Key: "key", Attributes: &metapb.Attributes{}})
		if err != nil {
			t.Fatal(err)
		}
		if err := a.AbortUpload(ctx, acct, name, "key", up.ID); err != nil {
			t.Fatal(err)
		}
		anew(t, acct)
		if _, err := b.UploadPart(ctx, acct, &objects.UploadPartInput{Bucket: name, Key: "key", UploadID: up.ID, Number: 1, Body: harness.NewBody(large)}); !errs.Is(err, errs.NoSuchUpload) {
			t.Errorf("a part of an upload that is gone: %v", err)
		}
	})
	t.Run("read", func(t *testing.T) {
		anew(t, acct)
		if _, err := b.HeadObject(ctx, acct, &objects.GetInput{Bucket: name, Key: "key"}); !errs.Is(err, errs.NoSuchKey) {
			t.Errorf("what is not there: %v", err)
		}
	})
	t.Run("another account", func(t *testing.T) {
		anew(t, other)
		if err := put(b, acct, "key", nil); !errs.Is(err, errs.AccessDenied) {
			t.Errorf("the account before: %v", err)
		}
		if err := put(b, other, "key", nil); err != nil {
			t.Errorf("the account now: %v", err)
		}
		anew(t, acct)
		if err := put(b, acct, "key", nil); err != nil { // b has cached that it belongs to another account
			t.Errorf("the account now: %v", err)
		}
	})
	t.Run("nobody", func(t *testing.T) {
		anew(t, acct)
		if err := put(b, acct, "key", nil); err != nil {
			t.Fatal(err)
		}
		if _, err := a.DeleteObject(ctx, acct, name, objects.DeleteItem{Key: "key"}); err != nil {
			t.Fatal(err)
		}
		if err := a.DeleteBucket(ctx, acct, name); err != nil {
			t.Fatal(err)
		}
		for _, who := range []objects.Account{other, acct} {
			if err := put(b, who, "key", large); !errs.Is(err, errs.NoSuchBucket) {
				t.Errorf("%s: %v", who.ID, err)
			}
		}
	})
}

// TestUploadsKeepNoBucket checks that a bucket without objects can be deleted, as at S3, even if it has unfinished
// uploads. If there is an object, no upload is aborted.
func TestUploadsKeepNoBucket(t *testing.T) {
	c, b := open(t)
	ctx := t.Context()
	begin := func() objects.Upload {
		t.Helper()
		up, err := c.Objects.CreateUpload(ctx, acct, &objects.CreateUploadInput{Bucket: b.Name, Key: "big"})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Objects.UploadPart(ctx, acct, &objects.UploadPartInput{Bucket: b.Name, Key: "big", UploadID: up.ID, Number: 1, Body: harness.NewBody([]byte("part"))}); err != nil {
			t.Fatal(err)
		}
		return up
	}
	testkit.Must(t, b.Put(ctx, "key", []byte("body")))
	begin()
	if err := c.Objects.DeleteBucket(ctx, acct, b.Name); !errs.Is(err, errs.BucketNotEmpty) {
		t.Fatal(err)
	}
	list, err := c.Objects.ListUploads(ctx, acct, &objects.ListUploadsInput{Bucket: b.Name, Max: 10})
	if err != nil || len(list.Uploads) != 1 {
		t.Fatal(list, err)
	}
	testkit.Must(t, b.Delete(ctx, "key"))
	begin()
	testkit.Must(t, c.Objects.DeleteBucket(ctx, acct, b.Name))
	if _, err := c.Objects.HeadBucket(ctx, acct, b.Name); !errs.Is(err, errs.NoSuchBucket) {
		t.Error(err)
	}
}
