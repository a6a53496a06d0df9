package overview

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"cairn/server/recovery/verify"
	"cairn/server/status"
	"cairn/server/status/conditions"
	"cairn/storage"
	"cairn/storage/repair"
	"cairn/storage/topology"
)

// DamageReport is what one node knows about damage.
type DamageReport struct {
	Lost     []LostChunk         `json:"lost,omitempty"`    // chunks; the sender limits their number
	Shards   []uint64            `json:"shards,omitempty"`  // damaged ones, as hashes that are the same on all nodes
	More     bool                `json:"more,omitempty"`    // there is more than it remembers
	Rot      map[string][]uint32 `json:"rot,omitempty"`     // by drive, see repair.Rot
	Verified time.Time           `json:"verified,omitzero"` // these as in repair.Summary
	Counted  time.Time           `json:"counted,omitzero"`
	Drives   uint64              `json:"drives,omitempty"`
	Scrub    status.Scrub        `json:"scrub"`
	Walks    []status.Walk       `json:"walks,omitempty"`
	Census   json.RawMessage     `json:"census,omitempty"` // see repair.Census.Snapshot
}

// LostChunk is a chunk with too few shards left.
type LostChunk struct {
	Bucket uint64    `json:"bucket"`
	Key    []byte    `json:"key"`
	Since  time.Time `json:"since"`
	Why    string    `json:"why"`
	Write  []byte    `json:"write,omitempty"`
	PG     uint32    `json:"pg,omitempty"` // 0: unknown

	InHistory bool `json:"-"` // set by the receiver
}

// Owner returns the write that the chunk belongs to.
func (c *LostChunk) Owner() storage.Owner {
	owner := storage.Owner{Bucket: storage.BucketID(c.Bucket), Key: storage.Key(c.Key)}
	copy(owner.Write[:], c.Write)
	return owner
}

// LostChunks returns the lost chunks in the reports. Several nodes may report the same one.
func LostChunks(reports map[topology.NodeID]*NodeReport) (all []*LostChunk) {
	for _, l := range reports {
		if l.Damage == nil {
			continue
		}
		for i := range l.Damage.Lost {
			all = append(all, &l.Damage.Lost[i])
		}
	}
	return all
}

// AddDamage adds the damage that the nodes know of to the status, and what is not known. It decides whether the data
// is healthy, so AddMoves comes first.
func AddDamage(t *topology.Topology, reports map[topology.NodeID]*NodeReport, names func(storage.BucketID) string, s *status.Status) {
	r := &s.Redundancy
	shards, rot, lost := map[uint64]bool{}, map[string]map[uint32]bool{}, map[string]LostChunk{}
	var verified, counted time.Time // by checks that covered the current drives
	scrubbed := true
	drives := repair.DrivesOf(t)
	for id, l := range reports {
		d := l.Damage
		if l.Lost != "" {
			r.NotKnown = append(r.NotKnown, fmt.Sprintf("whether the drives of node %s are intact: the node does not respond", id))
			continue
		}
		if d == nil {
			r.NotKnown = append(r.NotKnown, fmt.Sprintf("whether the drives of node %s are intact: the node does not report its checks", id))
			continue
		}
		for _, h := range d.Shards {
			shards[h] = true
		}
		for drive, places := range d.Rot {
			if rot[drive] == nil {
				rot[drive] = map[uint32]bool{}
			}
			for _, p := range places {
				rot[drive][p] = true
			}
		}
		for _, o := range d.Lost {
			if !slices.Contains(r.LostGroups, o.PG) {
				r.LostGroups = append(r.LostGroups, o.PG)
			}
			name := fmt.Sprintf("%d %s", o.Bucket, o.Key) // several parts and versions of one object may be lost
			if _, listed := lost[name]; !listed || !o.InHistory {
				lost[name] = o
			}
		}
		if d.More {
			r.NotKnown = append(r.NotKnown, fmt.Sprintf("how much is damaged: node %s found more than it remembers; run 'cairn verify --repair'", id))
		}
		if d.Drives == drives {
			verified, counted = latest(verified, d.Verified), latest(counted, d.Counted)
		}
		scrubbed = scrubbed && d.Scrub.Ended != nil
		r.Scrub, r.Walks = append(r.Scrub, d.Scrub), append(r.Walks, d.Walks...)
	}
	slices.SortFunc(r.Walks, func(a, b status.Walk) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Node, b.Node)) })
	slices.SortFunc(r.Scrub, func(a, b status.Scrub) int { return cmp.Compare(a.Node, b.Node) })
	slices.Sort(r.NotKnown)
	var withoutFile int64 // a check may have found the same ones
	for i := range s.Drives {
		withoutFile += s.Drives[i].LostShards
		if d := &s.Drives[i]; d.CatchingUp {
			r.NotKnown = append(r.NotKnown, fmt.Sprintf("what drive %s lacks: it is catching up after a rollback or a rejoin", d.Path))
		}
	}
	r.DamagedShards, r.LostObjects = max(int64(len(shards)), withoutFile), int64(len(lost))
	listLostObjects(lost, names, r)
	for i := range s.Drives {
		if d := &s.Drives[i]; len(rot[d.ID]) > 0 {
			if d.CorruptShards = int64(len(rot[d.ID])); d.CorruptShards >= conditions.ManyCorruptShards && d.Trouble == "" {
				d.Trouble = fmt.Sprintf("%d corrupt shards found. Replace this drive, even if they have been repaired", d.CorruptShards)
			}
		}
	}
	addFaults(t, reports, r)
	working := addFailing(t, reports, s)
	switch {
	case !verified.IsZero():
		r.Checked = TimeOf(verified)
	case counted.IsZero():
		r.NotKnown = append(r.NotKnown, "whether every object has its shards: cairn is still counting them")
	case !scrubbed:
		r.NotKnown = append(r.NotKnown, "whether all shards are intact: scrub has not read all of them yet; 'cairn verify' does it now")
	default:
		r.Checked = TimeOf(counted)
		for _, p := range r.Scrub {
			if p.Ended.Before(*r.Checked) {
				r.Checked = p.Ended
			}
		}
	}
	noRisk := r.AtRisk != nil && r.AtRisk.Objects == 0
	r.Whole = noRisk && working && r.DirtySlots == 0 && r.RepairQueue == 0 && r.DamagedShards == 0 && r.LostObjects == 0 && len(r.Faults) == 0 && r.MoreFaults == 0 && len(r.NotKnown) == 0
}

