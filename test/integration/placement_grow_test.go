//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"path"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/cluster/plan"
	"cairn/cmd/cairn/cli/show"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/status"
	"cairn/storage"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// smallStore returns a store with one drive, to which more will be added.
func smallStore(t *testing.T, workers bool) *store {
	s := &store{T: t, fs: memfs.New(), rnd: rand.New(rand.NewPCG(seed.Of(t), 0)), want: map[string][]byte{}, day: tierDay, zones: 1, drives: 1}
	s.open(workers)
	t.Cleanup(func() { s.close() })
	return s
}

// reopen opens the store with other zones and drives.
func (s *store) reopen(zones, drives int, workers bool) {
	s.Helper()
	s.close()
	s.zones, s.drives = zones, drives
	s.open(workers)
}

// lifted waits until all data has the layout of its class, and nothing is left in the previous placement groups.
func (s *store) lifted() {
	s.Helper()
	wait.Until(s.T, 20*time.Minute, "all is written anew", func() bool {
		return s.Controller.Topology().NextPG > 1 && len(plan.NeedReencoding(s.Controller.Topology())) == 0
	})
	st := s.Core.Status(s.Context())
	if r := st.Redundancy; r.ReencodeObjects != 0 || r.ReencodeBytes != 0 || !st.Proof.OK || !planOf(&st, storage.Standard).Met {
		s.Fatalf("%+v %+v %+v", r, st.Proof, st.Plans)
	}
}

func planOf(st *status.Status, class storage.StorageClass) (p status.Plan) {
	for _, p = range st.Plans {
		if p.Class == string(class) {
			return p
		}
	}
	return status.Plan{}
}

// withoutZone runs fn on a copy of the store that has lost a zone.
func (s *store) withoutZone(zone string, fn func(*store)) {
	s.Helper()
	c := *s
	c.fs = s.fs.CrashClone(s.rnd.Uint64())
	if err := c.fs.RemoveTree(path.Join("/data", "zone-"+zone)); err != nil {
		s.Fatal(err)
	}
	c.open(false)
	fn(&c)
	c.close()
}

// keptVersion is a version that must not change.
type keptVersion struct {
	key, id string
	data    []byte
}

// putVersions stores some versions of a few keys in a bucket with object lock, and locks one version of each key.
func (s *store) putVersions(bucket string) (out []keptVersion) {
	s.Helper()
	if err := s.Objects.CreateBucket(s.Context(), harness.Account, bucket, objects.BucketOptions{Region: "us-east-1", ObjectLock: true, Encrypted: harness.Encrypted()}); err != nil {
		s.Fatal(err)
	}
	for i, n := range []int{3000, 200_000, 0, 1_200_000, 20_000, 500, 150_000, 9000} {
		v := keptVersion{key: fmt.Sprint("key/", i%3), data: s.noise(n)}
		put, err := s.Objects.PutObject(s.Context(), harness.Account, &objects.PutInput{Bucket: bucket, Key: storage.Key(v.key), Body: harness.NewBody(v.data), Attributes: &metapb.Attributes{}})
		if err != nil {
			s.Fatal(err)
		}
		v.id = put.VersionID
		if i < 3 {
			ref := objects.VersionRef{Bucket: bucket, Key: storage.Key(v.key), VersionID: v.id}
			if _, err := s.Objects.PutRetention(s.Context(), harness.Account, ref, objects.Retention{Mode: "COMPLIANCE", Until: time.Now().Add(10_000 * time.Hour)}, false); err != nil {
				s.Fatal(err)
			}
		}
		out = append(out, v)
	}
	return out
}

func (s *store) wantVersions(bucket string, all []keptVersion) {
	s.Helper()
	for _, v := range all {
		got, err := harness.ReadObject(s.Context(), s.Objects, &objects.GetInput{Bucket: bucket, Key: storage.Key(v.key), VersionID: v.id})
		if err != nil || !bytes.Equal(got, v.data) {
			s.Fatalf("%s %s: %d bytes of %d, %v", v.key, v.id, len(got), len(v.data), err)
		}
	}
}

