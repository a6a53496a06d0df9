package plan

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
)

// board is a real table with one placement group, on drives that are simulated as sets of chunks. Every node has one
// drive, and all nodes are in one zone.
type board struct {
	t      *testing.T
	db     *pebble.DB
	m      *sysstate.Machine
	n      int                       // number of commands and chunks so far
	chunks map[int]int               // by number: the number of shards that the chunk needs
	shards map[int]map[[2]int]bool   // for each drive: chunk and index
	lives  map[topology.NodeID]uint8 // incarnations
	alone  bool                      // drives leave without their nodes
}

func newBoard(t *testing.T, k, m, spares int) *board {
	b := &board{t: t, m: sysstate.New(), chunks: map[int]int{}, shards: map[int]map[[2]int]bool{}, lives: map[topology.NodeID]uint8{}}
	var err error
	if b.db, err = pebble.Open("", &pebble.Options{FS: vfs.NewMem(), DisableWAL: true, Logger: quietLog{}}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.db.Close() })
	op := &metapb.InitStoreOp{StoreId: "5a5a", Pgs: []*metapb.SysPG{{K: uint32(k), M: uint32(m), StorageClass: "STANDARD"}}}
	for i := 1; i <= k+m+spares; i++ {
		id := testID(i)
		op.Nodes = append(op.Nodes, &metapb.SysNode{Id: nodeOf(i), Zone: "z"})
		op.Drives = append(op.Drives, &metapb.SysDrive{Id: id[:], Node: nodeOf(i), Zone: "z", Path: "d"})
		if i <= k+m {
			op.Pgs[0].Drives = append(op.Pgs[0].Drives, id[:])
		}
		b.shards[i] = map[[2]int]bool{}
	}
	op.Groups = []*metapb.SysGroup{{Id: 1, Replicas: []*metapb.SysReplica{{Id: "r", Drive: op.Drives[0].Id, Voter: true}}}}
	batch := b.db.NewBatch()
	if err := sysstate.Birth(batch, op, 1000); err != nil {
		t.Fatal(err)
	}
	if err := batch.Commit(pebble.NoSync); err != nil {
		t.Fatal(err)
	}
	return b
}

type quietLog struct{}

func (quietLog) Infof(string, ...any)  {}
func (quietLog) Errorf(string, ...any) {}
func (quietLog) Fatalf(f string, a ...any) {
	panic(fmt.Sprintf(f, a...))
}

func nodeOf(drive int) string { return fmt.Sprintf("n%d", drive) }

// numberOf returns the drive's number: see testID.
func numberOf(id storage.DriveID) int {
	for i := range 64 {
		if testID(i) == id {
			return i
		}
	}
	return -1
}

func (b *board) do(cmd *metapb.SysCommand) {
	b.t.Helper()
	b.n++
	cmd.Version, cmd.Id = 1, binary.BigEndian.AppendUint64(make([]byte, 8), uint64(b.n))
	data, err := cmd.MarshalVT()
	if err != nil {
		b.t.Fatal(err)
	}
	batch := b.db.NewIndexedBatch()
	out, err := b.m.Apply(batch, []topology.Entry{{Index: uint64(b.n), TimeMS: 2000, Data: data}})
	if err != nil {
		b.t.Fatal(err)
	}
	if err := batch.Commit(pebble.NoSync); err != nil {
		b.t.Fatal(err)
	}
	res := &metapb.SysResult{}
	if err := res.UnmarshalVT(out[0]); err != nil || !res.Ok {
		b.t.Fatalf("%v: %s %v", cmd, res.Detail, err)
	}
}

func (b *board) top() (*topology.Topology, *topology.PG) {
	b.t.Helper()
	t, err := sysstate.Topology(b.db)
	if err != nil {
		b.t.Fatal(err)
	}
	pg := t.PGs[1]
	return t, &pg
}

func (b *board) down(drives ...int) {
	op := &metapb.NodesDownOp{}
	for _, d := range drives {
		op.Nodes = append(op.Nodes, &metapb.NodeRef{Node: nodeOf(d), Incarnation: b.life(d)})
	}
	b.do(&metapb.SysCommand{Op: &metapb.SysCommand_NodesDown{NodesDown: op}})
}

func (b *board) life(drive int) []byte {
	if n := b.lives[topology.NodeID(nodeOf(drive))]; n > 0 {
		return append(make([]byte, 15), n)
	}
	return nil
}

func (b *board) up(drive int) {
	was := b.life(drive)
	b.lives[topology.NodeID(nodeOf(drive))]++
	b.do(&metapb.SysCommand{Op: &metapb.SysCommand_NodeStarted{NodeStarted: &metapb.NodeStartedOp{Node: nodeOf(drive), Zone: "z", Incarnation: b.life(drive), IfIncarnation: was}}})
	id := testID(drive)
	b.do(
		&metapb.SysCommand{
			Op: &metapb.SysCommand_SetDriveState{SetDriveState: &metapb.SetDriveStateOp{Drive: id[:], State: uint32(topology.DriveActive)}},
		},
	)
}

