package shardrpc

import (
	"bytes"
	"io"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

const runBytes = 150_000 // bytes per shard in these tests

// fillRun stores the shards of the given number of stripes of a chunk, and returns their bytes.
func fillRun(t *testing.T, s storage.ShardStore, stripes int) (storage.ShardID, []byte) {
	t.Helper()
	all := make([]byte, stripes*runBytes)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(all)
	h, _ := shard(1, 1)
	for i := range stripes {
		h.ID.Stripe = uint16(i)
		if err := s.Append(t.Context(), h, all[i*runBytes:(i+1)*runBytes], nil); err != nil {
			t.Fatal(err)
		}
	}
	h.ID.Stripe = 0
	return h.ID, all
}

// begin starts a run as soon as there is a lane for it.
func begin(t *testing.T, s storage.ShardStore, id storage.ShardID, count int) (next func([]byte, time.Duration) error, end func()) {
	t.Helper()
	return beginWith(t, s, id, count, storage.Protected)
}

func beginWith(
	t *testing.T, s storage.ShardStore, id storage.ShardID, count int, trust storage.Trust,
) (next func([]byte, time.Duration) error, end func()) {
	t.Helper()
	s.(*store).peer.in.measure(1, 0)
	for range 100 {
		if next, end = s.(*store).ReadRun(id, runBytes, count, trust); next != nil {
			return next, end
		}
		time.Sleep(10 * time.Millisecond)
	}
	t.Fatal("no lane")
	return nil, nil
}

// takeRun reads up to n bytes in the same way as chunkio.
func takeRun(next func([]byte, time.Duration) error, n int) (got []byte, err error) {
	for len(got) < n && err == nil {
		p := make([]byte, min(storage.BlockBytes, runBytes-len(got)%runBytes))
		if err = next(p, time.Second); err == nil {
			got = append(got, p...)
		}
	}
	return got, err
}

// lanes returns the number of open lanes for runs to a node.
func (r *runLanes) lanes() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.open
}

func TestRun(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFaulty(t, ServerConfig{}, Config{})
		id, all := fillRun(t, f.stores[1], 3*runMax+1)
		runs := &f.client.peer("n1").runs
		for range 3 {
			next, end := begin(t, f.stores[1], id, 3*runMax+1)
			if got, err := takeRun(next, len(all)); err != nil || !bytes.Equal(got, all) {
				t.Fatalf("%d bytes, %v", len(got), err)
			}
			end()
			if next(make([]byte, 1), time.Second) == nil {
				t.Error("there is more than was asked for")
			}
		}
		if runs.lanes() != 1 {
			t.Errorf("%d lanes for one read after the other", runs.lanes())
		}
		next, end := begin(t, f.stores[1], storage.ShardID{PG: 1, Chunk: storage.NewChunkID(1000, 9)}, 2) // this shard does not exist, which a read reports
		if got, err := takeRun(next, 1); !errs.Is(err, errs.Closed) {
			t.Errorf("%d bytes, %v", len(got), err)
		}
		end()
		if runs.lanes() != 1 {
			t.Errorf("%d lanes after a refusal", runs.lanes())
		}
		next, end = begin(t, f.stores[1], id, 3*runMax)
		if _, err := takeRun(next, 2*runBytes); err != nil {
			t.Fatal(err)
		}
		end() // while a lot of data is pending
		f.idle(t)
		if runs.lanes() != 0 {
			t.Error("the lane of a read that was given up is still open")
		}
		next, end = begin(t, f.stores[1], id, 2)
		if _, err := takeRun(next, 2*runBytes); err != nil {
			t.Fatal(err)
		}
		end()
		time.Sleep(2 * time.Minute)
		if runs.lanes() != 0 {
			t.Error("an idle lane is still open")
		}
	})
}

// TestRunStalls checks that a drive that hangs, or a caller that accepts no data, delays a read only as long as it
// allows, and uses memory for one shard on the node for a limited time.
func TestRunStalls(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFaulty(t, ServerConfig{}, Config{})
		id, _ := fillRun(t, f.stores[1], 40)
		next, end := begin(t, f.stores[1], id, 40)
		defer end()
		if _, err := takeRun(next, runBytes); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if calls, n := f.server.all.inside(); calls > 1 || n > runBytes {
			t.Errorf("%d shards of %d bytes wait for the caller", calls, n)
		}
		time.Sleep(6 * time.Second)
		f.idle(t) // the lane has ended
		f.hang = make(chan struct{})
		id.Chunk = storage.NewChunkID(1000, 9)
		next, end = begin(t, f.stores[0], id, 2)
		defer end()
		start := time.Now()
		if err := next(make([]byte, 1), 300*time.Millisecond); !errs.Is(err, errs.Timeout) || time.Since(start) != 300*time.Millisecond {
			t.Errorf("%v after %v", err, time.Since(start))
		}
		f.release()
		f.idle(t)
	})
}

// hook is a client that calls a function after the given number of bytes.
type hook struct {
	io.Writer
	at int
	f  func()
}

