package multiraft

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/cluster/raft/raftlog"
	"cairn/storage/base/errs"
	"cairn/storage/base/syncx"
	"cairn/storage/drive/aside"
	"cairn/storage/topology"
)

// closePatience is how long a drive may take to stop before it is abandoned.
const closePatience = 20 * time.Second

// driveStore is the metadata part of a drive: its log, its state and its replicas.
type driveStore struct {
	h     *Host
	d     Drive
	log   *raftlog.Store
	state *raftlog.Engine
	users *syncx.Gate // readers of state
	since time.Time   // when it was opened

	damage atomic.Pointer[[]Damage] // found by the latest complete scrub

	opening  sync.Mutex // lets fail read log and state while they are being opened
	noteOnce sync.Once
	failOnce sync.Once
	failed   chan struct{}
	closing  chan struct{} // closed when close begins
	low      atomic.Int32  // a Space
	closed   chan struct{} // closed when the stores of a dropped drive are closed
	installs sync.Mutex    // held during an install, so that the rows of two groups never end up in the same place
	starts   starts
	kept     map[topology.ReplicaID]point // the logs in the latest copy that was set aside; protected by the host's lock
	keptIn   string                       // the entry with that copy; protected likewise

	reserveTaken atomic.Bool // by a snapshot (snapshotSpace)
	duplicating  atomic.Bool // Host.BeginDuplicating was called

	checkpoints checkpoints
	voucher     voucherFile

	mu struct {
		sync.Mutex
		replicas map[topology.GroupID]*replica
		lost     map[topology.GroupID]lostReplica
		held     map[topology.GroupID]record // children whose parent's state was rolled back to before their split
	}
}

// lostReplica is a replica that must never act again.
type lostReplica struct {
	id  topology.ReplicaID
	why error
}

func (ds *driveStore) db() *pebble.DB { return ds.state.DB() }

func (ds *driveStore) path(elem ...string) string {
	return ds.d.FS.PathJoin(append([]string{ds.d.Dir}, elem...)...)
}

// openDrive opens both stores of a drive and starts the replicas recorded there. It moves a corrupt store aside and
// replaces it with an empty one, so that its replicas are reported as lost.
func (h *Host) openDrive(d Drive, dropped <-chan struct{}) (*driveStore, error) {
	for try := 0; ; try++ {
		ds, err := h.openStores(d)
		if err == nil {
			err = h.begin(ds, dropped)
		}
		if err == nil {
			return ds, nil
		}
		err = errors.Join(err, ds.close())
		if !ds.noteDamage() || try == 2 {
			return nil, err
		}
		// The damage appeared only after the store was opened. It is recorded now, and the next attempt moves the store
		// aside.
	}
}

// openStores opens the log and the state of a drive and touches nothing else. Even after an error, it returns a
// driveStore, which the caller must close.
func (h *Host) openStores(d Drive) (*driveStore, error) {
	ds := &driveStore{h: h, d: d, users: syncx.NewGate(), since: time.Now(), failed: make(chan struct{}), closing: make(chan struct{}), closed: make(chan struct{})}
	ds.voucher.changing = make(lock, 1)
	ds.mu.replicas = map[topology.GroupID]*replica{}
	ds.mu.lost = map[topology.GroupID]lostReplica{}
	ds.mu.held = map[topology.GroupID]record{}
	err := ds.openOrReplace("raftlog", func(dir string) error {
		log, err := raftlog.Open(raftlog.Options{
			FS: d.FS, Dir: dir, MemTableBytes: h.cfg.LogMemTableBytes, Cache: h.cfg.Cache, FileCache: h.fileCache,
			Compactions: h.compactions, Logger: h.driveLogger(d), Check: d.Check, Rotating: d.Rotating, Space: d.Space, Duplicate: d.Duplicate,
			RecentBytes: h.cfg.RecentLogBytes, OnFail: func(err error) { ds.failStore("raftlog", err) },
		})
		ds.opening.Lock()
		defer ds.opening.Unlock()
		ds.log = log
		return err
	})
	if err == nil {
		err = ds.openOrReplace("state", func(dir string) error {
			state, err := raftlog.OpenEngine(raftlog.EngineOptions{
				FS: d.FS, Dir: dir, DisableWAL: true, MemTableBytes: h.cfg.StateMemTableBytes, BloomBits: 10, TableBounds: h.cfg.TableBounds,
				Cache: h.cfg.Cache, FileCache: h.fileCache,
				Compactions: h.compactions, Logger: h.driveLogger(d), Space: d.Space, Duplicate: d.Duplicate,
				OnFail: func(err error) { ds.failStore("state", err) },
			})
			ds.opening.Lock()
			defer ds.opening.Unlock()
			ds.state = state
			return err
		})
	}
	select {
	case <-ds.failed:
		// fail has missed any store that was still being opened, and close leaves a failed drive alone.
		ds.failStores(errs.New(errs.DriveFailed, "multiraft.open", d.Dir, "the drive failed while it was being opened"))
	default:
	}
	return ds, err
}

