package controller

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"cairn/cluster/plan"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/drive"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// restManager decides which hard disks may rest, and when they wake. The drive itself knows whether it is in use.
type restManager struct {
	*env
	view   *clusterView
	drives *localDrives

	windowEnd atomic.Pointer[time.Time] // of the latest daily window of any slot
}

// restPolicy is what the drives need of the restManager.
type restPolicy interface {
	manageRest(*slot, *drive.Drive)
	wakePartners(storage.DriveID, storage.WakeCause)
	defersWrites(*slot, *drive.Drive) bool
	restStatus(*drive.Drive) *RestStatus
}

func newRestManager(ld *localDrives) *restManager {
	rm := &restManager{env: ld.env, view: ld.view, drives: ld}
	ld.rest, ld.view.wakeMetadata = rm, rm.WakeMetadata
	return rm
}

const (
	// windowShare is the part of a day for which the window keeps drives awake at least: ten minutes, in which every
	// worker has a turn. Their work then keeps the drives awake for as long as it takes.
	windowShare = 144
	// firstWindowShare is the part of a day after which a drive has its first window: 15 minutes. It replaces a window
	// that a restart has interrupted, and serves machines that are off every midnight.
	firstWindowShare = 96
	// witnessTicks is for how long after a wake an archive drive stores the checkpoints of others.
	witnessTicks = 3
)

// driveDuties is what a topology demands of a drive.
type driveDuties struct {
	replicas bool // of metadata
	warm     bool // it has a position in a placement group that is not for archives
	degraded bool // one of its groups lacks a drive or shards
}

func (d driveDuties) onlyArchives() bool { return !d.replicas && !d.warm }

func dutiesOf(t *topology.Topology) map[storage.DriveID]driveDuties {
	all := map[storage.DriveID]driveDuties{}
	down := func(id storage.DriveID) bool { return !plan.IsUp(t, id) }
	for _, pg := range t.PGs {
		degraded := slices.ContainsFunc(pg.Drives, down) || slices.ContainsFunc(pg.DirtySince, func(e storage.Epoch) bool { return e != 0 })
		warm := placement.SameTarget(pg.Class) != storage.Glacier
		for _, id := range slices.Concat(pg.Drives, pg.Previous) {
			all[id] = driveDuties{warm: all[id].warm || warm, degraded: all[id].degraded || degraded}
		}
	}
	for _, g := range t.Groups {
		degraded := slices.ContainsFunc(g.Replicas, func(r topology.Replica) bool { return r.Lost || down(r.Drive) })
		for _, r := range g.Replicas {
			all[r.Drive] = driveDuties{replicas: true, warm: all[r.Drive].warm, degraded: all[r.Drive].degraded || degraded}
		}
	}
	return all
}

func (rm *restManager) duties(id storage.DriveID) driveDuties {
	return rm.drives.localPartOf(rm.view.Topology()).duties()[id]
}

// restObstacle returns why a hard disk cannot rest, for operators, or "".
func (rm *restManager) restObstacle(id storage.DriveID) string {
	t := rm.view.Topology()
	switch d := t.Drives[id]; {
	case rm.cfg.Rest == RestOff || rm.cfg.Rest != RestOn && !t.RestByDefault:
		return "Resting is off. To allow it, start the node with --drive-rest on."
	case d.State != topology.DriveActive || d.Leaving:
		return "It is joining or leaving."
	case d.Hardware.Disks.Overlaps(d.Hardware.DataDir):
		return "The data directory is on its disk. Move that to an SSD."
	}
	switch duties := rm.duties(id); {
	case rm.cfg.Cluster != nil && duties.replicas:
		return "It holds metadata of a cluster. Add an SSD to its node."
	case rm.cfg.Cluster != nil && duties.warm:
		return "In a cluster, it must hold only archives. Give it the label cold, and the other classes enough other drives."
	case duties.degraded:
		return "Its data lacks a drive, or is being repaired or moved."
	}
	return ""
}

// restWindow is the latest daily window of a slot.
type restWindow struct {
	day   int64     // see Day
	began time.Time // zero: there was none since the start
}

// Day returns the number of the present day. It follows the same time as lifecycle rules, so their round begins in the
// window, and the windows of all nodes coincide.
func (rm *restManager) Day() int64 {
	return rm.cfg.Groups.Time().UnixMilli() / rm.cfg.Day.Milliseconds()
}

