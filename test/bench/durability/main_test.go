package main

import "testing"

// TestBounds is the simulation in small: a twentieth of the drives. It holds what test/bench/README.md says of growing,
// evenness and repair.
func TestBounds(t *testing.T) {
	a := large()
	a.Nodes, a.Drives = 20, 10
	s, r, err := simulate(a)
	if err != nil {
		t.Fatal(err)
	}
	for _, g := range r.added {
		if g.moved > 1.2*g.needed || g.needed == 0 {
			t.Errorf("%d nodes more move %.0f bytes, and %.0f would do", g.nodes, g.moved, g.needed)
		}
		if g.filled.most-g.filled.least > 0.051 { // two places of a drive, which go as a whole
			t.Errorf("with %d nodes more drives are between %.3f and %.3f full", g.nodes, g.filled.least, g.filled.most)
		}
	}
	for what, l := range r.lost {
		if !l.homes || l.bytes == 0 {
			t.Errorf("%s: there is no place for what it held", what)
		}
	}
	if l := r.lost["a drive"]; l.hours > r.lost["a drive, replaced in place"].hours/3 || l.helpers < 20 {
		t.Errorf("the repair of a drive is not spread: %+v", l)
	}
	if r.risk > 1e-4 {
		t.Errorf("%g placement groups lose data in a year", r.risk)
	}
	t.Logf("%s, %d groups: %+v", s.plan, len(s.t.PGs), r)
}
