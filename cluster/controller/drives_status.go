package controller

import (
	"time"

	"cairn/cluster/plan"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// DriveStatus is one drive of this node for people.
type DriveStatus struct {
	Drive   topology.Drive // as recorded; zero ID if nothing is recorded in the slot
	Path    string         // the directory
	Open    bool
	Trouble string // why it is out of use, and advice; empty if it works
	Fault   string // Trouble with the whole error
	Retired bool   // that is why there is none
	Zone    topology.Zone
	Starts  uint64      // start counter
	Stats   drive.Stats // if Open
	Speed   placement.Speed
	Slow    time.Time // since when it is much slower than its peers; zero: it is as quick now

	Slowness []topology.Slowness // if it is Slow

	Situation   topology.Situation // if it has a Fault
	Replaceable bool               // 'cairn drive replace' leads out of the situation, and would be accepted

	Detected   topology.Label // the medium that the system reports, whatever the label is
	OldImage   bool           // it is rejected as an old image or a copy, and not readmitted yet
	RolledBack time.Time      // when it was readmitted as an old image; zero: never, or long ago
	CatchingUp bool           // since then, it lacks shards, or the metadata lacks replicas
	Rest       *RestStatus    // nil unless it is an open hard disk
}

// DriveStatus returns the state of every slot, in the configured order.
func (ld *localDrives) DriveStatus() []DriveStatus {
	t := ld.view.Topology()
	out := make([]DriveStatus, len(ld.slots))
	for i, s := range ld.slots {
		ld.mu.Lock()
		d, id, trouble, starts, left, medium := s.drv, s.id, s.problem, s.ident.Starts, s.released, s.medium
		why := s.diagnosis
		image := d == nil && (s.oldImage || !s.gone && hasKind(s.fail, errs.Foreign))
		ld.mu.Unlock()
		st := DriveStatus{Path: s.Path, Open: d != nil, Trouble: trouble, Fault: trouble, Retired: left, Zone: ld.zoneOfDrive(s, id), Starts: starts, Detected: medium, OldImage: image}
		if st.Situation, st.Replaceable = why.Situation, why.replaceable; why.replaceable {
			st.Trouble += ". If it is lost, run " + replaceCommand(&ld.cfg, s.Path)
		}
		if why.err != nil {
			st.Fault += ". Error: " + why.err.Error()
		}
		if d != nil {
			st.Drive, st.Stats = t.Drives[id], d.Stats()
			st.Speed, st.Rest = s.speedOf(id), ld.rest.restStatus(d)
			st.Slow, st.Slowness = ld.speed.slowness(s, id)
		} else if rec, ok := ld.recordedDrive(t, s); ok {
			st.Drive = rec
			if trouble == "" && rec.State == topology.DriveActive { // after a start, until the slot's check has a result
				why.Kind = topology.SituationOpening
				text := ld.cfg.describe(why.Situation)
				st.Situation, st.Fault, st.Trouble = why.Situation, text, text
			}
		}
		st.RolledBack, st.CatchingUp = ld.recentRollback(t, st.Drive.ID)
		if ld.isComparedForRejoin(t.Drives[st.Drive.ID]) { // nothing suggests a rollback
			st.RolledBack = time.Time{}
		}
		out[i] = st
	}
	return out
}

// rollbackReportPeriod is how long DriveStatus mentions a rollback of a drive that has caught up.
const rollbackReportPeriod = 24 * time.Hour

// recentRollback returns when a drive was readmitted as an old image, or zero if that was long ago, and whether it
// still lacks shards, or its zone lacks replicas.
func (ld *localDrives) recentRollback(t *topology.Topology, id storage.DriveID) (at time.Time, catchingUp bool) {
	ms := t.Drives[id].RolledBackMS
	if ms == 0 {
		return time.Time{}, false
	}
	at = time.UnixMilli(ms)
	recent := ld.cfg.Groups.Now().Sub(at) <= rollbackReportPeriod
	for _, pg := range t.PGs {
		for i, since := range pg.DirtySince { // as the command ReadmitImage has set it
			moves := !pg.Previous[i].IsZero()
			if !moves && since == 1 && pg.Drives[i] == id || recent && moves && since == 2 && (pg.Drives[i] == id || pg.Previous[i] == id) {
				return at, true
			}
		}
	}
	if !recent {
		return time.Time{}, false
	}
	for _, g := range t.Groups {
		v := ld.view.replicaView(t, g.Replicas, func(id storage.DriveID) bool { return plan.IsUp(t, id) })
		for _, r := range g.Replicas {
			if r.Drive == id && r.Lost {
				return at, true
			}
			v.Members = append(v.Members, plan.Member{Replica: r, Lost: r.Lost})
		}
		if next := v.Next(g.ID == topology.SystemGroup && ld.cfg.Cluster != nil); t.Drives[next.Add].Zone == t.Drives[id].Zone {
			return at, true
		}
	}
	return at, false
}
