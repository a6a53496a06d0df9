//go:build integration

package integration

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/proto/metapb"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio/rewrite"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// tinyDisks has tiny disks for the drives a to h, and large ones for the others.
type tinyDisks struct{ ownDisks }

const tinyLetters, tinyBytes = "abcdefgh", 32 << 20

func (d tinyDisks) GetDiskUsage(name string) (vfs.DiskUsage, error) {
	if _, drive, ok := strings.Cut(name, "drive-"); ok && strings.Contains(tinyLetters, drive[:1]) {
		return smallDisks{d.Mem, tinyBytes}.GetDiskUsage(name)
	}
	return smallDisks{d.Mem, 1 << 30}.GetDiskUsage(name)
}

// openLabeled opens the store in a format, with the letters of its drives for each label.
func (s *store) openLabeled(format topology.Format, letters map[string]string) {
	s.Helper()
	var drives []config.DriveSpec
	for _, label := range []string{"meta", "ssd", "hdd", "cold"} {
		for _, letter := range letters[label] {
			testkit.Must(s.T, s.fs.MkdirAll(letterDir(letter), 0o755))
			drives = append(drives, config.DriveSpec{Path: letterDir(letter), Label: label})
		}
	}
	s.Core = harness.MustOpen(s, harness.Options{
		FS: tinyDisks{ownDisks{s.fs}}, Dir: "/data", Zones: 1, DrivesPerZone: 1, Workers: true, Log: testing.Verbose(),
		Config: func(c *config.Config) { c.Drives = drives },
		Tune: func(t *core.Tuning) {
			c := &t.Controller
			c.PGsMax, c.Format, c.KeepFormat, c.FinalizeAfter = 8, format, format < topology.FormatNewest, 10*time.Second
		},
	})
	s.b = harness.MustMakeBucket(s, s.Core, "bucket")
}

// conditionText returns the text of a condition, or "" if the store does not have it.
func (s *store) conditionText(name string) string {
	for _, c := range s.Core.Status(s.Context()).Conditions {
		if c.Name == name {
			return c.Text
		}
	}
	return ""
}

func (s *store) schemeOf(key string) string {
	ref := s.row(key).Data.Chunks[0]
	return fmt.Sprintf("%d+%d", ref.K, ref.M)
}

// loadUntil uploads and reads an object every two seconds, for at least 90 seconds. No request may fail.
func (s *store) loadUntil(what string, done func() bool) {
	s.Helper()
	began := time.Now()
	wait.Until(s.T, 20*time.Minute, what, func() bool {
		for i := range 10 {
			s.putIn("load", []storage.StorageClass{storage.Standard, storage.StandardIA}[i%2], s.noise(140_000))
			_, err := s.b.Get(s.Context(), fmt.Sprint(i))
			testkit.Must(s.T, err)
			time.Sleep(2 * time.Second)
		}
		return time.Since(began) >= 90*time.Second && done()
	})
}

func TestUpgradeProtectsColderClassesWhereTheyFit(t *testing.T) {
	tier.Release(t)
	for _, percent := range []int64{50, 75, 95} {
		t.Run(fmt.Sprint(percent), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { newStore(t).upgradeColderClasses(percent) })
		})
	}
}

// setColderLevels sets the levels of single classes. Without any, colder classes survive one drive, as before format 5.
func (s *store) setColderLevels(levels map[storage.StorageClass]topology.Level) {
	from := s.Controller.Topology().Protection
	to := from
	to.Classes, to.ClassDrives = levels, 0
	testkit.Must(s.T, s.Controller.SetProtection(s.Context(), from, to))
}

