package sysstate

import (
	"bytes"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// A store of one process becomes the first node of a cluster, together with its existing drives. This may be repeated
// until that node has started.
func TestFirstNode(t *testing.T) {
	s := newSim(t)
	gone := sysDrive(4, "zone-1")
	gone.Path = "zone-1/drive-1"
	s.ok(&metapb.ReplaceDriveOp{Old: did(1), New: gone})
	s.ok(&metapb.PutTargetOp{Target: &metapb.SysTarget{Name: "hook", Kind: "webhook", Secrets: []*metapb.SealedKV{{Name: "token", Sealed: []byte("old")}}}})
	s.ok(&metapb.PutTargetOp{Target: &metapb.SysTarget{Name: "later", Kind: "webhook", Secrets: []*metapb.SealedKV{{Name: "token", Sealed: []byte("old")}}}})
	before := s.topology()

	sealed := func(name string, generation uint64) *metapb.SysTarget {
		return &metapb.SysTarget{Name: name, Kind: "webhook", Generation: generation, Secrets: []*metapb.SealedKV{{Name: "token", Sealed: []byte("new")}}}
	}
	op := &metapb.FirstNodeOp{Node: &metapb.SysNode{Id: "x", Zone: "y", Addresses: []string{"x:1"}}, SealedCa: []byte("ca of x")}
	s.refused(errs.InvalidArgument, &metapb.FirstNodeOp{Node: &metapb.SysNode{Id: "x"}})
	s.refused(errs.InvalidArgument, &metapb.FirstNodeOp{Node: op.Node, Targets: []*metapb.SysTarget{sealed("hook", 1), {}}})
	s.ok(op) // the names were wrong
	op = &metapb.FirstNodeOp{Node: &metapb.SysNode{Id: "a1", Zone: "a"}, SealedCa: []byte("ca"), Targets: []*metapb.SysTarget{sealed("hook", 1), sealed("later", 7), sealed("none", 1)}}
	s.ok(op)
	s.ok(op)

	top := s.topology()
	if len(top.Nodes) != 1 || top.Nodes["a1"].State != topology.NodeActive || top.Nodes["a1"].Zone != "a" || top.Version <= before.Version {
		t.Fatalf("%+v", top.Nodes)
	}
	for _, n := range []int{1, 2, 3, 4} {
		d, was := top.Drives[storage.DriveID(did(n))], before.Drives[storage.DriveID(did(n))]
		if was.Node, was.Zone = "a1", "a"; d != was {
			t.Errorf("%+v, want %+v", d, was)
		}
	}
	if ca, err := CA(s.db); err != nil || string(ca) != "ca" {
		t.Errorf("%q, %v", ca, err)
	}
	for name, want := range map[string]string{"hook": "new", "later": "old"} {
		if g, err := Target(s.db, name); err != nil || string(g.Secrets[0].Sealed) != want {
			t.Errorf("%s: %v, %v", name, g, err)
		}
	}
	if _, err := Target(s.db, "none"); !errs.Is(err, errs.NotFound) {
		t.Error(err)
	}

	s.ok(&metapb.FirstNodeOp{Node: op.Node}) // finally without TLS
	if _, err := CA(s.db); !errs.Is(err, errs.NotFound) {
		t.Error(err)
	}
	s.ok(&metapb.NodeStartedOp{Node: "a1", Zone: "a", Incarnation: bytes.Repeat([]byte{1}, 16)})
	s.refused(errs.Conflict, op)
}

// A change that a release with only the first format would execute differently is not made before such releases are
// gone.
func TestFirstNodeNeedsFormat(t *testing.T) {
	s := &sim{t: t, db: openDB(t), m: New(), ms: 1000}
	op := initOp()
	op.StoreFormat = 0
	b := s.db.NewBatch()
	if err := Birth(b, op, 1000); err != nil {
		t.Fatal(err)
	}
	if err := b.Commit(pebble.NoSync); err != nil {
		t.Fatal(err)
	}
	first := &metapb.FirstNodeOp{Node: &metapb.SysNode{Id: "a1", Zone: "a"}}
	s.refused(errs.Conflict, first)
	raise := command(99, first)
	raise.Version, raise.Op = uint32(
		topology.Format2,
	), &metapb.SysCommand_RaiseFormat{
		RaiseFormat: &metapb.RaiseFormatOp{Format: uint32(topology.Format2)},
	}
	if res := s.apply(raise); !res.Ok {
		t.Fatal(res.Detail)
	}
	s.ok(first)
}
