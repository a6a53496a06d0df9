package plan

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

func testID(n int) (id storage.DriveID) {
	id[0], id[15] = 0xd0, byte(n)
	return id
}

// zoned returns drives, so many in each of the zones a, b, ..., numbered from 1.
func zoned(perZone ...int) (ds []topology.Drive) {
	for z, n := range perZone {
		for i := range n {
			ds = append(ds, topology.Drive{
				ID: testID(len(ds) + 1), Node: "n", Zone: topology.Zone(rune('a' + z)),
				Path: fmt.Sprintf("zone-%c/drive-%d", 'a'+z, i+1), State: topology.DriveActive,
			})
		}
	}
	return ds
}

// world is a metadata group whose moves are simulated.
type world struct {
	t    *testing.T
	v    View
	next int
}

func newWorld(t *testing.T, drives []topology.Drive, voters ...int) *world {
	w := &world{t: t, next: 100}
	w.v = View{Drives: drives, Now: topology.TimeOf(1_000_000), GraceMS: time.Minute.Milliseconds()}
	w.v.Usable = func(id storage.DriveID) bool {
		for _, d := range w.v.Drives {
			if d.ID == id {
				return d.State == topology.DriveActive
			}
		}
		return false
	}
	for _, n := range voters {
		w.v.Members = append(w.v.Members,
			Member{ID: topology.ReplicaID(fmt.Sprint("r", n)), Drive: testID(n), Voter: true})
	}
	return w
}

func (w *world) down(n int, sinceMS int64) {
	for i := range w.v.Drives {
		if w.v.Drives[i].ID == testID(n) {
			w.v.Drives[i].State, w.v.Drives[i].DownSinceMS = topology.DriveDown, sinceMS
		}
	}
}

// leave asks a drive to leave: it still works, but gets no new data.
func (w *world) leave(n int) {
	usable := w.v.Usable
	w.v.Usable = func(id storage.DriveID) bool { return id == testID(n) || usable(id) }
	w.v.Drives = slices.DeleteFunc(w.v.Drives, func(d topology.Drive) bool { return d.ID == testID(n) })
}

// stray creates a replica on a drive without adding it to the group.
func (w *world) stray(n int) {
	w.v.Strays = append(w.v.Strays, topology.Replica{ID: topology.ReplicaID(fmt.Sprint("s", n)), Drive: testID(n)})
}

// replace puts another drive in the slot of a drive.
func (w *world) replace(n, by int) {
	for i := range w.v.Drives {
		if w.v.Drives[i].ID == testID(n) {
			w.v.Drives[i].ID, w.v.Drives[i].State = testID(by), topology.DriveActive
		}
	}
}

// settle makes moves until none is left, and returns them.
func (w *world) settle() (moves []string) {
	w.t.Helper()
	for range 20 {
		m := w.v.plan()
		switch {
		case m == (Move{}):
			return moves
		case m.Remove != "":
			moves = append(moves, "-"+string(m.Remove))
			for i, r := range w.v.Members {
				if r.ID == m.Remove {
					w.v.Members = append(w.v.Members[:i:i], w.v.Members[i+1:]...)
					break
				}
			}
			for i, s := range w.v.Strays {
				if s.ID == m.Remove {
					w.v.Strays = append(w.v.Strays[:i:i], w.v.Strays[i+1:]...)
					break
				}
			}
		default:
			w.next++
			moves = append(moves, "+"+fmt.Sprint(m.Add[15]))
			for _, r := range w.v.Members {
				if r.Drive == m.Add {
					w.t.Fatalf("two replicas on one drive: %v", moves)
				}
			}
			for _, s := range w.v.Strays {
				if s.Drive == m.Add {
					w.t.Fatalf("the drive has a stray: %v", moves)
				}
			}
			w.v.Members = append(w.v.Members,
				Member{ID: topology.ReplicaID(fmt.Sprint("n", m.Add[15])), Drive: m.Add, Voter: true})
		}
	}
	w.t.Fatalf("does not settle: %v", moves)
	return nil
}

