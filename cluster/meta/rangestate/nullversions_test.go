package rangestate

import (
	"testing"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
)

// rivals returns two sites that have each written a null version of the key k, the first one earlier.
func rivals(t *testing.T, write func(*mSite) mName) (a, b *mSite, earlier, later mName) {
	a, b = newSite(t, 1), newSite(t, 2)
	a.bucket(1, metapb.Versioning_VERSIONING_NEVER)
	b.bucket(1, metapb.Versioning_VERSIONING_NEVER)
	earlier = write(a)
	passTime(1000, a, b)
	b.ok(b.put(1, "other", 10)) // so that the counters of the two differ
	b.ok(b.delete(1, "other"))
	later = write(b)
	a.configure(nil, b)
	b.configure(nil, a)
	a.skipWalk()
	b.skipWalk()
	return a, b, earlier, later
}

func (s *mSite) wantID(n mName, want storage.VersionID) {
	s.t.Helper()
	row, err := s.viewOf(testGroup).Object(1, "k", &want)
	if err != nil || replication.Portable(row).Seq != n.seq || IDOf(row).String() != want.String() {
		s.t.Fatalf("%s returns %v and %v for the ID %v, want the version %v", s.name, row, err, want, n)
	}
}

func TestEarlierNullVersionGetsTheSameIDAtBothSites(t *testing.T) {
	for name, write := range map[string]func(*mSite) mName{"numbers": (*mSite).written, "counters": (*mSite).writtenBefore} {
		t.Run(name, func(t *testing.T) {
			a, b, earlier, later := rivals(t, write)
			id := storage.VersionID{Seq: storage.Seq(earlier.seq), Nonce: a.row(earlier).Nonce}
			fromA, fromB := a.rows(), b.rows()
			for range 2 { // a repetition changes nothing
				offer(a, b, fromA)
				offer(b, a, fromB)
			}
			for _, s := range []*mSite{a, b} {
				s.wantVersions(later, earlier)
				s.wantID(earlier, id)
				s.wantID(later, storage.VersionID{})
				wantSound(t, s)
			}
		})
	}
}

func TestSourceLearnsTheIDOfItsNullVersionWithoutTheLaterOne(t *testing.T) {
	a, b, earlier, later := rivals(t, (*mSite).written)
	id := storage.VersionID{Seq: storage.Seq(earlier.seq), Nonce: a.row(earlier).Nonce}
	offer(a, b, a.rows())
	b.erase(later, false)
	converge(a, b)
	for _, s := range []*mSite{a, b} {
		s.wantVersions(earlier)
		s.wantID(earlier, id)
		wantSound(t, s)
	}
}

// Release 0.6.0 replays the same log.
func TestNullVersionsOfFormat6AreUnchanged(t *testing.T) {
	a, b, _, later := rivals(t, (*mSite).written)
	op := &metapb.PutReplicaOp{Bucket: 1, Key: []byte("k"), Row: replication.Portable(b.row(later))}
	op.Row.WriteId = a.id16()
	op.Row.Data, _ = a.data(int(op.Row.Size))
	cmd := a.command(op)
	cmd.Version = uint32(topology.Format6)
	a.in(testGroup, cmd)
	a.wantVersions(later)
}
