//go:build integration

package integration

import (
	"errors"
	"strings"
	"testing"
	"time"

	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// leastParity returns the lowest number of parity shards that a chunk of an object has.
func (s *store) leastParity() uint32 {
	least := uint32(100)
	for key := range s.want {
		for _, ref := range s.row(key).GetData().GetChunks() {
			least = min(least, ref.M)
		}
	}
	return least
}

func TestRestoredLevelLowersNothingUntilItIsConfirmed(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := biggerStore(t, true)
		protect := func(level string) {
			time.Sleep(10 * time.Second) // for the sizes of the drives
			if _, err := s.Core.Protect(s.Context(), status.ProtectRequest{Level: level, Lower: true}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(8 * time.Minute)
		}
		protect("drives=1")
		s.putParts("parts", 300_000)
		s.put("large", 300_000)
		from := s.backUp()
		s.reopen(3, 3, true)
		protect("auto")
		s.waitCollected()
		s.restoreOf(from)
		time.Sleep(8 * time.Minute)
		if held := s.Core.Status(s.Context()).Level.Held; s.leastParity() != 4 || !strings.Contains(held, "'cairn protect drives=1'") {
			t.Fatalf("want four parity shards and a request to confirm, got %d and %q", s.leastParity(), held)
		}
		if _, err := s.Core.Protect(s.Context(), status.ProtectRequest{Level: "drives=1"}); !errs.Is(err, errs.Conflict) {
			t.Errorf("want a refusal without --yes, got %v", err)
		}
		protect("drives=1")
		if held := s.Core.Status(s.Context()).Level.Held; s.leastParity() != 1 || held != "" {
			t.Errorf("want one parity shard after the confirmation, got %d and %q", s.leastParity(), held)
		}
		s.wantAll()
	})
}

func TestRestoreRetiresADriveAgainThatWasTakenOut(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := biggerStore(t, true)
		s.put("large", 300_000)
		from, d := s.backUp(), s.Controller.Topology().SortedDrives()[0]
		if err := s.Controller.RetireDrive(s.Context(), d.ID, true); err != nil {
			t.Fatal(err)
		}
		removed := func() bool { return s.Controller.Topology().Drives[d.ID].State == topology.DriveRemoved }
		wait.Until(t, time.Hour, "the drive is removed", removed)
		dir := s.Controller.DriveDir(d)
		s.close()
		if err := errors.Join(s.fs.RemoveAll(dir), s.fs.MkdirAll(dir, 0o755)); err != nil {
			t.Fatal(err)
		}
		s.loseAndRestore(from)
		s.open(true)
		wait.Until(t, time.Hour, "the drive is removed again", removed)
		s.wantRestored()
	})
}
