package controller

import (
	"errors"
	"io"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster"
	"cairn/cluster/multiraft"
	"cairn/cluster/sysstate"
	"cairn/storage"
	"cairn/storage/drive"
	"cairn/storage/errs"
	"cairn/storage/vfsx"
)

// Stopped is the metadata of a store of one process that does not run: it cannot, without a majority. Everything that
// is open is held as a running server holds it.
type Stopped struct {
	Host     *multiraft.Host
	Topology *cluster.Topology // by a copy that may not be the newest
	Memory   cluster.Memory    // of the drives

	cfg   Config
	reg   *registry
	here  map[string]bool // see Situation.here
	locks []io.Closer
}

// OpenStopped opens the remains of a store. It changes no more than a start of the metadata plane does. Errors:
// InvalidArgument (there is no such store here, or a start would be rejected for a reason other than a missing
// majority), Busy (a server uses it). host is closed with the store, and after an error.
func OpenStopped(cfg Config, host *multiraft.Host) (*Stopped, error) {
	s := &Stopped{Host: host, cfg: cfg}
	if err := s.open(); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *Stopped) open() error {
	if err := s.cfg.complete(); err != nil {
		return err
	}
	s.cfg.stopped = true
	if _, err := inspectNode(&s.cfg); err != nil {
		return err
	}
	sit, err := inspect(&s.cfg)
	if err != nil {
		return err
	}
	if err := sit.canStart(); err != nil {
		return err
	}
	if sit.Kind != ExistingStore {
		return errs.Newf(errs.InvalidArgument, "recover", s.cfg.DataDir, "there is no store here: specify the server's data directory and drives")
	}
	s.reg, s.here = sit.registry, sit.here()
	if err := s.lock(s.cfg.DataDir); err != nil {
		return err
	}
	era, err := checkRestored(&s.cfg)
	if err != nil {
		return err
	}
	era = max(era, eraOf(sit.Slots))
	var open []Found
	for _, f := range sit.Slots {
		if f.Err != nil || f.State != drive.Formatted || f.Hold != "" {
			continue
		}
		if err := s.lock(f.Path); err != nil {
			return err
		}
		if open = append(open, f); f.Identity.Era < era {
			continue // its metadata was replaced while it was down
		}
		fsys, err := vfsx.Hold(s.cfg.FS, f.Path)
		if err != nil {
			return errs.Wrap(errs.DriveFailed, "recover", f.Path, err)
		}
		if err := s.Host.AddDrive(multiraft.Drive{ID: f.Identity.DriveID, FS: fsys, Dir: f.Path, Pair: s.cfg.isPair()}); err != nil {
			return err
		}
	}
	if s.Memory, err = recall(&s.cfg, open); err != nil {
		return err
	}
	if err := s.readTopology(); err != nil {
		return errs.Newf(errs.Unavailable, "recover", s.cfg.DataDir, "no replica of the system group is left on the remaining drives (%v): only a backup has its data", err)
	}
	return nil
}

// readTopology reads the topology as the newest log of the system group has it. After a power cut, the state may not
// know yet on which drive a missing voter is, and an operator could not name that.
func (s *Stopped) readTopology() error {
	read := func(r pebble.Reader) (err error) {
		s.Topology, err = sysstate.Topology(r)
		return err
	}
	members, _ := s.Host.Members(cluster.SystemGroup) // none after an error
	ends, newest := s.Host.Ends(), cluster.ReplicaID("")
	for _, m := range members {
		if ends[newest].Before(ends[m.ID]) {
			newest = m.ID
		}
	}
	if s.Host.Foresee(newest, func([]byte) bool { return true }, read) == nil {
		return nil
	}
	return s.Host.ReadLocal(cluster.SystemGroup, read) // another replica may still be of use
}

func (s *Stopped) lock(dir string) error {
	l, err := lockDir(s.cfg.FS, dir)
	if err == nil {
		s.locks = append(s.locks, l)
	}
	return err
}

// Folder returns the directory of a drive, even if the drive is lost.
func (s *Stopped) Folder(d cluster.Drive) string { return s.cfg.slotPath(d.Path) }

// Folder returns the directory of a drive of this process, even if the drive is lost.
func (c *Controller) Folder(d cluster.Drive) string { return c.cfg.slotPath(d.Path) }

// Recovered notes, for the next start, on which drive a group has its only voter.
func (s *Stopped) Recovered(g cluster.GroupID, sole storage.DriveID) error {
	if s.reg == nil {
		return nil // the start asks the system group alone
	}
	for i := range s.reg.Groups {
		if s.reg.Groups[i].ID == g {
			s.reg.Groups[i].Voters = []string{sole.String()}
		}
	}
	return errs.Wrap(errs.DriveFailed, "recover", s.cfg.DataDir, writeJSON(s.cfg.FS, filepath.Join(s.cfg.DataDir, registryName), s.reg))
}

// Awaited returns the groups for which a start waits, according to drives.json, each with its missing drives.
func (s *Stopped) Awaited() map[cluster.GroupID][]cluster.Drive {
	awaited := map[cluster.GroupID][]cluster.Drive{}
	if s.reg == nil {
		return awaited
	}
	for _, g := range s.reg.Groups {
		if !g.lacksMajority(s.here) {
			continue
		}
		awaited[g.ID] = nil
		for _, d := range s.reg.Drives {
			if slices.Contains(g.Voters, d.IDText) && !s.here[d.IDText] {
				awaited[g.ID] = append(awaited[g.ID], cluster.Drive{ID: d.ID, Path: d.Path})
			}
		}
	}
	return awaited
}

// Forget removes the voters of a group from drives.json, because the drives have shown that they are outdated. The next
// start records them again.
func (s *Stopped) Forget(g cluster.GroupID) error {
	s.reg.Groups = slices.DeleteFunc(s.reg.Groups, func(r groupRecord) bool { return r.ID == g })
	return errs.Wrap(errs.DriveFailed, "recover", s.cfg.DataDir, writeJSON(s.cfg.FS, filepath.Join(s.cfg.DataDir, registryName), s.reg))
}

// Close closes everything.
func (s *Stopped) Close() error {
	err := s.Host.Close()
	for _, l := range s.locks {
		err = errors.Join(err, l.Close())
	}
	return err
}
