package sysstate

import (
	"bytes"
	"maps"
	"testing"

	"github.com/cockroachdb/pebble/v2/batchrepr"

	"cairn/proto/metapb"
	"cairn/storage/topology"
)

// wantDeterministic applies entries as two replicas would, without committing them, and compares what they write.
func (s *sim) wantDeterministic(entries []topology.Entry) {
	s.t.Helper()
	var first map[string][]byte
	for range 2 {
		b, rows := s.db.NewIndexedBatch(), map[string][]byte{}
		if _, err := s.m.Apply(b, entries); err != nil {
			s.t.Fatal(err)
		}
		for written := batchrepr.Read(b.Repr()); len(written) > 0; {
			op, k, v, _, err := written.Next()
			if err != nil {
				s.t.Fatal(err)
			}
			rows[string(k)] = append([]byte{byte(op)}, v...)
		}
		if b.Close(); first == nil {
			first = rows
		}
		if !maps.EqualFunc(first, rows, bytes.Equal) {
			s.t.Fatalf("one replica writes %q and another %q, want the same rows", first, rows)
		}
	}
}

func TestReplicasAgreeAfterTheRemovalOfANodeWithManyDrives(t *testing.T) {
	s := newCluster(t)
	s.format = topology.FormatNewest
	for n := range 20 {
		d := sysDrive(10+n, "zone-2")
		d.Node = "n2"
		s.ok(&metapb.PutDriveOp{Drive: d})
	}
	s.ok(&metapb.LeaveNodeOp{Node: "n2", Leaving: true})
	var cache TopologyCache
	s.follow(&cache)
	s.ok(&metapb.RemoveNodeOp{Node: "n2", IdlePgs: []uint32{1}}) // each command passes wantDeterministic
	if u := s.follow(&cache); !u.Partial || len(u.Rows.Drives) != 21 {
		t.Errorf("the update has %d drives and Partial is %v, want only the node's 21 drives", len(u.Rows.Drives), u.Partial)
	}
}
