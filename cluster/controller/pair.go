package controller

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"cairn/cluster"
	"cairn/cluster/multiraft"
	"cairn/storage/drive"
	"cairn/storage/errs"
	"cairn/storage/vfsx"
)

// copiesName is the file in the data directory that says which copies of the metadata may continue alone
// (multiraft.Witness). Stores begin it with format 3, since earlier releases would change voters without it.
const copiesName = "copies.json"

// copiesFile is that file.
type copiesFile struct {
	fs  vfsx.FS
	dir string
}

// NewWitness is the multiraft.Witness of a single-node store.
func NewWitness(fsys vfsx.FS, dataDir string) multiraft.Witness { return copiesFile{fsys, dataDir} }

func (w copiesFile) Read() ([]byte, error) {
	f, err := w.fs.Open(filepath.Join(w.dir, copiesName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, fileBytesMax))
}

func (w copiesFile) Write(b []byte) error {
	return vfsx.ReplaceFile(w.fs, filepath.Join(w.dir, copiesName), b)
}

// pairs reports whether groups with two voters can continue with one, in a store of this format.
func (c *Config) pairs(f cluster.Format) bool { return c.Cluster == nil && f >= cluster.Format3 }

// allowPairs has groups with two voters continue with one, once files name a format that keeps earlier releases from
// opening the store.
func (c *Controller) allowPairs(named cluster.Format) {
	if c.cfg.pairs(named) {
		c.cfg.Groups.ContinueAlone()
	}
}

// inspectPatiently is inspect, but gives a disk that is mounted late some time: a group that continues without one of
// its two voters copies everything again when that returns.
func (c *Controller) inspectPatiently(ctx context.Context) (*Situation, error) {
	for end := time.Now().Add(c.cfg.PairWait); ; {
		sit, err := inspect(&c.cfg)
		if err != nil || !sit.halfHere() || !time.Now().Before(end) {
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

// halfHere reports whether one of the two voters of a group is missing.
func (s *Situation) halfHere() bool {
	if s.registry == nil || s.Kind != ExistingStore {
		return false
	}
	here := s.here()
	return slices.ContainsFunc(s.registry.Groups, func(g groupRecord) bool {
		return len(g.Voters) == 2 && here[g.Voters[0]] != here[g.Voters[1]]
	})
}

// mayContinue reports whether a group may start with one of its two voters. The metadata plane decides when the drive
// is open.
func mayContinue(cfg *Config, reg *registry, g *groupRecord) bool {
	_, err := cfg.FS.Stat(filepath.Join(cfg.DataDir, copiesName))
	return err == nil && len(g.Voters) == 2 && reg.Format >= int(cluster.Format3)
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
	what := "all configured drives are present"
	if len(bad) > 0 {
		what = "these drives are missing: " + strings.Join(bad, ", ")
	}
	text := fmt.Sprintf("group %d of the metadata finds no leader, because too few of its copies can be reached; %s", g, what)
	if why != "" && len(bad) > 0 {
		text = fmt.Sprintf("metadata group %d cannot start: %s. Bring back the drive at %s. If it is permanently lost, 'cairn recover' shows how to continue without it", g, why, strings.Join(bad, ", "))
	}
	return &errs.Error{Kind: errs.Unavailable, Op: "start", Err: err, Detail: text}
}