// begin starts the replicas recorded on a drive whose stores are open.
func (ds *driveStore) begin() error {
	log, err := ds.pair()
	if err == nil {
		err = errs.Wrap(errs.DriveFailed, "multiraft.open", ds.d.Dir, ds.call(func() error { return removeVoucher(ds.d.FS, ds.d.Dir) }))
	}
	if err == nil {
		err = ds.beginStart(log)
	}
	if err == nil {
		err = ds.loadBans()
	}
	if err == nil {
		ds.meetHere()
		err = ds.startReplicas()
	}
	if err == nil {
		select {
		case <-ds.failed:
			err = errs.New(errs.DriveFailed, "multiraft.open", ds.d.Dir, "it failed while it was opened")
		default:
			if ds.d.Space != nil {
				_ = ds.call(func() error { ds.lookAtSpace(); return nil }) // a failure is reported to the drive's owner
				go ds.watchSpace()                                         // ends with the drive; if the drive hangs, this may hang, too
			}
			ds.meetElsewhere()
			ds.tellRefused()
		}
	}
	return err
}

// damageNote is the suffix of a file next to a store. The file means that the store must be moved aside at the next
// start.
const damageNote = ".damaged"

// openOrReplace opens a store. If that is corrupt, it sets the store aside and opens an empty one. Even the second
// corrupt store of a drive may have the only copy of something, so each of them is kept.
func (ds *driveStore) openOrReplace(name string, open func(dir string) error) error {
	fs, dir := ds.d.FS, ds.path(name)
	damage := errors.New("it was found while the store was in use")
	_, noted := fs.Stat(dir + damageNote)
	if noted != nil {
		if damage = ds.checkUnreadable(name); damage == nil {
			damage = open(dir)
		}
		if !errs.Is(damage, errs.Corrupt) {
			ds.noteUnreadable(name, damage)
			return damage
		}
	}
	entry := aside.Name(aside.Corrupt, ds.h.cfg.Now())
	ds.h.driveLogger(ds.d).Error("metadata store corrupt, its replicas are lost and must be replaced", "store", dir, "kept", ds.path(entry), "err", damage)
	if _, err := aside.Move(fs, ds.d.Dir, entry, name, name+damageNote); err != nil {
		return err
	}
	return open(dir)
}

// failStore handles the failure of a store. If the cause is damage, it records that on the drive, because the damage
// may not appear when the store is opened again.
func (ds *driveStore) failStore(name string, err error) {
	ds.noteUnreadable(name, err)
	if errs.Is(raftlog.Classify(err), errs.Corrupt) && (ds.d.Check == nil || ds.d.Check() == nil) {
		ds.noteOnce.Do(func() {
			f, e := ds.d.FS.Create(ds.path(name)+damageNote, vfs.WriteCategoryUnspecified)
			if e == nil {
				e = errors.Join(f.Sync(), f.Close(), syncDir(ds.d.FS, ds.d.Dir))
			}
			if e != nil {
				ds.h.driveLogger(ds.d).Warn("failed to record damage", "store", name, "err", e)
			}
		})
	}
	ds.fail(err)
}

// noteDamage records the damage of a store, if that is why the store failed, and reports whether there is any.
func (ds *driveStore) noteDamage() bool {
	found := false
	note := func(name string, err error) {
		if errs.Is(raftlog.Classify(err), errs.Corrupt) {
			ds.failStore(name, err)
			found = true
		}
	}
	if ds.log != nil {
		note("raftlog", ds.log.Err())
	}
	if ds.state != nil {
		note("state", ds.state.Err())
	}
	return found
}

