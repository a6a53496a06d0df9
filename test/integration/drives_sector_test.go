//go:build integration

package integration

import (
	"bytes"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/recovery/backup"
	"cairn/server/status"
	"cairn/storage/drive/aside"
	"cairn/storage/drive/salvage"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// sectorLoss is the loss of one sector in the largest file of a kind on impairedDir.
type sectorLoss struct {
	name, dir, ext string
	first          bool // otherwise, the sector is in the middle

	unreadable bool // otherwise, it is zeroed
	bothCopies bool // of the metadata of a single drive
	dirs       []string
	when       string
}

func TestOneLostSectorCostsAtMostTheObjectsInIt(t *testing.T) {
	tier.Integration(t)
	for _, c := range []sectorLoss{
		{name: "extent", dir: "extents", ext: ".extent"},
		{name: "extent header", dir: "extents", ext: ".extent", first: true},
		{name: "index", dir: "index", ext: ".sst"},
		{name: "start of index", dir: "index", ext: ".sst", first: true},
		{name: "state table", dir: "state", ext: ".sst"},
		{name: "start of state table", dir: "state", ext: ".sst", first: true},
		{name: "log table", dir: "raftlog", ext: ".sst"},
		{name: "write-ahead log", dir: "raftlog", ext: ".log", first: true},
	} {
		for _, how := range []string{"unreadable", "zeroed"} {
			for _, c.dirs = range [][]string{{impairedDir}, {impairedDir, "/second"}, {impairedDir, "/second", "/third"}} {
				for _, c.when = range []string{"running", "stopped", "killed"} {
					c.unreadable = how == "unreadable"
					t.Run(fmt.Sprintf("%s/%s/1 of %d/%s", c.name, how, len(c.dirs), c.when), func(t *testing.T) {
						bubble.TestWithFailedDrive(t, func(t *testing.T) { c.run(newStore(t)) })
					})
				}
			}
		}
	}
}

func TestSingleDriveThatLosesBothCopiesOfItsMetadataStopsWithAdvice(t *testing.T) {
	tier.Integration(t)
	for _, c := range []sectorLoss{
		{name: "state table", dir: "state", ext: ".sst"},
		{name: "start of state table", dir: "state", ext: ".sst", first: true},
		{name: "log table", dir: "raftlog", ext: ".sst"},
		{name: "write-ahead log", dir: "raftlog", ext: ".log", first: true},
	} {
		c.bothCopies, c.dirs = true, []string{impairedDir}
		for _, c.unreadable = range []bool{true, false} {
			for _, c.when = range []string{"running", "stopped", "killed"} {
				t.Run(fmt.Sprintf("%s/unreadable=%t/%s", c.name, c.unreadable, c.when), func(t *testing.T) {
					bubble.TestWithFailedDrive(t, func(t *testing.T) { c.run(newStore(t)) })
				})
			}
		}
	}
}

func TestDriveThatIsLeftAloneKeepsItsMetadataTwice(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := newStore(t)
		c := sectorLoss{dir: "raftlog", ext: ".log", first: true, dirs: []string{impairedDir, "/second"}}
		testkit.Must(s, c.start(s))
		s.b = harness.MustMakeBucket(s, s.Core, "bucket")
		s.put("before", 900)
		for _, d := range s.Controller.DriveStatus() {
			if d.Path == "/second" {
				testkit.Must(s, s.Controller.RetireDrive(s.Context(), d.Drive.ID, true))
			}
		}
		time.Sleep(30 * time.Minute)
		s.put("after", 900)
		killed := s.fs.KillClone()
		s.close()
		s.fs = killed
		c.lose(s)
		c.dir, c.ext = "state", ".sst"
		c.lose(s)
		testkit.Must(s, c.start(s))
		defer s.close()
		s.wantAll()
	})
}

func (c sectorLoss) start(s *store) error {
	var drives []config.DriveSpec
	for _, dir := range c.dirs {
		testkit.Must(s, s.fs.MkdirAll(dir, 0o755))
		drives = append(drives, config.DriveSpec{Path: dir})
	}
	ctx, cancel := context.WithTimeout(s.Context(), 2*time.Minute)
	s.Cleanup(cancel)
	opened, err := harness.Open(ctx, harness.Options{
		FS: s.fs, Dir: "/data", Zones: 1, DrivesPerZone: 1, Workers: true, Log: testing.Verbose(),
		Config: func(c *config.Config) { c.Drives = drives },
		Tune:   func(t *core.Tuning) { t.Controller.PGsMax = 4 },
		Env:    func(e *core.Env) { e.DisksOf = func(dir string) topology.Disks { return topology.DisksOf(dir) } },
	})
	if err == nil {
		s.Core, s.b.Core = opened, opened
	}
	return err
}

