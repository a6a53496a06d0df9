package multiraft

import (
	"bytes"
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Starts (starts.go) do not reveal an image that was taken during the drive's last start. So a drive also counts
// checkpoints within each start. The owner calls Host.Checkpoint about once a second, and each drive that has stored
// anything since the last call durably raises its number. Only then is the number passed to witnesses: the drives with
// replicas in this process and, through the owner, in others (Host.Witness), and some without replicas in this one.
// While the latter rest, the owner is a witness in their place (Drive.Witnessed).
//
// A drive keeps the last number of each of its recent starts. If a witness knows a higher one, the drive was rolled
// back. The drive itself draws that conclusion. Both kinds of exchange show it the witnessed checkpoint before they
// accept its new start: a meeting, so before any vote counts, and Host.Witness, which also covers drives without
// replicas.
//
// A snapshot with the machine's memory even resumes the same start. The numbers grow in random steps, so the resumed
// process does not repeat those that witnesses have seen, and notices at its next exchange with them.
//
// Unlike a refusal, this rejection is not stored: the witnesses repeat it at the next start. So an operator who has
// lost the witnesses can still recover a group with the drive (AcceptRollback).
//
// An image is not detected if everything that it lacks was stored after the last witnessed checkpoint.

// Checkpoint is a point in the life of a drive.
type Checkpoint struct {
	Drive  storage.DriveID `json:"drive"`
	Start  Start           `json:"start"`
	Number uint64          `json:"number"` // within the start; 0 until the drive has stored something
	// Sole is set if the drive had the only replicas of its groups. Its old image is then not rejected.
	Sole bool `json:"sole,omitempty"`
}

const (
	checkpointName = "checkpoint" // row of the log
	witnessedMax   = 4096         // drives whose checkpoints a drive keeps; a store has no more
	// extraWitnesses is how many drives without replicas witness the others in their process, in case all drives with
	// replicas are put back together. The other drives are spared the writes.
	extraWitnesses = 2
	numberStepMax  = 1 << 20 // of the random step between two checkpoints
	numbersMax     = 256     // latest numbers of the current start that a drive keeps
)

// checkpointRow has the latest checkpoint of a drive, and those that it has witnessed.
type checkpointRow struct {
	Format    int          `json:"format"`
	Own       Checkpoint   `json:"own"`
	Witnessed []Checkpoint `json:"witnessed,omitempty"`
	// Applied has the index that each replica had applied. After a crash, its state may be further behind (forks.go).
	Applied map[topology.ReplicaID]uint64 `json:"applied,omitempty"`
}

// checkpoints is what a drive knows about checkpoints.
type checkpoints struct {
	accepted atomic.Uint64 // see startRow.Accepted
	reported atomic.Bool   // Drive.RolledBack was called, and AcceptRollback has not been yet
	writing  atomic.Bool   // held to write the row, and to use changes
	changes  uint64        // see driveStore.changes; as of the latest checkpoint

	applied map[topology.ReplicaID]uint64 // as found at the start; never changed

	mu        sync.Mutex
	numbers   []uint64 // the latest durable ones of the current start, in ascending order; never empty
	witnessed map[storage.DriveID]Checkpoint
	unsaved   bool
}

// latest returns the number of the drive's latest checkpoint.
func (c *checkpoints) latest() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.numbers[len(c.numbers)-1]
}

// add records a number that is durable.
func (c *checkpoints) add(number uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.numbers = slices.Compact(append(c.numbers[max(0, len(c.numbers)-numbersMax):], number))
}

// passed reports whether the current start may have had a checkpoint with this number.
func (c *checkpoints) passed(number uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return number < c.numbers[0] || slices.Contains(c.numbers, number)
}