func (h *hook) Write(p []byte) (int, error) {
	if h.at -= len(p); h.at < 0 && h.f != nil {
		h.f()
		h.f = nil
	}
	return h.Writer.Write(p)
}

// TestNodeFailsDuringGet checks that the failure of a node in the middle of a large GET causes only a short delay for
// the client, and no data loss.
func TestNodeFailsDuringGet(t *testing.T) {
	tier.Integration(t)
	data := make([]byte, 10<<20+77) // when the node fails, half of its data is still pending
	_, _ = rand.NewChaCha8([32]byte{1}).Read(data)
	for name, c := range map[string]struct {
		f    func(*sixNode)
		most time.Duration
	}{
		"nothing": {func(*sixNode) {}, 0},
		"dies":    {func(n *sixNode) { n.refused.Store(true); n.cut() }, time.Second},
		"silent":  {func(n *sixNode) { n.mute.Store(true) }, time.Second},
		"damages": {func(n *sixNode) { n.garble.Store(true) }, time.Second},
		"stops":   {func(n *sixNode) { n.server.Close() }, time.Second},
		"returns": {func(n *sixNode) { n.cut() }, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newSix(t)
				refs, err := s.write(t.Context(), data, bytes.NewReader(data))
				if err != nil {
					t.Fatal(err)
				}
				s.mustHold(t, refs, data) // opens the lanes
				synctest.Wait()
				n := s.order[0] // this is the local node; find another one with a data shard:
				for i := 0; n == s.order[0]; i++ {
					n = s.order[s.Topology().PGs[storage.PGID(refs[0].Pg)].Drives[i][0]-1]
				}
				start := time.Now()
				var got bytes.Buffer
				err = s.plane.Read(t.Context(), &hook{&got, 5 << 20, func() { c.f(n) }}, storage.Owner{Bucket: 1, Key: "k", Write: storage.WriteID{1}}, refs, 0, int64(len(data)))
				if err != nil || !bytes.Equal(got.Bytes(), data) {
					t.Fatalf("%v, %d of %d bytes", err, got.Len(), len(data))
				}
				if took := time.Since(start); took > c.most {
					t.Errorf("the read took %v", took)
				}
				time.Sleep(time.Minute)
				synctest.Wait()
				if n := s.plane.BytesInUse(); n != 0 {
					t.Errorf("%d bytes are never given back", n)
				}
			})
		})
	}
}

func TestRunAcceptsOnlyTheAnswerToItsRequest(t *testing.T) {
	for _, c := range []struct {
		request, head string
		want          bool
	}{
		{"r\x02\x00shard", "d\x02\x00", true},
		{"r\x02\x00shard", "d\x03\x00", false},
		{"r\x02\x00shard", "f\x02\x00shard", false},
		{"r\x02\x00shard", "f\x02\x00", false},
		{"p\x02\x00shard", "f\x02\x00shard", true},
		{"p\x02\x00shard", "s\x02\x00shard", true},
		{"p\x02\x00shard", "f\x02\x00other", false},
		{"p\x02\x00shard", "d\x02\x00", false},
		{"p\x02\x00shard", "n", false},
	} {
		if got := answersRun([]byte(c.head), []byte(c.request)); got != c.want {
			t.Errorf("%q answers %q: %t, want %t", c.head, c.request, got, c.want)
		}
	}
}

// A run of encrypted shards begins with two requests. The next read must not get the answer to the second one.
func TestRefusedRunLeavesNoAnswerOnItsLane(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFaulty(t, ServerConfig{}, Config{})
		id, all := fillRun(t, f.stores[1], 2*runMax)
		read := func() ([]byte, error) {
			next, end := beginWith(t, f.stores[1], id, 2*runMax, storage.Encrypted)
			defer end()
			return takeRun(next, len(all))
		}
		if got, err := read(); err != nil || !bytes.Equal(got, all) {
			t.Fatalf("a node without files sent %d bytes and %v, want all", len(got), err)
		}
		f.drives[1].Drop(id)
		if _, err := read(); !errs.Is(err, errs.Closed) || f.client.peer("n1").runs.lanes() != 0 {
			t.Errorf("got %v and %d lanes, want a refusal that closes the lane", err, f.client.peer("n1").runs.lanes())
		}
	})
}

func TestReadsOfAHangingDriveLeaveMemoryForOthers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const size = 1 << 20
		f := newFaulty(t, ServerConfig{BytesMax: 16 * size, ReservedBytes: 4 * size}, Config{})
		h, p := shard(1, size)
		testkit.Must(t, f.stores[1].Append(t.Context(), h, p, nil))
		f.hang = make(chan struct{})
		for range 16 {
			go func() { _ = f.stores[0].ReadAt(t.Context(), h.ID, 0, make([]byte, size)) }()
		}
		synctest.Wait()
		testkit.Must(t, f.stores[1].ReadAt(t.Context(), h.ID, 0, p))
		f.release()
		f.idle(t)
	})
}