func TestGroupPlans(t *testing.T) {
	cases := map[string]struct {
		drives []topology.Drive
		voters []int
		change func(*world)
		want   string
	}{
		"all is well":                             {zoned(1, 1, 1), []int{1, 2, 3}, nil, "[]"},
		"one drive":                               {zoned(1), []int{1}, nil, "[]"},
		"a store that grew to three zones":        {zoned(1, 1, 1), []int{1}, nil, "[+2 +3]"},
		"a store that grew to three by two":       {zoned(2, 2, 2), []int{1}, nil, "[+3 +5 +2 +4]"},
		"a drive is away, within the grace":       {zoned(2, 2, 2), []int{1, 2, 3, 4, 5}, func(w *world) { w.down(3, w.v.Now.UnixMilli()-1000) }, "[]"},
		"a drive is away past the grace":          {zoned(2, 2, 2), []int{1, 2, 3, 4, 5}, func(w *world) { w.down(3, 0) }, "[+6 -r3]"},
		"away past the grace, nowhere to go":      {zoned(1, 1, 1), []int{1, 2, 3}, func(w *world) { w.down(3, 0) }, "[]"},
		"a zone is away past the grace":           {zoned(2, 2, 2), []int{1, 2, 3, 4, 5}, func(w *world) { w.down(1, 0); w.down(2, 0) }, "[+6]"},
		"a drive was replaced":                    {zoned(1, 1, 1), []int{1, 2, 3}, func(w *world) { w.replace(3, 9) }, "[+9 -r3]"},
		"a drive leaves":                          {zoned(2, 2, 2), []int{1, 2, 3, 4, 5}, func(w *world) { w.leave(3) }, "[+6 -r3]"},
		"a drive leaves, three stay":              {zoned(4), []int{1, 2, 3}, func(w *world) { w.leave(3) }, "[+4 -r3]"},
		"a drive leaves, two stay":                {zoned(3), []int{1, 2, 3}, func(w *world) { w.leave(3) }, "[-r3 -r2]"},
		"a drive leaves, the next home is away":   {zoned(4), []int{1, 2, 3}, func(w *world) { w.leave(3); w.down(4, 0) }, "[]"},
		"a drive without a voter was replaced":    {zoned(2, 2, 2), []int{1, 2, 3, 4, 5}, func(w *world) { w.replace(6, 9) }, "[]"},
		"a replica is rotten, another drive free": {zoned(2, 2, 2), []int{1, 2, 3, 4, 5}, func(w *world) { w.v.Members[2].Lost = true }, "[+6 -r3]"},
		"a replica is rotten, no drive free":      {zoned(1, 1, 1), []int{1, 2, 3}, func(w *world) { w.v.Members[2].Lost = true }, "[-r3 +3]"},
		"the only replica is rotten":              {zoned(1), []int{1}, func(w *world) { w.v.Members[0].Lost = true }, "[]"},
		"two of three are rotten":                 {zoned(1, 1, 1), []int{1, 2, 3}, func(w *world) { w.v.Members[1].Lost, w.v.Members[2].Lost = true, true }, "[]"},
		"a move was cut off before it voted":      {zoned(2, 2, 2), []int{1, 2, 3, 4, 5, 6}, func(w *world) { w.v.Members[5].Voter = false }, "[-r6]"},
		"a move was cut off before the removal":   {zoned(2, 2, 2), []int{1, 2, 3, 4, 5, 6}, func(w *world) { w.down(3, 0) }, "[-r3]"},
		"one too many":                            {zoned(2, 2, 2), []int{1, 2, 3, 4, 5, 6}, nil, "[-r6]"},
		"a drive on which no replica could be made": {zoned(2, 2, 2), []int{1, 2, 3, 4, 5}, func(w *world) {
			w.v.Members[2].Lost = true
			w.v.Avoid = map[storage.DriveID]bool{testID(6): true}
		}, "[-r3 +3]"},
		"no other drive than one on which no replica could be made": {zoned(1, 1, 1), []int{1, 2}, func(w *world) {
			w.v.Avoid = map[storage.DriveID]bool{testID(3): true}
		}, "[]"},
		"a stray":                            {zoned(1, 1, 1), []int{1, 2, 3}, func(w *world) { w.stray(3) }, "[-s3]"},
		"a stray where a voter is missing":   {zoned(1, 1, 1), []int{1, 2}, func(w *world) { w.stray(3) }, "[-s3 +3]"},
		"a stray where a drive was replaced": {zoned(1, 1, 1), []int{1, 2, 3}, func(w *world) { w.replace(3, 9); w.stray(9) }, "[-s9 +9 -r3]"},
		"three wanted of six":                {zoned(2, 2, 2), []int{1, 3, 5}, func(w *world) { w.v.Want = 3 }, "[]"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, c.drives, c.voters...)
			if c.change != nil {
				c.change(w)
			}
			if got := fmt.Sprint(w.settle()); got != c.want {
				t.Errorf("%s, want %s", got, c.want)
			}
		})
	}
}

