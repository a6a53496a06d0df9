package chunkio

import (
	"bytes"
	"context"
	"math/rand/v2"
	"sync/atomic"
	"testing"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
)

// lazyDigest processes its input as late as possible.
type lazyDigest struct {
	waiting [][]byte
	added   int64
	seen    bytes.Buffer
	dropped bool
}

func (d *lazyDigest) Add(p []byte) int64 {
	d.waiting, d.added = append(d.waiting, p), d.added+int64(len(p))
	return d.added
}

func (d *lazyDigest) Settle(n int64) {
	for len(d.waiting) > 0 && int64(d.seen.Len()) < n {
		d.seen.Write(d.waiting[0])
		d.waiting = d.waiting[1:]
	}
}

func (d *lazyDigest) Drop() { d.waiting, d.dropped = nil, true }

// TestDigest writes bodies of all sizes, fast and slow, some with placement groups that fail during the write. The
// digest must get the original body, however late it processes it.
func TestDigest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for _, size := range []int{1, 4096, 20_000, 100_000, 1 << 20, 5<<20 + 77} {
			for _, first := range []int{size, 3000, 700_000} { // the body is slow from this offset
				c, class := newCluster(t, []int{2, 2, 2}, standard, withClock), storage.Standard
				if first == size { // a write that moves to another group
					c, class = newCluster(t, []int{3, 3}, []storage.StorageClass{storage.StandardIA}, withClock), storage.StandardIA
					var once atomic.Bool
					for _, d := range c.drives {
						d.appendTo = func(h storage.ShardHeader) error {
							if h.ID.Stripe == 2 && once.CompareAndSwap(false, true) {
								return errs.New(errs.DriveFull, "test", "", "")
							}
							return nil
						}
					}
				}
				data := randomBytes(rand.New(rand.NewPCG(3, uint64(size))), size)
				var digest lazyDigest
				req := WriteRequest{Owner: testOwner, Class: class, Size: int64(size),
					BirthMS: func() int64 { return 1 }, Digest: &digest}
				for range 2 { // to also write one body in two pieces
					req.Body = &drip{data: data, first: first, step: 30_000}
					refs, err := c.plane.Write(context.Background(), req)
					if err != nil {
						t.Fatal(err)
					}
					c.mustRead(refs, data, 0, int64(size))
				}
				if !bytes.Equal(digest.seen.Bytes(), append(bytes.Clone(data), data...)) || len(digest.waiting) > 0 {
					t.Fatalf("%d bytes, slow from %d: what was digested is not the body", size, first)
				}
				c.idle()
			}
		}
	})
}

// TestDigestIsDropped checks that the digest does not use the buffers of an interrupted body, because they are reused.
func TestDigestIsDropped(t *testing.T) {
	c := newCluster(t, []int{2, 2, 2}, standard)
	var digest lazyDigest
	_, err := c.plane.Write(context.Background(), WriteRequest{Owner: testOwner, Class: storage.Standard, Size: 4 << 20, BirthMS: func() int64 { return 1 }, Digest: &digest,
		Body: bytes.NewReader(make([]byte, 3<<20))})
	if !errs.Is(err, errs.IncompleteBody) || !digest.dropped {
		t.Errorf("%v, dropped: %v", err, digest.dropped)
	}
	c.idle()
}
