package overview

import "cairn/storage/repair"

// lostReportedMax limits the lost chunks in the report of a node.
const lostReportedMax = 1000

// NewDamageReport returns the part of a node's report that its registry knows.
func NewDamageReport(registry *repair.DamageRegistry) *DamageReport {
	s := registry.Summary()
	l := &DamageReport{More: s.More, Verified: s.Verified, Counted: s.Counted, Drives: s.Drives, Rot: map[string][]uint32{}}
	for i := range s.Damage {
		d := &s.Damage[i]
		if d.Lost && len(l.Lost) < lostReportedMax {
			l.Lost = append(l.Lost, LostChunk{
				Bucket: uint64(d.Owner.Bucket), Key: []byte(d.Owner.Key), Since: d.Since, Why: d.Why, Write: d.Owner.Write[:], PG: uint32(d.PG),
			})
		}
		h := uint64(14695981039346656037)
		for _, b := range d.Chunk {
			h = (h ^ uint64(b)) * 1099511628211
		}
		for n := range 64 {
			if d.Shards&(1<<n) != 0 {
				l.Shards = append(l.Shards, h^uint64(n))
			}
		}
	}
	for id, r := range s.Rot {
		l.Rot[id.String()] = r.Places
	}
	return l
}
