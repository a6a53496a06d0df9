package model

import (
	"slices"
	"strings"
	"time"

	"cairn/server/status"
)

// tolerance is the permanent failures that a store survives.
type tolerance struct {
	drives     int  // any this many drives
	machine    bool // or any machine
	zone       bool // or any zone
	zoneDrives int  // and this many other drives
}

// parseTolerance parses the field "survives" of a storage class. ok is false for a sentence that it does not know.
func parseTolerance(text string) (t tolerance, ok bool) {
	number := func(word string) int {
		return slices.Index([]string{"no", "one", "two", "three", "four", "five", "six"}, word)
	}
	switch words := strings.Fields(text); {
	case strings.HasPrefix(text, "nothing"):
	case text == "any zone":
		t = tolerance{drives: 1, zone: true}
	case strings.HasPrefix(text, "any zone and "):
		t = tolerance{drives: 1 + number(words[3]), zone: true, zoneDrives: number(words[3])}
	case strings.HasPrefix(text, "any zone, or any "):
		t = tolerance{drives: number(words[4]), zone: true}
	case text == "any node":
		t = tolerance{drives: 1, machine: true}
	case strings.HasPrefix(text, "any node, or any "):
		t = tolerance{drives: number(words[4]), machine: true}
	case len(words) == 3 && words[0] == "any":
		t = tolerance{drives: number(words[1])}
	default:
		return t, false
	}
	return t, t.drives >= 0 && t.zoneDrives >= 0
}

// parseProtection parses the first sentence of the line "protection", as an operator reads it.
func parseProtection(text string) (t tolerance) {
	sentence, _, _ := strings.Cut(text, ". ")
	if !strings.HasPrefix(sentence, "Any ") && !strings.Contains(sentence, ", or any ") { // "Machine b, or any one drive, ..."
		return t
	}
	t = tolerance{drives: 1, machine: strings.HasPrefix(sentence, "Any one machine"), zone: strings.HasPrefix(sentence, "Any one zone")}
	if strings.Contains(sentence, "two drives") {
		t.drives = 2
	}
	return t
}

// covers reports whether a store with this tolerance survives the loss of some drives.
func (t tolerance) covers(lost []*disk) bool {
	return len(lost) <= t.drives || t.zone && slices.ContainsFunc(lost, func(in *disk) bool {
		return len(filter(lost, func(d *disk) bool { return d.inZone() != in.inZone() })) <= t.zoneDrives
	})
}

// claimedTolerance returns what status says that a storage class survives.
func (s *site) claimedTolerance(st *status.Status, class string) tolerance {
	for _, p := range st.Plans {
		if p.Class == class && p.Survives != "" {
			t, ok := parseTolerance(p.Survives)
			if !ok {
				s.world.violate(FalseTolerance, "the model does not understand the claim %q: extend parseTolerance", p.Survives)
			}
			return t
		}
	}
	return tolerance{}
}

// damage keeps a site's faults within what cairn has promised, and records when they exceed it anyway.
type damage struct {
	affected  map[*disk]bool // drives that may lack something since status last said "healthy"
	rotten    map[*disk]bool // drives with corruption that nothing has had to find yet
	permanent bool           // one of them has lost something
	promise   tolerance      // what all data survived before that
	exceeded  time.Time      // when more drives were affected than promised; later changes have no protection
	reshaped  bool           // drives were added or removed since status last said "healthy"
	changes   int            // counts additions and removals of drives
	dataLost  bool           // the operator has accepted a loss, so the store need not become healthy again
}

// affect records that some drives miss writes.
func (s *site) affect(drives ...*disk) {
	s.disturb()
	d := &s.damage
	for _, drive := range drives {
		d.affected[drive] = true
	}
	if d.permanent && d.exceeded.IsZero() && !d.promise.covers(s.affected()) {
		d.exceeded = time.Now()
	}
}

func (s *site) affected() []*disk {
	return filter(s.drives(), func(d *disk) bool { return s.damage.affected[d] })
}

func (s *site) reshape() {
	s.disturb()
	s.damage.reshaped = true
	s.damage.changes++
}

// observeDamage notices machines that have failed, and releases the site from what it has done without protection. An
// outage loses nothing, so all earlier data must still survive.
func (s *site) observeDamage() {
	s.running()
	if t := s.damage.exceeded; !t.IsZero() {
		s.world.ref.rollBack(s.name, t, false)
	}
}

// faultless reports whether all hardware of the site works now.
func (s *site) faultless() bool {
	return !s.cutOff && !s.interrupted() && len(s.clones) == 0 && len(s.running()) == len(s.machines) &&
		!slices.ContainsFunc(s.drives(), func(d *disk) bool { return !d.present() || len(d.faults) > 0 })
}

// disturb records that something may interrupt the site's requests. A copy in its own network disturbs no other site.
func (s *site) disturb() {
	s.disturbed = true
	s.world.everDisturbed = s.world.everDisturbed || s.network == s.world.network
}

// calm reports whether the site has no reason to fail a request: nothing has happened to it since it has settled.
func (s *site) calm() bool {
	return s.faultless() && !s.disturbed && !s.mayStayDegraded() && !s.damage.permanent && !s.damage.reshaped && !s.world.imports.started
}

// keepsWritesSince reports whether the site must still have all that it has acknowledged since t, which may be zero for
// "never".
func (s *site) keepsWritesSince(t time.Time) bool {
	s.observeDamage()
	return s.world.ref.rolledBackAt[s.name].Before(t)
}

// healthy reports whether a status claims that no data lacks anything.
func healthy(st *status.Status) bool {
	r := &st.Redundancy
	return r.Whole && (r.AtRisk == nil || r.AtRisk.Objects == 0) && !slices.ContainsFunc(st.Drives, func(d status.Drive) bool { return d.Fails() && !d.Retired })
}

// moving reports whether a status says that data is still being moved or rewritten.
func moving(st *status.Status) bool {
	return len(st.Moves) > 0 || len(st.Removals) > 0 || st.Redundancy.ReencodeObjects > 0
}

// trust takes a claim of health at its word: the next faults may use the whole tolerance again.
func (s *site) trust(st *status.Status) {
	if d := &s.damage; s.faultless() && healthy(st) && len(d.rotten) == 0 {
		s.observeDamage()
		clear(d.affected)
		d.permanent, d.exceeded = false, time.Time{}
	}
}

// allowDamage reports whether cairn has promised to survive the permanent loss of some drives now. If so, it records
// that they are damaged.
func (s *site) allowDamage(drives ...*disk) bool {
	d := &s.damage
	st, err := s.status()
	if err != nil || d.reshaped || d.dataLost || len(drives) == 0 {
		return false
	}
	s.trust(st)
	promise := s.claimedTolerance(st, "STANDARD")
	for _, class := range []string{"STANDARD_IA", "GLACIER_IR", "GLACIER"} { // objects and lifecycle rules use them
		t := s.claimedTolerance(st, class)
		promise = tolerance{drives: min(promise.drives, t.drives), zone: promise.zone && t.zone, zoneDrives: min(promise.zoneDrives, t.zoneDrives)}
	}
	if !promise.covers(filter(s.drives(), func(drive *disk) bool { return d.affected[drive] || slices.Contains(drives, drive) })) {
		return false
	}
	d.permanent, d.promise = true, promise
	s.affect(drives...)
	return true
}