func (b *board) leave(drive int) {
	if b.alone {
		id := testID(drive)
		b.do(&metapb.SysCommand{Op: &metapb.SysCommand_LeaveDrive{LeaveDrive: &metapb.LeaveDriveOp{Drive: id[:], Leaving: true}}})
		return
	}
	b.do(&metapb.SysCommand{Op: &metapb.SysCommand_LeaveNode{LeaveNode: &metapb.LeaveNodeOp{Node: nodeOf(drive), Leaving: true}}})
}

// write stores a chunk on the drives that are up.
func (b *board) write() {
	t, pg := b.top()
	b.n++
	b.chunks[b.n] = int(pg.Scheme.K)
	for i, id := range pg.Drives {
		if IsUp(t, id) {
			b.shards[numberOf(id)][[2]int{b.n, i}] = true
		}
	}
}

// found returns the indexes of a chunk's shards on the drives for which ok returns true.
func (b *board) found(chunk int, ok func(drive int) bool) map[int]bool {
	at := map[int]bool{}
	for d, set := range b.shards {
		for s := range set {
			if s[0] == chunk && ok(d) {
				at[s[1]] = true
			}
		}
	}
	return at
}

// move performs one step for leaving nodes and drives, like the system group's leader.
func (b *board) move() bool {
	t, _ := b.top()
	for _, s := range PlanRemovals(t, RemovalFacts{}).Steps {
		if s.Action == Transfer {
			b.set(new(t.PGs[s.PG]), s.Index, s.To)
			return true
		}
	}
	return false
}

// set records the new state of a position.
func (b *board) set(pg *topology.PG, i int, to Position) {
	row := sysstate.PGToRow(pg)
	row.Drives[i], row.Previous[i], row.DirtySince[i] = to.Drive[:], nil, uint64(to.Since)
	if !to.Before.IsZero() {
		row.Previous[i] = to.Before[:]
	}
	b.do(&metapb.SysCommand{Op: &metapb.SysCommand_UpdatePg{UpdatePg: &metapb.UpdatePGOp{Pg: row, IfEpoch: uint64(pg.Epoch)}}})
}

// fill performs one step of the resynchronization: every chunk that is listed by a drive that is up gets its shards.
// Then a position is clean.
func (b *board) fill() (filled bool) {
	t, pg := b.top()
	listed := func(d int) bool {
		id := testID(d)
		return IsUp(t, id) && (slices.Contains(pg.Drives, id) || slices.Contains(pg.Previous, id))
	}
	for chunk, k := range b.chunks {
		at := b.found(chunk, listed)
		if len(at) > 0 && len(at) < k {
			return false // it blocks
		}
		for i, id := range pg.Drives {
			if len(at) > 0 && IsUp(t, id) {
				b.shards[numberOf(id)][[2]int{chunk, i}] = true
			}
		}
	}
	for i, id := range pg.Drives {
		if pg.DirtySince[i] == 0 || !IsUp(t, id) || !BlockingDrive(t, pg, i).IsZero() {
			continue
		}
		b.set(pg, i, Position{Drive: id})
		return true
	}
	return false
}

func (b *board) settle() {
	for range 100 {
		if moved := b.move(); !b.fill() && !moved {
			return
		}
	}
	b.t.Fatal("it never comes to rest")
}

// whole returns what is missing: positions that are not filled or are on a lost drive, and chunks without all their
// shards.
func (b *board) whole(gone int) string {
	t, pg := b.top()
	for i, id := range pg.Drives {
		if pg.DirtySince[i] != 0 || !pg.Previous[i].IsZero() || !IsUp(t, id) || numberOf(id) == gone {
			return fmt.Sprintf("place %d: %+v", i, pg)
		}
		for chunk := range b.chunks {
			if !b.shards[numberOf(id)][[2]int{chunk, i}] {
				return fmt.Sprintf("chunk %d has no shard %d", chunk, i)
			}
		}
	}
	return ""
}

