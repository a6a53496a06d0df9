package store

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/harness"
)

// behind is a store whose system group may lag behind the ranges, as after a recovery from a copy that missed commands.
type behind struct {
	*testing.T
	*objects.Store
	b      harness.Bucket
	bucket objects.Bucket // before the recovery
}

func openBehind(t *testing.T) *behind {
	t.Helper()
	c, b := openWith(t, harness.Options{}) // without workers: nothing else finishes anything
	putTargets(t, c, "mine")
	s := &behind{T: t, Store: c.Objects, b: b}
	s.bucket = s.head()
	return s
}

func (s *behind) head() objects.Bucket {
	s.Helper()
	b, err := s.HeadBucket(s.Context(), acct, s.b.Name)
	if err != nil {
		s.Fatal(err)
	}
	return b
}

func (s *behind) must(err error) { s.Helper(); testkit.Must(s, err) }

// ranges runs a command about the bucket in all ranges, which the system group does not know of.
func (s *behind) ranges(mk func(from []byte) *metapb.RangeCommand) {
	s.Helper()
	s.must(s.b.Core.Meta.EachRange(s.Context(), s.bucket.ID, mk, func(_ *metapb.RangeResult, err error) (bool, error) { return true, err }))
}

// decided gives the ranges a row of the bucket that is this many changes ahead of the system group's.
func (s *behind) decided(ahead uint64, row *metapb.BucketRow) {
	s.Helper()
	row.Format, row.Id, row.Generation = 1, uint64(s.bucket.ID), s.bucket.Generation+ahead
	s.ranges(func(from []byte) *metapb.RangeCommand {
		return &metapb.RangeCommand{Op: &metapb.RangeCommand_PutBucket{PutBucket: &metapb.PutBucketOp{From: from, Row: row}}}
	})
}

// recover runs the command with which a recovered system group begins.
func (s *behind) recover() {
	s.Helper()
	op := &metapb.SetReplicasOp{Group: uint64(topology.SystemGroup), Recovered: true}
	for _, r := range s.b.Core.Controller.Topology().Groups[topology.SystemGroup].Replicas {
		op.Replicas = append(op.Replicas, &metapb.SysReplica{Id: string(r.ID), Drive: r.Drive[:], Voter: r.Voter})
	}
	_, err := s.b.Core.Meta.Sys(s.Context(), &metapb.SysCommand{Op: &metapb.SysCommand_SetReplicas{SetReplicas: op}})
	s.must(err)
}

// TestRecoveredConfiguration checks that changes that are acknowledged after a recovery take effect in the ranges,
// whatever the ranges know from before.
func TestRecoveredConfiguration(t *testing.T) {
	s := openBehind(t)
	s.decided(3, &metapb.BucketRow{})
	s.recover()
	s.must(s.PutBucketNotification(t.Context(), acct, s.b.Name, telling("mine", "r")))
	s.must(s.b.Put(t.Context(), "k", []byte("body")))
	s.must(s.b.Core.Meta.Read(t.Context(), s.bucket.ID, "k", func(r rangestate.Reader) error {
		st, err := r.EventState()
		if st.Log.GetRows() != 1 {
			t.Errorf("a write after the acknowledged notification configuration made %d events", st.Log.GetRows())
		}
		return err
	}))
}