// pair checks that log and state have always been together. If not, every replica on the drive is lost: pair removes
// their log records, so that they stay lost at every later start. It returns the ID of the pair, which changes whenever
// the log does, because other drives remember this one by its log.
func (ds *driveStore) pair() (id string, err error) {
	var inLog, inState pairing
	b, err := ds.log.Meta("pair")
	if err == nil && b != nil {
		err = parseRow(b, &inLog)
	}
	if err != nil {
		return "", err
	}
	if _, err := ds.rowJSON(rowKey(0, rowPair), &inState); err != nil {
		return "", errs.Wrap(errs.DriveFailed, "multiraft.pair", ds.d.Dir, err)
	}
	why := ""
	switch {
	case inLog.ID == "" || inState.ID == "":
		// One of them is new; the replicas' own records show what that means.
	case inLog.ID != inState.ID:
		why = "log and state are not of the same drive"
	case inLog.Starts < inState.Starts:
		why = "the log is older than the state"
	case inLog.Starts > inState.Starts+1:
		why = "the state is older than the log"
	}
	if why != "" {
		ds.h.driveLogger(ds.d).Error("metadata stores do not match, all replicas on the drive are lost", "dir", ds.d.Dir, "why", why)
		recs, err := ds.log.MetaPrefix(recordPrefix)
		if err != nil {
			return "", err
		}
		for name := range recs {
			if err := ds.log.SetMeta(name, nil); err != nil {
				return "", err
			}
		}
	}
	next := inLog
	if why != "" || next.ID == "" {
		var id [8]byte
		_, _ = rand.Read(id[:])
		next = pairing{Format: rowFormat, ID: hex.EncodeToString(id[:])}
		next.Starts = max(inLog.Starts, inState.Starts)
	}
	// The log is updated first. If a crash prevents the update of the state, the log is one start ahead. The next start
	// lets the state catch up, instead of moving the log further ahead.
	if inLog.ID == "" || why != "" || inLog.Starts == inState.Starts {
		next.Starts++
	}
	if err := ds.log.SetMeta("pair", encodeRow(next)); err != nil {
		return "", err
	}
	return next.ID, ds.update(func(b *pebble.Batch) error { return b.Set(rowKey(0, rowPair), encodeRow(next), nil) })
}

// update changes rows of the state and returns when they are durable.
func (ds *driveStore) update(fn func(*pebble.Batch) error) error {
	err := ds.state.DoUnpaced("multiraft.update", func(db *pebble.DB) error {
		b := db.NewBatch()
		defer b.Close()
		if err := fn(b); err != nil {
			return err
		}
		if err := b.Commit(pebble.NoSync); err != nil {
			return err
		}
		return db.Flush()
	})
	if err != nil {
		return err
	}
	return ds.check()
}

// check calls the drive's Check, and fails the drive if that returns an error.
func (ds *driveStore) check() error {
	if ds.d.Check == nil {
		return nil
	}
	if err := ds.call(ds.d.Check); err != nil {
		ds.fail(err)
		return errs.Wrap(errs.DriveFailed, "multiraft.check", ds.d.Dir, err)
	}
	return nil
}

// fail ends all use of the drive. Only the first call has an effect. It waits for no I/O.
func (ds *driveStore) fail(err error) {
	ds.failOnce.Do(func() {
		close(ds.failed)
		err = raftlog.Classify(err)
		ds.h.driveLogger(ds.d).Debug("drive failed, stopping its metadata replicas", "dir", ds.d.Dir, "err", err) // its owner reports it
		ds.failStores(err)
		groups := ds.cutAll(err)
		if ds.d.Fail != nil {
			go ds.d.Fail(err) // it may call the host, even while the host is closing
		}
		for _, g := range groups {
			ds.h.kick(g, true)
		}
	})
}

// failStores fails the stores that are open. When it returns, they have released their lock files.
func (ds *driveStore) failStores(err error) {
	ds.opening.Lock()
	defer ds.opening.Unlock()
	if ds.log != nil {
		ds.log.Fail(err)
	}
	if ds.state != nil {
		ds.state.Fail(err)
	}
}

// cutAll cuts every replica and returns the groups that had one.
func (ds *driveStore) cutAll(why error) []topology.GroupID {
	ds.mu.Lock()
	reps := make([]*replica, 0, len(ds.mu.replicas))
	for _, r := range ds.mu.replicas {
		reps = append(reps, r)
	}
	ds.mu.Unlock()
	var groups []topology.GroupID
	for _, r := range reps {
		r.cut(why)
		groups = append(groups, r.g.id)
	}
	return groups
}

