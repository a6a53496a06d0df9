//go:build integration

package integration

import (
	"testing"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/s3api/objects"
	"cairn/storage"
	"cairn/test/testkit"
	"cairn/test/testkit/harness"
)

func TestOnlyRestoresOfReadableDataComplete(t *testing.T) {
	inBubble(t, false, func(s *store) {
		keys := map[string]bool{"intact": true, "lost": false}
		for key := range keys {
			s.putIn(key, storage.Glacier, s.noise(1_500_000))
			_, err := s.Objects.RestoreObject(s.Context(), harness.Account, objects.VersionRef{Bucket: "bucket", Key: storage.Key(key)}, objects.RestoreRequest{Days: 1, Tier: "Expedited"})
			testkit.Must(s, err)
		}
		s.step(s.Retriever) // too early to count
		for _, d := range s.Controller.Drives() {
			for _, f := range s.frames(d) {
				if f.Header.Owner.Key == "lost" && f.Header.ID.Stripe == 1 {
					s.rot(d, f, false)
				}
			}
		}
		time.Sleep(5*time.Minute + time.Second)
		s.step(s.Retriever)
		for key, want := range keys {
			if got := rangestate.Readable(s.row(key), s.Meta.NowMS()); got != want {
				s.Errorf("%s is restored: %t, want %t", key, got, want)
			}
		}
		if f := s.Retriever.Failure(); f == nil || f.Count != 1 || f.Bucket != "bucket" || f.Key != "lost" {
			s.Errorf("the failure is %+v, want only bucket/lost", f)
		}
		s.del("lost")
		if s.step(s.Retriever); s.Retriever.Failure() != nil {
			s.Errorf("the failure is %+v, want none after the delete", s.Retriever.Failure())
		}
	})
}
