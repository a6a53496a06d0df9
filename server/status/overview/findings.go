package overview

import (
	"encoding/json"
	"reflect"
	"slices"
	"sync"
	"time"

	"cairn/server/recovery/verify"
	"cairn/server/status"
	"cairn/storage/repair"
	"cairn/storage/topology"
)

// Findings are the problems that the latest check found and that nothing else keeps track of: those of metadata, keys
// and contents. They survive restarts, until a check does not find them any longer.
type Findings struct {
	File repair.Progress // up to FindingsBytes
	mu   struct {
		sync.Mutex
		loaded bool
		is     FindingsReport
	}
}

// FindingsReport is what the latest check of a node found.
type FindingsReport struct {
	At       time.Time        `json:"at,omitzero"` // when it began
	Problems []status.Problem `json:"problems,omitempty"`
	More     int64            `json:"more,omitempty"` // not listed
	// Added are the findings of later verifications. They replace nothing, and count until a check begins after them.
	Added []DatedProblem `json:"added,omitempty"`
	// Verified is when the latest complete verification began.
	Verified time.Time `json:"verified,omitzero"`
	// Carried is the latest time at which a check can have found those Problems that need a full verification. It is
	// earlier than At if they were only taken over. Zero: At.
	Carried time.Time `json:"carried,omitzero"`
}

// DatedProblem is a problem with the time at which it was reported.
type DatedProblem struct {
	status.Problem
	At time.Time `json:"at"`
}

// FindingsBytes limits the file with the problems.
const FindingsBytes = 1 << 20

const findingsMax = 50

// isTracked reports whether status knows about a kind of problem without the checks: package repair remembers damaged
// shards, each node its damaged metadata files, and the state of drives and placement groups is in the topology.
func isTracked(kind string) bool {
	switch kind {
	case verify.KindLost, verify.KindMissing, verify.KindCorrupt, verify.KindRepairing, verify.KindDrive, verify.KindZone, verify.KindUnreferenced, verify.KindWrongDrive, verify.KindFile:
		return true
	}
	return false
}

// NeedsFullVerify reports whether only a complete verification finds problems of a kind. Then only another one can show
// that they are fixed.
func NeedsFullVerify(kind string) bool {
	switch kind {
	case verify.KindReplica, verify.KindContent, verify.KindOwner, verify.KindLayout, verify.KindTwice:
		return true
	}
	return false
}

func isDamage(p status.Problem) bool { return !p.Repaired && !p.Unchecked && !isTracked(p.Kind) }

func isUnreachedRange(p status.Problem) bool { return p.Unchecked && p.Kind == verify.KindMetadata }

// CarryOver returns the problems that a later check found. If that has not reached all rows, it adds the damage of r,
// which may be in those rows.
func (r *FindingsReport) CarryOver(found []status.Problem) []status.Problem {
	if !slices.ContainsFunc(found, isUnreachedRange) {
		return found
	}
	return slices.Concat(found, slices.DeleteFunc(slices.Clone(r.Problems), func(old status.Problem) bool {
		return !isDamage(old) || slices.ContainsFunc(found, func(p status.Problem) bool { return reflect.DeepEqual(p, old) })
	}))
}

// Update records a verification, which does not know the findings of other nodes. Only a complete one replaces earlier
// findings. Its own are dated at its end, so that a shorter check that began in the meantime does not hide them.
func (f *Findings) Update(began time.Time, report *status.Report) {
	found := findingsOf(began, report.Problems)
	complete := len(report.NotChecked) == 0 && report.Found <= int64(len(report.Problems)) &&
		!slices.ContainsFunc(report.Problems, func(p status.Problem) bool {
			return p.Unchecked || p.Kind == verify.KindDrive || p.Kind == verify.KindFile
		})
	f.change(func(r *FindingsReport) {
		at := report.Finished
		if complete {
			found.Added, found.Verified, found.Carried = r.foundAfter(began), began, report.Finished
			*r = found
		} else if !at.After(r.At) {
			at = r.At.Add(time.Nanosecond)
		}
		r.Added = slices.DeleteFunc(r.Added, func(p DatedProblem) bool { return p.Unchecked || slices.Contains(found.Problems, p.Problem) })
		for _, p := range found.Problems {
			r.Added = append(r.Added, DatedProblem{p, at})
		}
		r.Added = r.Added[max(0, len(r.Added)-2*findingsMax):]
	})
}

// foundAfter returns the damage that the latest check has found itself, if it began after a time. A verification
// reads the rows first, and may end days later.
func (r *FindingsReport) foundAfter(began time.Time) (later []DatedProblem) {
	for _, p := range r.Problems {
		if r.At.After(began) && isDamage(p) && !r.isOutdated(p, began) {
			later = append(later, DatedProblem{p, r.At})
		}
	}
	return later
}

