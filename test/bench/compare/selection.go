//go:build linux

package main

import (
	"errors"
	"regexp"
	"slices"
)

const (
	oneDrive   = "one-drive"
	sixDrives  = "six-drives"
	threeNodes = "three-nodes"
	sixNodes   = "six-nodes"
)

// layout is the shape of a store. Six drives are always in three zones, and use 3+3.
type layout struct {
	name, title   string
	nodes, drives int // drives of all nodes together
}

func layouts() []layout {
	return []layout{
		{oneDrive, "One drive", 1, 1},
		{sixDrives, "Six drives", 1, 6},
		{threeNodes, "Three nodes", 3, 6},
		{sixNodes, "Six nodes", 6, 6},
	}
}

// setup is all that a row needs of a store before it starts.
type setup struct {
	layout layout
	tls    bool
}

// group is a list of rows that share their stores.
type group struct {
	setup
	rows []row
}

type selection struct {
	Set     string         `enum:"all,headline,rest" default:"all" help:"The headline rows in their layouts, the rest, or all."`
	Layouts []string       `enum:"${layouts}" help:"Only these layouts: ${enum}."`
	Rows    *regexp.Regexp `help:"Only rows whose names match this regular expression."`
}

// plan returns the selected rows in as few groups as possible.
func (s selection) plan() ([]group, error) {
	var plan []group
	for _, l := range layouts() {
		for _, tls := range []bool{false, true} {
			rows := slices.DeleteFunc(allRows(), func(r row) bool { return r.tls != tls || !s.includes(l, r) })
			if len(rows) > 0 {
				plan = append(plan, group{setup{l, tls}, rows})
			}
		}
	}
	if len(plan) == 0 {
		return nil, errors.New("no row is selected; the command list prints their names")
	}
	return plan, nil
}

func (s selection) includes(l layout, r row) bool {
	hasZones := !r.needsZones || l.drives > 1
	hasNodes := !r.forEachNode || l.nodes > 1
	inSet := s.Set == "all" || slices.Contains(r.headline, l.name) == (s.Set == "headline")
	inLayouts := len(s.Layouts) == 0 || slices.Contains(s.Layouts, l.name)
	named := s.Rows == nil || s.Rows.MatchString(r.name)
	return hasZones && hasNodes && inSet && inLayouts && named
}
