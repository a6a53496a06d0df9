//go:build integration

package integration

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/cluster/plan"
	"cairn/proto/metapb"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/recovery/backup"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// setLevelAndRewrite sets a protection level, and waits until all data has it.
func (s *store) setLevelAndRewrite(level, class string) {
	s.Helper()
	wait.NoError(s.T, time.Minute, func() error {
		_, err := s.Core.Protect(s.Context(), status.ProtectRequest{Level: level, Class: class, Lower: true})
		return err
	})
	s.awaitRewrites()
}

// awaitRewrites gives the controller time to create placement groups, and waits until the outgrown ones are removed.
func (s *store) awaitRewrites() {
	s.Helper()
	time.Sleep(20 * time.Second)
	wait.Until(s.T, time.Hour, "all data is rewritten", func() bool {
		time.Sleep(5 * time.Second)
		return len(plan.NeedReencoding(s.Controller.Topology())) == 0
	})
}

// wantOnlyIn checks that the shards of one multipart object are in placement groups of a class that have parity. Its list of
// parts, which only salvage needs, is always in STANDARD.
func (s *store) wantOnlyIn(class storage.StorageClass) {
	s.Helper()
	const partListBytesMax = 256
	top, total := s.Controller.Topology(), int64(0)
	for _, sizes := range s.Controller.Load(s.Context(), top).Sizes {
		for id, n := range sizes {
			pg, ok := top.PGs[id]
			if pg.Class == storage.Standard && n <= partListBytesMax {
				continue
			}
			if ok && n > 0 && (pg.Class != class || pg.Scheme.M == 0) {
				s.Errorf("%d bytes are in a group of %s with %s, want %s with parity", n, pg.Class, pg.Scheme, class)
			}
			total += n
		}
	}
	if total == 0 {
		s.Error("the drives report no shards")
	}
}

// storeWithSaferIA returns a store in which STANDARD has one copy, with a multipart object in STANDARD_IA that
// survives a drive.
func storeWithSaferIA(t *testing.T) *store {
	s := &store{T: t, fs: memfs.New(), rnd: rand.New(rand.NewPCG(seed.Of(t), 0)), want: map[string][]byte{}, zones: 1, drives: 2}
	s.open(true)
	t.Cleanup(func() { s.close() })
	s.setLevelAndRewrite("drives=1", "STANDARD_IA")
	s.setLevelAndRewrite("none", "")
	s.putPartsIn("k", storage.StandardIA, s.noise(600_000))
	return s
}

// TestRestoreKeepsClassOfParts restores a backup that lacks the placement group of a part. The part must keep the level
// of its class when it is rewritten. That includes a group which is recorded with a wrong class, as happens if cairn
// first finds an object in it that has changed its class since the backup.
func TestRestoreKeepsClassOfParts(t *testing.T) {
	tier.Integration(t)
	for name, mislabeled := range map[string]bool{"right class": false, "wrong class": true} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := storeWithSaferIA(t)
				from := s.backUp()
				s.reopen(1, 3, true)
				s.awaitRewrites()
				time.Sleep(2 * time.Minute) // the old chunks are removed
				before := s.Controller.Topology()
				s.close()
				s.loseAndRestore(from)
				if mislabeled {
					s.open(false)
					s.adoptAsStandard(before)
					s.close()
				}
				s.open(true)
				s.wantRestored()
				if !mislabeled {
					s.wantOnlyIn(storage.StandardIA)
				}
				time.Sleep(5 * time.Minute)
				if _, err := s.Leave(t.Context(), status.RemovalTarget{Drive: "/data/zone-a/drive-3"}, true, false); err != nil {
					t.Fatal(err)
				}
				s.awaitRewrites()
				s.wantAll()
				s.wantOnlyIn(storage.StandardIA)
			})
		})
	}
}

// adoptAsStandard records the groups of STANDARD_IA in an earlier topology that the store lacks, as STANDARD.
func (s *store) adoptAsStandard(before *topology.Topology) {
	s.Helper()
	op := &metapb.AdoptPGsOp{}
	for id, pg := range before.PGs {
		if _, known := s.Controller.Topology().PGs[id]; !known && pg.Class == storage.StandardIA {
			pg.Class, pg.Epoch = storage.Standard, storage.Epoch(topology.EraOf(s.Controller.Topology().Version).Count(uint64(pg.Epoch)))
			row := sysstate.PGToRow(&pg)
			row.Id, row.Epoch = uint32(id), uint64(pg.Epoch)
			op.Pgs = append(op.Pgs, row)
		}
	}
	wait.NoError(s.T, time.Minute, func() error { // the new drive must be recorded first
		_, err := s.Meta.Sys(s.Context(), &metapb.SysCommand{Op: &metapb.SysCommand_AdoptPgs{AdoptPgs: op}})
		return err
	})
}

// TestRestoreWorksAfterChangeOfZones restores backups from before and after drives have changed their zones, with the
// new zones in the configuration. One drive is missing during the restore, and returns.
func TestRestoreWorksAfterChangeOfZones(t *testing.T) {
	tier.Integration(t)
	for name, want := range map[string]string{"older backup": "aabbcc", "newer backup": "aabbcd"} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := &store{T: t, fs: memfs.New(), rnd: rand.New(rand.NewPCG(seed.Of(t), 0)), want: map[string][]byte{}}
				cfg, zones := config.Default(), strings.Split("aabbcd", "")
				cfg.DataDir, cfg.Reserve = "/data", 1
				for i, zone := range zones {
					cfg.Drives = append(cfg.Drives, config.DriveSpec{Path: fmt.Sprint("/mnt/", i), Zone: zone})
					testkit.Must(t, s.fs.MkdirAll(cfg.Drives[i].Path, 0o755))
				}
				s.openInZones(strings.Split("aabbcc", "")...)
				defer func() { s.close() }()
				s.put("small", 5000)
				s.put("large", 900_000)
				from := s.backUp()
				wait.NoError(t, time.Hour, func() error {
					_, err := s.SetZone(t.Context(), status.ZoneChange{Drive: "/mnt/5", Zone: "d", Lower: true})
					return err
				})
				s.awaitRewrites()
				s.awaitZones("aabbcd")
				if want == "aabbcd" {
					from = s.backUp()
				} else { // only a start writes the new zone to the drive
					s.close()
					s.openInZones(zones...)
				}
				s.close()

				testkit.Must(t, s.fs.Rename("/mnt/5", "/mnt/away"))
				b, err := backup.Open(t.Context(), from)
				testkit.Must(t, err)
				_, err = core.RestoreMetadata(t.Context(), cfg, core.Env{FS: s.fs}, b, backup.RestoreOptions{Replace: true}, nil)
				testkit.Must(t, err)
				s.openInZones(zones...)
				time.Sleep(30 * time.Second)
				s.close()
				testkit.Must(t, s.fs.Rename("/mnt/away", "/mnt/5"))
				s.openInZones(zones...)
				if n := s.rejoinWaiting(); n != 1 {
					t.Fatalf("want the drive that has missed the restore to wait for the operator, got %d such drives", n)
				}
				s.wantRestored()
				s.awaitZones(want)
				s.wantAll()
			})
		})
	}
}