// close shuts the replicas down and closes both stores, unless the drive fails in the meantime.
func (ds *driveStore) close() error {
	close(ds.closing)
	if ds.log == nil {
		return nil
	}
	ds.cutAll(nil)
	ds.mu.Lock()
	reps := make([]*replica, 0, len(ds.mu.replicas))
	for _, r := range ds.mu.replicas {
		reps = append(reps, r)
	}
	ds.mu.Unlock()
	patience := time.NewTimer(closePatience)
	defer patience.Stop()
	wait := func(done <-chan struct{}) bool {
		select {
		case <-done:
			return true
		case <-ds.failed:
			ds.fail(nil) // only waits for the first call, which releases the lock files
		case <-patience.C:
			ds.fail(errors.New("it does not respond while it is being closed"))
		}
		return false
	}
	for _, r := range reps {
		if !wait(r.stopped) {
			return nil
		}
	}
	if !wait(ds.users.Close()) {
		return nil
	}
	// Flushed data does not have to be replayed at the next start.
	if ds.state == nil {
		return ds.log.Close()
	}
	flush := ds.state.DoUnpaced("multiraft.close", func(db *pebble.DB) error { return db.Flush() })
	return errors.Join(flush, ds.state.Close(), ds.log.Close())
}

const recordPrefix = "rec/"

func recordName(g topology.GroupID) string { return fmt.Sprintf("%s%016x", recordPrefix, uint64(g)) }

// startReplicas starts the replicas recorded on the drive and sorts out those that must not run. No replica runs until
// all recorded ones are settled: unfinished removals are completed, interrupted installs are finished, and lost and
// held replicas are known. The rows of groups that were split are adjacent, so a running replica could otherwise change
// the rows of one that has yet to start.
func (ds *driveStore) startReplicas() error {
	inLog := map[topology.GroupID]record{}
	rows, err := ds.log.MetaPrefix(recordPrefix)
	if err != nil {
		return err
	}
	for _, b := range rows {
		var r record
		if err := parseRow(b, &r); err != nil {
			return err
		}
		inLog[r.Group] = r
	}
	for g, l := range inLog {
		gone, err := ds.row(rowKey(g, rowGone))
		if err != nil {
			return err
		}
		if l.Phase != phaseReady || gone != nil {
			// It never acted, was removed from its group, or its group was merged into another one: clear what is left.
			if err := ds.destroy(g, l.Replica); err != nil {
				return err
			}
			delete(inLog, g)
		}
	}
	inState, err := ds.stateRecords()
	if err != nil {
		return err
	}
	ready, err := ds.prepareAll(inLog, inState)
	if err == nil {
		ds.clearSpool() // before any replica receives a snapshot
	}
	for len(ready) > 0 && err == nil {
		r := ready[0]
		ready = ready[1:]
		if !r.compareHistories() {
			err = ds.settle(r.g.id, r.id, r.run())
		}
	}
	for _, r := range ready {
		r.abandon(err)
	}
	return err
}

// prepareAll determines for each recorded replica whether it can run. The replicas that it returns are registered but
// do nothing yet.
func (ds *driveStore) prepareAll(inLog, inState map[topology.GroupID]record) (ready []*replica, err error) {
	groups := maps.Clone(inState)
	maps.Copy(groups, inLog)
	for _, g := range slices.Sorted(maps.Keys(groups)) {
		if err := ds.isRefused(); err != nil {
			ds.setLost(g, groups[g].Replica, err)
			continue
		}
		l, okL := inLog[g]
		s, okS := inState[g]
		if id := groups[g].Replica; ds.h.outs.has(id) {
			ds.setLost(g, id, errPutOut(id))
			continue
		}
		var why string
		switch {
		case !okS && ds.hold(l, inLog, inState):
			continue
		case !okS:
			why = "its state is gone"
		case !okL:
			why, l = "its log is gone", s
		case l.Replica != s.Replica:
			why = fmt.Sprintf("the state is of %s", s.Replica)
		}
		var r *replica
		if why == "" {
			r, err = ds.prepareReplica(g, s, false)
		} else {
			err = errs.New(errs.Corrupt, "multiraft.start", string(l.Replica), why)
		}
		if r != nil {
			ready = append(ready, r)
		}
		if err := ds.settle(g, l.Replica, err); err != nil {
			return ready, err
		}
	}
	ds.mu.Lock()
	lost := slices.Collect(maps.Values(ds.mu.lost))
	ds.mu.Unlock()
	for _, l := range lost {
		ds.orphan(l.id) // children that were held only after this replica was found to be lost
	}
	return ready, nil
}

