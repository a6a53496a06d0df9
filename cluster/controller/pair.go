package controller

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"cairn/cluster"
	"cairn/storage/drive"
	"cairn/storage/errs"
)

// copiesName is a file in the data directory in which earlier releases recorded the drives that may continue alone.
const copiesName = "copies.json"

// pairs reports whether groups with two voters can continue with one, in a store of this format.
func (c *Config) pairs(f cluster.Format) bool { return c.Cluster == nil && f >= cluster.Format3 }

// allowPairs has groups with two voters continue with one, once files name a format that keeps earlier releases from
// opening the store. It is called by the start and then by the group loop.
func (c *Controller) allowPairs(named cluster.Format) {
	if c.groups.paired || !c.cfg.pairs(named) {
		return
	}
	// After a rollback, the previous release would trust the file, and continue with a drive that is outdated by then.
	if path := filepath.Join(c.cfg.DataDir, copiesName); named == cluster.Format3 {
		if err := removeFile(c.cfg.FS, path); err != nil {
			c.noteErr(copiesName, fmt.Sprintf("cannot remove %s: %v. Until it is removed, the store stops if one of two drives fails", path, err))
			return
		}
	}
	c.groups.paired = true
	c.cfg.Groups.ContinueAlone()
}

// lostItsVote reports whether a group of a single-node store has taken the vote from a replica. The topology records
// that later, and a start must not wait for such a replica.
func (c *Controller) lostItsVote(g cluster.GroupID, id cluster.ReplicaID) bool {
	if _, led := c.cfg.Groups.LeaderOf(g); c.cfg.Cluster != nil || !led {
		return false
	}
	members, _ := c.cfg.Groups.Members(g) // none after an error
	return len(members) > 0 && !slices.ContainsFunc(members, func(m cluster.Replica) bool { return m.ID == id && m.Voter })
}

// inspectPatiently is inspect, but gives a disk that is mounted late some time. It may be newer than one that was put
// back from a snapshot, and a group does not change its history once it serves.
func (c *Controller) inspectPatiently(ctx context.Context) (*Situation, error) {
	for end := time.Now().Add(c.cfg.PairWait); ; {
		sit, err := inspect(&c.cfg)
		if err != nil || !sit.mayLackNewerDrive() || !time.Now().Before(end) {
			return sit, err
		}
		select {
		case <-time.After(c.cfg.Tick):
		case <-ctx.Done():
			return nil, errs.Wrap(errs.Unavailable, "start", "", ctx.Err())
		}
	}
}

// here are the drives that a start opens, by their IDs.
func (s *Situation) here() map[string]bool {
	here := map[string]bool{}
	for _, f := range s.Slots {
		if f.Err == nil && f.State == drive.Formatted && f.Hold == "" {
			here[f.Identity.DriveID.String()] = true
		}
	}
	return here
}

// mayLackNewerDrive reports whether the store would start without one of its drives, and with a group that may have
// only one voter. drives.json may be as old as that voter.
func (s *Situation) mayLackNewerDrive() bool {
	if s.Kind != ExistingStore || s.Waits != "" || len(s.Refusals) > 0 {
		return false
	}
	if r := s.registry; r != nil && (r.Format < int(cluster.Format3) || !slices.ContainsFunc(r.Groups, func(g groupRecord) bool { return len(g.Voters) == 1 })) {
		return false
	}
	return slices.ContainsFunc(s.Slots, func(f Found) bool {
		return (f.Err != nil || f.State != drive.Formatted) && (s.registry == nil || s.recorded(f.name) || f.Named && f.State == drive.Missing)
	})
}

// waitLeaders waits until the first two groups have leaders.
func (c *Controller) waitLeaders(ctx context.Context) error {
	for _, g := range []cluster.GroupID{cluster.SystemGroup, cluster.FirstRange} {
		var err error
		waits := c.cfg.Groups.Waiting(g)
		if !waits.Drive {
			if err = c.cfg.Groups.WaitLeader(ctx, g); err == nil {
				continue
			}
			waits = c.cfg.Groups.Waiting(g)
		}
		return c.leaderless(g, waits.Why, err)
	}
	return nil
}

// leaderless says why a group has no leader at the start, and what to do.
func (c *Controller) leaderless(g cluster.GroupID, why string, err error) error {
	var bad []string
	for _, s := range c.slots {
		if s.drv == nil {
			bad = append(bad, s.Path)
		}
	}
	why = cmp.Or(why, "too few of its copies can be reached")
	text := fmt.Sprintf("metadata group %d cannot start: %s. All configured drives are present. If the store has another one, configure it. Otherwise, 'cairn recover' shows how to continue with the newest copy", g, why)
	if len(bad) > 0 {
		text = fmt.Sprintf("metadata group %d cannot start: %s. Bring back the drive at %s. If it is permanently lost, 'cairn recover' shows how to continue without it", g, why, strings.Join(bad, ", "))
	}
	return &errs.Error{Kind: errs.Unavailable, Op: "start", Err: err, Detail: text}
}