// TestStoreOfOneDriveGrows checks data of every kind that was stored on a single drive. Once there are three zones, it
// automatically survives the loss of any of them.
func TestStoreOfOneDriveGrows(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := smallStore(t, true)
		s.fill()
		s.putTiered("tiered", 300_000)
		s.putIn("archived", storage.Glacier, prose(s.rnd, 400_000))
		s.putIn("restored", storage.DeepArchive, prose(s.rnd, 90_000))
		s.putIn("one zone", storage.OnezoneIA, s.noise(140_000))
		s.putIn("infrequent", storage.StandardIA, s.noise(2000))
		s.putParts("multi", 5<<20, 5<<20+1, 70_000)
		late, lateParts, lateData := s.upload("under way", 5<<20, 100_000)
		versions := s.putVersions("locked")
		s.days(32)
		s.wantTier("tiered", metapb.Tiering_INFREQUENT)
		if _, err := s.Objects.RestoreObject(s.Context(), harness.Account, objects.VersionRef{Bucket: "bucket", Key: "restored"}, objects.RestoreRequest{Days: 3000, Tier: "Standard"}); err != nil {
			t.Fatal(err)
		}
		s.days(2)
		s.orphan("left behind", storage.OrphanAge+30*time.Minute)

		s.reopen(3, 1, true)
		time.Sleep(10 * time.Second)
		wait.Met(time.Minute, func() bool { return s.Status(s.Context()).Redundancy.ReencodeObjects >= 30 })
		st := s.Core.Status(s.Context())
		if p := planOf(&st, storage.Standard); p.Met || p.ReencodeObjects < 30 || st.Redundancy.ReencodeBytes < 15<<20 || st.Proof.OK || len(st.Proof.Violations) > 0 {
			t.Fatalf("as meant too early: %+v %+v %+v", p, st.Redundancy, st.Proof)
		}
		var text strings.Builder
		show.StatusAll(&text, &st, time.Now())
		if st.Protection.Drives > 0 || !strings.Contains(text.String(), "BELOW TARGET: ") || !strings.Contains(text.String(), "still to be rewritten") {
			t.Fatal(text.String())
		}
		s.wantClean() // it is not damage
		s.lifted()
		s.wantClean()
		if _, err := s.Objects.CompleteUpload(s.Context(), harness.Account, &objects.CompleteInput{Bucket: "bucket", Key: "under way", UploadID: late.ID, Parts: lateParts}); err != nil {
			t.Fatal(err)
		}
		s.want["under way"] = lateData
		s.wantTier("tiered", metapb.Tiering_INFREQUENT)
		s.wantClass("archived", storage.Glacier)
		s.wantClass("restored", storage.DeepArchive)
		if s.packed("archived") == 0 || s.packed("restored") == 0 {
			t.Error("archives are not compressed any more")
		}
		if _, err := s.Objects.RestoreObject(s.Context(), harness.Account, objects.VersionRef{Bucket: "bucket", Key: "archived"}, objects.RestoreRequest{Days: 3000, Tier: "Standard"}); err != nil {
			t.Fatal(err)
		}
		s.days(1)
		for _, zone := range []string{"a", "b", "c"} {
			s.withoutZone(zone, func(s *store) {
				s.wantAll()
				s.wantVersions("locked", versions)
			})
		}
	})
}

// TestGrowingPowerCuts checks that power can fail at any moment while data is being rewritten.
func TestGrowingPowerCuts(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := smallStore(t, false)
		for i, n := range []int{2000, 70_000, 140_000, 2_500_000} {
			s.put(fmt.Sprint("key/", i), n)
		}
		versions := s.putVersions("locked")
		s.reopen(3, 1, true)
		var mu sync.Mutex
		var cuts []*memfs.Mem
		left := 0
		time.Sleep(30 * time.Second) // to be closed half a minute later
		s.fs.SetHook(func(op memfs.Op, name string) error {
			mu.Lock()
			defer mu.Unlock()
			if !strings.Contains(name, "extent") {
				return nil
			}
			if left--; left <= 0 && len(cuts) < 6 {
				left = 1 + s.rnd.IntN(60)
				cuts = append(cuts, s.fs.CrashClone(s.rnd.Uint64()))
			}
			return nil
		})
		s.lifted()
		s.fs.SetHook(nil)
		if len(cuts) < 4 {
			t.Fatalf("only %d cuts", len(cuts))
		}
		for _, fs := range cuts {
			s.close()
			s.fs = fs
			s.open(true)
			s.wantAll()
			s.wantClean()
			s.lifted()
			s.wantClean()
			s.withoutZone("a", func(s *store) { // which had all of the data
				s.wantAll()
				s.wantVersions("locked", versions)
			})
		}
	})
}

// TestGrowingWithoutTheOnlyDrive loses and replaces the drive with all data before that data was rewritten. The data
// must not be given up because no other drive has it: the drive may return, and does.
func TestGrowingWithoutTheOnlyDrive(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := smallStore(t, false)
		for i, n := range []int{2000, 140_000, 1_500_000} {
			s.put(fmt.Sprint("key/", i), n)
		}
		s.reopen(3, 1, true)
		time.Sleep(30 * time.Second) // too short for the data to be rewritten
		wait.Until(t, time.Minute, "the metadata is on all three drives", func() bool { return s.voters() == 3 })
		s.close()
		if err := s.fs.Rename("/data/zone-a/drive-1", "/data/lost"); err != nil {
			t.Fatal(err)
		}
		if err := s.fs.MkdirAll("/data/zone-a/drive-1", 0o755); err != nil {
			t.Fatal(err)
		}
		s.open(true)
		time.Sleep(10 * time.Minute) // the data must not be given up meanwhile
		if _, err := s.b.Get(t.Context(), "key/1"); err == nil {
			t.Fatal("it is there: this proves nothing")
		}
		s.put("meanwhile", 150_000)
		s.close()
		if err := s.fs.RemoveTree("/data/zone-a/drive-1"); err != nil {
			t.Fatal(err)
		}
		if err := s.fs.Rename("/data/lost", "/data/zone-a/drive-1"); err != nil {
			t.Fatal(err)
		}
		s.open(true)
		wait.Until(s.T, 10*time.Minute, "all is there again", func() bool {
			_, err := s.b.Get(t.Context(), "key/1")
			return err == nil
		})
		s.wantAll()
		time.Sleep(20 * time.Minute)
		s.wantClean()
		s.withoutZone("a", func(s *store) { s.wantAll() })
	})
}
