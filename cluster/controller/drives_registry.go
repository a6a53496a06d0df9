package controller

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"cairn/cluster/raft/multiraft"
	"cairn/storage"
	"cairn/storage/base/worker"
	"cairn/storage/drive"
	"cairn/storage/topology"
)

// recordLocally writes a drive's start counter into the registry, before the
// drive acts. While a new store is made there is no registry: its existence means that the store is complete.
func (ld *localDrives) recordLocally(s *slot, ident drive.Identity) {
	var stands driveRecord
	stands.recordMount(&ld.cfg, s.Path)
	ld.mu.Lock()
	reg := registry{Drives: slices.Clone(ld.reg.Drives)}
	r := reg.find(ident.DriveID)
	if r == nil {
		reg.Drives = append(
			reg.Drives,
			driveRecord{
				ID: ident.DriveID, IDText: ident.DriveID.String(), Zone: topology.Zone(ident.Zone), State: topology.DriveActive, Unrecorded: true,
			},
		)
		r = &reg.Drives[len(reg.Drives)-1]
	}
	r.Starts, r.Path = max(r.Starts, ident.Starts), s.name
	if stands.MountedAt != "" { // the disk may have been taken away while the drive was being opened
		r.Mount, r.MountedAt, r.MountRoot, r.Apart = stands.Mount, stands.MountedAt, stands.MountRoot, stands.Apart
	}
	if unrecorded := s.rejoined.Swap(0); unrecorded != 0 {
		r.RejoinedMS = unrecorded
	}
	ld.reg.Drives = reg.Drives
	making := ld.bootstrapping
	ld.mu.Unlock()
	if !making {
		_ = ld.writeRegistry()
	}
}

// rejoinedMS returns driveRecord.RejoinedMS.
func (ld *localDrives) rejoinedMS(id storage.DriveID) int64 {
	ld.mu.Lock()
	defer ld.mu.Unlock()
	if r := ld.reg.find(id); r != nil {
		return r.RejoinedMS
	}
	return 0
}

// setRejoinedMS sets driveRecord.RejoinedMS, and has drives.json written.
func (ld *localDrives) setRejoinedMS(id storage.DriveID, ms int64) {
	ld.mu.Lock()
	defer ld.mu.Unlock()
	if r := ld.reg.find(id); r != nil {
		r.RejoinedMS, ld.regDirty = ms, true
		poke(ld.regPoke)
	}
}

// witnessInRegistry has drives.json written with the latest checkpoints, if they lack other witnesses. An outdated record
// does no harm, unless it still calls a drive the only one with metadata, whose old image would be accepted.
func (ld *localDrives) witnessInRegistry(latest []multiraft.Checkpoint, lacksWitnesses bool) {
	ld.mu.Lock()
	defer ld.mu.Unlock()
	for _, c := range latest {
		r := ld.reg.find(c.Drive)
		if r != nil && r.Witnessed != c && (lacksWitnesses || (r.Witnessed.Sole && !c.Sole)) {
			r.Witnessed, ld.regDirty = c, true
			poke(ld.regPoke)
		}
	}
}

// isComparedForRejoin reports whether the last readmission of a drive of this node was only part of its rejoin.
func (ld *localDrives) isComparedForRejoin(d topology.Drive) bool {
	ms := ld.rejoinedMS(d.ID)
	return ms == rejoinUnrecorded || d.RolledBackMS <= ms
}

// recordsOf are a topology's drives of this node.
func (ld *localDrives) recordsOf(t *topology.Topology) []driveRecord {
	var recs []driveRecord
	for _, d := range ld.localPartOf(t).drives {
		recs = append(recs, driveRecord{ID: d.ID, IDText: d.ID.String(), Zone: d.Zone, Path: d.Path, Label: d.Label, State: d.State, Retired: retired(t, d.ID)})
	}
	slices.SortFunc(recs, func(a, b driveRecord) int { return strings.Compare(a.IDText, b.IDText) })
	return recs
}

