package shardrpc

import (
	"bytes"
	"context"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"cairn/storage"
	"cairn/storage/chunkio"
	"cairn/test/testkit/bubble"
)

// unverifying counts the reads that skip checksums.
type unverifying struct {
	storage.ShardStore
	first, later *atomic.Int64 // in the first stripe, and after it
}

func (u unverifying) Behind() storage.ShardStore { return u }

func (u unverifying) ReadUnverified(ctx context.Context, id storage.ShardID, off int, p []byte) error {
	if id.Stripe == 0 {
		u.first.Add(1)
	} else {
		u.later.Add(1)
	}
	return u.ReadAt(ctx, id, off, p)
}

// Other nodes skip checksums only for clients that authenticate the data, and never in the first stripe. The read that
// follows a wrong tag is a plain one, so it finds the corrupt shard.
func TestUnverifiedRunsNeedAClientThatAuthenticates(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSix(t)
		var first, later atomic.Int64
		for _, n := range s.order {
			n.drives[n.drive.ID] = unverifying{n.drive, &first, &later}
		}
		data := make([]byte, 4<<20)
		_, _ = rand.NewChaCha8([32]byte{1}).Read(data)
		refs, err := s.write(t.Context(), data, bytes.NewReader(data))
		if err != nil {
			t.Fatal(err)
		}
		s.mustHold(t, refs, data) // opens the lanes
		for name, c := range map[string]struct {
			ctx   context.Context
			skips bool
		}{
			"plain":          {t.Context(), false},
			"authenticating": {chunkio.Authenticating(t.Context()), true},
			"background":     {chunkio.Background(chunkio.Authenticating(t.Context())), false},
		} {
			synctest.Wait()
			var got bytes.Buffer
			err := s.plane.Read(c.ctx, &got, storage.Owner{Bucket: 1, Key: "k", Write: storage.WriteID{1}}, refs, 0, int64(len(data)))
			if err != nil || !bytes.Equal(got.Bytes(), data) {
				t.Fatalf("%s: %v, %d of %d bytes", name, err, got.Len(), len(data))
			}
			if first, later := first.Swap(0), later.Swap(0); first > 0 || (later > 0) != c.skips {
				t.Errorf("%s: %d reads without checksums in the first stripe, %d after it", name, first, later)
			}
		}
	})
}