// manageRest lets a hard disk rest, or wakes it. Only the slot's loop calls it.
func (rm *restManager) manageRest(s *slot, d *drive.Drive) {
	allowed := d.Rotating() && rm.restObstacle(d.ID()) == ""
	if s.mayRest.Store(allowed); !allowed {
		if s.window.day = 0; d.Resting() {
			d.BeginWake(storage.WakeTopology)
		}
		return
	}
	w, today, length := &s.window, rm.Day(), rm.cfg.Day/windowShare
	overdue := time.Since(w.began) > rm.cfg.Day+length // the store's time can go back
	if overdue && time.Since(rm.drives.startedAt) >= rm.cfg.Day/firstWindowShare || w.day != 0 && w.day != today {
		w.began = time.Now()
		rm.windowEnd.Store(new(w.began.Add(length)))
		d.BeginWake(storage.WakeWindow)
	}
	if w.day = today; time.Since(w.began) >= length {
		d.TryRest()
	}
}

// InWindow reports whether a drive of this node is awake for its daily window.
func (rm *restManager) InWindow() bool {
	end := rm.windowEnd.Load()
	return end != nil && time.Now().Before(*end)
}

// MayRest reports whether a drive of this node rests when it is unused.
func (rm *restManager) MayRest(id storage.DriveID) bool {
	s, open := rm.drives.slotOf(id)
	return open && s.mayRest.Load()
}

// Resting reports whether an active drive of any node rests. News of other nodes takes some seconds.
func (rm *restManager) Resting(id storage.DriveID) bool {
	if d := (*rm.drives.stores.Load())[id]; d != nil {
		return d.Resting()
	}
	spaces := rm.view.Spaces()
	return spaces != nil && (*spaces)[id].Resting && plan.IsUp(rm.view.Topology(), id)
}

// GroupRests reports whether a drive of a placement group rests.
func (rm *restManager) GroupRests(id storage.PGID) bool {
	return slices.ContainsFunc(rm.view.Topology().PGs[id].Drives, rm.Resting)
}

// AnyDriveRests reports whether a drive of any node rests.
func (rm *restManager) AnyDriveRests() bool {
	for id := range rm.view.Topology().Drives {
		if rm.Resting(id) {
			return true
		}
	}
	return false
}

// RemovalWaits reports whether the removal of shards from a placement group should wait until its drives wake. It does
// not if their space is needed.
func (rm *restManager) RemovalWaits(id storage.PGID) bool {
	pg, spaces := rm.view.Topology().PGs[id], rm.view.Spaces()
	return !pg.Closed && spaces != nil && rm.GroupRests(id) &&
		!slices.ContainsFunc(pg.Drives, func(d storage.DriveID) bool { return (*spaces)[d].NearlyFull() })
}

// MoveWaits reports whether a move to a class should wait until its drives wake. It does not if uploads may need the
// space that it frees.
func (rm *restManager) MoveWaits(class storage.StorageClass) bool {
	if !rm.AnyDriveRests() || rm.anyAwakeDriveIsFull() {
		return false
	}
	for _, pg := range rm.view.Topology().PGs {
		if placement.SameTarget(pg.Class) == placement.SameTarget(class) && rm.GroupRests(pg.ID) {
			return true
		}
	}
	return false
}

// anyAwakeDriveIsFull reports whether a drive of any node is nearly full, and does not rest.
func (rm *restManager) anyAwakeDriveIsFull() bool {
	for id, space := range *cmp.Or(rm.view.Spaces(), &placement.Spaces{}) {
		if space.NearlyFull() && !rm.Resting(id) {
			return true
		}
	}
	return false
}

// MetadataRests reports whether a change of metadata would wake a drive of this node.
func (rm *restManager) MetadataRests() bool {
	if !rm.drives.hasHardDisks.Load() {
		return false
	}
	for id, d := range *rm.drives.stores.Load() {
		if d.Resting() && rm.duties(id).replicas {
			return true
		}
	}
	return false
}

// wakePartners wakes the drives that the user of a waking drive probably needs next, so that a request waits for one
// spin-up instead of several. Only clients are sure to name all archive drives that they need.
func (rm *restManager) wakePartners(of storage.DriveID, cause storage.WakeCause) {
	archive := rm.duties(of).onlyArchives()
	for id, d := range *rm.drives.stores.Load() {
		duties := rm.duties(id)
		if d.Resting() && (duties.replicas || duties.onlyArchives() == archive && (!archive || cause != storage.WakeClient)) {
			d.BeginWake(cause)
		}
	}
}

