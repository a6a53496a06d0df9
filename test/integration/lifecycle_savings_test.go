//go:build integration

package integration

import (
	"strings"
	"testing"
	"time"

	"cairn/storage"
	"cairn/test/testkit/tier"
)

func TestUsageEqualsTheShardsOnTheDrives(t *testing.T) {
	tier.Integration(t)
	lifecycleStore(t, func(s *store) {
		measure := func(class string) (shards, saved int64) {
			s.waitCollected()
			for _, d := range s.Controller.Drives() {
				for _, f := range s.frames(d) {
					if f.Header.Owner.Write.Info().Kind != storage.WritePartList { // overhead, like the headers
						shards += int64(f.Payload)
					}
				}
			}
			all, _, _ := s.usage("bucket")
			if c := all[class]; len(all) != 1 || c.DriveBytes != shards || c.EstimatedBytes != 0 {
				s.Fatalf("got %+v, want only %s with exactly %d bytes on drives", all, class, shards)
			}
			return shards, all[class].SavedBytes
		}
		s.put("inline", 100)
		s.put("small", 100_000)
		s.putIn("text", storage.Standard, prose(s.rnd, 1_500_000))
		s.putPartsIn("parts", storage.Standard, prose(s.rnd, 5<<20), s.noise(20_000))
		time.Sleep(time.Second) // for the shards beyond the quorum
		before, _ := measure("STANDARD")
		r := moving("", 1, storage.Glacier)
		r.Filter.HasSizeGreater = true
		s.rules(r)
		time.Sleep(2 * aDay)
		s.waitClass(storage.Glacier, "inline", "small", "text", "parts")
		after, saved := measure("GLACIER")
		if off := before - after - saved; max(off, -off) > before/500 {
			s.Errorf("usage reports savings of %d bytes, want the %d that the drives have freed", saved, before-after)
		}
	})
}

func TestLateRuleIsReportedUntilItsCauseEnds(t *testing.T) {
	tier.Integration(t)
	lifecycleStore(t, func(s *store) {
		s.put("unreadable", 200_000)
		time.Sleep(time.Second) // for the shards beyond the quorum
		for _, d := range s.Controller.Drives() {
			for _, f := range s.frames(d) {
				s.rot(d, f, false)
			}
		}
		s.rules(moving("", 1, storage.Glacier))
		time.Sleep(5 * aDay)
		if text := s.conditionText("lifecycle-late"); !strings.Contains(text, "why they wait") {
			s.Fatalf("got %q, want a condition that leads to the cause", text)
		}
		s.del("unreadable")
		time.Sleep(aDay)
		if text := s.conditionText("lifecycle-late"); text != "" {
			s.Errorf("got %q, want no condition when nothing is due", text)
		}
	})
}
