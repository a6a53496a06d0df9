package sysstate

import (
	"fmt"
	"testing"

	"cairn/proto/metapb"
	"cairn/storage/topology"
)

// TestForgottenNames checks that the waits for events of a deleted bucket are kept for the next bucket with the same
// name, for a limited number of names.
func TestForgottenNames(t *testing.T) {
	s := newSim(t)
	do := func(op any) *metapb.SysResult {
		t.Helper()
		s.n++
		cmd := command(s.n, op)
		cmd.Version = uint32(topology.Format3)
		res := s.apply(cmd)
		if !res.Ok {
			t.Fatalf("%T: %s", op, res.Detail)
		}
		return res
	}
	remove := func(name string) {
		t.Helper()
		id := do(create(name, "ann")).Bucket.Id
		do(&metapb.SetBucketStateOp{Bucket: id, From: bCreating, To: bDeleting})
		do(&metapb.RemoveBucketOp{Bucket: id, Waits: []*metapb.EventsWait{{Group: 2, Seq: id}}})
	}
	kept := func() (n int) {
		t.Helper()
		start, end := kindSpan(kindGone)
		if err := scan(s.db, start, end, func([]byte, []byte) (bool, error) { n++; return true, nil }); err != nil {
			t.Fatal(err)
		}
		return n
	}
	remove("again")
	if b := do(create("again", "ann")).Bucket; len(b.EventsAfter) != 1 || b.EventsAfter[0].Seq != 1 || kept() != 0 {
		t.Fatalf("%v, %d names", b, kept())
	}
	for i := range goneMax + 20 {
		remove(fmt.Sprint("bucket-", i))
	}
	if n := kept(); n != goneMax {
		t.Errorf("%d names are remembered, want %d", n, goneMax)
	}
	if b := do(create(fmt.Sprint("bucket-", goneMax+19), "ann")).Bucket; len(b.EventsAfter) == 0 {
		t.Error("the latest name was forgotten")
	}
}