// addFailing reports whether all drives with positions work. All other figures follow the topology, which records a
// failure only later, so it adds those that the topology takes for active to what is not known.
func addFailing(t *topology.Topology, reports map[topology.NodeID]*NodeReport, s *status.Status) (working bool) {
	placed := map[storage.DriveID]bool{}
	for _, pg := range t.PGs {
		for _, id := range pg.Drives {
			placed[id] = true
		}
	}
	working = true
	for _, d := range t.SortedDrives() {
		if !placed[d.ID] {
			continue
		}
		l, id := reports[d.Node], d.ID.String()
		switch {
		case d.State != topology.DriveActive:
			working = false
		case l == nil || l.Lost != "": // its node is reported
		case !slices.ContainsFunc(l.Drives, func(o status.Drive) bool { return o.ID == id && !o.Fails() }):
			working = false
			s.Redundancy.NotKnown = append(s.Redundancy.NotKnown, fmt.Sprintf("what drive %s lacks: it does not work", d.Path))
		}
	}
	return working
}

// addFaults adds problems that do not concern shards.
func addFaults(t *topology.Topology, reports map[topology.NodeID]*NodeReport, r *status.Redundancy) {
	var found []*FindingsReport
	for _, id := range slices.Sorted(maps.Keys(reports)) {
		l := reports[id]
		r.Faults = append(r.Faults, l.DamagedMetadata...)
		if found = append(found, l.Found); l.Keys != "" {
			r.Faults = append(r.Faults, status.Problem{Kind: verify.KindKeys, Node: string(id), Detail: fmt.Sprintf("node %s cannot read encrypted data: %s", id, l.Keys)})
		}
	}
	addFindings(t, found, r)
}

func latest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// lostListedMax is the maximum number of lost objects that a status names.
const lostListedMax = 100

func listLostObjects(lost map[string]LostChunk, names func(storage.BucketID) string, r *status.Redundancy) {
	if len(lost) == 0 {
		return
	}
	byID := map[uint64]string{}
	for _, o := range lost {
		if _, ok := byID[o.Bucket]; !ok {
			byID[o.Bucket] = names(storage.BucketID(o.Bucket))
		}
		if o.InHistory {
			o.Why = status.LostInHistory(o.Why)
		}
		r.Lost = append(r.Lost, status.LostObject{Bucket: byID[o.Bucket], Key: string(o.Key), Since: o.Since, Why: o.Why, InHistory: o.InHistory})
	}
	slices.SortFunc(r.Lost, func(a, b status.LostObject) int {
		return cmp.Or(cmp.Compare(a.Bucket, b.Bucket), cmp.Compare(a.Key, b.Key))
	})
	r.Lost = r.Lost[:min(len(r.Lost), lostListedMax)]
}
