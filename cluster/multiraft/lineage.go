package multiraft

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/cluster"
	"cairn/cluster/lineage"
	"cairn/cluster/raftlog"
	"cairn/storage/errs"
)

// This file stores the lineage of each replica, and carries out the verdicts of lineage.Decide: on a drive before its
// replicas start (compareCopies), and on this process when it hears from another one (Meet).

// lineageRow is the lineage of a drive's replica of a group. A row that names an earlier replica means nothing.
type lineageRow struct {
	Format  int               `json:"format"`
	Replica cluster.ReplicaID `json:"replica"`
	Lineage lineage.Lineage   `json:"lineage"`
}

const lineagePrefix = "lineage/"

func lineageName(g cluster.GroupID) string { return fmt.Sprintf("%s%016x", lineagePrefix, uint64(g)) }

func (ds *driveStore) readLineage(g cluster.GroupID, id cluster.ReplicaID) (lineage.Lineage, error) {
	var row lineageRow
	b, err := ds.log.Meta(lineageName(g))
	if err == nil && b != nil {
		err = parseRow(b, &row)
	}
	if row.Replica != id {
		return lineage.Lineage{}, err
	}
	return row.Lineage, err
}

func (ds *driveStore) saveLineage(g cluster.GroupID, id cluster.ReplicaID, l lineage.Lineage) error {
	return ds.log.SetMeta(lineageName(g), encodeRow(lineageRow{rowFormat, id, l}))
}

// setLineage changes the replica's lineage durably.
func (r *replica) setLineage(l lineage.Lineage) error {
	if r.lineage.Load().Last() == l.Last() {
		return nil
	}
	if !r.ds.users.Enter() {
		return errGone("multiraft.lineage", r.id)
	}
	defer r.ds.users.Leave()
	err := r.ds.saveLineage(r.g.id, r.id, l)
	if err == nil {
		r.lineage.Store(&l)
	}
	return err
}

// newRecoveryID returns an ID that begins with the time, so that the later of two unrelated recoveries wins a tie.
func (h *Host) newRecoveryID() uint64 { return uint64(h.nowMS())<<20 | rand.Uint64N(1<<20) }

// recordRecovery makes the replica a descendant of all others. That needs format 5: an earlier release would not pass
// the lineage on, and its new replicas would look like ancestors.
func (r *replica) recordRecovery() error {
	t, l := r.h.topology.Load(), r.lineage.Load()
	if t.Format < cluster.Format5 && l.Last() == 0 {
		return nil
	}
	return r.setLineage(l.After(r.h.newRecoveryID(), r.id, cluster.EraOf(t.Version)))
}

// RecordRestore makes all replicas, which were just created from a backup, descendants of the copies that the restore
// has found. It needs format 5, like recordRecovery. Errors: DriveFailed, Unavailable.
func (h *Host) RecordRestore(era cluster.Era, found map[cluster.GroupID][]lineage.Lineage) (err error) {
	id := h.newRecoveryID()
	h.replicas.Range(func(_, v any) bool {
		r := v.(*replica)
		err = r.setLineage(lineage.Restore(id, era, found[r.g.id]...))
		return err == nil
	})
	return err
}

// Lineages returns the lineages on the drive in dir, as far as they can be read. The drive must not be open. Lineages
// changes nothing.
func Lineages(fsys vfs.FS, dir string) map[cluster.GroupID]lineage.Lineage {
	db, err := pebble.Open(fsys.PathJoin(dir, "raftlog"), &pebble.Options{FS: raftlog.RepairedView{FS: fsys}, ReadOnly: true, Logger: quiet{}})
	if err != nil {
		return nil
	}
	defer db.Close()
	rows, _ := raftlog.MetaPrefixOf(db, lineagePrefix)
	all := map[cluster.GroupID]lineage.Lineage{}
	for name, b := range rows {
		var row lineageRow
		if g, err := strconv.ParseUint(name[len(lineagePrefix):], 16, 64); err == nil && parseRow(b, &row) == nil {
			all[cluster.GroupID(g)] = row.Lineage
		}
	}
	return all
}

// copyOf returns what runs of a group in this process.
func (h *Host) copyOf(id cluster.GroupID) lineage.Copy {
	c := lineage.Copy{Bans: h.Out(id)}
	if g := h.group(id, false); g != nil {
		for _, r := range g.replicas() {
			if r.markerPoint().Index == 0 || slices.Contains(c.Bans, r.id) {
				continue
			}
			c.Replicas = append(c.Replicas, r.id)
			if l := r.lineage.Load(); l.DescendsFrom(c.Lineage) {
				c.Lineage = *l
			}
		}
	}
	slices.Sort(c.Replicas)
	return c
}

