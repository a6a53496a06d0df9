//go:build integration

package integration

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/status"
	"cairn/storage/drive/salvage"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// stalling is a body that stops the gateway once, when it requests the checksums. At that moment, all data is on the
// drives, and the row is about to be written.
type stalling struct {
	*bytes.Reader
	stall func()
}

func (b *stalling) Size() int64 { return b.Reader.Size() }
func (b *stalling) Algorithm() metapb.ChecksumAlgorithm {
	return metapb.ChecksumAlgorithm_CHECKSUM_NONE
}
func (b *stalling) Checksums() []*metapb.Checksum {
	if b.stall != nil {
		b.stall()
		b.stall = nil
	}
	return nil
}

// removed counts the drives that were removed.
func (s *store) removed() (n int) {
	for _, d := range s.Controller.Topology().Drives {
		if d.State == topology.DriveRemoved {
			n++
		}
	}
	return n
}

// TestGatewayStallsBeforeItCommits stops a gateway for some minutes (a paused machine, SIGSTOP, swapping) between the
// write of an object's data and that of its row. Meanwhile, the drives that have the data are removed one after the
// other. What is acknowledged must be readable.
func TestGatewayStallsBeforeItCommits(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		all := []string{"a1", "a2", "b1", "b2", "c1", "c2"}
		s := &store{T: t, fs: memfs.New(), rnd: rand.New(rand.NewPCG(seed.Of(t), 0)), want: map[string][]byte{}}
		for _, name := range all {
			if err := s.fs.MkdirAll("/mnt/"+name, 0o755); err != nil {
				t.Fatal(err)
			}
		}
		s.openOn(all...)
		want, gone := s.noise(3<<20), 0
		_, err := s.Objects.PutObject(t.Context(), harness.Account, &objects.PutInput{Bucket: "bucket", Key: "k", Attributes: &metapb.Attributes{}, Body: &stalling{Reader: bytes.NewReader(want), stall: func() {
			var holders []string
			for _, name := range all {
				fs, err := harness.Readable(s.fs, "/data", []string{"/mnt/" + name})
				if err != nil {
					t.Fatal(err)
				}
				found, err := salvage.Scan(t.Context(), fs, []string{"/mnt/" + name}, salvage.Filter{Prefix: "k"}, nil, nil)
				if err != nil {
					t.Fatal(err)
				}
				if len(found.Objects) > 0 {
					holders = append(holders, name)
				}
			}
			if len(holders) == len(all) {
				holders = []string{"a1", "b1", "c1"}
			}
			for _, name := range holders {
				if _, err := s.Leave(t.Context(), status.RemovalTarget{Drive: "/mnt/" + name}, true, false); err != nil {
					t.Fatal(name, err)
				}
				gone++
				if !wait.Met(time.Hour, func() bool { return s.removed() >= gone }) {
					t.Fatalf("%s does not leave: %+v", name, s.Core.Status(t.Context()).Removals)
				}
			}
		}}})
		if gone == 0 {
			t.Error("the gateway was not stopped")
		}
		if err == nil {
			if got, err := s.b.Get(t.Context(), "k"); err != nil || !bytes.Equal(got, want) {
				t.Errorf("the object was acknowledged, but cannot be read: %d bytes, %v", len(got), err)
			}
		}
		s.close()
	})
}
