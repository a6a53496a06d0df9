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
}

// FindingsBytes limits the file with the problems.
const FindingsBytes = 1 << 20

const findingsMax = 50

// isTracked reports whether status knows about a kind of problem without the checks: package repair remembers damaged
// shards, and the state of drives and placement groups is in the topology.
func isTracked(kind string) bool {
	switch kind {
	case verify.KindLost, verify.KindMissing, verify.KindCorrupt, verify.KindRepairing, verify.KindDrive, verify.KindZone, verify.KindUnreferenced, verify.KindWrongDrive:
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

// Update is Set for a check that does not know the findings of other nodes. If it has not reached all rows and found no
// damage, it is dated so that it supersedes only the earlier check of this node.
func (f *Findings) Update(began time.Time, found []status.Problem) {
	last := f.Latest()
	if slices.ContainsFunc(found, isUnreachedRange) && !slices.ContainsFunc(found, isDamage) {
		began = last.At.Add(time.Nanosecond)
	}
	f.Set(began, last.CarryOver(found))
}

// Set replaces the known problems with those of a check that began at the given time.
func (f *Findings) Set(began time.Time, problems []status.Problem) {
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
	now := FindingsReport{At: began, Problems: all[:min(len(all), findingsMax)], More: int64(max(0, len(damage)-findingsMax))}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.loaded, f.mu.is = true, now
	if b, err := json.Marshal(now); err == nil {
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
	out.Problems = slices.Clone(out.Problems)
	return &out
}

// addFindings adds the problems of the latest check of all nodes. Each check covers the whole store.
func addFindings(reports []*FindingsReport, r *status.Redundancy) {
	var last *FindingsReport
	for _, l := range reports {
		if l != nil && (last == nil || l.At.After(last.At)) {
			last = l
		}
	}
	if last == nil {
		return
	}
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
