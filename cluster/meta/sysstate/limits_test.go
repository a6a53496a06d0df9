package sysstate

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"cairn/cluster/plan"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// driveOfLargest returns drive n of newLargest, from 0.
func driveOfLargest(n int) *metapb.SysDrive {
	d := sysDrive(n, fmt.Sprint("zone-", n%nodesMax%3))
	d.Node = fmt.Sprint("n", n%nodesMax)
	return d
}

// newLargest returns a store at the limits, with some placement groups of 12 drives. The nodes n0 to n4 have the voters
// of the system group, and all others follow it.
func newLargest(t testing.TB, pgs int) *sim {
	s := &sim{t: t, db: openDB(t), m: New(), ms: 1000, format: topology.Format5}
	op := &metapb.InitStoreOp{StoreId: "store-1", StoreFormat: uint32(s.format), Groups: []*metapb.SysGroup{{Id: 1}}}
	for n := range drivesMax {
		d := driveOfLargest(n)
		if op.Drives = append(op.Drives, d); n < nodesMax {
			op.Nodes = append(op.Nodes, &metapb.SysNode{Id: d.Node, Zone: d.Zone, Incarnation: bytes16(1)})
			op.Groups[0].Replicas = append(op.Groups[0].Replicas, &metapb.SysReplica{Id: d.Node, Drive: d.Id, Voter: n < 5})
		}
	}
	s.ok(op)
	var rows []*metapb.SysPG
	for n := range pgs {
		pg := &metapb.SysPG{K: 10, M: 2, StorageClass: "STANDARD"}
		for i := range 12 {
			pg.Drives = append(pg.Drives, did((12*n+i*(1+n/1024))%drivesMax))
		}
		rows = append(rows, pg)
	}
	for some := range slices.Chunk(rows, pgsMax) {
		s.ok(&metapb.PutPGsOp{Pgs: some})
	}
	return s
}

// viewOf returns the planner's view of some replicas, an hour after the last command.
func (s *sim) viewOf(t *topology.Topology, replicas []topology.Replica) *plan.View {
	v := plan.NewView(t, replicas)
	v.Now, v.Usable = topology.TimeOf(s.ms+3600_000), func(id storage.DriveID) bool { return plan.IsUp(t, id) }
	for _, r := range replicas {
		v.Members = append(v.Members, plan.Member{Replica: r})
	}
	return v
}

func TestLargestClusterReplacesTwoVoters(t *testing.T) {
	s := newLargest(t, drivesMax/12+1)
	s.ok(&metapb.NodesDownOp{Nodes: []*metapb.NodeRef{{Node: "n0", Incarnation: bytes16(1)}}})
	s.ok(&metapb.SetDriveStateOp{Drive: did(1), State: down})
	for n := range 10 {
		top := s.topology()
		g := top.Groups[topology.SystemGroup]
		m, next := s.viewOf(top, g.Replicas).Next(true), g.Replicas
		at := slices.IndexFunc(next, func(r topology.Replica) bool { return r.ID == m.Remove || r.ID == m.As })
		switch {
		case m == plan.Move{}:
			working := slices.DeleteFunc(slices.Clone(next), func(r topology.Replica) bool { return !r.Voter || !plan.IsUp(top, r.Drive) })
			if len(working) != 5 || len(next) != nodesMax-1 {
				t.Errorf("%d voters work among %d replicas, want 5, and a replica on each node that is up", len(working), len(next))
			}
			return
		case m.Remove != "":
			next = slices.Delete(next, at, at+1)
		case m.As != "":
			next[at].Voter = true
		default:
			next = append(next, topology.Replica{ID: topology.ReplicaID(fmt.Sprint("new", n)), Drive: m.Add, Voter: !m.Follow})
		}
		s.ok(&metapb.SetReplicasOp{Group: 1, IfMembers: g.Members, Replicas: ReplicasToRow(next)})
	}
	t.Error("the moves do not end")
}

func TestLimitsCountOnlyPresentNodesAndDrives(t *testing.T) {
	s := newLargest(t, 0)
	node, drive := &metapb.AddNodeOp{Node: joining("more", "zone-0", "key"), Token: s.token(1)}, &metapb.PutDriveOp{Drive: driveOfLargest(drivesMax)}
	wantRefusals := func() {
		t.Helper()
		for want, res := range map[string]*metapb.SysResult{"at most 1024 nodes": s.do(node), "at most 4096 drives": s.do(drive)} {
			if errs.Kind(res.Kind) != errs.InvalidArgument || !strings.Contains(res.Detail, want) {
				t.Fatalf("format %d: got %v, want a refusal with %q", s.format, res, want)
			}
		}
	}
	wantRefusals()
	s.ok(&metapb.ReplaceDriveOp{Old: did(1), New: driveOfLargest(drivesMax + 1)})
	g := s.topology().Groups[topology.SystemGroup]
	s.ok(&metapb.SetReplicasOp{Group: 1, IfMembers: g.Members, Replicas: ReplicasToRow(g.Replicas[:5])})
	s.ok(&metapb.LeaveNodeOp{Node: "n9", Leaving: true})
	s.ok(&metapb.RemoveNodeOp{Node: "n9"})
	s.format = topology.Format4
	wantRefusals()
	s.format = topology.Format5
	s.ok(node)
	s.ok(drive)
	if res := s.do(&metapb.AddNodeOp{Node: joining("n9", "zone-0", "key"), Token: s.token(2)}); res.Ok {
		t.Error("a node exceeds the limit under the name of a removed one")
	}
}

// flipPosition marks a position as dirty, or clears it.
func (s *sim) flipPosition() {
	pg := &metapb.SysPG{}
	if _, err := get(s.db, pgKey(1), pg); err != nil {
		s.t.Fatal(err)
	}
	pg.DirtySince[0] ^= 1
	s.ok(&metapb.UpdatePGOp{Pg: pg, IfEpoch: pg.Epoch})
}

func TestChangeOfOnePositionIsReadAsOneRow(t *testing.T) {
	s, c := newLargest(t, 100), &TopologyCache{}
	s.follow(c)
	s.flipPosition()
	if u := s.follow(c); len(u.Rows.Pgs) != 1 || u.Rows.SizeVT() > 1000 {
		t.Errorf("read %d placement groups in %d bytes, want one", len(u.Rows.Pgs), u.Rows.SizeVT())
	}
}

func BenchmarkLargest(b *testing.B) {
	s := newLargest(b, 12_000)
	top := s.topology()
	v := s.viewOf(top, top.Groups[topology.SystemGroup].Replicas[:5])
	for _, remember := range []bool{false, true} {
		c, settled := &TopologyCache{}, &plan.Settled{}
		s.follow(c)
		settled.Next(v, false)
		b.Run(fmt.Sprint("change/remember=", remember), func(b *testing.B) {
			for b.Loop() {
				if s.flipPosition(); !remember {
					c = &TopologyCache{}
				}
				if _, err := c.Read(s.db); err != nil {
					b.Fatal(err)
				}
			}
			if s.flipPosition(); !remember {
				c = &TopologyCache{}
			}
			b.ReportMetric(float64(s.follow(c).Rows.SizeVT()), "bytes-read")
		})
		b.Run(fmt.Sprint("plan/remember=", remember), func(b *testing.B) {
			for b.Loop() {
				if !remember {
					settled = &plan.Settled{}
				}
				settled.Next(v, false)
			}
		})
	}
}
