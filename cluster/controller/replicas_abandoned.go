package controller

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster"
	"cairn/cluster/multiraft"
	"cairn/cluster/rangestate"
)

// sweepAbandoned sets aside the replicas of ranges whose splits a recovery has undone. Their rows would keep the
// recovered range off their drives.
func (rm *replicaManager) sweepAbandoned(ctx context.Context, groups []multiraft.GroupStatus) {
	ctx, cancel := context.WithTimeout(ctx, 2*callTimeout) // for all, so that ranges without leaders delay the loop only once
	defer cancel()
	before, t := rm.unrecorded, rm.view.Topology()
	rm.unrecorded = map[cluster.GroupID]int{}
	for _, st := range groups {
		if !isUnrecorded(t, st.Group) || rm.cfg.Cluster != nil && !rm.lease.connected() {
			continue
		}
		if looks := before[st.Group] + 1; looks < straysAfter { // a new range is usually published sooner
			rm.unrecorded[st.Group] = looks
			continue
		}
		if !rm.isAbandoned(ctx, st) {
			continue
		}
		subject := fmt.Sprintf("abandoned %d", st.Group)
		rm.logOnce(subject, slog.LevelWarn, fmt.Sprintf("setting metadata group %d aside: a recovery has undone its split", st.Group))
		if err := rm.cfg.Groups.DropAbandoned(st.Group); err != nil {
			rm.logOnce(subject, slog.LevelWarn, fmt.Sprintf("cannot set metadata group %d aside yet: %v", st.Group, err))
		}
	}
}

func isUnrecorded(t *cluster.Topology, g cluster.GroupID) bool {
	_, recorded := t.Groups[g]
	return g != cluster.SystemGroup && !recorded && !t.Merged(g)
}

// isAbandoned reports whether another range serves the first key of a local one, and not because of a merge. A missing
// record alone proves nothing: the system group may have been recovered from an older copy than the ranges.
func (rm *replicaManager) isAbandoned(ctx context.Context, st multiraft.GroupStatus) bool {
	start, ok := rm.localStart(st)
	if !ok {
		return false // without rows, it is in no range's way
	}
	var owner rangestate.Info
	err := rm.view.meta.Read(ctx, start.Bucket, start.Key, func(v rangestate.Reader) (err error) {
		owner, err = v.Info()
		return err
	})
	if err != nil || !owner.Bounds.Contains(start) || cluster.GroupID(owner.Descriptor.GetGroup()) == st.Group {
		return false
	}
	t, err := rm.view.readTopology(ctx) // last, because a range is recorded before it is merged
	return err == nil && isUnrecorded(t, st.Group)
}

// localStart returns the first key of a range, if a drive here has its rows.
func (rm *replicaManager) localStart(st multiraft.GroupStatus) (cluster.Pos, bool) {
	for _, r := range st.Replicas {
		var v *rangestate.View
		if rm.cfg.Groups.ReadDrive(r.Drive, func(state pebble.Reader) (err error) {
			v, err = rangestate.NewView(state, st.Group)
			return err
		}) == nil {
			return v.Bounds().Start, true
		}
	}
	return cluster.Pos{}, false
}
