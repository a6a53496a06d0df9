//go:build integration

package integration

import (
	"fmt"
	"testing"
	"time"

	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

func TestShardsThatARecoverySkipsAreRebuiltWithoutACheck(t *testing.T) {
	tier.Integration(t)
	inBubble(t, true, func(s *store) {
		s.put("first", 300_000)
		time.Sleep(2 * time.Minute) // the index knows the extent, but none of the following shards
		for i := range 4 {
			s.put(fmt.Sprint("later", i), 300_000)
		}
		want, d := s.shards(), s.Controller.Drives()[0]
		s.rot(d, s.frames(d)[1], true)
		crashed := s.fs.KillClone()
		s.close()
		s.fs = crashed
		s.open(true)
		wait.NoError(s.T, time.Minute, func() error {
			if got, reported := s.shards(), s.Controller.Topology().Drives[d.ID()].RolledBackMS != 0; got != want || !reported {
				return fmt.Errorf("%d shards, loss reported: %t; want %d and a report", got, reported, want)
			}
			return nil
		})
	})
}
