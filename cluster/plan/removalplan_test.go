package plan

import (
	"fmt"
	"slices"
	"testing"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

const yardDriveBytes = 1 << 40

// yard is a store with data, whose nodes are in the zones that their names begin with.
type yard struct {
	*topology.Topology
	load placement.Load
}

// newYard fills the drives evenly to a share, with groups of different sizes.
func newYard(t *testing.T, share float64, drivesEach int, nodes ...topology.NodeID) *yard {
	y := &yard{
		&topology.Topology{
			Format: topology.FormatNewest, Nodes: map[topology.NodeID]topology.Node{},
			Drives: map[storage.DriveID]topology.Drive{}, PGs: map[storage.PGID]topology.PG{},
		},
		placement.Load{Spaces: placement.Spaces{}, Sizes: map[storage.DriveID]map[storage.PGID]int64{}},
	}
	for _, node := range nodes {
		y.join(node, drivesEach, yardDriveBytes)
	}
	p, err := placement.PlanFor(y.Protection, storage.Standard, y.SortedDrives(), false)
	if err != nil {
		t.Fatal(err)
	}
	groups := placement.BuildPGs(p, y.SortedDrives(), 256)
	mean := share * yardDriveBytes * float64(len(y.Drives)) / float64(len(groups)*p.Scheme.Shards())
	for n, pg := range groups {
		pg.ID, pg.Epoch = storage.PGID(n+1), 5
		pg.Previous, pg.DirtySince = make([]storage.DriveID, len(pg.Drives)), make([]storage.Epoch, len(pg.Drives))
		y.PGs[pg.ID] = pg
		bytes := int64(mean * (1 + 0.02*float64((n+1)%3-1)))
		for _, id := range pg.Drives {
			y.load.Sizes[id][pg.ID] = bytes
			y.load.Spaces[id] = placement.Space{Total: yardDriveBytes, Free: y.load.Spaces[id].Free - bytes}
		}
	}
	return y
}

func (y *yard) join(node topology.NodeID, drives int, bytes int64) {
	y.Nodes[node] = topology.Node{ID: node, Zone: topology.Zone(node[:1]), State: topology.NodeActive}
	for i := range drives {
		d := topology.Drive{ID: testID(len(y.Drives) + 1), Node: node, Zone: y.Nodes[node].Zone, State: topology.DriveActive}
		d.Path = fmt.Sprint("/d", i)
		y.Drives[d.ID], y.load.Spaces[d.ID], y.load.Sizes[d.ID] = d, placement.Space{Total: bytes, Free: bytes}, map[storage.PGID]int64{}
	}
}

func (y *yard) fail(drives ...storage.DriveID) {
	for _, id := range drives {
		d := y.Drives[id]
		d.State = topology.DriveDown
		y.Drives[id] = d
		delete(y.load.Spaces, id)
		delete(y.load.Sizes, id)
	}
}

// leave asks a node to leave, and returns its drives and their bytes.
func (y *yard) leave(node topology.NodeID) (drives []storage.DriveID, held int64) {
	n := y.Nodes[node]
	n.Leaving = true
	y.Nodes[node], drives = n, drivesOf(y.Topology, node)
	for _, id := range drives {
		held += yardDriveBytes - y.load.Spaces[id].Free
	}
	return drives, held
}

func (y *yard) plan(lost ...storage.DriveID) *RemovalPlan {
	return PlanRemovals(y.Topology, RemovalFacts{Load: y.load, Lost: lost})
}

// carryOut records the steps with an action, and returns the bytes that each drive receives.
func (y *yard) carryOut(p *RemovalPlan, action Action) map[storage.DriveID]int64 {
	received := map[storage.DriveID]int64{}
	for _, s := range p.Steps {
		if pg := y.PGs[s.PG]; s.Action == action {
			pg.Drives[s.Index], pg.Previous[s.Index], pg.DirtySince[s.Index] = s.To.Drive, s.To.Before, s.To.Since
			received[s.To.Drive] += s.Bytes
		}
	}
	return received
}

func TestReplacementUnderANewNameReceivesWhatTheLostMachineHeld(t *testing.T) {
	for _, c := range []struct {
		drives int
		nodes  []topology.NodeID
	}{
		{1, []topology.NodeID{"a1", "b1", "c1"}},
		{2, []topology.NodeID{"a1", "b1", "c1"}},
		{12, []topology.NodeID{"a1", "b1", "c1"}},
		{4, []topology.NodeID{"a1", "a2", "a3", "b1", "b2", "b3", "c1", "c2", "c3"}},
		{4, []topology.NodeID{"a1", "a2", "a3", "a4", "a5"}},
	} {
		t.Run(fmt.Sprint(c.drives, c.nodes), func(t *testing.T) {
			y := newYard(t, 0.85, c.drives, c.nodes...)
			drives, held := y.leave("a1")
			y.fail(drives...)
			y.join("a9", c.drives, yardDriveBytes)
			p := y.plan()
			if r := p.RemainsOn(drives); r.Written != held || r.Rewritten > 0 || r.Obstacle != NoObstacle || p.FillPercent(drives) > 90 {
				t.Errorf("want to write %d bytes without obstacles, got %+v and %d%% full drives", held, r, p.FillPercent(drives))
			}
			var elsewhere int64
			for id, bytes := range y.carryOut(p, Transfer) {
				if y.Drives[id].Node != "a9" {
					elsewhere += bytes
				}
			}
			if elsewhere > held/10 {
				t.Errorf("the other nodes receive %d of %d bytes, want at most a tenth", elsewhere, held)
			}
		})
	}
}

func TestRemovalOfAZoneTellsHowFullTheOthersBecome(t *testing.T) {
	y := newYard(t, 0.6, 2, "a1", "b1", "c1")
	drives, held := y.leave("a1")
	y.fail(drives...)
	p := y.plan() // 3+3 on six drives becomes four copies on four
	r, percent := p.RemainsOn(drives), p.FillPercent(drives)
	if r.Rewritten != r.Positions || r.Written != 6*held || percent < 179 || percent > 182 {
		t.Errorf("want %d bytes to be rewritten and 180%% full drives, got %+v and %d%%", 6*held, r, percent)
	}
}

func TestPositionWithoutSpaceStaysUntilThereIsSome(t *testing.T) {
	y := newYard(t, 0.85, 1, "a1", "b1", "c1")
	drives, held := y.leave("a1")
	y.join("a2", 1, held/2)
	p := y.plan()
	r, received := p.RemainsOn(drives), y.carryOut(p, Transfer)[testID(4)]
	if r.Obstacle != NoSpace || r.Awaits != testID(4) || received > held/2 || received+r.Unplaced != held {
		t.Errorf("want the rest of %d bytes to wait for space, got %+v and moves of %d", held, r, received)
	}
	if again := y.plan().RemainsOn(drives); again.Unplaced != r.Unplaced {
		t.Errorf("want moves in progress to keep their space, so that %d bytes wait, got %+v", r.Unplaced, again)
	}
	y.join("a3", 1, yardDriveBytes)
	if r := y.plan().RemainsOn(drives); r.Obstacle != NoObstacle {
		t.Errorf("want another drive to end the wait, got %+v", r)
	}
}

func TestLeavingDrivesCompeteForTheSameSpace(t *testing.T) {
	y := newYard(t, 0.6, 1, "a1", "a2", "a3", "a4", "a5", "a6", "b1", "c1")
	for id, pg := range y.PGs { // two copies: one on a1 or a2, and one on b1
		pg.Scheme, pg.Drives = storage.Scheme{K: 1, M: 1}, []storage.DriveID{testID(1 + int(id)%2), testID(7)}
		pg.Previous, pg.DirtySince = pg.Previous[:2], pg.DirtySince[:2]
		y.PGs[id], y.load.Sizes[testID(7)][id] = pg, yardDriveBytes
	}
	for n := 3; n <= 6; n++ {
		y.load.Spaces[testID(n)] = placement.Space{Total: yardDriveBytes}
	}
	y.join("a7", 1, int64(len(y.PGs)-1)*yardDriveBytes)
	first, _ := y.leave("a1")
	if r := y.plan().RemainsOn(first); r.Obstacle != NoObstacle {
		t.Fatalf("want space for one drive, got %+v", r)
	}
	second, _ := y.leave("a2")
	if r := y.plan().RemainsOn(slices.Concat(first, second)); r.Unplaced != yardDriveBytes {
		t.Errorf("want no space for one position of both drives, got %+v", r)
	}
}

func TestColdDataDoesNotCountOnOtherDrives(t *testing.T) {
	y := newYard(t, 0.85, 1, "a1", "b1", "c1")
	y.join("a2", 1, yardDriveBytes/2)
	y.join("a3", 1, 10*yardDriveBytes)
	for _, id := range []storage.DriveID{testID(1), testID(4)} {
		d := y.Drives[id]
		d.Label = topology.ColdLabel
		y.Drives[id] = d
	}
	drives, _ := y.leave("a1")
	if r := y.plan().RemainsOn(drives); r.Obstacle != NoSpace || r.Awaits != testID(4) {
		t.Errorf("want the other cold drive to lack space, got %+v", r)
	}
}

func TestMoveToADriveThatFailsOrFillsUpIsReportedAndContinuesElsewhere(t *testing.T) {
	target := testID(4)
	for want, cause := range map[Obstacle]func(*yard){
		DriveDown: func(y *yard) { y.fail(target) },
		NoSpace:   func(y *yard) { y.load.Spaces[target] = placement.Space{Total: yardDriveBytes} },
	} {
		y := newYard(t, 0.5, 1, "a1", "b1", "c1")
		y.join("a2", 1, yardDriveBytes)
		drives, held := y.leave("a1")
		y.carryOut(y.plan(), Transfer)
		cause(y)
		if r := y.plan().RemainsOn(drives); r.Obstacle != want || r.Awaits != target {
			t.Errorf("want the obstacle %d at %v, got %+v", want, target, r)
		}
		y.join("a3", 1, yardDriveBytes)
		p := PlanRemovals(y.Topology, RemovalFacts{Load: y.load, GoneMS: 1})
		if received := y.carryOut(p, Transfer); received[testID(5)] != held || y.plan().RemainsOn(drives).Held != held {
			t.Errorf("after the obstacle %d, want a new drive to receive %d bytes from the leaving one, got %v", want, held, received)
		}
	}
}

func TestFullDriveKeepsTheOnlyCopyOfWhatItHasReceived(t *testing.T) {
	y := newYard(t, 0.5, 1, "a1")
	y.join("a2", 1, yardDriveBytes)
	drives, _ := y.leave("a1")
	y.carryOut(y.plan(), Transfer)
	y.load.Spaces[testID(2)] = placement.Space{Total: yardDriveBytes}
	y.join("a3", 1, yardDriveBytes)
	if p := y.plan(); len(y.carryOut(p, Transfer)) > 0 || p.RemainsOn(drives).Obstacle != NoSpace {
		t.Errorf("want the position to stay and wait for space, got %+v", p.Steps)
	}
}

func TestRewriteNamesTheDeadDriveThatItWaitsFor(t *testing.T) {
	y := newYard(t, 0.1, 1, "a1", "b1")
	drives, _ := y.leave("a1")
	y.fail(testID(2))
	if r := y.plan().RemainsOn(drives); r.Obstacle != DriveDown || r.Awaits != testID(2) {
		t.Errorf("want to wait for the drive of b1, got %+v", r)
	}
}

func TestBothDrivesOfAMoveAreGivenUpTogether(t *testing.T) {
	y := newYard(t, 0.5, 1, "a1", "b1", "c1")
	y.join("a2", 1, yardDriveBytes)
	y.leave("a1")
	y.carryOut(y.plan(), Transfer)
	source, target := testID(1), testID(4)
	y.fail(source, target)
	for _, id := range []storage.DriveID{source, target} {
		d := y.Drives[id]
		d.Leaving = true
		y.Drives[id] = d
	}
	if r := y.plan(target).RemainsOn([]storage.DriveID{target}); r.Obstacle != NoWayBack || r.Awaits != source {
		t.Errorf("want the source to be kept unless it is named, got %+v", r)
	}
	p := y.plan(source, target)
	r := p.RemainsOn([]storage.DriveID{source, target})
	if r.Obstacle != NoObstacle || len(r.AtRisk) > 0 || slices.ContainsFunc(p.Steps, func(s RemovalStep) bool { return s.Action != Vacate }) {
		t.Errorf("want vacant positions and no loss, got %+v", r)
	}
	y.fail(testID(2), testID(3))
	if r := y.plan(source, target).RemainsOn([]storage.DriveID{target}); len(r.AtRisk) != len(y.PGs) {
		t.Errorf("want all %d groups to be at risk without the other zones, got %+v", len(y.PGs), r)
	}
}
