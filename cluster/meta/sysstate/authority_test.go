package sysstate

import (
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// The certificate authority is replaced in steps. Each step waits for the nodes that it depends on, and for no others.
func TestRotateCA(t *testing.T) {
	s := newCluster(t)
	b := func(text string) []byte { return []byte(text) }
	rotate := &metapb.RotateCAOp{IfSealed: b("sealed"), Next: &metapb.SysCA{
		Sealed: b("second"), Certificate: b("cert 2"), Before: b("cert 1"), Handover: b("2 by 1"), NextKey: b("key 2 by 1"), KeyBefore: b("key 1 by 2"), Waiting: []string{"x"}, OnlyRenews: true,
	}}
	st, err := Store(s.db)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range []topology.Format{topology.Format1, topology.Format2} {
		st.StoreFormat = uint32(f)
		row, err := st.MarshalVT()
		if err != nil {
			t.Fatal(err)
		}
		if err := s.db.Set(key(kindStore), row, pebble.NoSync); err != nil {
			t.Fatal(err)
		}
		if f == topology.Format1 {
			s.refused(errs.Conflict, rotate)
		}
	}
	s.refused(errs.InvalidArgument, &metapb.RotateCAOp{IfSealed: b("sealed"), Next: &metapb.SysCA{Sealed: b("second")}})
	s.refused(errs.Conflict, &metapb.RotateCAOp{IfSealed: b("other"), Next: rotate.Next})
	s.ok(&metapb.StepCAOp{End: true}) // no replacement is in progress
	unused, used := s.token(7), s.token(8)
	s.ok(&metapb.AddNodeOp{Token: used, Node: joining("n3", "zone-1", "k")})
	s.ok(&metapb.PutTargetOp{Target: &metapb.SysTarget{Name: "hook", Kind: "webhook", Secrets: []*metapb.SealedKV{{Name: "token", Sealed: b("old")}}}})

	before := s.topology().Version
	s.ok(rotate)
	a := s.topology().Authority
	if a == nil || string(a.Certificate) != "cert 2" || !slices.Equal(a.Waiting, []topology.NodeID{"n1", "n2", "n3"}) || a.OnlyRenews ||
		s.topology().Version == before {
		t.Fatalf("%+v", a)
	}
	s.refused(errs.AccessDenied, &metapb.AddNodeOp{Token: unused, Node: joining("n4", "zone-1", "k")})
	rotate.IfSealed = b("second")
	s.refused(errs.Conflict, rotate) // only one replacement at a time
	s.refused(errs.Conflict, &metapb.StepCAOp{Certificate: b("cert 1"), Renewed: "n1"})

	step := func(op *metapb.StepCAOp) *metapb.StepCAOp { op.Certificate = b("cert 2"); return op }
	s.ok(step(&metapb.StepCAOp{Renewed: "n1"}))
	s.ok(step(&metapb.StepCAOp{Renewed: "n1"}))
	s.refused(errs.Conflict, step(&metapb.StepCAOp{OnlyRenew: true})) // n2 is a member and still waits
	s.refused(errs.Conflict, step(&metapb.StepCAOp{End: true}))
	s.ok(&metapb.NodesDownOp{Nodes: []*metapb.NodeRef{{Node: "n2", Incarnation: bytes16(2)}}})
	s.ok(step(&metapb.StepCAOp{OnlyRenew: true, Targets: []*metapb.SysTarget{{Name: "hook", Kind: "webhook", Generation: 1, Secrets: []*metapb.SealedKV{{Name: "token", Sealed: b("new")}}}}}))
	if row, err := CARow(s.db); err != nil || !row.OnlyRenews || len(row.NextKey) != 0 || len(row.KeyBefore) == 0 {
		t.Fatalf("%v, %v", row, err)
	}
	if g, err := Target(s.db, "hook"); err != nil || string(g.Secrets[0].Sealed) != "new" {
		t.Errorf("%v, %v", g, err)
	}
	s.refused(errs.Conflict, step(&metapb.StepCAOp{End: true}))
	s.ok(step(&metapb.StepCAOp{Renewed: "n2"}))
	s.ok(&metapb.LeaveNodeOp{Node: "n3", Leaving: true})
	s.ok(&metapb.RemoveNodeOp{Node: "n3"})
	u, err := ReadUpdate(s.db, nil)
	if err != nil {
		t.Fatal(err)
	}
	if far, err := u.apply(nil); err != nil || string(far.Authority.Before) != "cert 1" || len(far.Authority.Waiting) != 0 {
		t.Errorf("%+v, %v", far.Authority, err)
	}
	s.ok(step(&metapb.StepCAOp{End: true}))
	row, err := CARow(s.db)
	if err != nil || !proto.Equal(row, &metapb.SysCA{Format: 1, Sealed: b("second"), Certificate: b("cert 2")}) {
		t.Errorf("%v, %v", row, err)
	}
	s.ok(rotate)
}
