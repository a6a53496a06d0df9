package main

import (
	"math"

	"cairn/cluster/plan"
	"cairn/storage"
	"cairn/storage/topology"
)

// repairs is what it takes to make the lost shards again.
type repairs struct {
	bytes   float64 // written
	hours   float64 // of the drive or the node that takes longest
	helpers int     // nodes that take part
	share   float64 // of the busiest node, of all that is read and written
	homes   bool    // there were other drives for all places
}

// lose takes drives away and has the controller's choice of homes take their places over; with rebuild set, empty
// drives come in their place. The store is as before afterwards.
func (s *store) lose(gone func(topology.Drive) bool, rebuild bool) repairs {
	lost := map[storage.DriveID]bool{}
	for id, d := range s.t.Drives {
		if gone(d) {
			lost[id] = true
			d.State = topology.DriveDown
			s.t.Drives[id] = d
		}
	}
	defer func() {
		for id := range lost {
			d := s.t.Drives[id]
			d.State = topology.DriveActive
			s.t.Drives[id] = d
		}
	}()
	r := repairs{homes: true}
	drives := map[storage.DriveID]float64{}
	type traffic struct{ in, out float64 }
	nodes := map[topology.NodeID]*traffic{}
	at := func(id storage.DriveID) *traffic {
		n := s.t.Drives[id].Node
		if nodes[n] == nil {
			nodes[n] = &traffic{}
		}
		return nodes[n]
	}
	k := int(s.plan.Scheme.K)
	for pgID := storage.PGID(1); pgID < s.t.NextPG; pgID++ {
		pg := s.t.PGs[pgID]
		for i, id := range pg.Drives {
			if !lost[id] {
				continue
			}
			home, size := id, float64(s.bytes[pgID])
			if !rebuild {
				if home = plan.ReplacementDrive(s.t, &pg, i).ID; home.IsZero() {
					r.homes = false
					continue
				}
			}
			r.bytes += size
			drives[home] += size
			at(home).in += size * float64(k)
			// The others are read in turns.
			read := 0
			for j := range pg.Drives {
				from := pg.Drives[(i+1+int(pgID)+j)%len(pg.Drives)]
				if read < k && !lost[from] {
					drives[from] += size
					at(from).out += size
					read++
				}
			}
		}
	}
	all := 0.0
	for _, b := range drives {
		r.hours = max(r.hours, b/s.DriveBytesS/3600)
	}
	for _, n := range nodes {
		r.hours = max(r.hours, max(n.in, n.out)/s.NodeBytesS/3600)
		r.share, all = max(r.share, n.in+n.out), all+n.in+n.out
	}
	r.helpers, r.share = len(nodes), r.share/max(1, all)
	return r
}

// risk is the number of placement groups that are expected to lose data within a year. hours are how long shards are
// missing after a loss: of a drive, a node, a zone.
//
// A group of n shards that may lose m loses data when a loss finds m others missing. While a zone is rebuilt its shards
// are missing from all groups; what then loses more goes first, so of that only the time of a drive counts.
func (s *store) risk(drive, node, zone float64) (parts, zones float64) {
	const year = 365 * 24
	n, m, q := float64(s.plan.Scheme.Shards()), int(s.plan.Scheme.M), s.plan.PerZoneMax
	// No two shards of a group are on one node, so a node's loss is to the group as a drive's.
	rate := s.DriveLosses + s.NodeLosses
	missing := (s.DriveLosses*(drive+s.NoticeHours) + s.NodeLosses*(node+s.NoticeHours)) / year
	groups := float64(len(s.t.PGs))
	parts = groups * n * rate * choose(n-1, m) * math.Pow(missing, float64(m))

	left, spare := n-float64(q), m-q // shards outside of the zone, and how many of them may go
	if spare < 0 {
		return parts, float64(s.Zones) * s.ZoneLosses * groups
	}
	zones = float64(s.Zones) * s.ZoneLosses * groups * left * rate * zone / year * choose(left-1, spare) * math.Pow(missing, float64(spare))
	return parts, zones
}

func choose(n float64, k int) float64 {
	c := 1.0
	for i := range k {
		c *= (n - float64(i)) / float64(i+1)
	}
	return c
}