// WakeMetadata returns when no group needs a resting drive to commit a command, or when ctx ends.
func (rm *restManager) WakeMetadata(ctx context.Context) {
	for rm.MetadataRests() {
		ready := true
		for _, g := range rm.view.Topology().Groups {
			leader, _ := rm.cfg.Groups.LeaderOf(g.ID)
			lead := 0 // of the voters that are awake over the others
			for _, r := range g.Replicas {
				d := (*rm.drives.stores.Load())[r.Drive]
				if d != nil && d.Resting() {
					d.BeginWake(storage.WakeMetadata)
					ready = ready && r.ID != leader
				}
				if r.Voter && (d == nil || d.Resting()) {
					lead--
				} else if r.Voter {
					lead++
				}
			}
			ready = ready && lead > 0
		}
		if ready || !retry.Sleep(ctx, 10*time.Millisecond) {
			return
		}
	}
}

// WakeDrives wakes the resting drives of this node together, and waits for them. The slot's loop reports one that
// fails.
func (rm *restManager) WakeDrives(ctx context.Context, cause storage.WakeCause) {
	resting := slices.DeleteFunc(rm.drives.Drives(), func(d *drive.Drive) bool { return !d.Resting() })
	for _, d := range resting {
		d.BeginWake(cause)
	}
	for _, d := range resting {
		_ = d.Wake(ctx, cause)
	}
}

// WakeAllDrives wakes the resting drives of all nodes together, and reports whether all of them have woken.
func (rm *restManager) WakeAllDrives(ctx context.Context) bool {
	var wakes sync.WaitGroup
	var failed atomic.Bool
	for id := range rm.view.Topology().Drives {
		if rm.Resting(id) {
			wakes.Go(func() {
				store := rm.drives.anyStore(id)
				if store == nil || store.Wake(ctx, storage.WakeOperator) != nil {
					failed.Store(true)
				}
			})
		}
	}
	wakes.Wait()
	return !failed.Load()
}

// awaitSpinUp gives the hard disks of this node the time to spin up together, before a start judges them. It does not
// wait long for the last of several, which may hang.
func (rm *restManager) awaitSpinUp(ctx context.Context) {
	reg, _ := readRegistry(rm.cfg.FS, rm.cfg.DataDir) // the start reports errors later
	if reg == nil {
		return
	}
	disks := slices.DeleteFunc(reg.Drives, func(r driveRecord) bool { return !r.isUsed() || !r.Label.Rotating() })
	ctx, cancel := context.WithTimeout(ctx, storage.WakeTimeout)
	defer cancel()
	awake := make(chan struct{}, len(disks))
	for _, r := range disks {
		go func() {
			for {
				_, _, err := drive.Inspect(rm.cfg.FS, rm.cfg.slotPath(r.Path))
				if !hasKind(err, errs.Timeout) || !retry.Sleep(ctx, rm.cfg.Tick) {
					awake <- struct{}{}
					return
				}
			}
		}()
	}
	for i := range disks {
		var lags <-chan time.Time
		if i > 0 && i == len(disks)-1 {
			lags = time.After(rm.cfg.HangAfter)
		}
		select {
		case <-awake:
		case <-lags:
		case <-ctx.Done():
		}
	}
}

// defersWrites implements multiraft.Drive.DefersWrites. The checkpoints of a busy store would keep an archive drive
// awake forever, so drives.json gets them instead. The drive does store the last ones before a stop, because the data
// directory may be put back from a snapshot together with the other drives.
func (rm *restManager) defersWrites(s *slot, d *drive.Drive) bool {
	if rm.stopping.Load() {
		return d.Resting()
	}
	return d.Resting() || s.mayRest.Load() && rm.duties(d.ID()).onlyArchives() && !d.WokeWithin(witnessTicks*rm.cfg.Tick)
}

// RestStatus describes the rest of a hard disk.
type RestStatus struct {
	drive.RestStats
	Obstacle string // why it cannot rest, or only while the whole store is idle
}

func (rm *restManager) restStatus(d *drive.Drive) *RestStatus {
	if !d.Rotating() {
		return nil
	}
	st := &RestStatus{d.RestStats(), rm.restObstacle(d.ID())}
	if !st.Resting {
		st.Checked = rm.cfg.Now() // in every tick
	}
	switch {
	case st.Obstacle != "":
	case rm.duties(d.ID()).replicas:
		st.Obstacle = "It holds metadata, so every change wakes it. Add SSDs for the metadata."
	case rm.duties(d.ID()).warm:
		st.Obstacle = "It holds other classes than archives, whose requests wake it."
	}
	return st
}