// onNodes is like zoned, with a node for each drive: a1, a2, ... in zone a.
func onNodes(perZone ...int) (ds []topology.Drive) {
	ds = zoned(perZone...)
	n := map[topology.Zone]int{}
	for i := range ds {
		n[ds[i].Zone]++
		ds[i].Node = topology.NodeID(fmt.Sprint(ds[i].Zone, n[ds[i].Zone]))
	}
	return ds
}

// sameNode moves drives to the node of the first one.
func sameNode(ds []topology.Drive, first int, more ...int) []topology.Drive {
	for _, n := range more {
		ds[n-1].Node = ds[first-1].Node
	}
	return ds
}

func TestGroupPlansOverNodes(t *testing.T) {
	cases := map[string]struct {
		drives []topology.Drive
		voters []int
		change func(*world)
		want   string
	}{
		"all is well":                         {onNodes(2, 2, 2), []int{1, 2, 3, 4, 5}, nil, "[]"},
		"any two of three zones":              {onNodes(2, 2, 2), []int{1, 3, 4, 5, 6}, nil, "[]"},
		"a node joins":                        {onNodes(1, 1, 1), []int{1}, nil, "[+2 +3]"},
		"the first node held all":             {sameNode(onNodes(3, 1, 1), 1, 2, 3), []int{1, 2, 3}, nil, "[+4 -r1 +5 -r2]"},
		"the first node held all, six nodes":  {sameNode(onNodes(4, 2, 2), 1, 2, 3), []int{1, 2, 3}, nil, "[+5 +7 +6 -r1 +4 -r2]"},
		"a zone is away past the grace":       {onNodes(2, 2, 2), []int{1, 2, 3, 4, 5}, func(w *world) { w.down(1, 0); w.down(2, 0) }, "[+6 -r1]"},
		"a zone with one voter is away":       {onNodes(2, 2, 2), []int{1, 2, 3, 4, 5}, func(w *world) { w.down(5, 0); w.down(6, 0) }, "[]"},
		"a node is away past the grace":       {onNodes(2, 2, 2), []int{1, 2, 3, 4, 5}, func(w *world) { w.down(1, 0) }, "[+6 -r1]"},
		"two voters on a node, another empty": {sameNode(onNodes(3, 2, 2), 1, 2), []int{1, 2, 4, 5, 6}, nil, "[+3 -r1]"},
		"nowhere better":                      {sameNode(onNodes(2, 2, 1), 1, 2), []int{1, 2, 3, 4, 5}, nil, "[]"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, c.drives, c.voters...)
			if c.change != nil {
				c.change(w)
			}
			if got := fmt.Sprint(w.settle()); got != c.want {
				t.Errorf("%s, want %s", got, c.want)
			}
		})
	}
}

// With any drives and any voters on them, the moves must end and leave the right number of voters.
func TestPlansSettle(t *testing.T) {
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 1))
		zones := make([]int, 1+rng.IntN(4))
		for i := range zones {
			zones[i] = 1 + rng.IntN(4)
		}
		drives := onNodes(zones...)
		for i := range drives {
			if i > 0 && drives[i].Zone == drives[i-1].Zone && rng.IntN(3) == 0 {
				drives[i].Node = drives[i-1].Node
			}
		}
		var voters []int
		for _, n := range rng.Perm(len(drives))[:1+rng.IntN(min(5, len(drives)))] {
			voters = append(voters, n+1)
		}
		w := newWorld(t, drives, voters...)
		moves := w.settle()
		ideal := placement.Voters(drives, 0)
		if len(w.v.Members) != len(ideal) {
			t.Fatalf("seed %d: %v of %v: %d voters, want %d after %v", seed, voters, drives, len(w.v.Members), len(ideal), moves)
		}
		perZone, zoneMax := map[topology.Zone]int{}, map[topology.Zone]int{}
		for _, d := range drives {
			if slices.Contains(ideal, d.ID) {
				zoneMax[d.Zone]++
			}
			for _, m := range w.v.Members {
				if m.Drive == d.ID {
					perZone[d.Zone]++
				}
			}
		}
		if a, b := slices.Max(slices.Collect(maps.Values(perZone))), slices.Max(slices.Collect(maps.Values(zoneMax))); a > b && manyNodes(drives) {
			t.Errorf("seed %d: %v: %v voters in a zone, %v would do; moves %v", seed, drives, a, b, moves)
		}
	}
}

