//go:build integration

package integration

import (
	"strings"
	"testing"

	"cairn/s3api/objects"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/drive"
	"cairn/test/testkit"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/tier"
)

// look returns the part of the status that describes damage.
func (s *store) look() (status.Redundancy, []status.Drive) {
	st := s.Core.Status(s.Context())
	return st.Redundancy, st.Drives
}

// TestDamageIsKnownUntilMended guards against this bug: a verification found a failing drive, but the status still said
// "whole". Damage that was found must be reported until it is repaired, even after a restart, and status must name the
// drive as one to replace.
func TestDamageIsKnownUntilMended(t *testing.T) {
	tier.Integration(t)
	inBubble(t, false, func(s *store) {
		s.fill()
		if r, _ := s.look(); r.Whole || len(r.NotKnown) == 0 {
			t.Fatalf("nobody has looked yet: %+v", r)
		}
		s.step(s.Repair.Scrub)
		s.step(s.Repair.Census)
		if r, _ := s.look(); !r.Whole || r.Checked == nil || len(r.Scrub) != 1 || r.Scrub[0].Shards == 0 {
			t.Fatalf("all was looked at: %+v", r)
		}
		// The positions of placement groups are random. The drive with the most chunks has more than twelve.
		var bad *drive.Drive
		var frames []drive.FrameInfo
		for _, d := range s.Controller.Drives() {
			if f := s.frames(d); len(f) > len(frames) {
				bad, frames = d, f
			}
		}
		hit := map[storage.ChunkID]bool{}
		for _, f := range frames {
			if id := f.Header.ID; !hit[id.Chunk] && len(hit) < 12 {
				hit[id.Chunk] = true
				s.rot(bad, f, len(hit) == 5)
			}
		}
		if rep := s.verify(false); rep.Found < 12 || rep.Repaired != 0 {
			t.Fatalf("%d found, %d mended", rep.Found, rep.Repaired)
		}
		wantKnown := func(when string) {
			t.Helper()
			r, drives := s.look()
			if r.Whole || r.DamagedShards != 12 || r.LostObjects != 0 {
				t.Fatalf("%s: %+v", when, r)
			}
			for _, d := range drives {
				if rots := strings.Contains(d.Trouble, "corrupt shards found"); rots != (d.ID == bad.ID().String()) {
					t.Errorf("%s: drive %s: %q", when, d.Path, d.Trouble)
				}
			}
		}
		wantKnown("found")
		s.step(s.Repair.Damage)
		wantKnown("looked at again")
		s.close()
		s.open(false)
		wantKnown("after a restart")

		if rep := s.verify(true); rep.Found < 12 || rep.Repaired != rep.Found {
			t.Fatalf("%d found, %d mended: %v", rep.Found, rep.Repaired, rep.Problems)
		}
		if r, _ := s.look(); !r.Whole || r.DamagedShards != 0 {
			t.Fatalf("mended: %+v", r)
		}
		s.wantClean()
		s.wantAll()
	})
}

// TestLostObjectsAreTold guards against this bug: all copies of a small object were lost, and only a verification
// noticed it. This test neither reads nor verifies.
func TestLostObjectsAreTold(t *testing.T) {
	tier.Integration(t)
	inBubble(t, false, func(s *store) {
		s.fill()
		testkit.Must(t, s.b.PutInClass(s.Context(), "copies", storage.StandardIA, s.noise(5000)))
		up, parts, _ := s.upload("multi", storage.PartBytesMin, 20_000)
		if _, err := s.Objects.CompleteUpload(s.Context(), harness.Account, &objects.CompleteInput{Bucket: "bucket", Key: "multi", UploadID: up.ID, Parts: parts}); err != nil {
			t.Fatal(err)
		}
		s.step(s.Repair.Scrub)
		n := 0
		for _, d := range s.Controller.Drives() {
			for _, f := range s.frames(d) {
				if key := f.Header.Owner.Key; key == "copies" || key == "multi" && f.Payload >= 20_000 && f.Header.Layout.Scheme.K == 1 {
					s.rot(d, f, true)
					n++
				}
			}
		}
		if n != 6 {
			t.Fatalf("%d copies", n)
		}
		s.step(s.Repair.Census)
		r, _ := s.look()
		if r.Whole || r.LostObjects != 2 || len(r.Lost) != 2 || r.Lost[0].Key != "copies" || r.Lost[1].Key != "multi" || r.Lost[1].Bucket != "bucket" {
			t.Fatalf("%+v", r)
		}
		s.del("copies")
		s.step(s.Repair.Damage)
		if r, _ = s.look(); r.LostObjects != 1 || r.Lost[0].Key != "multi" {
			t.Fatalf("one was deleted: %+v", r)
		}
	})
}