// updateRegistry updates the registry from the topology, and has drives.json written if anything changed. It does not
// wait for a disk.
func (ld *localDrives) updateRegistry() {
	ld.mu.Lock()
	defer ld.mu.Unlock()
	t := ld.view.Topology() // under the lock: several look at it, and the newest stays
	recs := ld.recordsOf(t)
	var groups []groupRecord
	for _, id := range slices.Sorted(maps.Keys(t.Groups)) {
		g := groupRecord{ID: id}
		for _, r := range t.Groups[id].Replicas {
			if r.Voter && !ld.lostItsVote(id, r.ID) {
				g.Voters = append(g.Voters, r.Drive.String())
			}
		}
		groups = append(groups, g)
	}
	old := ld.reg
	for i := range recs {
		if r := old.find(recs[i].ID); r != nil {
			recs[i].Starts, recs[i].Mount, recs[i].MountedAt, recs[i].Apart = r.Starts, r.Mount, r.MountedAt, r.Apart
			recs[i].MountRoot, recs[i].RejoinedMS, recs[i].Witnessed = r.MountRoot, r.RejoinedMS, r.Witnessed
		}
	}
	taken := map[string]bool{}
	for _, r := range recs {
		taken[r.Path] = taken[r.Path] || r.State == topology.DriveActive
	}
	for _, r := range old.Drives { // opened, and not recorded yet
		_, known := t.Drives[r.ID]
		open := slices.ContainsFunc(ld.slots, func(s *slot) bool { return s.drv != nil && s.id == r.ID })
		if !known && (open || !taken[r.Path]) { // or never: another drive has its slot
			r.Unrecorded = true
			recs = append(recs, r)
		}
	}
	next := registry{Format: max(old.Format, int(t.Format)), StoreID: t.StoreID, Drives: recs, Groups: groups}
	if t.Format < topology.FormatNewest {
		next.Tried, next.TriedS = int(topology.FormatNewest), int64(ld.trialTimeLocked().Truncate(ld.cfg.trialSaveInterval()).Seconds())
	}
	ld.regDirty = ld.regDirty || !next.equal(&old)
	ld.reg = next
	if ld.regDirty {
		poke(ld.regPoke)
	}
}

// registryLoop writes drives.json, the newest state only: a data directory that hangs holds up nothing else.
func (ld *localDrives) registryLoop(ctx context.Context) {
	for {
		select {
		case <-ld.regPoke:
			worker.Report(ctx, ld.flushRegistry())
		case <-ctx.Done():
			_ = ld.flushRegistry()
			return
		}
	}
}

// flushRegistry writes drives.json if it is not as it should be.
func (ld *localDrives) flushRegistry() error {
	ld.mu.Lock()
	dirty := ld.regDirty
	ld.mu.Unlock()
	if dirty {
		return ld.writeRegistry()
	}
	return nil
}

// writeRegistry writes drives.json. If the data directory is not writable, it logs that, but does not stop a store
// whose drives are fine.
func (ld *localDrives) writeRegistry() error {
	ld.regMu.Lock()
	defer ld.regMu.Unlock()
	ld.mu.Lock()
	reg := ld.reg
	earlier := ld.generations.earlier.Load()
	reg.Drives, reg.Recovery, reg.LostNodes = slices.Clone(reg.Drives), earlier.Last, earlier.Lost
	reg.Heard = ld.generations.Generation().Heard
	ld.regDirty = false
	ld.mu.Unlock()
	err := ld.checkDataDir(reg.StoreID)
	if err == nil {
		err = writeRegistry(ld.cfg.FS, ld.cfg.DataDir, reg)
	}
	if err != nil {
		ld.mu.Lock()
		ld.regDirty = true
		ld.mu.Unlock()
		ld.logOnce("registry", slog.LevelError, fmt.Sprintf("%s in the data directory cannot be written: %v", registryName, err))
		return err
	}
	ld.mu.Lock()
	ld.sealed = max(ld.sealed, topology.Format(reg.Format))
	ld.mu.Unlock()
	ld.logOnce("registry", slog.LevelInfo, "")
	return nil
}

func (r *registry) equal(o *registry) bool {
	return r.Format == o.Format && r.Tried == o.Tried && r.TriedS == o.TriedS && r.StoreID == o.StoreID && slices.Equal(r.Drives, o.Drives) &&
		slices.EqualFunc(r.Groups, o.Groups, func(a, b groupRecord) bool { return a.ID == b.ID && slices.Equal(a.Voters, b.Voters) })
}

// lostItsVote reports whether a group of a single-node store has taken the vote from a replica. The topology records
// that later, and a start must not wait for such a replica.
func (ld *localDrives) lostItsVote(g topology.GroupID, id topology.ReplicaID) bool {
	if _, led := ld.cfg.Groups.LeaderOf(g); ld.cfg.Cluster != nil || !led {
		return false
	}
	members, _ := ld.cfg.Groups.Members(g) // none after an error
	return len(members) > 0 && !slices.ContainsFunc(members, func(m topology.Replica) bool { return m.ID == id && m.Voter })
}

func (ld *localDrives) localFormatSupport() formatSupport {
	a := formatSupport{newest: topology.FormatNewest}
	ld.mu.Lock()
	defer ld.mu.Unlock()
	a.sealed, a.trialTime = ld.sealed, ld.trialTimeLocked()
	return a
}

// trialTimeLocked is for how long this node has run releases that know the newest format of this one, as far as was
// written down before this start. No clock is asked, which may be wrong. The caller holds mu.
func (ld *localDrives) trialTimeLocked() time.Duration {
	return ld.priorTrialTime + time.Since(ld.startedAt)
}

// sealFormat has this node's files name a format. It waits for no disk: once they do, localFormatSupport says so.
func (ld *localDrives) sealFormat(f topology.Format) {
	ld.mu.Lock()
	defer ld.mu.Unlock()
	if ld.sealed >= f || f > topology.FormatNewest {
		return
	}
	ld.reg.Format, ld.regDirty = max(ld.reg.Format, int(f)), true
	poke(ld.regPoke)
}
