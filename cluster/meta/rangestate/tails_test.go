package rangestate

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
)

// ascend writes enough keys under a prefix that the machine checks its tail.
func (s *store) ascend(bucket uint64, prefix string) {
	s.t.Helper()
	for i := range tailRises + 1 {
		s.ok(s.put(bucket, fmt.Sprintf("%s%04d", prefix, i), 1))
	}
}

func (s *store) knowsAbsent(bucket uint64, key string) bool {
	s.t.Helper()
	raw := appendRaw(nil, kindCurrent, bucket, key)
	prefix, _ := cutName(raw)
	t := s.m.tails[string(prefix)]
	return t != nil && t.last && got(s.m.afterTail(raw))
}

// sameWithoutTails applies the log again with a machine that forgets everything before each entry.
func (s *store) sameWithoutTails() {
	s.t.Helper()
	other := newStore(s.t)
	for _, e := range s.log {
		other.m.Reset()
		applyEntries(s.t, other.db, other.m, []topology.Entry{e})
	}
	sameDump(s.t, "with and without tails", dump(s.t, s.db), dump(s.t, other.db))
}

func TestAscendingKeysNeedNoLookup(t *testing.T) {
	const bucket = '/' // the ID is not a part of the key
	s := newStore(t)
	s.bucket(bucket, metapb.Versioning_VERSIONING_NEVER)
	s.ok(s.put(bucket, "taken/z", 1))
	s.m.Reset()
	for _, prefix := range []string{"", "logs/a/", "logs/b/", "taken/", "x"} {
		s.ascend(bucket, prefix)
	}
	for key, want := range map[string]bool{
		"logs/a/0017": true, "logs/b/z": true, "y": true,
		"logs/a/0016": false, "logs/a/0003x": false, "logs/a/z/0": false, "logs/c/0": false, "taken/0017": false,
	} {
		if s.knowsAbsent(bucket, key) != want {
			t.Errorf("%s is known to be absent: %v, want %v", key, !want, want)
		}
	}
	for i := range 2 * tailsMax {
		s.ok(s.put(bucket, fmt.Sprint(i, "/0"), 1))
	}
	if n := len(s.m.tails); n > tailsMax {
		t.Errorf("%d tails, limit %d", n, tailsMax)
	}
}

func TestTailsChangeNoResult(t *testing.T) {
	for seed := range uint64(6) {
		r, s := rand.New(rand.NewPCG(seed, 0)), newStore(t)
		s.bucket(1, []metapb.Versioning{metapb.Versioning_VERSIONING_NEVER, metapb.Versioning_VERSIONING_ENABLED}[seed%2])
		prefixes, front, known := []string{"", "a/", "a/0200/", "\xff/"}, 0, 0
		for range 150 {
			var batch [][]byte
			for range 1 + r.IntN(8) {
				front += r.IntN(2)
				key := fmt.Sprintf("%s%04d", prefixes[r.IntN(len(prefixes))], front+r.IntN(4))
				if s.knowsAbsent(1, key) {
					known++
				}
				var op any = s.put(1, key, 1)
				if r.IntN(5) == 0 {
					op = s.delete(1, key)
				}
				batch = append(batch, got(s.command(op).MarshalVT()))
			}
			s.applyRaw(batch...)
			if r.IntN(70) == 0 { // a restart, with rows that the writers reach later
				s.ok(s.put(1, fmt.Sprintf("a/%04d", front+70), 1))
				s.m.Reset()
			}
		}
		if known == 0 {
			t.Errorf("seed %d: no tail was used", seed)
		}
		s.sameWithoutTails()
	}
}

// Removing a delete marker creates a 'c' row after the tail, which later entries and commands must find.
func TestVersionReturnsAfterATail(t *testing.T) {
	for _, entries := range []int{1, seekMin} {
		s := newStore(t)
		s.bucket(1, metapb.Versioning_VERSIONING_ENABLED)
		s.ok(s.put(1, "z", 1))
		hide := s.delete(1, "z")
		s.ok(hide)
		op := s.deleteVersion(1, "z", storage.VersionID{Seq: storage.Seq(s.view().Seq()), Nonce: hide.Entries[0].MarkerNonce})
		for len(op.Entries) < entries {
			op.Entries = append(op.Entries, s.delete(1, "z").Entries...)
		}
		s.m.Reset()
		s.ascend(1, "")
		if !s.knowsAbsent(1, "z") {
			t.Fatal("the key is not after a tail")
		}
		s.ok(op)
		s.ok(s.put(1, "z", 1))
		s.sameWithoutTails()
	}
}

func TestMergeBringsRowsAfterATail(t *testing.T) {
	f := newFamily(t)
	f.bucket(2, metapb.Versioning_VERSIONING_NEVER)
	right := f.split(testGroup, 2, "logs/m")
	f.ascend(2, "logs/")
	if !f.knowsAbsent(2, "logs/z") {
		t.Fatal("the key is not after a tail")
	}
	f.must(right, f.put(2, "logs/z", 1))
	f.merge(testGroup, right)
	f.ok(f.put(2, "logs/z", 1))
	f.sound(t)
}
