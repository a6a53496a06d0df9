//go:build integration

package integration

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

func TestShardsWhoseFileIsGoneAreReportedUntilTheyAreRepaired(t *testing.T) {
	tier.Integration(t)
	inBubble(t, false, func(s *store) {
		s.fill()
		s.close()
		const dir = "/data/zone-a/drive-1/extents"
		names, err := s.fs.List(dir)
		if err != nil {
			s.Fatal(err)
		}
		for _, name := range names {
			if err := s.fs.Remove(dir + "/" + name); err != nil {
				s.Fatal(err)
			}
		}
		s.open(false)
		if r := s.Status(s.Context()).Redundancy; r.DamagedShards == 0 || r.Whole {
			s.Errorf("want damaged shards before any check has run, got %+v", r)
		}
		s.verify(true)
		wait.Until(s.T, 10*time.Minute, "no shard is damaged", func() bool { return s.Status(s.Context()).Redundancy.DamagedShards == 0 })
	})
}

// interruptVerify leaves the checkpoint of a verification that has read all drives.
func (s *store) interruptVerify() {
	ctx, cancel := context.WithCancel(s.Context())
	defer cancel()
	_, err := s.Checker.Verify(ctx, false, func(p status.Progress) {
		if p.Phase == "comparing" {
			time.Sleep(2 * time.Minute)
			cancel()
		}
	})
	if saved, _ := s.Checker.Checkpoint.Load(); err == nil || len(saved) == 0 {
		s.Fatalf("got %v and a checkpoint of %d bytes, want an interrupted verification", err, len(saved))
	}
}

func TestVerifyDoesNotResumePastKnownDamage(t *testing.T) {
	tier.Integration(t)
	inBubble(t, false, func(s *store) {
		s.put("x", 300_000)
		s.interruptVerify()
		if now, rep := time.Now(), s.verify(false); !rep.Started.Before(now) {
			s.Errorf("want an intact store to resume, got %+v", rep)
		}
		s.interruptVerify()
		s.rotOneShard()
		defer s.fs.Inject(memfs.Fault{Ops: memfs.OpWrite, Path: "/extents/", Err: syscall.ENOSPC})()
		s.step(s.Repair.Scrub)
		if rep := s.verify(false); rep.Found != 1 {
			s.Errorf("want the damage that the scrub could not repair, got %+v", rep)
		}
	})
}

func (s *store) rotOneShard() {
	for _, d := range s.Controller.Drives() {
		if frames := s.frames(d); len(frames) > 0 {
			s.rot(d, frames[0], false)
			return
		}
	}
}

func TestRepairThatLacksSpaceIsTriedAgain(t *testing.T) {
	tier.Integration(t)
	inBubble(t, false, func(s *store) {
		s.put("x", 300_000)
		s.rotOneShard()
		makeSpace := s.fs.Inject(memfs.Fault{Ops: memfs.OpWrite, Path: "/extents/", Err: syscall.ENOSPC})
		if rep := s.verify(true); rep.Found != 1 || rep.Repaired != 0 {
			s.Fatalf("want one repair that fails, got %+v", rep)
		}
		makeSpace()
		time.Sleep(time.Minute)
		s.step(s.Repair.Damage)
		s.wantClean()
	})
}

func TestRejectedUploadsUseNoSpace(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := &store{T: t, fs: memfs.New(), rnd: rand.New(rand.NewPCG(seed.Of(t), 0)), want: map[string][]byte{}}
		s.openSmall(6)
		defer func() { s.close() }()
		s.put("before", 300_000)
		// Voters move to drives with space, but two drives cannot hold a majority of the five.
		for drive := 1; drive <= 4; drive++ {
			dir := fmt.Sprint("/data/zone-a/drive-", drive)
			f, err := s.fs.Create(dir+"/other-data", vfs.WriteCategoryUnspecified)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := f.Write(make([]byte, diskBytes-s.fs.UsedBelow(dir)-diskBytes/150)); err != nil {
				t.Fatal(err)
			}
			if err := f.Close(); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Minute) // groups without the full drives are created
		before := s.shards()
		err := s.b.Put(t.Context(), "rejected", s.noise(1<<20))
		if !errs.Is(err, errs.DriveFull) || !strings.Contains(err.Error(), "metadata") || s.shards() > before {
			t.Errorf("want DriveFull because of the metadata and no new shard, got %v and %d", err, s.shards()-before)
		}
		if space := s.Status(t.Context()).Space; space == nil || !space.Full {
			t.Errorf("want status to report a full store, got %+v", space)
		}
	})
}
