package store

import (
	"bytes"
	"context"
	"fmt"
	mrand "math/rand/v2"
	"slices"
	"testing"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/worker"
	"cairn/test/testkit"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// aged is a store with objects from before encryption was available.
type aged struct {
	*testing.T
	*core.Core
	fs   *memfs.Mem
	keys *harness.Keys
	want map[storage.Key][]byte
}

func (a *aged) open(fs *memfs.Mem) {
	a.Helper()
	a.fs = fs
	a.Core = harness.MustOpen(a, harness.Options{FS: fs, Dir: "/data", Zones: 3, DrivesPerZone: 1,
		Tune: func(tune *core.Tuning) { tune.Keys = a.keys }, Config: func(c *config.Config) {
			c.LifecycleDay = time.Second
		}})
}

func (a *aged) closes() {
	a.Helper()
	if err := a.Close(); err != nil {
		a.Error(err)
	}
}

// fill stores objects of all shapes, encrypted if that is the bucket's default.
func (a *aged) fill(rnd *mrand.Rand, prefix string) {
	a.Helper()
	ctx := a.Context()
	for i, n := range []int{0, 1, 900, 5000, 70_000, 128 << 10, 1 << 20, 2_100_000} {
		for _, class := range []string{"", "GLACIER"} {
			key := storage.Key(fmt.Sprintf("%s-%s-%d", prefix, class, i))
			p := known(rnd, n)
			if _, err := a.Objects.PutObject(ctx, acct, &objects.PutInput{Bucket: "bucket", Key: key, Body: harness.NewBody(p), Attributes: &metapb.Attributes{StorageClass: class}}); err != nil {
				a.Fatal(err)
			}
			a.want[key] = p
		}
	}
	key := storage.Key(prefix + "-parts")
	parts := [][]byte{known(rnd, storage.PartBytesMin), known(rnd, storage.PartBytesMin+1), known(rnd, 700)}
	in := &objects.CreateUploadInput{Bucket: "bucket", Key: key, Attributes: &metapb.Attributes{}}
	testkit.Must(a, harness.PutParts(ctx, a.Objects, in, parts...))
	a.want[key] = slices.Concat(parts...)
}

// wantAll reads all objects and returns how many are encrypted. It reads archived objects in the same way as the
// workers that move them.
func (a *aged) wantAll() (encrypted int) {
	a.Helper()
	b, err := a.Objects.HeadBucket(a.Context(), acct, "bucket")
	if err != nil {
		a.Fatal(err)
	}
	for key, want := range a.want {
		var row *metapb.ObjectRow
		if err := a.Meta.Read(a.Context(), b.ID, key, func(v rangestate.Reader) (err error) { row, err = v.Object(b.ID, key, nil); return err }); err != nil {
			a.Fatal(err)
		}
		if row.Attributes.GetEncryption() != nil {
			encrypted++
		}
		if row.Attributes.GetStorageClass() == "GLACIER" {
			if _, err := a.Objects.RestoreObject(a.Context(), acct, objects.VersionRef{Bucket: "bucket", Key: key}, objects.RestoreRequest{Days: 100, Tier: "Expedited"}); err != nil && !errs.Is(err, errs.RestoreInProgress) {
				a.Fatal(err)
			}
		}
		var o *objects.Object
		wait.Met(20*time.Second, func() bool {
			o, err = a.Objects.GetObject(a.Context(), acct, &objects.GetInput{Bucket: "bucket", Key: key})
			return !errs.Is(err, errs.InvalidObjectState)
		})
		var got bytes.Buffer
		if err == nil {
			err = o.Send(&got)
			o.Close()
		}
		if err != nil || !bytes.Equal(got.Bytes(), want) || len(row.Etag) == 32 && row.Etag != etagOf(want) {
			a.Fatalf("%s: %v, %d bytes of %d, ETag %s", key, err, got.Len(), len(want), row.Etag)
		}
	}
	return encrypted
}

// steps runs a worker until it has nothing more to do, or n steps if n > 0.
func (a *aged) steps(w worker.Worker, n int) (more bool) {
	a.Helper()
	for i := 0; n == 0 || i < n; i++ {
		var err error
		if _, more, err = w.Step(a.Context()); err != nil {
			a.Fatal(w.Name(), err)
		}
		if !more {
			return false
		}
	}
	return true
}

func openAged(t *testing.T) (*aged, *mrand.Rand) {
	a := &aged{T: t, keys: &harness.Keys{Secret: "s"}, want: map[storage.Key][]byte{}}
	a.open(memfs.New())
	if err := a.Objects.CreateBucket(t.Context(), acct, "bucket", objects.BucketOptions{Region: "us-east-1"}); err != nil {
		t.Fatal(err)
	}
	rnd := mrand.New(mrand.NewPCG(seed.Of(t), 1))
	a.fill(rnd, "old")
	return a, rnd
}

// TestEncryptInPlace checks that existing objects of all kinds are encrypted in place and can still be read. A power
// failure at any moment loses nothing.
func TestEncryptInPlace(t *testing.T) {
	tier.Integration(t)
	a, rnd := openAged(t)
	if n := a.wantAll(); n != 0 {
		t.Fatalf("%d objects are encrypted that nobody wanted to be", n)
	}
	if n, err := a.EncryptAll(t.Context(), "bucket", false); n != 1 || err != nil {
		t.Fatal(n, err)
	}
	a.fill(rnd, "new")
	if n := a.wantAll(); n != len(a.want)/2 {
		t.Errorf("%d new objects of %d are encrypted", n, len(a.want)/2)
	}
	for crash := range 4 {
		steps := make(chan bool, 1)
		ctx, cancel := context.WithCancel(t.Context())
		go func() { // a step does everything at the same time, so the power fails in the middle of it
			_, more, err := a.Encrypt.Step(ctx)
			steps <- more || err != nil
		}()
		time.Sleep(time.Duration(rnd.IntN(1+60*crash)) * time.Millisecond)
		cut := a.fs.CrashClone(rnd.Uint64())
		cancel()
		<-steps
		a.closes()
		a.open(cut)
		a.wantAll()
	}
	defer a.closes()
	a.steps(a.Encrypt, 0)
	if n := a.wantAll(); n != len(a.want) {
		t.Errorf("%d of %d are encrypted: %v", n, len(a.want), a.Encrypt.Status())
	}
	if s := a.Encrypt.Status(); len(s) != 1 || s[0].Walking || s[0].Failed != 0 {
		t.Errorf("%+v", s)
	}
	if rep, err := a.Checker.Verify(t.Context(), false, nil); err != nil || rep.Found != 0 {
		t.Errorf("%v %v", err, rep.Problems)
	}
}

// TestEncryptedObjectsMove checks that encrypted objects are archived, and compressed before that. Objects whose key
// only the client has are moved unchanged. No worker requests a key if the coding stays the same.
func TestEncryptedObjectsMove(t *testing.T) {
	tier.CI(t)
	a, rnd := openAged(t)
	defer a.closes()
	ctx := t.Context()
	clear(a.want)
	customer := &objects.CustomerKey{7}
	p := known(rnd, 3<<20)
	for key, in := range map[storage.Key]*objects.EncryptionInput{
		"own": {Mode: metapb.Encryption_SSE_S3}, "master": {Mode: metapb.Encryption_SSE_KMS, Master: "one"}, "client": {Mode: metapb.Encryption_SSE_C, Customer: customer},
	} {
		if _, err := a.Objects.PutObject(ctx, acct, &objects.PutInput{Bucket: "bucket", Key: "move/" + key, Body: harness.NewBody(p), Attributes: &metapb.Attributes{}, Encryption: in}); err != nil {
			t.Fatal(err)
		}
	}
	b, err := a.Objects.HeadBucket(ctx, acct, "bucket")
	if err != nil {
		t.Fatal(err)
	}
	moved := func(class storage.StorageClass) map[storage.Key]bool {
		t.Helper()
		cfg := &metapb.LifecycleConfig{Rules: []*metapb.LifecycleRule{{Id: "move", Filter: &metapb.LifecycleFilter{Prefix: "move/"}, Transitions: []*metapb.LifecycleTransition{{Days: 0, StorageClass: string(class)}}}}}
		if err := a.Objects.PutBucketLifecycle(ctx, acct, "bucket", cfg); err != nil {
			t.Fatal(err)
		}
		compressed := map[storage.Key]bool{}
		wait.NoError(t, 30*time.Second, func() error {
			if _, _, err := a.Lifecycle.Step(ctx); err != nil {
				t.Fatal(err)
			}
			there := 0
			for _, key := range []storage.Key{"own", "master", "client"} {
				var row *metapb.ObjectRow
				if err := a.Meta.Read(ctx, b.ID, "move/"+key, func(v rangestate.Reader) (err error) { row, err = v.Object(b.ID, "move/"+key, nil); return err }); err != nil {
					t.Fatal(err)
				}
				compressed[key] = row.Data.Chunks[0].Compression != 0
				if row.Attributes.StorageClass == string(class) {
					there++
				}
			}
			if there < 3 {
				return fmt.Errorf("%d of 3 moved to %s: %+v", there, class, a.Lifecycle.Status())
			}
			return nil
		})
		return compressed
	}
	asked := a.keys.Asked()
	if c := moved(storage.GlacierIR); c["own"] || a.keys.Asked() != asked {
		t.Errorf("a move that changes no coding asked for %d keys; compressed: %v", a.keys.Asked()-asked, c)
	}
	if c := moved(storage.Glacier); !c["own"] || !c["master"] || c["client"] {
		t.Errorf("compressed in the archive: %v", c)
	}
	for _, key := range []storage.Key{"own", "master", "client"} {
		if _, err := a.Objects.RestoreObject(ctx, acct, objects.VersionRef{Bucket: "bucket", Key: "move/" + key}, objects.RestoreRequest{Days: 100, Tier: "Expedited"}); err != nil {
			t.Fatal(err)
		}
		in := &objects.GetInput{Bucket: "bucket", Key: "move/" + key}
		if key == "client" {
			in.Customer = customer
		}
		var o *objects.Object
		wait.Met(20*time.Second, func() bool {
			o, err = a.Objects.GetObject(ctx, acct, in)
			return !errs.Is(err, errs.InvalidObjectState)
		})
		(&encrypting{T: t}).wantBytes(o, err, p)
	}
}
