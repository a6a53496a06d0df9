// Durability runs the real placement and the real planner of moves on a store that exists on paper only, and prints how
// evenly it is filled, what growing moves, how long repair takes, and how likely data is lost. test/bench/README.md
// explains the numbers.
package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"text/tabwriter"

	"cairn/storage/topology"
)

func main() {
	a := large()
	flag.IntVar(&a.Zones, "zones", a.Zones, "zones")
	flag.IntVar(&a.Nodes, "nodes", a.Nodes, "nodes of a zone")
	flag.IntVar(&a.Drives, "drives", a.Drives, "drives of a node")
	flag.Int64Var(&a.DriveBytes, "drive-bytes", a.DriveBytes, "capacity of a drive")
	flag.Float64Var(&a.Used, "used", a.Used, "share of it that is taken")
	flag.Float64Var(&a.Objects, "objects", a.Objects, "objects in the store")
	flag.Float64Var(&a.DriveBytesS, "drive-rate", a.DriveBytesS, "bytes a second that a drive reads or writes for repair")
	flag.Float64Var(&a.NodeBytesS, "node-rate", a.NodeBytesS, "bytes a second of a node's network, each way")
	flag.Float64Var(&a.DriveLosses, "drive-losses", a.DriveLosses, "a drive's chance to be lost within a year")
	flag.Float64Var(&a.NodeLosses, "node-losses", a.NodeLosses, "a node's, with all its drives")
	flag.Float64Var(&a.ZoneLosses, "zone-losses", a.ZoneLosses, "a zone's")
	flag.Float64Var(&a.NoticeHours, "notice-hours", a.NoticeHours, "hours until what is lost is taken out of the store")
	flag.Parse()
	if err := run(os.Stdout, a); err != nil {
		fmt.Fprintln(os.Stderr, "durability:", err)
		os.Exit(1)
	}
}

// results are what the bounds of the tests are about.
type results struct {
	groups  int // placement groups
	filled  even
	added   []growth
	lost    map[string]repairs
	risk    float64 // placement groups expected to lose data within a year: by drives and nodes, by the loss of a zone
	inZones float64
}

// growth is what came of adding nodes.
type growth struct {
	nodes  int
	groups int // placement groups that were made
	moved  float64
	needed float64 // what the new drives hold in the end
	filled even
}

func simulate(a Assumptions) (s *store, r results, err error) {
	if a.Zones < 1 || a.Nodes < 1 || a.Drives < 1 || a.DriveBytes <= 0 || a.Used <= 0 || a.Used > 0.9 || a.DriveBytesS <= 0 || a.NodeBytesS <= 0 {
		return nil, r, fmt.Errorf("there must be zones, nodes, drives and rates, and drives may be taken by 0.9 at most")
	}
	if s, err = build(a); err != nil {
		return nil, r, err
	}
	if _, err = s.balance(); err != nil {
		return nil, r, err
	}
	r.groups, r.filled = len(s.t.PGs), evenness(s.load())
	drive := s.t.SortedDrives()[0]
	r.lost = map[string]repairs{
		"a drive":                    s.lose(func(d topology.Drive) bool { return d.ID == drive.ID }, false),
		"a drive, replaced in place": s.lose(func(d topology.Drive) bool { return d.ID == drive.ID }, true),
		"a node":                     s.lose(func(d topology.Drive) bool { return d.Node == drive.Node }, false),
		"a zone, replaced":           s.lose(func(d topology.Drive) bool { return d.Zone == drive.Zone }, true),
	}
	r.risk, r.inZones = s.risk(r.lost["a drive"].hours, r.lost["a node"].hours, r.lost["a zone, replaced"].hours)
	next := a.Nodes
	for _, perZone := range []int{1, max(1, a.Nodes/10)} {
		g := growth{nodes: perZone * a.Zones}
		groups := len(s.t.PGs)
		old := map[topology.NodeID]bool{}
		for id := range s.t.Nodes {
			old[id] = true
		}
		for range perZone {
			for z := range a.Zones {
				s.addNode(z, next)
			}
			next++
		}
		if err = s.grow(); err != nil {
			return s, r, err
		}
		moved, err := s.balance()
		if err != nil {
			return s, r, err
		}
		l := s.load()
		for id, space := range l.Spaces {
			if !old[s.t.Drives[id].Node] {
				g.needed += float64(space.Total - space.Free)
			}
		}
		g.moved, g.groups, g.filled = float64(moved), len(s.t.PGs)-groups, evenness(l)
		r.added = append(r.added, g)
	}
	return s, r, nil
}

func run(w io.Writer, a Assumptions) error {
	s, r, err := simulate(a)
	if err != nil {
		return err
	}
	nodes := a.Zones * a.Nodes
	fmt.Fprintf(w, "%d zones, %d nodes, %d drives of %.0f TB, %.0f%% taken, %.0e objects\n", a.Zones, nodes, nodes*a.Drives, float64(a.DriveBytes)/1e12, 100*a.Used, a.Objects)
	fmt.Fprintf(w, "%s\n", s.plan)
	fmt.Fprintf(w, "%d placement groups, %.1e objects in each\n", r.groups, a.Objects/float64(r.groups))
	fmt.Fprintf(w, "drives are between %.1f%% and %.1f%% full\n\n", 100*r.filled.least, 100*r.filled.most)
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "nodes added\tnew groups\tmoved\tleast possible\tratio\tdrives then")
	for _, g := range r.added {
		fmt.Fprintf(t, "%d\t%d\t%.0f TB\t%.0f TB\t%.2f\t%.1f%% to %.1f%%\n", g.nodes, g.groups, g.moved/1e12, g.needed/1e12, g.moved/g.needed, 100*g.filled.least, 100*g.filled.most)
	}
	fmt.Fprintln(t, "\nlost\tmade again\tfull redundancy after\tnodes that take part\tthe busiest one's share")
	for _, what := range []string{"a drive", "a drive, replaced in place", "a node", "a zone, replaced"} {
		l := r.lost[what]
		fmt.Fprintf(t, "%s\t%.0f TB\t%.1f h\t%d\t%.2f%%\n", what, l.bytes/1e12, l.hours, l.helpers, 100*l.share)
	}
	t.Flush()
	fmt.Fprintf(w, "\nplacement groups expected to lose data within a year: %.1e by drives and nodes, %.1e by the loss of a zone\n", r.risk, r.inZones)
	return nil
}