// lose damages the sector. cure makes an unreadable one readable again.
func (c sectorLoss) lose(s *store) (cure func()) {
	dir := path.Join(impairedDir, c.dir)
	names, err := s.fs.List(dir)
	testkit.Must(s, err)
	slices.Sort(names)
	file, size := "", int64(0)
	for _, name := range names {
		info, err := s.fs.Stat(path.Join(dir, name))
		if err == nil && path.Ext(name) == c.ext && (info.Size() >= size || c.ext == ".log") { // only the newest log is in use
			file, size = path.Join(dir, name), info.Size()
		}
	}
	off := size / 2
	if c.first {
		off = 0
	}
	cure = c.loseAt(s, file, off)
	if !c.bothCopies {
		return cure
	}
	if c.ext == ".log" {
		off += 16 << 20 // see vfsx.Duplicate
	} else {
		file = path.Join(dir, "copies", path.Base(file))
	}
	c.loseAt(s, file, off)
	return cure
}

func (c sectorLoss) loseAt(s *store, file string, off int64) (cure func()) {
	if !c.unreadable {
		testkit.Must(s, s.fs.ZeroSector(file, off))
		return nil
	}
	cure, err := s.fs.BreakSector(file, off)
	testkit.Must(s, err)
	return cure
}

// failing returns the objects that cannot be read. No read may return wrong bytes.
func (s *store) failing() (keys []string) {
	for key, want := range s.want {
		ctx, cancel := context.WithTimeout(s.Context(), 20*time.Second)
		got, err := s.b.Get(ctx, key)
		if cancel(); err != nil {
			keys = append(keys, key)
		} else if !bytes.Equal(got, want) {
			s.Errorf("%s has wrong contents, want its own or an error", key)
		}
	}
	return keys
}

func (c sectorLoss) run(s *store) {
	testkit.Must(s, c.start(s))
	s.b = harness.MustMakeBucket(s, s.Core, "bucket")
	for i := range 40 {
		s.put(fmt.Sprint("early", i), 900+i%2*5000)
	}
	s.close() // which writes tables
	testkit.Must(s, c.start(s))
	time.Sleep(time.Minute)
	for i := range 5 {
		s.put(fmt.Sprint("late", i), 200_000)
		time.Sleep(time.Duration(max(0, 1-i)) * time.Minute) // the index learns of the extent, but not of the other shards
	}
	metadata := c.dir == "state" || c.dir == "raftlog"
	var saved backup.Folder
	if c.bothCopies {
		saved = s.backUp()
	}
	switch c.when {
	case "stopped":
		s.close()
	case "killed":
		killed := s.fs.KillClone()
		s.close()
		s.fs = killed
	}
	cure := c.lose(s)
	if c.bothCopies {
		c.wantOnlyMetadataKept(s, cure, saved)
		return
	}
	if c.when != "running" {
		testkit.Must(s, c.start(s))
	}
	defer s.close()
	if len(c.dirs) > 1 || metadata {
		s.wantAll()
		s.put("after", 200_000)
	}
	s.failing()
	_, _ = s.Checker.Verify(s.Context(), true, nil) // it finds what no request reads, and may fail the drive with that
	time.Sleep(6 * time.Minute)
	if !wait.Poll(time.Minute, time.Second, func() bool { return len(s.Controller.Drives()) == len(c.dirs) }) {
		s.Fatalf("want all drives in use: %+v", s.Controller.DriveStatus())
	}
	s.put("later", 200_000)
	failing, report := s.failing(), s.verify(true)
	if len(c.dirs) > 1 || metadata || c.dir == "index" || c.first {
		time.Sleep(2 * time.Minute) // until the drive has rewritten a damaged extent
		s.wantAll()
		s.wantClean()
		return
	}
	if len(failing) == 0 || len(failing) > 2 {
		s.Errorf("the objects %v fail, want the one or two in the sector", failing)
	}
	for _, key := range failing {
		if !slices.ContainsFunc(report.Problems, func(p status.Problem) bool { return p.Key == key }) {
			s.Errorf("the verification reports %v, want it to name %s", report.Problems, key)
		}
	}
}

