package sysstate

import (
	"testing"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// recovered applies the first command of a recovered system group with a format.
func (s *sim) recovered(format topology.Format, era uint64) {
	s.t.Helper()
	s.n++
	cmd := command(s.n, &metapb.SetReplicasOp{Group: 1, Recovered: true, Era: era, Replicas: []*metapb.SysReplica{{Id: "g1-1", Drive: did(1), Voter: true}}})
	cmd.Version = uint32(format)
	if res := s.apply(cmd); !res.Ok {
		s.t.Fatal(res.Detail)
	}
}

func (s *sim) counts() (st *metapb.SysStore, pg *metapb.SysPG, bucket *metapb.SysBucket, pending int) {
	s.t.Helper()
	st, pg, bucket = &metapb.SysStore{}, &metapb.SysPG{}, &metapb.SysBucket{}
	for k, row := range map[string]message{string(key(kindStore)): st, string(pgKey(1)): pg, string(bucketKey(1)): bucket} {
		if ok, err := get(s.db, []byte(k), row); err != nil || !ok {
			s.t.Fatal(k, ok, err)
		}
	}
	page, err := PendingBuckets(s.db, 0, 10)
	if err != nil {
		s.t.Fatal(err)
	}
	return st, pg, bucket, len(page)
}

// TestRecoveryBeginsAnEra checks that all counts continue in the era that the command names, or in the next one, and
// that buckets are sent to their ranges again. Commands of released formats must have the same effect as in those
// releases.
func TestRecoveryBeginsAnEra(t *testing.T) {
	for _, c := range []struct {
		format   topology.Format
		era      uint64
		from, to topology.Era // of all counts afterwards
	}{{topology.Format2, 7, 0, 0}, {topology.Format3, 0, 1, 1}, {topology.Format3, 7, 7, 7}} {
		s := newSim(t)
		s.ok(&metapb.CreateBucketOp{Bucket: &metapb.SysBucket{Name: "b", Owner: "o"}})
		s.ok(&metapb.SetBucketStateOp{Bucket: 1, From: metapb.BucketState_BUCKET_CREATING, To: metapb.BucketState_BUCKET_ACTIVE})
		was, wasPG, wasBucket, _ := s.counts()
		s.recovered(c.format, c.era)
		st, pg, bucket, pending := s.counts()
		if c.format < topology.Format3 {
			if st.NextBucket != was.NextBucket+1<<20 || st.NextPg != was.NextPg+10_000 || pg.Epoch != wasPG.Epoch+1<<20 || bucket.Generation != wasBucket.Generation || pending != 0 {
				t.Errorf("format %d: %v %v %v, %d pending", c.format, st, pg, bucket, pending)
			}
			continue
		}
		for what, n := range map[string]uint64{"version": st.Version, "config": st.Config, "bucket": st.NextBucket, "group": st.NextGroup, "epoch": pg.Epoch, "generation": bucket.Generation} {
			if e := topology.EraOf(n); e < c.from || e > c.to {
				t.Errorf("era %d: the %s is %d", c.era, what, n)
			}
		}
		if pending != 1 {
			t.Error("the bucket's configuration does not go to the ranges again")
		}
	}
}

// TestOutdoEpochs checks that a group continues above the epochs that a drive remembers, and never goes back.
func TestOutdoEpochs(t *testing.T) {
	s := newSim(t)
	outdo := func(format topology.Format, known uint64) *metapb.SysResult {
		s.n++
		op := &metapb.OutdoEpochsOp{Pgs: []*metapb.PGAt{{Id: 1, Epoch: known}, {Id: 99, Epoch: 5}}}
		return s.apply(&metapb.SysCommand{Version: uint32(format), Id: cid(s.n), Op: &metapb.SysCommand_OutdoEpochs{OutdoEpochs: op}})
	}
	for _, c := range []struct {
		known, want uint64
		moved       bool
	}{{0, 1, false}, {1, 1, false}, {9, 10, true}, {4, 10, false}, {10, 10, false}, {11, 12, true}} {
		before := s.topology()
		if res := outdo(topology.Format3, c.known); !res.Ok {
			t.Fatal(res.Detail)
		}
		after := s.topology()
		if after.PGs[1].Epoch != storage.Epoch(c.want) || after.PGs[2].Epoch != 1 || (after.Version != before.Version) != c.moved {
			t.Errorf("a drive remembers %d: the groups are at %d and %d, versions %d and %d", c.known, after.PGs[1].Epoch, after.PGs[2].Epoch, before.Version, after.Version)
		}
	}
	if res := outdo(topology.Format2, 99); errs.Kind(res.Kind) != errs.InvalidRequest {
		t.Errorf("a command of format 2: %v", res)
	}
}

// TestEarlierSearchCannotEndALaterOne recovers twice. The search that began between both must not count for the second.
func TestEarlierSearchCannotEndALaterOne(t *testing.T) {
	s := newSim(t)
	s.recovered(topology.Format4, 1)
	first := s.topology().Relink
	s.recovered(topology.Format4, 2)
	s.n++
	s.apply(
		&metapb.SysCommand{
			Version: uint32(topology.Format4), Id: cid(s.n), Op: &metapb.SysCommand_Relinked{Relinked: &metapb.RelinkedOp{IfRelinkMs: first}},
		},
	)
	if s.topology().Relink == 0 {
		t.Error("the first search has ended the second one")
	}
}
