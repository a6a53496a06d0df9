package main

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// Assumptions are what the simulated store is like, and what is assumed of its parts.
type Assumptions struct {
	Zones, Nodes, Drives int     // nodes of a zone, drives of a node
	DriveBytes           int64   // capacity
	Used                 float64 // share of it that is taken
	Objects              float64

	DriveBytesS float64 // that a drive reads or writes for repair, a second
	NodeBytesS  float64 // that a node's network takes in, or sends
	DriveLosses float64 // a drive's chance to be lost within a year,
	NodeLosses  float64 // a node's with all its drives,
	ZoneLosses  float64 // a zone's
	NoticeHours float64 // until somebody has the lost part emptied
}

// large is the store that the documentation describes. After growing, it is still within the limit of 4,096 drives.
func large() Assumptions {
	return Assumptions{
		Zones: 5, Nodes: 36, Drives: 20, DriveBytes: 16e12, Used: 0.6, Objects: 1.8e11,
		DriveBytesS: 50e6, NodeBytesS: 1.25e9, DriveLosses: 0.02, NodeLosses: 0.005, ZoneLosses: 0.001, NoticeHours: 24,
	}
}

// store is a topology with the bytes that lie on its drives: those of large data of STANDARD.
type store struct {
	Assumptions
	t     *topology.Topology
	plan  placement.Plan
	bytes map[storage.PGID]int64 // of one place
}

func build(a Assumptions) (*store, error) {
	s := &store{Assumptions: a, bytes: map[storage.PGID]int64{}, t: &topology.Topology{
		Version: 1,
		Format:  topology.FormatNewest,
		Nodes:   map[topology.NodeID]topology.Node{},
		Drives:  map[storage.DriveID]topology.Drive{},
		PGs:     map[storage.PGID]topology.PG{},
		NextPG:  1,
	}}
	for z := range a.Zones {
		for n := range a.Nodes {
			s.addNode(z, n)
		}
	}
	if err := s.grow(); err != nil {
		return nil, err
	}
	// Writers take the emptier of two groups, so all are about equally full: they differ by chance, as numbers of objects
	// do.
	places := 0
	for _, pg := range s.t.PGs {
		places += len(pg.Drives)
	}
	each := a.Used * float64(a.DriveBytes) * float64(len(s.t.Drives)) / float64(places)
	spread := 1 / math.Sqrt(max(1, a.Objects/float64(len(s.t.PGs))))
	for id := range s.t.PGs {
		s.bytes[id] = int64(each * (1 + spread*math.Sin(float64(id))))
	}
	return s, nil
}

// addNode adds a node with empty drives.
func (s *store) addNode(zone, n int) {
	z := topology.Zone(fmt.Sprintf("z%d", zone))
	node := topology.NodeID(fmt.Sprintf("%s-%03d", z, n))
	s.t.Nodes[node] = topology.Node{ID: node, Zone: z, State: topology.NodeActive}
	for d := range s.Drives {
		var id storage.DriveID
		sum := sha256.Sum256(binary.BigEndian.AppendUint64(nil, uint64(len(s.t.Drives)))) // as good as drawn, and the same every time
		copy(id[:], sum[:])
		s.t.Drives[id] = topology.Drive{ID: id, Node: node, Zone: z, Path: fmt.Sprintf("/d%02d", d), State: topology.DriveActive}
	}
}

// grow makes the placement groups that the controller would make on the drives of now.
func (s *store) grow() (err error) {
	drives := s.t.SortedDrives()
	if s.plan, err = placement.PlanFor(topology.Protection{}, storage.Standard, drives, false); err != nil {
		return err
	}
	want, isLarge := placement.GroupsFor(s.plan, len(drives))
	var more []topology.PG
	if isLarge {
		have := make([]topology.PG, 0, len(s.t.PGs))
		for id := storage.PGID(1); id < s.t.NextPG; id++ {
			have = append(have, s.t.PGs[id])
		}
		more = placement.MorePGs(s.plan, drives, have, want)
	} else {
		more = placement.BuildPGs(s.plan, drives, want)
	}
	for _, pg := range more {
		pg.ID = s.t.NextPG
		s.t.NextPG++
		s.t.PGs[pg.ID] = pg
	}
	return nil
}

// load is what lies where.
func (s *store) load() placement.Load {
	l := placement.Load{Spaces: placement.Spaces{}, Sizes: map[storage.DriveID]map[storage.PGID]int64{}}
	for id := range s.t.Drives {
		l.Spaces[id], l.Sizes[id] = placement.Space{Total: s.DriveBytes, Free: s.DriveBytes}, map[storage.PGID]int64{}
	}
	for pgID, pg := range s.t.PGs {
		for _, id := range pg.Drives {
			space := l.Spaces[id]
			space.Free -= s.bytes[pgID]
			l.Spaces[id], l.Sizes[id][pgID] = space, s.bytes[pgID]
		}
	}
	return l
}

// even is how the drives of a store are filled.
type even struct{ least, mean, most float64 }

func evenness(l placement.Load) even {
	e := even{least: 1}
	for _, s := range l.Spaces {
		u := s.Used()
		e.least, e.most, e.mean = min(e.least, u), max(e.most, u), e.mean+u/float64(len(l.Spaces))
	}
	return e
}

const (
	within   = 0.03 // as the controller balances
	movesMax = 4096 // planned at a time
)

// balance moves places until the planner has nothing left to do, and answers how much that was.
func (s *store) balance() (moved int64, err error) {
	for range 1000 {
		moves := placement.Balance(s.t, s.load(), within, movesMax)
		if len(moves) == 0 {
			return moved, nil
		}
		for _, m := range moves {
			s.t.PGs[m.PG].Drives[m.Index] = m.To // the slice is this store's own
			moved += m.Bytes
		}
	}
	return moved, fmt.Errorf("balancing does not end")
}