// Copies returns the argument for Meet in another process: the system group, and the groups that were ever recovered.
// serves is lineage.Copy.Serves. A process that is starting or stopping has bans before or after it has replicas. It
// returns nothing then, because it may be the history that loses.
func (h *Host) Copies(serves bool) map[cluster.GroupID]lineage.Copy {
	if h.WritesHeld() != "" && len(h.copyOf(cluster.SystemGroup).Replicas) == 0 {
		return nil
	}
	all := map[cluster.GroupID]lineage.Copy{}
	h.groups.Range(func(k, _ any) bool {
		g := k.(cluster.GroupID)
		if c := h.copyOf(g); g == cluster.SystemGroup || len(c.Bans) > 0 || c.Lineage.Last() != 0 {
			c.Serves, c.Unshared = serves, g == cluster.SystemGroup && h.hasUnshared()
			all[g] = c
		}
		return true
	})
	return all
}

// Compare returns the verdict on the system group when this process meets the copies of another one.
func (h *Host) Compare(theirs map[cluster.GroupID]lineage.Copy, serves bool) lineage.Verdict {
	system := h.copyOf(cluster.SystemGroup)
	system.Serves, system.Unshared = serves, h.hasUnshared()
	return lineage.DecideNodes(system, theirs[cluster.SystemGroup])
}

// Meet bans the local replicas that the copies of another process have replaced, and returns the verdict of Compare.
// The ranges follow that, so a store is never made of two histories. After lineage.Loses, nothing is banned,
// and the caller must stop the process. Meet does not wait.
func (h *Host) Meet(theirs map[cluster.GroupID]lineage.Copy, serves bool) lineage.Verdict {
	store := h.Compare(theirs, serves)
	if store != lineage.Same && store != lineage.Ancestor {
		return store
	}
	for g, other := range theirs {
		other.Serves, other.Unshared = true, false // outranks a range that was recovered here, too
		if verdict, stop := lineage.Decide(h.copyOf(g), other); verdict == lineage.Ancestor || verdict == lineage.Loses && store == lineage.Ancestor {
			h.ban(g, slices.Concat(stop, other.Bans), verdict == lineage.Loses)
		}
	}
	return store
}

// yieldToBan stops a replica that another process has rejected as banned, unless that needs the whole comparison of
// Meet.
func (r *replica) yieldToBan() {
	own := lineage.Copy{Replicas: []cluster.ReplicaID{r.id}, Bans: r.h.Out(r.g.id), Unshared: r.h.hasUnshared()}
	if verdict, stop := lineage.Decide(own, lineage.Copy{Bans: own.Replicas}); verdict == lineage.Ancestor {
		r.h.PutOut(r.g.id, stop)
	}
}

// compareCopies compares the drive, none of whose replicas runs yet, with those that run, and bans the ones that yield.
func (ds *driveStore) compareCopies() error {
	if ds.d.Yield != nil {
		if _, err := ds.yield(ds.d.Yield); err != nil {
			return err
		}
	}
	stored, err := ds.storedCopies()
	if err != nil {
		return err
	}
	h := ds.h
	for g, own := range stored {
		running := h.copyOf(g)
		if err := ds.restoreLineage(g, &own, &running); err != nil {
			return err
		}
		verdict, stop := lineage.Decide(own, running)
		if verdict == lineage.Wins || verdict == lineage.Loses {
			own.ChangedMS, running.Serves = ds.lastChangeMS(), h.pairs.allowed.Load()
			if r := h.replica(running.Replicas[0]); r != nil {
				running.ChangedMS = r.ds.lastChangeMS()
			}
			verdict, stop = lineage.Decide(own, running)
			h.driveLogger(ds.d).Error("drives were recovered without each other, setting one history aside", "group", g, "verdict", verdict)
		}
		if verdict == lineage.Loses { // its bans must not count at a later start
			if err := ds.saveOut(h.outs.add(g, stop)); err != nil {
				return err
			}
			continue
		}
		_, replaced := lineage.Decide(running, own)
		absent := slices.DeleteFunc(own.Bans, func(id cluster.ReplicaID) bool { return slices.Contains(running.Replicas, id) })
		h.ban(g, slices.Concat(stop, replaced, absent), verdict == lineage.Wins)
	}
	return nil
}