// loadCheckpoints completes the record of the previous start, and adds that of the new one. beginStart stores both.
func (ds *driveStore) loadCheckpoints() error {
	var row checkpointRow
	b, err := ds.log.Meta(checkpointName)
	if err == nil && b != nil {
		err = parseRow(b, &row)
	}
	if err != nil {
		return err
	}
	own := &ds.starts.own
	own.Checkpoints = append(own.Checkpoints, 0)
	own.Checkpoints = own.Checkpoints[max(0, len(own.Checkpoints)-marksMax):]
	if last := own.lastCheckpoint(row.Own.Start); last != nil {
		*last = row.Own.Number
	}
	c := &ds.checkpoints
	c.accepted.Store(own.Accepted)
	c.applied = row.Applied
	c.mu.Lock()
	defer c.mu.Unlock()
	c.numbers, c.witnessed = []uint64{0}, map[storage.DriveID]Checkpoint{}
	for _, w := range row.Witnessed {
		c.witnessed[w.Drive] = w
	}
	return nil
}

// lastCheckpoint returns the number that an earlier start has reached, or nil if that is not known.
func (r *startRow) lastCheckpoint(s Start) *uint64 {
	if s.Log != r.Log || s.Count >= r.Count {
		return nil
	}
	age := r.Count - s.Count
	if age >= uint64(min(len(r.Checkpoints), len(r.Marks))) || r.Marks[len(r.Marks)-1-int(age)] != s.Mark {
		return nil
	}
	return &r.Checkpoints[len(r.Checkpoints)-1-int(age)]
}

// changes grows whenever the drive stores something on which others may rely.
func (ds *driveStore) changes() uint64 {
	if ds.d.Writes == nil {
		return ds.log.Changes()
	}
	return ds.log.Changes() + ds.d.Writes()
}

func (ds *driveStore) defersWrites() bool { return ds.d.DefersWrites != nil && ds.d.DefersWrites() }

// trusted reports whether nothing speaks against the drive.
func (ds *driveStore) trusted() bool { return ds.isRefused() == nil && !ds.checkpoints.reported.Load() }