func (s *store) upgradeColderClasses(percent int64) {
	drives, objects := map[string]string{"hdd": tinyLetters, "meta": "vwxyz"}, 0
	s.openLabeled(topology.FormatOldest, drives)
	defer func() { s.close() }()
	oneDrive := topology.Level{Mode: topology.LevelDrives, Drives: 1}
	s.setColderLevels(map[storage.StorageClass]topology.Level{storage.StandardIA: oneDrive, storage.Glacier: oneDrive})
	time.Sleep(time.Minute) // until the placement groups exist
	s.putIn("small", storage.GlacierIR, s.noise(5000))
	for ; 100*int64(s.fs.UsedBelow(letterDir('a'))) < percent*tinyBytes; objects++ {
		s.putIn(fmt.Sprint(objects), storage.StandardIA, s.noise(1_000_000))
	}
	s.setColderLevels(nil)
	s.close()
	s.openLabeled(topology.FormatNewest, drives)
	if percent > 50 {
		s.loadUntil("an alarm names the missing space", func() bool { return strings.Contains(s.conditionText("class-weaker"), "MiB more free space") })
		if text := s.conditionText("class-weaker"); strings.Contains(text, "'cairn protect auto'") != (percent == 75) {
			s.Errorf("the alarm says %q, want the command only if the data fits", text)
		}
	}
	if got, p := s.schemeOf("0"), s.Core.Status(s.Context()).Protection; got != "7+1" || p.Drives > 1 {
		s.Fatalf("got %s and %q, want 7+1 and no promise of two drives", got, p.Text)
	}
	switch percent {
	case 75:
		_, err := s.Protect(s.Context(), status.ProtectRequest{Level: "auto"})
		testkit.Must(s.T, err)
	case 95:
		if _, err := s.Protect(s.Context(), status.ProtectRequest{Level: "auto"}); !errs.Is(err, errs.Conflict) {
			s.Fatalf("got %v, want a refusal", err)
		}
		s.wantAll()
		for i := objects * 2 / 3; i < objects; i++ {
			s.del(fmt.Sprint(i))
		}
	}
	s.loadUntil("two drives can fail", func() bool { return s.Core.Status(s.Context()).Protection.Drives == 2 })
	if text := s.conditionText("class-weaker"); text != "" {
		s.Errorf("the alarm still says %q, want none", text)
	}
	s.close()
	for _, letter := range "bg" {
		testkit.Must(s.T, s.fs.RemoveTree(letterDir(letter)))
	}
	s.openLabeled(topology.FormatNewest, map[string]string{"hdd": "acdefh", "meta": "vwxyz"})
	s.wantAll()
}

func TestArchivesStaySafeOnTooFewOrFullColdDrives(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := newStore(t)
		archive := func(key string) {
			if s.putIn(key, storage.Glacier, s.noise(240_000)); !strings.HasSuffix(s.schemeOf(key), "+2") {
				t.Fatalf("%s is stored as %s, want two parity shards", key, s.schemeOf(key))
			}
		}
		awaitAlarm := func(want string) {
			wait.Until(t, 5*time.Minute, fmt.Sprintf("the alarm says %q", want), func() bool {
				time.Sleep(10 * time.Second)
				got := s.conditionText("cold-drives")
				return strings.Contains(got, want) && (got == "") == (want == "")
			})
		}
		s.openLabeled(topology.FormatNewest, map[string]string{"ssd": "vwxyz", "cold": "ab"})
		defer func() { s.close() }()
		archive("first")
		awaitAlarm("too few")
		s.close()
		s.openLabeled(topology.FormatNewest, map[string]string{"ssd": "vwxyz", "cold": "abc"})
		awaitAlarm("")
		for i := range 160 {
			archive(fmt.Sprint(i))
			time.Sleep(2 * time.Second)
		}
		awaitAlarm("are full")
		s.wantClean()
	})
}

func TestCensusMovesObjectsThatSurviveLessThanTheirClass(t *testing.T) {
	tier.Integration(t)
	inBubble(t, true, func(s *store) {
		s.put("key", 300_000)
		s.putInGroupsOf("key", storage.OnezoneIA)
		if got := s.schemeOf("key"); got != "1+1" {
			s.Fatalf("the object is stored as %s, want 1+1", got)
		}
		s.Repair.Damage.Verified(time.Time{}, 0) // makes a census due
		wait.Until(s.T, 10*time.Minute, "the object has the scheme of STANDARD", func() bool { return s.schemeOf("key") == "3+3" })
		s.wantAll()
	})
}

// putInGroupsOf moves the data of an object without changing its class, as a restore of older metadata does.
func (s *store) putInGroupsOf(key string, class storage.StorageClass) {
	row, bucket := s.row(key), s.bucketID()
	propose := func(ctx context.Context, op *metapb.RewriteDataOp) error {
		_, err := s.Meta.Do(ctx, bucket, storage.Key(key), &metapb.RangeCommand{Op: &metapb.RangeCommand_RewriteData{RewriteData: op}})
		return err
	}
	w := rewrite.Rewriter{Plane: s.Bodies, BirthMS: s.Meta.NowMS, Topology: s.Controller.Topology, Propose: propose}
	_, _, err := w.Do(s.Context(), &rewrite.Job{
		Owner: storage.Owner{Bucket: bucket, Key: storage.Key(key), Write: storage.WriteID(row.WriteId)}, Class: class, Data: row.Data,
		Moves: func(*metapb.ChunkRef) bool { return true },
		Op:    &metapb.RewriteDataOp{Bucket: uint64(bucket), Key: []byte(key), VersionSeq: row.Seq, WriteId: row.WriteId},
	})
	testkit.Must(s.T, err)
}
