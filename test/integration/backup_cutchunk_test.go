//go:build integration

package integration

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// breaking is a body that calls happen once at bytes were read.
type breaking struct {
	*bytes.Reader
	at     int64
	happen func()
}

func (b *breaking) Size() int64                   { return b.Reader.Size() }
func (b *breaking) Checksums() []*metapb.Checksum { return nil }
func (b *breaking) Algorithm() metapb.ChecksumAlgorithm {
	return metapb.ChecksumAlgorithm_CHECKSUM_NONE
}
func (b *breaking) Read(p []byte) (int, error) {
	if b.happen != nil && b.Size()-int64(b.Len()) >= b.at {
		b.happen()
		b.happen = nil
	}
	return b.Reader.Read(p[:min(len(p), 256<<10)])
}

// TestSalvageOfAWriteThatLostAZone: a zone fails while an object is written. The write continues on the remaining
// drives and is acknowledged. The frames of the chunk that ended early still contain its planned length, and salvage
// must read all of the object.
func TestSalvageOfAWriteThatLostAZone(t *testing.T) {
	tier.Integration(t)
	s := seed.Of(t)
	bubble.Test(t, func(t *testing.T) {
		rnd := rand.New(rand.NewPCG(s, 41))
		w := &backupWorld{t: t, fs: memfs.New()}
		w.open()
		var dead atomic.Bool
		gone := w.drives()[2:4]
		w.fs.SetHook(func(op memfs.Op, path string) error {
			if dead.Load() && op&memfs.OpMutate != 0 &&
				(strings.HasPrefix(path, gone[0]+"/extents/") || strings.HasPrefix(path, gone[1]+"/extents/")) {
				return errors.New("input/output error")
			}
			return nil
		})
		want := testkit.RandomBytes(rnd, 12<<20)
		if _, err := w.c.Objects.PutObject(t.Context(), harness.Account, &objects.PutInput{
			Bucket: "bucket", Key: "large", Body: &breaking{Reader: bytes.NewReader(want), at: 3 << 20, happen: func() { dead.Store(true) }},
		}); err != nil {
			t.Fatal(err)
		}
		w.want("large", want)
		w.fs.SetHook(nil)
		time.Sleep(10 * time.Second) // the drives get the keys
		w.close()
		if got := w.salvaged("large"); len(got) != 1 || !bytes.Equal(got[0], want) {
			t.Errorf("salvage has found %d objects, want one with the bytes of the upload", len(got))
		}
	})
}