// storedCopies reads what the drive has of each group.
func (ds *driveStore) storedCopies() (map[cluster.GroupID]lineage.Copy, error) {
	records, err := ds.stateRecords()
	if err != nil {
		return nil, err
	}
	rows, err := ds.log.MetaPrefix(outPrefix)
	if err != nil {
		return nil, err
	}
	all := map[cluster.GroupID]lineage.Copy{}
	for _, b := range rows {
		var row outRow
		if err := parseRow(b, &row); err != nil {
			return nil, err
		}
		if id := records[row.Group].Replica; len(row.Kept) == 0 || id == "" && !ds.d.Pair || slices.Contains(row.Kept, id) || slices.Contains(row.Out, id) {
			all[row.Group] = lineage.Copy{Bans: row.Out}
		}
	}
	for g, rec := range records {
		c := all[g]
		filled, err := ds.row(rowKey(g, rowMarker))
		if err == nil && filled != nil && !slices.Contains(c.Bans, rec.Replica) {
			c.Replicas = []cluster.ReplicaID{rec.Replica}
			c.Lineage, err = ds.readLineage(g, rec.Replica)
		}
		if err != nil {
			return nil, err
		}
		all[g] = c
	}
	return all, nil
}

// restoreLineage returns its lineage to the survivor of a recovery whose drive was put back from an earlier snapshot.
// In a pair, such a replica remains a member, and catches up (history.go).
func (ds *driveStore) restoreLineage(g cluster.GroupID, own, running *lineage.Copy) error {
	rolledBack := func(c, other *lineage.Copy) bool {
		return ds.d.Pair && other.Lineage.DescendsFrom(c.Lineage) && slices.Contains(c.Replicas, other.Lineage.Survivor)
	}
	if rolledBack(own, running) {
		own.Lineage = running.Lineage
		return ds.saveLineage(g, own.Lineage.Survivor, own.Lineage)
	}
	if r := ds.h.replica(own.Lineage.Survivor); r != nil && rolledBack(running, own) && r.setLineage(own.Lineage) == nil {
		running.Lineage = own.Lineage
	}
	return nil
}

// lastChangeMS returns the time of the last command in any log of the drive, or 0 if that cannot be read.
func (ds *driveStore) lastChangeMS() (ms int64) {
	if !ds.users.Enter() {
		return 0
	}
	defer ds.users.Leave()
	ends, _ := ds.logEnds()
	for id := range ends {
		if view, err := ds.log.View(string(id)); err == nil {
			ms = max(ms, lastCommandMS(view))
		}
	}
	return ms
}

// dropAbandoned bans and removes the drive's replica of a range that a recovery has undone: the range is older than the
// recovery, and the recovered range has its keys. No group would ever remove it. dropAbandoned does not wait.
func (ds *driveStore) dropAbandoned(g cluster.GroupID, recovered lineage.Lineage) {
	t := ds.h.topology.Load()
	if _, recorded := t.Groups[g]; recorded || cluster.EraOf(uint64(g)) >= recovered.Era || cluster.EraOf(t.Version) < recovered.Era {
		return
	}
	r, lost, _ := ds.replicaOf(g)
	if r != nil { // the next attempt to send the snapshot finds it stopped
		ds.h.PutOut(g, []cluster.ReplicaID{r.id})
	} else if lost.why != nil {
		ds.h.outs.add(g, []cluster.ReplicaID{lost.id})
		ds.h.spawn(func() {
			if err := ds.h.dropGroup(ds, g); err != nil {
				ds.h.driveLogger(ds.d).Warn("failed to remove the replica of an abandoned range, will retry", "group", g, "err", err)
			}
		})
	}
}

// SetTopology passes on what the system group has recorded: the format and era, and which replicas are down.
func (h *Host) SetTopology(t *cluster.Topology) {
	h.topology.Store(t)
	h.sides.Store(new(mirrorSidesOf(t)))
}

// HoldWrites makes this process reject all commands with a reason, until it is called with an empty one.
func (h *Host) HoldWrites(why string) { h.hold.Store(&why) }

// WritesHeld returns the reason that HoldWrites has got.
func (h *Host) WritesHeld() string { return *h.hold.Load() }

// SetSuspended extends a hold: the replicas also serve no reads, and count towards no other replica's majority. Unlike
// a ban, this can be undone.
func (h *Host) SetSuspended(suspended bool) { h.suspended.Store(suspended) }

// Suspended returns what SetSuspended has got.
func (h *Host) Suspended() bool { return h.suspended.Load() }

func (h *Host) checkNotHeld() error {
	if why := h.WritesHeld(); why != "" {
		return errs.New(errs.NotLeader, "multiraft.propose", "", why)
	}
	return nil
}
