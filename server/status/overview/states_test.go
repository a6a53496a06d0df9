package overview

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/cluster/plan"
	"cairn/cluster/raft/multiraft"
	"cairn/cmd/cairn/cli/show"
	"cairn/server/status"
	"cairn/server/status/conditions"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/repair"
	"cairn/storage/topology"
)

// TestStatusOfEachStateMatchesItsGoldenFile compares the output of 'cairn status' with the files in testdata/status,
// which are meant to be read. After a change, run the test with -update, and read the difference as an operator would.
func TestStatusOfEachStateMatchesItsGoldenFile(t *testing.T) {
	for name, examples := range exampleStates() {
		t.Run(name, func(t *testing.T) {
			var got strings.Builder
			for _, e := range examples {
				store := newExampleStore(t, e.drivesEach, e.nodes)
				if e.cause != nil {
					e.cause(store)
				}
				fmt.Fprintf(&got, "=== %s\n\n", e.title)
				show.Status(&got, store.status(), store.now)
				got.WriteString("\n")
			}
			file := filepath.Join("testdata", "status", name+".txt")
			if *update {
				if err := os.WriteFile(file, []byte(got.String()), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			if want, err := os.ReadFile(file); err != nil || got.String() != string(want) {
				t.Errorf("want the text of %s (%v), or run the test with -update. Got:\n%s", file, err, &got)
			}
		})
	}
}

// example is a store in one state.
type example struct {
	title      string
	drivesEach int
	nodes      string // each is named after its zone; "": a single-node store
	cause      func(*exampleStore)
}

// exampleStates returns the examples by the name of their file.
func exampleStates() map[string][]example {
	const threeZones, oneZone = "a1 b1 c1", "a1 a2 a3"
	return map[string][]example{
		"protected": {
			{"One machine with two drives", 2, "", nil},
			{"One machine with three drives", 3, "", nil},
			{"One machine with six drives", 6, "", nil},
			{"Three machines in one zone, with one drive each", 1, oneZone, nil},
			{"Three zones with two drives each", 2, threeZones, nil},
		},
		"one-copy": {
			{"One machine with one drive", 1, "", nil},
			{"Two machines with one drive each", 1, "a1 b1", nil},
		},
		"migrating": {
			{"One machine has grown from one drive to six", 6, "", (*exampleStore).addOlderObjects},
			{"One drive has grown to three zones", 2, threeZones, (*exampleStore).addOlderObjects},
		},
		"reduced": {
			{"One of six drives has failed", 6, "", func(s *exampleStore) { s.failDrives(status.Risk{Objects: 900, Bytes: 90 << 30}, 5) }},
			{"One of six drives in three zones has failed", 2, threeZones, func(s *exampleStore) { s.failDrives(status.Risk{Objects: 900, Bytes: 90 << 30}, 5) }},
			{"One of six drives is full, and lacks shards", 6, "", func(s *exampleStore) {
				s.fillDrives(5)
				s.missedWrites = 95
				s.first().Stuck = &StuckReport{Count: 95, Bucket: 1, Key: []byte("cat.jpg"),
					Since: s.now.Add(-2 * time.Hour), Why: "/mnt/6: the drive is full"}
			}},
		},
		"no-margin": {
			{"Two of six drives have failed", 6, "", func(s *exampleStore) { s.failDrives(allAtRisk(), 4, 5) }},
			{"One of three machines is down", 1, oneZone, func(s *exampleStore) { s.stopNode("a3", allAtRisk()) }},
		},
		"shared-disk": {
			{"Two of three drives are on one file system", 3, "", (*exampleStore).shareFileSystem},
			{"The two drives of one machine are on one file system", 2, oneZone, (*exampleStore).shareFileSystem},
		},
		"unavailable": {
			{"Three of six drives have failed", 6, "", func(s *exampleStore) { s.failDrives(allAtRisk(), 3, 4, 5) }},
			{"Two of three machines are down", 1, oneZone, func(s *exampleStore) {
				s.silenceNode("a2")
				s.silenceNode("a3")
				s.unsure = "no contact with the leader of the system group"
			}},
		},
		"lost": {
			{"The only drive has damaged two objects", 1, "", (*exampleStore).loseObjects},
			{"Three zones have lost two objects", 2, threeZones, (*exampleStore).loseObjects},
		},
		"unknown": {
			{"One machine has just started", 6, "", func(s *exampleStore) { s.first().Damage.Verified = time.Time{} }},
			{"A machine was down during the last check", 1, oneZone, func(s *exampleStore) {
				s.first().Found = &FindingsReport{Problems: []status.Problem{{Kind: "metadata replica", Unchecked: true}}}
			}},
			{"One of three machines has just stopped responding", 2, threeZones, func(s *exampleStore) { s.silenceNode("c1") }},
		},
		"full": {
			{"The only drive is full", 1, "", func(s *exampleStore) { s.fillDrives(0); s.shardsFull = true }},
			{"One of three machines is full", 1, oneZone, func(s *exampleStore) { s.fillDrives(2) }},
		},
	}
}

func allAtRisk() status.Risk {
	return status.Risk{Objects: 900, Bytes: 90 << 30, BareObjects: 900, BareBytes: 90 << 30}
}

// exampleStore is what package core collects for a status. Its first node gets the request.
type exampleStore struct {
	now          time.Time
	top          *topology.Topology
	nodes        []topology.NodeID
	ids          []storage.DriveID
	reports      map[topology.NodeID]*NodeReport
	unsure       string
	missedWrites int64
	shardsFull   bool
}

// newExampleStore returns a healthy store with drives of 4 TiB.
func newExampleStore(t testing.TB, drivesEach int, nodes string) *exampleStore {
	s := &exampleStore{now: time.Date(2026, 3, 4, 12, 0, 0, 0, time.UTC), reports: map[topology.NodeID]*NodeReport{}, top: &topology.Topology{
		Format: topology.FormatNewest, Nodes: map[topology.NodeID]topology.Node{}, Drives: map[storage.DriveID]topology.Drive{},
		PGs: map[storage.PGID]topology.PG{}, Groups: map[topology.GroupID]topology.Group{},
	}}
	for name := range strings.FieldsSeq(nodes) {
		id := topology.NodeID(name)
		s.top.Nodes[id] = topology.Node{ID: id, Zone: topology.Zone(name[:1]), State: topology.NodeActive}
		s.addNode(id, s.top.Nodes[id].Zone, drivesEach)
	}
	if nodes == "" {
		s.addNode("node-1", "a", drivesEach)
	}
	drives, sizes := s.top.SortedDrives(), map[storage.DriveID]int64{}
	for _, d := range drives {
		sizes[d.ID] = 4 << 40
	}
	s.top.Protection.Store = placement.AutoLevel(topology.Layout{}, drives, sizes)
	for _, small := range []bool{false, true} {
		p, err := placement.PlanFor(s.top.Protection, storage.Standard, drives, small)
		if err != nil {
			t.Fatal(err)
		}
		for _, pg := range placement.BuildPGs(p, drives, 24) {
			s.addPG(pg)
		}
	}
	for _, id := range []topology.GroupID{topology.SystemGroup, topology.SystemGroup + 1} {
		g := topology.Group{ID: id}
		for _, r := range plan.IdealReplicas(s.top, 0) {
			r.ID = topology.ReplicaID(r.Drive.String())
			g.Replicas = append(g.Replicas, r)
		}
		s.top.Groups[id] = g
	}
	s.first().Moves = &MovesReport{}
	return s
}

func (s *exampleStore) addNode(node topology.NodeID, zone topology.Zone, drives int) {
	look := &NodeReport{Format: topology.FormatNewest, Damage: &DamageReport{Verified: s.now.Add(-9 * time.Hour)}}
	s.nodes, s.reports[node] = append(s.nodes, node), look
	for n := range drives {
		d := topology.Drive{
			ID: storage.DriveID{byte(len(s.ids) + 1), byte((len(s.ids) + 1) >> 8)}, Node: node, Zone: zone, Path: fmt.Sprint("/mnt/", n+1),
			State: topology.DriveActive,
		}
		s.ids, s.top.Drives[d.ID] = append(s.ids, d.ID), d
		look.Drives = append(look.Drives, status.Drive{
			ID: d.ID.String(), Node: string(node), Zone: string(zone), Path: d.Path, State: "active", FileSystem: fmt.Sprint(n), BytesTotal: 4 << 40, BytesFree: 3 << 40,
		})
	}
}

func (s *exampleStore) addPG(pg topology.PG) storage.PGID {
	pg.ID = storage.PGID(len(s.top.PGs) + 1)
	s.top.PGs[pg.ID] = pg
	return pg.ID
}

func (s *exampleStore) first() *NodeReport { return s.reports[s.nodes[0]] }

// drive returns what its node reports about the n-th drive of the store.
func (s *exampleStore) drive(n int) *status.Drive {
	rows := s.reports[s.top.Drives[s.ids[n]].Node].Drives
	return &rows[slices.IndexFunc(rows, func(d status.Drive) bool { return d.ID == s.ids[n].String() })]
}

func (s *exampleStore) recordDown(id storage.DriveID) {
	d := s.top.Drives[id]
	d.State, d.DownSinceMS = topology.DriveDown, s.now.Add(-time.Hour).UnixMilli()
	s.top.Drives[id] = d
}

func (s *exampleStore) failDrives(risk status.Risk, drives ...int) {
	for _, n := range drives {
		s.recordDown(s.ids[n])
		d := s.drive(n)
		d.State, d.Fault, d.DownSince, d.BytesTotal, d.BytesFree = "down", "input/output error", TimeOf(s.now.Add(-time.Hour)), 0, 0
		d.Situation, d.Reason = "failed", d.Fault
	}
	s.first().Moves.Risk = risk
}

func (s *exampleStore) fillDrives(drives ...int) {
	for _, n := range drives {
		s.drive(n).BytesFree, s.drive(n).BytesLive, s.drive(n).BelowReserve = 1<<30, 4<<40-1<<30, true
	}
}

func (s *exampleStore) silenceNode(id topology.NodeID) { s.reports[id] = &NodeReport{Lost: "timeout"} }

// stopNode silences a node for so long that it is recorded as down.
func (s *exampleStore) stopNode(id topology.NodeID, risk status.Risk) {
	s.silenceNode(id)
	node := s.top.Nodes[id]
	node.State, node.DownSinceMS = topology.NodeDown, s.now.Add(-time.Hour).UnixMilli()
	s.top.Nodes[id] = node
	for _, drive := range s.ids {
		if s.top.Drives[drive].Node == id {
			s.recordDown(drive)
		}
	}
	s.first().Moves.Risk = risk
}

// addOlderObjects adds objects with one copy, from the time when the store had one drive.
func (s *exampleStore) addOlderObjects() {
	pg := s.addPG(
		topology.PG{Class: storage.Standard, Scheme: storage.Scheme{K: 1}, Drives: s.ids[:1], DirtySince: []storage.Epoch{0}, Closed: true},
	)
	s.first().Reencode = &ReencodeReport{Groups: []repair.ReencodeGroup{{PG: pg, Chunks: 46, Bytes: 30 << 30}}}
	s.first().Moves.Moves = []status.Move{{Kind: status.MoveReencode, Objects: 46, Left: 60 << 30, Rate: 100 << 20, Seconds: 614}}
}

func (s *exampleStore) loseObjects() {
	for _, key := range []string{"cat.jpg", "dog.jpg"} {
		s.first().Damage.Lost = append(s.first().Damage.Lost, LostChunk{Bucket: 1, Key: []byte(key), Why: "too few shards are intact"})
	}
}

// electLeaders reports the replicas on working drives, and a leader in each group in which they are a majority.
func (s *exampleStore) electLeaders() {
	for id, g := range s.top.Groups {
		seen := GroupReport{ID: id, Term: 1}
		for _, r := range g.Replicas {
			if d := s.top.Drives[r.Drive]; d.State == topology.DriveActive && s.reports[d.Node].Lost == "" {
				seen.Replicas = append(seen.Replicas, ReplicaReport{ID: r.ID, Drive: r.Drive.String(), Voter: r.Voter, State: string(multiraft.ReplicaRunning)})
			}
		}
		if 2*len(seen.Replicas) > len(g.Replicas) {
			seen.Leader, seen.Leads = seen.Replicas[0].ID, true
		} else {
			s.first().Moves, s.first().NotReady = nil, "the metadata has no leader"
		}
		s.first().Groups = append(s.first().Groups, seen)
	}
}

// status takes the same steps as Core.Status.
func (s *exampleStore) status() *status.Status {
	s.electLeaders()
	top, reports := s.top, s.reports
	for _, l := range reports {
		if l.Damage != nil {
			l.Damage.Drives = repair.DrivesOf(top)
		}
	}
	out := &status.Status{
		Version: "1.0.0", StoreID: "0123abcd", Node: string(s.nodes[0]), S3: "http://127.0.0.1:9000", Started: s.now.Add(-72 * time.Hour), Unsure: s.unsure,
		Format: status.Format{Store: uint32(top.Format), Newest: uint32(top.Format)},
		Ready:  s.first().NotReady == "", NotReady: s.first().NotReady, NotReadyCause: s.first().NotReadyCause,
		Usage: status.Usage{Buckets: 1, Objects: 900, Bytes: 90 << 30, Classes: []status.ClassUsage{{Class: "STANDARD", Objects: 900}}},
	}
	if !out.Ready {
		out.Usage = status.Usage{Partial: true, Unknown: []string{"buckets", "objects"}}
	}
	if len(top.Nodes) > 0 {
		out.Nodes = Nodes(top, reports, s.unsure != "")
	}
	out.Drives = new(Figures).Drives(top, reports, s.unsure != "", s.now)
	out.Zones, out.Groups, out.PGs = Zones(top, out.Drives), Groups(top, reports), PGs(top)
	out.Redundancy.RepairQueue, out.Redundancy.RepairMore = s.missedWrites, s.missedWrites >= 1000
	AddMoves(top, reports, out)
	_, old := WithoutOutdatedGroups(top)
	evidence := Evidence{
		Topology: top, MissedShards: int(min(1, s.missedWrites)),
		Unrewritten: Unrewritten(top, old, reports, func(*topology.PG) bool { return false }),
	}
	evidence.DiscountMissedShards(reports)
	out.Plans = Plans(top)
	AddReencoding(top, evidence.Unrewritten, reports, out)
	bucket := func(storage.BucketID) string { return "photos" }
	AddDamage(top, reports, bucket, out)
	AddStuck(reports, bucket, out)
	AddProtection(evidence, out)
	spaces := placement.Spaces{}
	for _, d := range out.Drives {
		spaces[DriveID(top, d.ID)] = placement.Space{Total: d.BytesTotal, Free: max(0, d.BytesFree-1<<30)}
	}
	out.Level, out.Space = Level(top, out, spaces), Space(top, spaces, out.Drives, s.shardsFull)
	AddMovesToAdvice(out)
	out.Conditions, out.Warnings = conditions.Report(conditions.View{Status: out, Now: s.now})
	return out
}

func (s *exampleStore) shareFileSystem() {
	s.drive(1).FileSystem = s.drive(0).FileSystem
	setHardware(s.top, func(h *topology.Hardware) { h.Disks = "sda" }, 1, 2)
}
