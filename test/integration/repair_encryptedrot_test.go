//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"cairn/s3api/objects"
	"cairn/storage/drive"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// TestEncryptedReadFindsRot: large encrypted reads rely on authentication tags instead of the drives' checksums. If a
// data shard is corrupt, they still return the correct bytes and cause its repair. If too many are, they fail without
// a wrong byte, and before the first byte if that is in the first stripe.
func TestEncryptedReadFindsRot(t *testing.T) {
	tier.Integration(t)
	for stripe := range 4 {
		for _, indexes := range [][]int{{0}, {1}, {2}, {0, 2, 4}, {1, 2, 3, 4}} {
			t.Run(fmt.Sprintf("stripe %d shards %v", stripe, indexes), func(t *testing.T) {
				inBubble(t, true, func(s *store) { s.readsRot(stripe, indexes, false) })
			})
		}
	}
}

func TestEncryptedReadFindsRotInParity(t *testing.T) {
	tier.Integration(t)
	for stripe := range 4 {
		for _, indexes := range [][]int{{3}, {3, 4}, {0, 3, 4, 5}} {
			t.Run(fmt.Sprintf("stripe %d shards %v", stripe, indexes), func(t *testing.T) {
				inBubble(t, true, func(s *store) { s.readsRot(stripe, indexes, true) })
			})
		}
	}
}

// readsRot corrupts shards of a stripe, and reads their object. If degraded is set, the drive of shard 0 is missing.
func (s *store) readsRot(stripe int, indexes []int, degraded bool) {
	if err := s.Objects.CreateBucket(s.Context(), harness.Account, "encrypted", objects.BucketOptions{Region: "us-east-1", Encrypted: true}); err != nil {
		s.Fatal(err)
	}
	b, err := harness.MakeBucket(s.Context(), s.Core, "encrypted")
	want := s.noise(3<<20 + 500_000)
	if err == nil {
		err = b.Put(s.Context(), "large", want)
	}
	if err != nil {
		s.Fatal(err)
	}
	var first string
	for _, d := range s.Controller.Drives() {
		for _, f := range s.frames(d) {
			if f.Header.ID.Index == 0 {
				first = d.Dir()
			}
			if int(f.Header.ID.Stripe) == stripe && slices.Contains(indexes, int(f.Header.ID.Index)) {
				s.rot(d, f, false)
			}
		}
	}
	if degraded {
		s.close()
		s.rename(first, "/away")
		s.open(true)
	}
	o, err := s.Objects.GetObject(s.Context(), harness.Account, &objects.GetInput{Bucket: "encrypted", Key: "large"})
	if err != nil {
		s.Fatal(err)
	}
	defer o.Close()
	var got bytes.Buffer
	err = o.Send(&got)
	if len(indexes) > 3 {
		if err == nil || !bytes.HasPrefix(want, got.Bytes()) || stripe == 0 && got.Len() > 0 {
			s.Errorf("%d bytes, correct: %v, error: %v", got.Len(), bytes.HasPrefix(want, got.Bytes()), err)
		}
		return
	}
	if err != nil || !bytes.Equal(got.Bytes(), want) {
		s.Fatalf("%d of %d bytes, %v", got.Len(), len(want), err)
	}
	wait.Until(s.T, 30*time.Second, "the first corrupt shard is repaired", func() bool {
		return slices.ContainsFunc(s.Controller.Drives(), func(d *drive.Drive) bool {
			return slices.ContainsFunc(s.frames(d), func(f drive.FrameInfo) bool {
				return int(f.Header.ID.Stripe) == stripe && int(f.Header.ID.Index) == indexes[0] && f.Indexed && f.Err == nil
			})
		})
	})
}