// settle handles the error with which a replica did not start. If the replica is lost, settle records that and returns
// nil, so that the others can start.
func (ds *driveStore) settle(g topology.GroupID, id topology.ReplicaID, err error) error {
	if failure := cmp.Or(ds.state.Err(), ds.log.Err()); failure != nil { // it tells a full drive from a broken one
		return errors.Join(err, errs.Wrap(errs.DriveFailed, "multiraft.start", ds.d.Dir, failure))
	}
	if errs.Is(err, errs.Corrupt) {
		ds.setLost(g, id, err)
		return nil
	}
	return err
}

func (ds *driveStore) setLost(g topology.GroupID, id topology.ReplicaID, why error) {
	ds.h.cfg.Logger.Error("replica lost, must be replaced", "replica", id, "drive", ds.d.ID.Short(), "err", why)
	ds.mu.Lock()
	ds.mu.lost[g] = lostReplica{id, why}
	ds.mu.Unlock()
	ds.h.group(g, true)
	ds.orphan(id)
}

func (ds *driveStore) stateRecords() (map[topology.GroupID]record, error) {
	out, err := unlessFailed(ds, func(db *pebble.DB) (map[topology.GroupID]record, error) {
		out := map[topology.GroupID]record{}
		return out, eachGroupRow(db, func(_ topology.GroupID, kind byte, value []byte) error {
			if kind != rowRecord {
				return nil
			}
			var r record
			if err := parseRow(value, &r); err != nil {
				return err
			}
			out[r.Group] = r
			return nil
		})
	})
	if errs.Is(err, errs.Corrupt) {
		return nil, err
	}
	return out, errs.Wrap(errs.DriveFailed, "multiraft.start", ds.d.Dir, err)
}

// create records a new replica, which can then be started. After a crash in between, the next start removes what is
// left.
func (ds *driveStore) create(rec record, term uint64, fill func(*pebble.Batch) error) error {
	view, err := ds.log.View(string(rec.Replica))
	if err != nil {
		return err
	}
	inLog := record{Format: rowFormat, Group: rec.Group, Replica: rec.Replica, Phase: phaseCreating}
	if err := ds.log.SetMeta(recordName(rec.Group), encodeRow(inLog)); err != nil {
		return err
	}
	err = ds.update(func(b *pebble.Batch) error {
		if err := b.Set(rowKey(rec.Group, rowRecord), encodeRow(rec), nil); err != nil {
			return err
		}
		return fill(b)
	})
	if err != nil {
		return err
	}
	inLog.Phase = phaseReady
	return view.Init(term, recordName(rec.Group), encodeRow(inLog))
}

// destroy removes all rows of a replica that does not run.
func (ds *driveStore) destroy(g topology.GroupID, id topology.ReplicaID) error {
	view, err := ds.log.View(string(id))
	if err != nil {
		return err
	}
	rec := record{Format: rowFormat, Group: g, Replica: id, Phase: phaseRemoving}
	if err := ds.log.SetMeta(recordName(g), encodeRow(rec)); err != nil {
		return err
	}
	spans, err := unlessFailed(ds, func(db *pebble.DB) ([]topology.KeySpan, error) { return ds.h.cfg.NewStateMachine(g).Spans(db) })
	if err != nil {
		// The state is damaged. A later replica clears the spans that it needs.
		ds.h.cfg.Logger.Warn("failed to find the rows of a removed replica, leaving them on the drive", "replica", id, "err", err)
	}
	var in install
	if ok, err := ds.rowJSON(rowKey(g, rowInstall), &in); ok && err == nil {
		spans = append(spans, in.Spans...)
		ds.removeSpool(in.Spool)
	}
	err = ds.update(func(b *pebble.Batch) error {
		for _, s := range append(spans, groupRows(g)) {
			if err := b.DeleteRange(s.Start, s.End, nil); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return view.Destroy(recordName(g))
}