// wantOnlyMetadataKept checks a store whose only replica of the metadata is damaged. It may stop, but must not return wrong
// data, nor give up metadata because of an error that passes. A start that fails must do so at once, with advice that works.
func (c sectorLoss) wantOnlyMetadataKept(s *store, cure func(), saved backup.Folder) {
	if c.when == "running" {
		s.failing()
		time.Sleep(time.Minute)
		_ = s.Core.Close() // its drive may have failed
	}
	began := time.Now()
	err := c.start(s)
	if err == nil {
		s.failing()
		time.Sleep(time.Minute)
		_ = s.Core.Close()
	} else if took := time.Since(began); took > 5*time.Second || !strings.Contains(err.Error(), "'cairn restore metadata --replace") {
		s.Errorf("after %v, the start returns %v, want it to advise a restore at once", took, err)
	} else if cure != nil && !strings.Contains(err.Error(), "start again") {
		s.Errorf("the start returns %v, want it to advise another start first, because a read error may pass", err)
	}
	if cure != nil {
		s.wantNothingSetAside()
	}
	if cure != nil && c.when != "stopped" {
		cure()
	} else {
		cfg := config.Default()
		cfg.DataDir, cfg.Drives = "/data", []config.DriveSpec{{Path: impairedDir}}
		from, err := backup.Open(s.Context(), backup.Folder{FS: s.fs, Path: saved.Path})
		testkit.Must(s, err)
		_, err = core.RestoreMetadata(s.Context(), cfg, core.Env{FS: s.fs}, from, backup.RestoreOptions{Replace: true}, nil)
		testkit.Must(s, err)
	}
	testkit.Must(s, c.start(s))
	defer s.close()
	s.wantAll()
}

// The drive that has continued alone has the only copy of some writes, so the other one must not take over.
func TestOneOfTwoDrivesWaitsForADamagedOneThatHasContinuedAlone(t *testing.T) {
	tier.Integration(t)
	for _, unreadable := range []bool{false, true} {
		bubble.TestWithFailedDrive(t, func(t *testing.T) {
			s := newStore(t)
			c := sectorLoss{dir: "raftlog", ext: ".sst", unreadable: unreadable, dirs: []string{impairedDir, "/second"}}
			testkit.Must(s, c.start(s))
			s.b = harness.MustMakeBucket(s, s.Core, "bucket")
			time.Sleep(time.Minute)
			registry, err := vfsx.ReadAtMost(s.fs, "/data/drives.json", 1<<20)
			testkit.Must(s, err)
			cure := s.fs.Inject(memfs.Fault{Ops: memfs.OpMutate, Path: "/second", Err: syscall.EROFS})
			s.put("alone", 900)
			s.close()
			cure()
			testkit.Must(s, vfsx.ReplaceFile(s.fs, "/data/drives.json", registry)) // as if a crash had prevented its update
			c.lose(s)
			if c.start(s) == nil {
				defer s.close()
				s.wantAll()
			}
		})
	}
}

func (s *store) wantNothingSetAside() {
	names, err := s.fs.List(impairedDir)
	testkit.Must(s, err)
	if slices.ContainsFunc(names, func(name string) bool { return aside.ReasonOf(name) != "" }) {
		s.Errorf("the drive has the files %v, want nothing to be set aside", names)
	}
}

func TestExtentWithoutItsFirstSectorIsIndexedAndSalvaged(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		harness.Unencrypted(t)
		s, c := newStore(t), sectorLoss{dir: "extents", ext: ".extent", first: true, dirs: []string{impairedDir}}
		testkit.Must(s, c.start(s))
		s.b = harness.MustMakeBucket(s, s.Core, "bucket")
		for i := range 5 {
			s.put(fmt.Sprint(i), 3*memfs.PageBytes)
		}
		s.close()
		c.lose(s)
		readable, err := harness.Readable(s.fs, "/data", c.dirs)
		testkit.Must(s, err)
		found, err := salvage.Scan(s.Context(), readable, c.dirs, salvage.Filter{}, nil, nil)
		if testkit.Must(s, err); len(found.Objects) != len(s.want) {
			s.Errorf("a salvage finds %d objects, want %d", len(found.Objects), len(s.want))
		}
		testkit.Must(s, s.fs.RemoveAll(path.Join(impairedDir, "index")))
		testkit.Must(s, c.start(s))
		defer s.close()
		s.wantAll()
	})
}