// In a cluster, every node without a voter of the system group has one follower.
func TestFollowers(t *testing.T) {
	follower := func(drive int) Member {
		return Member{ID: topology.ReplicaID(fmt.Sprint("f", drive)), Drive: testID(drive)}
	}
	cases := map[string]struct {
		drives    []topology.Drive
		followers []int
		change    func(*world)
		want      Move
	}{
		"a node has no replica":                  {onNodes(2, 2, 2), nil, nil, Move{Add: testID(6), Follow: true}},
		"every node has one":                     {onNodes(2, 2, 2), []int{6}, nil, Move{}},
		"a node has a voter, too":                {onNodes(2, 2, 2), []int{5, 6}, nil, Move{Remove: "f5"}},
		"the drive of a follower is gone":        {onNodes(2, 2, 2), []int{6, 9}, nil, Move{Remove: "f9"}},
		"a follower is lost":                     {onNodes(2, 2, 2), []int{6}, func(w *world) { w.v.Members[5].Lost = true }, Move{Remove: "f6"}},
		"another drive of the node takes over":   {sameNode(onNodes(2, 2, 3), 6, 7), []int{6}, func(w *world) { w.down(6, 0) }, Move{Remove: "f6"}},
		"a follower becomes the voter":           {onNodes(2, 2, 2), []int{6}, func(w *world) { w.down(1, 0) }, Move{Add: testID(6), As: "f6"}},
		"a node gets a voter without a follower": {onNodes(2, 2, 2), nil, func(w *world) { w.down(1, 0) }, Move{Add: testID(6)}},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, c.drives, 1, 2, 3, 4, 5)
			for _, n := range c.followers {
				w.v.Members = append(w.v.Members, follower(n))
			}
			if c.change != nil {
				c.change(w)
			}
			got := w.v.Next(true)
			if got.Why = ""; got != c.want {
				t.Errorf("%+v, want %+v", got, c.want)
			}
		})
	}
}

// The replica without which a pair has continued is the only other copy. It stays until it votes again, or is replaced.
func TestNonVoterOfAPairStays(t *testing.T) {
	for name, c := range map[string]struct {
		drives []topology.Drive
		change func(w *world)
		want   Move
	}{
		"its drive is down for long": {zoned(2), func(w *world) { w.down(2, 0) }, Move{}},
		"the voter's drive leaves":   {zoned(2), func(w *world) { w.down(2, 0); w.leave(1) }, Move{}},
		"it does not run yet":        {zoned(2), func(w *world) { w.v.Avoid = map[storage.DriveID]bool{testID(2): true} }, Move{}},
		"its drive is back":          {zoned(2), func(*world) {}, Move{Add: testID(2), As: "r2"}},
		"its zone has another drive": {zoned(1, 2), func(w *world) { w.down(2, 0) }, Move{Add: testID(3)}},
		"its drive was replaced":     {zoned(2), func(w *world) { w.replace(2, 3) }, Move{Add: testID(3)}},
		"its drive was retired":      {zoned(2), func(w *world) { w.leave(2) }, Move{Remove: "r2"}},
		"it has lost its data":       {zoned(2), func(w *world) { w.v.Members[1].Lost = true }, Move{Remove: "r2"}},
	} {
		w := newWorld(t, c.drives, 1, 2)
		w.v.Pairs, w.v.Members[1].Voter = true, false
		c.change(w)
		got := w.v.Next(false)
		if got.Why = ""; got != c.want {
			t.Errorf("%s: the move is %+v, want %+v", name, got, c.want)
		}
	}
}