// Whatever the state of a position is, any single drive may then be lost permanently and given up: the group must
// become complete automatically. Only if that drive had the last copy of some data, the group waits for it, and is
// complete after its return. (In an earlier version, a position that was being filled was never moved, so that groups
// remained degraded forever. Also, an empty drive was treated as filled while the only drive with data was
// unavailable.)
func TestPlacesGetWhole(t *testing.T) {
	states := map[string]func(b *board){ // of the position on drive 1; drive 9 replaces it
		"in sync":             func(*board) {},
		"behind":              func(b *board) { b.down(1); b.write(); b.up(1) },
		"away":                func(b *board) { b.down(1); b.write() },
		"moving":              func(b *board) { b.leave(1); b.move() },
		"moving from one off": func(b *board) { b.down(1); b.write(); b.leave(1); b.move() },
		"moved while behind":  func(b *board) { b.down(1); b.write(); b.leave(1); b.move(); b.up(1) },
		"all were off": func(b *board) {
			b.down(1, 2, 3, 4)
			for d := range 4 {
				b.up(d + 1)
			}
		},
	}
	waits := 0
	for _, scheme := range [][2]int{{1, 1}, {1, 2}, {2, 2}} {
		for _, name := range slices.Sorted(maps.Keys(states)) {
			for _, lost := range []string{"its drive", "the drive before it", "another drive"} {
				t.Run(fmt.Sprintf("%d+%d %s, then %s is lost", scheme[0], scheme[1], name, lost), func(t *testing.T) {
					b := newBoard(t, scheme[0], scheme[1], 4)
					b.alone = (len(name)+len(lost))%2 == 0 // the result must be the same
					b.write()
					states[name](b)
					b.write()
					top, pg := b.top()
					gone := numberOf(pg.Drives[0])
					switch {
					case lost == "another drive":
						gone = 2
					case lost == "the drive before it" && pg.Previous[0].IsZero():
						return
					case lost == "the drive before it":
						gone = numberOf(pg.Previous[0])
					}
					if IsUp(top, testID(gone)) {
						b.down(gone)
					}
					last := false
					for chunk, k := range b.chunks {
						last = last || len(b.found(chunk, func(d int) bool { return d != gone && IsUp(top, testID(d)) })) < k
					}
					b.leave(gone)
					b.settle()
					if top, _ := b.top(); gone != 1 && !IsUp(top, testID(1)) { // only unavailable
						b.up(1)
						b.settle()
					}
					why := b.whole(gone)
					if !last {
						if why != "" {
							t.Fatal(why)
						}
						return
					}
					waits++
					top, _ = b.top()
					if r := PlanRemovals(top, RemovalFacts{}).RemainsOn(drivesOf(top, topology.NodeID(nodeOf(gone)))); why == "" || r.Last == 0 {
						t.Fatalf("it had the last copy and was given up: %+v", r)
					}
					b.up(gone)
					b.settle()
					if why := b.whole(gone); why != "" {
						t.Fatalf("the drive is back: %s", why)
					}
				})
			}
		}
	}
	if waits == 0 {
		t.Error("no drive had a last copy: that is not tried")
	}
}

// A drive is leaving, and the drive that is to receive its data is lost during the move. Another drive must get the
// data as soon as the lost one has been unavailable for long enough. (In an earlier version, the leaving drive waited
// forever.)
func TestLostWhileItIsFilled(t *testing.T) {
	leaving, target, other, spare := testID(1), testID(2), testID(3), testID(4)
	topo := &topology.Topology{Drives: map[storage.DriveID]topology.Drive{}, PGs: map[storage.PGID]topology.PG{1: {
		ID: 1, Scheme: storage.Scheme{K: 1, M: 1}, Epoch: 3,
		Drives: []storage.DriveID{target, other}, Previous: []storage.DriveID{leaving, {}}, DirtySince: []storage.Epoch{1, 0},
	}}}
	for _, id := range []storage.DriveID{leaving, target, other, spare} {
		topo.Drives[id] = topology.Drive{ID: id, Zone: "z", State: topology.DriveActive, Leaving: id == leaving}
	}
	const since, grace = 1000, 500 // ms
	for nowMS, want := range map[int64]Position{since + grace: {}, since + grace + 1: {spare, leaving, 2}} {
		d := topo.Drives[target]
		d.State, d.DownSinceMS = topology.DriveDown, since
		topo.Drives[target] = d
		steps := PlanRemovals(topo, RemovalFacts{GoneMS: nowMS - grace}).Steps
		if len(steps) != 1 || steps[0].To != want || steps[0].Obstacle != NoObstacle {
			t.Errorf("at %d: got the steps %+v, want one to %+v", nowMS, steps, want)
		}
	}
}

// If other drives wait for a drive, the user who replaces it must not be told to wait for them. (An earlier version
// always did so.)
func TestAwaited(t *testing.T) {
	b := newBoard(t, 1, 1, 0)
	b.down(1)
	b.write()
	b.up(1) // it is to be filled from the other one
	if top, _ := b.top(); IsNeededForRebuild(top, testID(1)) || IsNeededForRebuild(top, testID(2)) {
		t.Error("both are up")
	}
	b.down(2)
	if top, _ := b.top(); IsNeededForRebuild(top, testID(1)) || !IsNeededForRebuild(top, testID(2)) {
		t.Error("drive 1 waits for drive 2")
	}
}