// isOutdated reports whether r has only taken a problem over from before a complete verification, which has checked it again.
func (r *FindingsReport) isOutdated(p status.Problem, verified time.Time) bool {
	return NeedsFullVerify(p.Kind) && !r.Carried.IsZero() && r.Carried.Before(verified)
}

// Set replaces the known problems with those of a check that began at the given time. For carried, see FindingsReport.
func (f *Findings) Set(began, carried time.Time, problems []status.Problem) {
	f.change(func(r *FindingsReport) {
		later := slices.DeleteFunc(r.Added, func(p DatedProblem) bool { return !p.At.After(began) })
		next := findingsOf(began, problems)
		next.Added, next.Verified, next.Carried = later, r.Verified, carried
		*r = next
	})
}

func findingsOf(began time.Time, problems []status.Problem) FindingsReport {
	var damage, unchecked []status.Problem
	for _, p := range problems {
		switch {
		case p.Repaired || isTracked(p.Kind):
		case p.Unchecked:
			unchecked = append(unchecked, p)
		default:
			damage = append(damage, p)
		}
	}
	all := slices.Concat(damage, unchecked)
	return FindingsReport{At: began, Problems: all[:min(len(all), findingsMax)], More: int64(max(0, len(damage)-findingsMax))}
}

func (f *Findings) change(fn func(*FindingsReport)) {
	f.Latest() // loads the file
	f.mu.Lock()
	defer f.mu.Unlock()
	fn(&f.mu.is)
	if b, err := json.Marshal(f.mu.is); err == nil {
		_ = f.File.Save(b) // if this fails, a restart forgets the problems
	}
}

// Latest returns the known problems.
func (f *Findings) Latest() *FindingsReport {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.mu.loaded {
		f.mu.loaded = true
		if b, err := f.File.Load(); err != nil || json.Unmarshal(b, &f.mu.is) != nil {
			f.mu.is = FindingsReport{}
		}
	}
	out := f.mu.is
	out.Problems, out.Added = slices.Clone(out.Problems), slices.Clone(out.Added)
	return &out
}

// MergeFindings returns the problems of the latest check of any node, and those that were added since it began. With
// the latter, At is a moment later, so that it tells the two states apart. Reports may be nil.
func MergeFindings(reports []*FindingsReport) FindingsReport {
	var last *FindingsReport
	var added []DatedProblem
	var verified time.Time
	for _, r := range reports {
		if r == nil {
			continue
		}
		if r.Verified.After(verified) {
			verified = r.Verified
		}
		if added = append(added, r.Added...); last == nil || r.At.After(last.At) {
			last = r
		}
	}
	if last == nil {
		return FindingsReport{}
	}
	out := FindingsReport{At: last.At, More: last.More, Carried: last.Carried}
	if out.Carried.IsZero() {
		out.Carried = last.At
	}
	out.Problems = slices.DeleteFunc(slices.Clone(last.Problems), func(p status.Problem) bool { return last.isOutdated(p, verified) })
	slices.SortStableFunc(added, func(a, b DatedProblem) int { return a.At.Compare(b.At) })
	for _, p := range added {
		if NeedsFullVerify(p.Kind) && p.At.After(out.Carried) {
			out.Carried = p.At
		}
		if p.At.After(last.At) && !slices.Contains(out.Problems, p.Problem) {
			out.At, out.Problems = last.At.Add(time.Nanosecond), append(out.Problems, p.Problem)
		}
	}
	return out
}

func hasReplica(t *topology.Topology, id topology.ReplicaID) bool {
	for _, g := range t.Groups {
		if slices.ContainsFunc(g.Replicas, func(r topology.Replica) bool { return r.ID == id }) {
			return true
		}
	}
	return false
}

// addFindings adds the findings of all nodes.
func addFindings(t *topology.Topology, reports []*FindingsReport, r *status.Redundancy) {
	last := MergeFindings(reports)
	last.Problems = slices.DeleteFunc(last.Problems, func(p status.Problem) bool {
		return p.Unchecked && p.Replica != "" && !hasReplica(t, topology.ReplicaID(p.Replica)) // nothing is left to check
	})
	r.MoreFaults += last.More
	for _, p := range last.Problems {
		if !p.Unchecked {
			r.Faults = append(r.Faults, p)
		}
	}
	if slices.ContainsFunc(last.Problems, func(p status.Problem) bool { return p.Unchecked && p.Kind == verify.KindKeys }) {
		r.NotKnown = append(r.NotKnown, "whether all data keys can be decrypted: a key service did not respond during the last check; run 'cairn verify' again")
	}
	if slices.ContainsFunc(last.Problems, func(p status.Problem) bool { return p.Unchecked && p.Kind != verify.KindKeys }) {
		r.NotKnown = append(r.NotKnown, "whether all metadata replicas agree: a node was down during the last check; run 'cairn verify' when all nodes are up")
	}
}