// TestForgottenProtection: the ranges know of versioning and object lock, and the recovered system group does not. Both
// stay, and the system group learns them again.
func TestForgottenProtection(t *testing.T) {
	for _, c := range []struct {
		name string
		row  *metapb.BucketRow
		lock objects.LockConfig
	}{
		{"versioning", &metapb.BucketRow{Versioning: metapb.Versioning_VERSIONING_ENABLED}, objects.LockConfig{}},
		{"object lock", &metapb.BucketRow{Versioning: metapb.Versioning_VERSIONING_ENABLED, ObjectLock: true, DefaultLockMode: "COMPLIANCE", DefaultLockDays: 3}, objects.LockConfig{Enabled: true, Mode: "COMPLIANCE", Days: 3}},
	} {
		for _, by := range []string{"the finisher", "another change", "a deletion"} {
			t.Run(c.name+" by "+by, func(t *testing.T) {
				s := openBehind(t)
				s.decided(1, proto.CloneOf(c.row))
				s.recover()
				s.must(s.b.Put(t.Context(), "k", []byte("body")))
				switch by {
				case "another change":
					s.must(s.PutBucketNotification(t.Context(), acct, s.b.Name, telling("mine", "r")))
				case "a deletion":
					if err := s.DeleteBucket(t.Context(), acct, s.b.Name); !errs.Is(err, errs.BucketNotEmpty) {
						t.Errorf("deleting a bucket that is not empty: %v", err)
					}
				}
				finishBuckets(t, s.Store)
				if b := s.head(); b.Versioning != metapb.Versioning_VERSIONING_ENABLED || b.Lock != c.lock {
					t.Errorf("the bucket has versioning %v and lock %+v", b.Versioning, b.Lock)
				}
				s.must(s.PutBucketNotification(t.Context(), acct, s.b.Name, telling("mine", "again")))
				noPending(t, s.Store)
			})
		}
	}
}

// TestForgottenDeletion checks a bucket that was deleted but is still listed by the recovered system group. Its name
// must become available again.
func TestForgottenDeletion(t *testing.T) {
	s := openBehind(t)
	at := s.bucket.Generation + 1
	s.ranges(func(from []byte) *metapb.RangeCommand {
		return &metapb.RangeCommand{Op: &metapb.RangeCommand_FenceBucket{FenceBucket: &metapb.FenceBucketOp{Bucket: uint64(s.bucket.ID), From: from, Generation: at}}}
	})
	s.ranges(func(from []byte) *metapb.RangeCommand {
		return &metapb.RangeCommand{Op: &metapb.RangeCommand_DropBucket{DropBucket: &metapb.DropBucketOp{Bucket: uint64(s.bucket.ID), From: from, Generation: at}}}
	})
	s.recover()
	finishBuckets(t, s.Store)
	if _, err := s.HeadBucket(t.Context(), acct, s.b.Name); !errs.Is(err, errs.NoSuchBucket) {
		t.Errorf("the deleted bucket: %v", err)
	}
	s.must(s.CreateBucket(t.Context(), acct, s.b.Name, objects.BucketOptions{}))
	s.must(s.b.Put(t.Context(), "k", []byte("body")))
}

// TestOneBucketHoldsUpNoOthers begins with a bucket whose change the ranges reject. FinishBuckets must report that and
// complete all others, more than a page of them.
func TestOneBucketHoldsUpNoOthers(t *testing.T) {
	s := openBehind(t)
	s.decided(1, &metapb.BucketRow{Versioning: metapb.Versioning_VERSIONING_ENABLED}) // within an era nothing is forgotten: versioning is never undone
	for range 2 {
		if err := s.PutBucketNotification(t.Context(), acct, s.b.Name, telling("mine", "r")); err != nil {
			t.Logf("refused, as meant: %v", err)
		}
	}
	const others = 120
	for i := range others {
		f := &failing{Groups: s.b.Core.Groups}
		f.left.Store(1)
		if err := over(s.b.Core, f).CreateBucket(t.Context(), acct, "half-made-"+string(rune('a'+i/26))+string(rune('a'+i%26)), objects.BucketOptions{}); err == nil {
			t.Fatal("the creation was not cut off")
		}
	}
	n, err := s.FinishBuckets(t.Context(), 0)
	if n != others+1 || !errs.Is(err, errs.InvalidRequest) {
		t.Fatalf("%d buckets are pending, %v", n, err)
	}
	if n, _ := s.FinishBuckets(t.Context(), 0); n != 1 {
		t.Errorf("%d buckets are still pending", n)
	}
}
