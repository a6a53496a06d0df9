package core

import (
	"context"
	"slices"
	"time"

	"cairn/cluster"
	"cairn/cluster/multiraft"
	"cairn/storage"
	"cairn/storage/placement"
)

// metadataScrub is the worker that reads all blocks of the metadata on this node's drives. Requests and metadataCheck
// read only the leaders' replicas, so damage of the others would stay unnoticed until they are needed.
type metadataScrub struct {
	c     *Core
	first time.Duration // see metadataScrubFirst
	next  time.Time     // zero before the first step
}

// metadataScrubFirst is the time from a start to the first scrub, so that a node that restarts daily is scrubbed, too.
const metadataScrubFirst = 15 * time.Minute

// Name implements worker.Worker.
func (*metadataScrub) Name() string { return "metadata scrub" }

// Step implements worker.Worker.
func (w *metadataScrub) Step(ctx context.Context) (int64, bool, error) {
	c, rested := w.c, time.Now()
	if w.next.IsZero() {
		w.next = rested.Add(w.first)
	}
	if rested.Before(w.next) {
		return 0, false, nil
	}
	found, err := c.Groups.Scrub(ctx, func() {
		sleep(ctx, metadataCheckRest*time.Since(rested))
		rested = time.Now()
	})
	if err != nil {
		return 0, false, err
	}
	w.next = time.Now().Add(metadataCheckEvery)
	var damaged []storage.DriveID
	for _, d := range found {
		damaged = append(damaged, d.Drive)
	}
	for _, d := range found {
		if continuesWithout(c.Controller.Topology(), c.Groups.Status(), d.Drive, damaged) {
			c.env.Logger.Error("metadata damaged, replacing it from the other replicas", "drive", d.Drive.Short(), "err", d.Err)
			d.Discard()
			continue
		}
		// The rest of the store is still readable, and may be the only copy.
		c.env.Logger.Error("metadata damaged, and too few intact replicas are available to replace it: bring back missing drives, and run 'cairn verify'", "drive", d.Drive.Short(), "err", d.Err)
		w.next = time.Now().Add(metadataCheckAgain)
	}
	return int64(len(found)), false, nil
}

// continuesWithout reports whether every group with a replica on a drive has enough working voters on undamaged drives.
// local is the status of the groups in this process, which is newer than the topology.
func continuesWithout(t *cluster.Topology, local []multiraft.GroupStatus, drive storage.DriveID, damaged []storage.DriveID) bool {
	for _, g := range local {
		if !slices.ContainsFunc(g.Replicas, func(r multiraft.ReplicaStatus) bool { return r.Drive == drive }) {
			continue
		}
		var voters []cluster.Drive
		intact := 0
		for _, r := range g.Replicas {
			if !r.Voter {
				continue
			}
			d, works := t.Drives[r.Drive], r.State == multiraft.ReplicaRunning
			for _, rec := range t.Groups[g.Group].Replicas {
				if rec.ID == r.ID && r.State == multiraft.ReplicaAway {
					d = t.Drives[rec.Drive]
					works = !rec.Lost && d.Node != t.Drives[drive].Node
				}
			}
			if voters = append(voters, d); works && d.State == cluster.DriveActive && !slices.Contains(damaged, d.ID) {
				intact++
			}
		}
		if g.Leader == "" || intact < placement.VotersNeeded(voters, placement.HasPairs(t)) {
			return false
		}
	}
	return true
}