// Checkpoint lets each drive count a checkpoint, and store those that it has witnessed, if it has anything new. It
// waits until ctx ends at most, so a drive that hangs misses its turn. It reports whether a drive defers its writes. The
// owner should then store Checkpoints itself, because all other drives may be put back from one snapshot.
func (h *Host) Checkpoint(ctx context.Context) (lacksWitnesses bool) {
	drives := h.openDrives()
	done, pending := make(chan struct{}, len(drives)), 0
	for _, ds := range drives {
		if ds.beginCheckpoint(done) {
			pending++
		}
	}
	for ; pending > 0 && ctx.Err() == nil; pending-- {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	slices.SortFunc(drives, func(a, b *driveStore) int { return bytes.Compare(a.d.ID[:], b.d.ID[:]) })
	latest, spare := h.Checkpoints(), extraWitnesses
	for _, ds := range drives {
		witnesses := ds.hasReplicas()
		if !witnesses && spare > 0 {
			witnesses = true
			if !ds.defersWrites() { // otherwise, another drive must do it as well
				spare--
			}
		}
		for _, c := range latest {
			if was := ds.witnessedOf(c.Drive); ds.d.ID != c.Drive && (witnesses || was.Sole) {
				ds.witness(was, c) // meetHere has compared them
			}
		}
	}
	return slices.ContainsFunc(drives, (*driveStore).defersWrites)
}

// beginCheckpoint writes the drive's row in the background, if that is necessary and possible, and then signals done.
func (ds *driveStore) beginCheckpoint(done chan<- struct{}) bool {
	c := &ds.checkpoints
	if !ds.trusted() || !c.writing.CompareAndSwap(false, true) {
		return false
	}
	changes, defers := ds.changes(), ds.defersWrites()
	row := checkpointRow{Format: rowFormat, Own: Checkpoint{Drive: ds.d.ID, Start: ds.starts.self, Number: c.latest()}}
	if changes != c.changes {
		row.Own.Number += 1 + rand.Uint64N(numberStepMax)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if changes == c.changes && (!c.unsaved || defers) || !ds.users.Enter() {
		c.writing.Store(false)
		return false
	}
	row.Witnessed, c.unsaved = slices.Collect(maps.Values(c.witnessed)), false
	go func() {
		defer ds.users.Leave()
		row.Applied = ds.appliedIndexes()
		// A drive that was taken away while idle can still be closed. A failed write would abandon its stores.
		if (ds.d.Check == nil || ds.d.Check() == nil) && ds.log.SetMeta(checkpointName, encodeRow(row)) == nil {
			c.add(row.Own.Number)
			c.changes = changes
		}
		c.writing.Store(false)
		done <- struct{}{}
	}()
	return true
}

func (ds *driveStore) appliedIndexes() map[topology.ReplicaID]uint64 {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	all := make(map[topology.ReplicaID]uint64, len(ds.mu.replicas))
	for _, r := range ds.mu.replicas {
		all[r.id] = r.everApplied()
	}
	return all
}

// everApplied returns the highest index that the replica is known to have applied, in this start or an earlier one.
func (r *replica) everApplied() uint64 { return max(r.applied.Load(), r.ds.checkpoints.applied[r.id]) }

// Rejected returns why an open drive must not act any more, or nil.
func (h *Host) Rejected(id storage.DriveID) error {
	if ds := h.drive(id); ds != nil {
		return ds.isRefused()
	}
	return nil
}

// Checkpoints returns the latest checkpoints of the drives here that are not known to be rolled back.
func (h *Host) Checkpoints() (all []Checkpoint) {
	for _, ds := range h.openDrives() {
		if ds.trusted() {
			all = append(all, Checkpoint{ds.d.ID, ds.starts.self, ds.checkpoints.latest(), ds.hasOnlySingleMemberGroups()})
		}
	}
	return all
}

// HasReplicas reports whether a drive is open and has replicas, or had some until it was rejected.
func (h *Host) HasReplicas(id storage.DriveID) bool {
	ds := h.drive(id)
	return ds != nil && ds.hasReplicas()
}

func (ds *driveStore) hasReplicas() bool {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	return len(ds.mu.replicas) > 0
}

// hasOnlySingleMemberGroups reports whether the drive has replicas, and each is the only member of its group.
func (ds *driveStore) hasOnlySingleMemberGroups() bool {
	ds.mu.Lock()
	replicas := slices.Collect(maps.Values(ds.mu.replicas))
	ds.mu.Unlock()
	return len(replicas) > 0 && !slices.ContainsFunc(replicas, func(r *replica) bool {
		return ds.h.replica(r.id) != r || len(r.configuration().Servers) != 1
	})
}

// witness records a checkpoint of another drive, if the recorded one is still was.
func (ds *driveStore) witness(was, now Checkpoint) {
	c := &ds.checkpoints
	c.mu.Lock()
	defer c.mu.Unlock()
	have, known := c.witnessed[now.Drive]
	stale := was.Start == now.Start && (was.Number > now.Number || was == now)
	if have == was && !stale && (known || len(c.witnessed) < witnessedMax) {
		c.witnessed[now.Drive], c.unsaved = now, true
	}
}

// witnessedOf returns the latest checkpoint that the drive has witnessed of another one, or the zero value.
func (ds *driveStore) witnessedOf(id storage.DriveID) Checkpoint {
	ds.checkpoints.mu.Lock()
	defer ds.checkpoints.mu.Unlock()
	return ds.checkpoints.witnessed[id]
}

// lastKnownBeside returns what another drive must have passed before its new start is accepted: the start that is
// remembered of it, or a later checkpoint. Two followers may never have met, and yet be each other's witnesses.
func (ds *driveStore) lastKnownBeside(now Start) Checkpoint {
	last := Checkpoint{Start: ds.remembers(now.Log)}
	ds.checkpoints.mu.Lock()
	defer ds.checkpoints.mu.Unlock()
	for _, w := range ds.checkpoints.witnessed {
		if w.Start.Log == now.Log && w.Start != now && (w.Start == last.Start || w.Start.Count > last.Start.Count) {
			return w
		}
	}
	return last
}

// Witness records the checkpoints of drives in another process, if record is set. It replaces only checkpoints that are
// in compared, and returns the others. The other process passes these to its CompareCheckpoints, and repeats the call
// with the result.
func (h *Host) Witness(latest, compared []Checkpoint, record bool) (earlier []Checkpoint) {
	for _, ds := range h.openDrives() {
		if !ds.hasReplicas() {
			continue
		}
		for _, now := range latest {
			switch was := ds.witnessedOf(now.Drive); {
			case was == now || slices.Contains(earlier, was):
			case was != Checkpoint{} && !slices.Contains(compared, was):
				earlier = append(earlier, was)
			case record:
				ds.witness(was, now)
			}
		}
	}
	return earlier
}

// CompareCheckpoints rejects the drives here that lack checkpoints which were witnessed elsewhere. It returns the
// checkpoints that it found in order.
func (h *Host) CompareCheckpoints(witnessed []Checkpoint) (compared []Checkpoint) {
	for _, w := range witnessed {
		if ds := h.drive(w.Drive); ds != nil && ds.compareCheckpoint(w) {
			compared = append(compared, w)
		}
	}
	return compared
}

// compareCheckpoint reports whether the drive may still act, given a witnessed checkpoint of it.
func (ds *driveStore) compareCheckpoint(w Checkpoint) bool {
	why, accepted := "", ds.checkpoints.accepted.Load()
	if accepted == 0 { // otherwise, a witness from before may know starts that the drive never had
		why = ds.contradicts(w.Start)
	}
	last := ds.starts.own.lastCheckpoint(w.Start)
	if last != nil && *last < w.Number && w.Start.Count >= accepted || w.Start == ds.starts.self && !ds.checkpoints.passed(w.Number) {
		why = "an old image of it was put back: it lacks changes that other drives have seen"
	}
	switch {
	case why == "":
	case ds.d.Pair || w.Sole:
		ds.reportRollback(why, w.Sole)
	default:
		ds.reject(why)
	}
	return ds.isRefused() == nil
}

// reportRollback informs the owner of an old image that keeps its replicas.
func (ds *driveStore) reportRollback(why string, lost bool) {
	ds.checkpoints.reported.Store(true)
	if ds.d.RolledBack != nil {
		ds.d.RolledBack(ds.refusal(why), lost)
	}
}

// AcceptRollback makes the present state of a drive the valid one: checkpoints of its earlier starts no longer count
// against it. Errors: DriveFailed.
func (h *Host) AcceptRollback(id storage.DriveID) error { return h.acceptRollback(id, false) }

// AdoptImage is AcceptRollback for an owner that cannot record the rollback now. Drive.RolledBack reports it at each
// later start, until AcceptRollback is called.
func (h *Host) AdoptImage(id storage.DriveID) error { return h.acceptRollback(id, true) }

func (h *Host) acceptRollback(id storage.DriveID, unrecorded bool) error {
	ds := h.drive(id)
	if ds == nil || !ds.users.Enter() {
		return errs.New(errs.DriveFailed, "multiraft.acceptRollback", id.Short(), "the drive is not open")
	}
	defer ds.users.Leave()
	return ds.acceptRollback(unrecorded)
}

func (ds *driveStore) acceptRollback(unrecorded bool) error {
	row := ds.starts.own
	row.Accepted, row.Unrecorded, row.Refused = row.Count, unrecorded, "" // see Drive.IgnoreRefusal
	if e := ds.starts.refused.Load(); e != nil {
		return e
	}
	if err := ds.log.SetMeta(startName, encodeRow(row)); err != nil {
		return err
	}
	ds.checkpoints.accepted.Store(row.Accepted)
	ds.checkpoints.reported.Store(false)
	return nil
}
