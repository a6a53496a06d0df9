//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"cairn/s3api/objects"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

func TestBucketRestoreContinuesAtTheNextLeader(t *testing.T) {
	tier.Integration(t)
	const keys = 40
	s := seed.Of(t)
	bubble.Test(t, func(t *testing.T) {
		ctx, c := t.Context(), begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Seed: s, Plaintext: true, Workers: true})
		defer end(t, c)
		b, err := harness.MakeBucket(ctx, coreAt(c.Nodes[0]), "restored")
		testkit.Must(t, err)
		testkit.Must(t, b.Core.Objects.PutBucketVersioning(ctx, harness.Account, b.Name, true))
		for i := range keys {
			putOnePart(t, b.Core.Objects, b.Name, i)
		}
		time.Sleep(time.Second)
		q := status.RestoreRequest{Bucket: b.Name, At: time.Now()}
		time.Sleep(time.Second)
		for i := range keys {
			testkit.Must(t, b.Put(ctx, fmt.Sprint(i), []byte("bad")))
		}
		for _, n := range c.Nodes { // so that copies take simulated time
			defer n.FS().Inject(memfs.Fault{Ops: memfs.OpSync, Delay: 5 * time.Millisecond})()
		}
		hasUploads := func() bool {
			list, err := b.Core.Objects.ListUploads(ctx, harness.Account, &objects.ListUploadsInput{Bucket: b.Name, Max: 1})
			testkit.Must(t, err)
			return len(list.Uploads) > 0
		}
		old := awaitLeaderExcept(c, topology.SystemGroup, nil)
		_, err = b.Core.Restores.Start(ctx, harness.Account, q)
		testkit.Must(t, err)
		if !wait.Poll(time.Minute, time.Millisecond, hasUploads) {
			t.Fatal("want to interrupt a copy, but saw none")
		}
		c.CutNode(old, false)
		b.Core = coreAt(awaitLeaderExcept(c, topology.SystemGroup, old))
		wait.NoError(t, 5*time.Minute, func() error {
			job, err := b.Core.Restores.Job(ctx, b.Name)
			if err == nil && (job.State != status.RestoreDone || job.Reverted != keys) {
				return fmt.Errorf("want %d reverted keys: %+v", keys, job)
			}
			return err
		})
		c.Heal()
		time.Sleep(time.Minute) // the old leader must add nothing
		for i := range keys {
			if got, err := b.Get(ctx, fmt.Sprint(i)); err != nil || !bytes.Equal(got, copyBody(i)) {
				t.Errorf("key %d: got %.20q, %v, want its first content", i, got, err)
			}
		}
		list, err := b.Core.Objects.ListVersions(ctx, harness.Account, &objects.ListVersionsInput{Bucket: b.Name, Max: 1000})
		testkit.Must(t, err)
		if left := hasUploads(); left || len(list.Versions) != 3*keys {
			t.Errorf("got %d versions and uploads: %v, want one copy of each key and no uploads", len(list.Versions), left)
		}
	})
}

func putOnePart(t *testing.T, s *objects.Store, bucket string, i int) {
	in := &objects.CreateUploadInput{Bucket: bucket, Key: storage.Key(fmt.Sprint(i))}
	testkit.Must(t, harness.PutParts(t.Context(), s, in, copyBody(i)))
}
