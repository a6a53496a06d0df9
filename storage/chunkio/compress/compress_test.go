package compress

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/iotest"
	"time"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio"
	"cairn/test/testkit"
	"cairn/test/testkit/seed"
)

// fake is an in-memory data plane. It stores each write as one chunk, or as several.
type fake struct {
	chunks map[storage.ChunkID][]byte
	writes int
	split  func(write int) bool // reports whether a write returns two chunks
}

const group = 7

func newFake() *fake {
	return &fake{chunks: map[storage.ChunkID][]byte{}}
}

func (f *fake) keep(p []byte) *metapb.ChunkRef {
	id := storage.NewChunkID(1, uint64(len(f.chunks)+1))
	f.chunks[id] = p
	return &metapb.ChunkRef{Id: id[:], Pg: group, Epoch: 1, K: 2, M: 1, StripeBytes: storage.StripeBytes, Length: uint64(len(p))}
}

func (f *fake) Write(_ context.Context, req chunkio.WriteRequest) ([]*metapb.ChunkRef, error) {
	f.writes++
	p := make([]byte, req.Size)
	if _, err := io.ReadFull(req.Body, p); err != nil {
		return nil, err
	}
	if req.Tee != nil {
		for part := range slices.Chunk(p, 300_000) {
			req.Tee(part)
		}
	}
	if n, err := req.Body.Read(make([]byte, 1)); n > 0 || err != io.EOF {
		return nil, fmt.Errorf("no end behind the body: %d, %v", n, err)
	}
	if f.split != nil && f.split(f.writes) {
		return []*metapb.ChunkRef{f.keep(p[:len(p)/2]), f.keep(p[len(p)/2:])}, nil
	}
	return []*metapb.ChunkRef{f.keep(p)}, nil
}

func (f *fake) Read(_ context.Context, dst io.Writer, _ storage.Owner, refs []*metapb.ChunkRef, off, n int64) error {
	var all []byte
	for _, ref := range refs {
		all = append(all, f.chunks[storage.ChunkID(ref.Id)]...)
	}
	if off < 0 || n < 0 || off+n > int64(len(all)) {
		return errs.New(errs.InvalidRange, "read", "", "")
	}
	for part := range slices.Chunk(all[off:off+n], 200_000) {
		if _, err := dst.Write(part); err != nil {
			return err
		}
	}
	return nil
}

func (*fake) Rebuild(context.Context, storage.Owner, *metapb.ChunkRef, []int) error { return nil }

func newPlane(t testing.TB, f *fake) *Plane {
	t.Helper()
	p, err := New(Config{Chunks: f, Wait: time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// free checks that all memory was released.
func free(t *testing.T, p *Plane) {
	t.Helper()
	for range 2 {
		if !p.writing.TryAcquire(24<<20) || !p.reading.TryAcquire(24<<20) {
			t.Fatal("memory of the budget was not given back")
		}
		p.writing.Release(24 << 20)
		p.reading.Release(24 << 20)
	}
}

// text returns text that can be compressed to about a third.
func text(rnd *rand.Rand, n int) []byte {
	var p []byte
	for len(p) < n {
		p = fmt.Appendf(p, "2026-11-%02d node-%d took a request for object %d\n", rnd.IntN(30), rnd.IntN(9), rnd.IntN(1_000_000))
	}
	return p[:n]
}

func write(p *Plane, class storage.StorageClass, body []byte) ([]*metapb.ChunkRef, []byte, error) {
	var seen []byte
	refs, err := p.Write(context.Background(), chunkio.WriteRequest{
		Class: class, Size: int64(len(body)), Body: iotest.HalfReader(bytes.NewReader(body)), BirthMS: func() int64 { return 1 },
		Tee: func(b []byte) { seen = append(seen, b...) },
	})
	return refs, seen, err
}

func read(p *Plane, refs []*metapb.ChunkRef, off, n int64) ([]byte, error) {
	var got bytes.Buffer
	err := p.Read(context.Background(), &got, storage.Owner{}, refs, off, n)
	return got.Bytes(), err
}

// mustWrite writes a body and reads it back, completely and in ranges. It returns the number of stored bytes and of
// compressed chunks.
func mustWrite(t *testing.T, p *Plane, rnd *rand.Rand, body []byte) (refs []*metapb.ChunkRef, stored, packed int) {
	t.Helper()
	refs, seen, err := write(p, storage.Glacier, body)
	if err != nil || !bytes.Equal(seen, body) {
		t.Fatalf("%d bytes: %v; %d were seen", len(body), err, len(seen))
	}
	size := 0
	for _, ref := range refs {
		size, stored = size+int(ref.ObjectBytes()), stored+int(ref.Length)
		if compressed(ref) {
			packed++
		} else if ref.RawLength != 0 {
			t.Fatal(ref)
		}
	}
	if size != len(body) {
		t.Fatalf("the chunks hold %d bytes of %d", size, len(body))
	}
	ranges := [][2]int{{0, len(body)}, {0, 0}, {len(body), 0}, {len(body) - 1, 1}}
	for range 6 {
		off := rnd.IntN(len(body))
		ranges = append(ranges, [2]int{off, 1 + rnd.IntN(len(body)-off)}, [2]int{off, min(100, len(body)-off)})
	}
	for _, r := range ranges {
		if got, err := read(p, refs, int64(r[0]), int64(r[1])); err != nil || !bytes.Equal(got, body[r[0]:r[0]+r[1]]) {
			t.Fatalf("%d bytes from %d of %d: %d came, %v", r[1], r[0], len(body), len(got), err)
		}
	}
	for _, r := range [][2]int64{{0, int64(len(body)) + 1}, {-1, 1}, {1, int64(len(body))}, {0, -1}} {
		if _, err := read(p, refs, r[0], r[1]); !errs.Is(err, errs.InvalidRange) {
			t.Fatalf("%d bytes from %d of %d: %v", r[1], r[0], len(body), err)
		}
	}
	free(t, p)
	return refs, stored, packed
}

func TestRoundTrip(t *testing.T) {
	rnd := rand.New(rand.NewPCG(seed.Of(t), 0))
	f := newFake()
	p := newPlane(t, f)
	for _, n := range []int{1, 100, 5000, frameBytes - 1, frameBytes, frameBytes + 1, 5*frameBytes/2 + 3} {
		if _, stored, packed := mustWrite(t, p, rnd, testkit.RandomBytes(rnd, n)); stored != n || packed != 0 {
			t.Errorf("%d random bytes are stored as %d", n, stored)
		}
		body := text(rnd, n)
		refs, stored, packed := mustWrite(t, p, rnd, body)
		if n >= 5000 && (stored > n/2 || packed != 1 || len(refs) != 1) || n <= 100 && stored != n {
			t.Errorf("%d bytes of text are stored as %d in %d chunks", n, stored, len(refs))
		}
		if packed == 0 {
			continue
		}
		plain, err := zstd.NewReader(bytes.NewReader(f.chunks[storage.ChunkID(refs[0].Id)])) // a decoder without knowledge of the table
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(plain); err != nil || !bytes.Equal(got, body) {
			t.Errorf("a plain decoder reads %d bytes of %d, %v", len(got), n, err)
		}
		plain.Close()
	}
	p.pieces = 2 * frameBytes
	n := 5*frameBytes + 1000
	if refs, _, packed := mustWrite(t, p, rnd, text(rnd, n)); len(refs) != 3 || packed != 3 {
		t.Errorf("%d chunks, %d of them compressed", len(refs), packed)
	}
	mixed := slices.Concat(testkit.RandomBytes(rnd, 2*frameBytes), text(rnd, 2*frameBytes), testkit.RandomBytes(rnd, 100_000))
	refs, _, _ := mustWrite(t, p, rnd, mixed)
	if len(refs) != 3 || compressed(refs[0]) || !compressed(refs[1]) || compressed(refs[2]) {
		t.Errorf("a text between random bytes: %v", refs)
	}
}

// TestOtherClasses checks that other classes are written and read as if this package did not exist.
func TestOtherClasses(t *testing.T) {
	f := newFake()
	p := newPlane(t, f)
	body := text(rand.New(rand.NewPCG(1, 2)), 3_000_000)
	for _, class := range []storage.StorageClass{storage.Standard, storage.StandardIA, storage.OnezoneIA, storage.IntelligentTiering, storage.GlacierIR, storage.ReducedRedundancy, "?"} {
		refs, seen, err := write(p, class, body)
		if err != nil || len(refs) != 1 || refs[0].Length != uint64(len(body)) || compressed(refs[0]) || !bytes.Equal(seen, body) {
			t.Fatal(class, refs, err)
		}
		if got, err := read(p, refs, 10, 100); err != nil || !bytes.Equal(got, body[10:110]) {
			t.Fatal(class, err)
		}
	}
	for _, class := range []storage.StorageClass{storage.Glacier, storage.DeepArchive} {
		if refs, _, err := write(p, class, body); err != nil || !compressed(refs[0]) {
			t.Fatal(class, refs, err)
		}
	}
	p.chunks = idle{}
	refs := []*metapb.ChunkRef{{Length: 1}, {Length: 1}}
	req := chunkio.WriteRequest{Class: storage.Standard, Size: 1}
	if n := testing.AllocsPerRun(100, func() {
		_, _ = p.Write(t.Context(), req)
		_ = p.Read(t.Context(), io.Discard, storage.Owner{}, refs, 0, 2)
	}); n > 0 {
		t.Errorf("%v allocations on the way of an object of another class", n)
	}
}

// idle does nothing.
type idle struct{}

func (idle) Write(context.Context, chunkio.WriteRequest) ([]*metapb.ChunkRef, error) { return nil, nil }
func (idle) Read(context.Context, io.Writer, storage.Owner, []*metapb.ChunkRef, int64, int64) error {
	return nil
}
func (idle) Rebuild(context.Context, storage.Owner, *metapb.ChunkRef, []int) error { return nil }

// TestSampling checks which parts of a body are compressed after an estimate.
func TestSampling(t *testing.T) {
	rnd := rand.New(rand.NewPCG(seed.Of(t), 0))
	p := newPlane(t, newFake())
	p.pieces = 6 * frameBytes
	noise := func(frames int) []byte { return testkit.RandomBytes(rnd, frames*frameBytes) }
	words := func(frames int) []byte { return text(rnd, frames*frameBytes) }
	for name, c := range map[string]struct {
		body []byte
		want []bool
	}{
		"noise":                   {noise(7), []bool{false, false}},
		"short noise before text": {slices.Concat(noise(1)[:200_000], words(1)), []bool{true}},
		"noise before text":       {slices.Concat(noise(3), words(2)), []bool{false, true}},
		"long noise before text":  {slices.Concat(noise(4), words(3)), []bool{false, true}},
		"noise before short text": {slices.Concat(noise(5), words(1)), []bool{false, true}},
		"text in a third piece":   {slices.Concat(noise(17), words(2)), []bool{false, false, false, true}},
		"long noise after text":   {slices.Concat(words(6), noise(5), words(1)), []bool{true, true}},
		"text before noise":       {slices.Concat(words(1)[:100_000], noise(1)), []bool{true}},
		"repeated noise":          {bytes.Repeat(noise(1)[:8192], 64), []bool{true}},
		"noise in base64":         {base64.StdEncoding.AppendEncode(nil, noise(1)), []bool{true}},
	} {
		refs, _, _ := mustWrite(t, p, rnd, c.body)
		var got []bool
		for _, ref := range refs {
			got = append(got, compressed(ref))
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: chunks are compressed: %v, want %v", name, got, c.want)
		}
	}
}

func TestNoiseNeverReachesTheEncoder(t *testing.T) {
	rnd := rand.New(rand.NewPCG(seed.Of(t), 0))
	p := newPlane(t, newFake())
	p.pieces = 6 * frameBytes
	for _, n := range []int{100_000, aheadBytes, 8*frameBytes + 5000} {
		body := testkit.RandomBytes(rnd, n)
		w := &writer{plane: p, ctx: t.Context(), pieceMax: p.pieces, req: chunkio.WriteRequest{Size: int64(n), Body: bytes.NewReader(body)}}
		for w.read < w.req.Size {
			testkit.Must(t, w.skipNoise(min(w.req.Size-w.read, w.pieceMax)))
			if w.promising {
				t.Fatalf("%d random bytes would be compressed from %d on", n, w.read)
			}
		}
	}
}

// TestWrongBodies checks that a body that violates its contract does not reach any drive, as long as it is a single
// piece.
func TestWrongBodies(t *testing.T) {
	f := newFake()
	p := newPlane(t, f)
	p.pieces = 2 * frameBytes
	body := text(rand.New(rand.NewPCG(1, 2)), 2*frameBytes)
	broken := errors.New("broken")
	for what, c := range map[string]struct {
		body  io.Reader
		check func(error) bool
	}{
		"short":     {bytes.NewReader(body[:len(body)-1]), func(err error) bool { return errs.Is(err, errs.IncompleteBody) }},
		"shorter":   {bytes.NewReader(body[:frameBytes]), func(err error) bool { return errs.Is(err, errs.IncompleteBody) }},
		"long":      {io.MultiReader(bytes.NewReader(body), bytes.NewReader([]byte{1})), func(err error) bool { return errs.Is(err, errs.EntityTooLarge) }},
		"wrong end": {io.MultiReader(bytes.NewReader(body), iotest.ErrReader(broken)), func(err error) bool { return errors.Is(err, broken) }},
		"wrong":     {io.MultiReader(bytes.NewReader(body[:100]), iotest.ErrReader(broken)), func(err error) bool { return errors.Is(err, broken) }},
		"stuck":     {stuck{bytes.NewReader(body)}, func(err error) bool { return errors.Is(err, io.ErrNoProgress) }},
	} {
		refs, err := p.Write(t.Context(), chunkio.WriteRequest{Class: storage.Glacier, Size: int64(len(body)), Body: c.body})
		if !c.check(err) || refs != nil || f.writes > 0 {
			t.Errorf("%s: %v, %v, %d writes", what, refs, err, f.writes)
		}
		free(t, p)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := p.Write(ctx, chunkio.WriteRequest{Class: storage.Glacier, Size: int64(len(body)), Body: bytes.NewReader(body)}); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// stuck never returns io.EOF.
type stuck struct{ r io.Reader }

func (s stuck) Read(p []byte) (int, error) {
	n, err := s.r.Read(p)
	if err == io.EOF {
		err = nil
	}
	return n, err
}

// TestChunkEndsEarly checks that a compressed chunk is written again if its placement group fails during the write.
func TestChunkEndsEarly(t *testing.T) {
	rnd := rand.New(rand.NewPCG(seed.Of(t), 0))
	for what, c := range map[string]struct {
		split          func(int) bool
		writes, packed int
		chunks         int
	}{
		"once":   {func(n int) bool { return n == 1 }, 3, 2, 2},
		"twice":  {func(n int) bool { return n <= 2 }, 4, 1, 2},
		"always": {func(int) bool { return true }, 6, 0, 4},
	} {
		f := newFake()
		f.split = c.split
		p := newPlane(t, f)
		p.pieces = frameBytes
		refs, _, packed := mustWrite(t, p, rnd, text(rnd, frameBytes+50_000))
		if f.writes != c.writes || packed != c.packed || len(refs) != c.chunks {
			t.Errorf("%s: %d writes, %d chunks, %d of them compressed", what, f.writes, len(refs), packed)
		}
	}
}

// TestMemory checks the memory limits. A read that waits too long gets Busy. Instead of waiting, a write is stored
// uncompressed or in smaller pieces.
func TestMemory(t *testing.T) {
	rnd := rand.New(rand.NewPCG(seed.Of(t), 0))
	p := newPlane(t, newFake())
	body := text(rnd, 4*frameBytes)
	const held = 24<<20 - 9*frameBytes/2 // enough for a writer, and less than a frame to grow
	if !p.writing.TryAcquire(held) {
		t.Fatal("no budget")
	}
	refs, _, err := write(p, storage.Glacier, body)
	if err != nil || len(refs) != 4 {
		t.Fatalf("%d chunks, %v", len(refs), err)
	}
	if got, err := read(p, refs, 0, int64(len(body))); err != nil || !bytes.Equal(got, body) {
		t.Fatal(err)
	}
	if !p.writing.TryAcquire(frameBytes) {
		t.Fatal("not given back")
	}
	whole, _, err := write(p, storage.Glacier, body)
	if err != nil || len(whole) != 1 || compressed(whole[0]) {
		t.Fatalf("a body that finds no memory to be compressed: %d chunks, %v", len(whole), err)
	}
	if got, err := read(p, whole, 0, int64(len(body))); err != nil || !bytes.Equal(got, body) {
		t.Fatal(err)
	}
	if refs, _, err := write(p, storage.Glacier, body[:5000]); err != nil || !compressed(refs[0]) {
		t.Fatal("a small body needs little", err)
	}
	p.writing.Release(held + frameBytes)
	if !p.reading.TryAcquire(24<<20 - frameBytes) {
		t.Fatal("no budget")
	}
	if _, err := read(p, refs, 0, 1); !errs.Is(err, errs.Busy) {
		t.Fatal(err)
	}
	p.reading.Release(24<<20 - frameBytes)
	free(t, p)
}

// TestManyPieces checks that a row can refer to all chunks of any body.
func TestManyPieces(t *testing.T) {
	w := &writer{}
	size := int64(storage.PutBytesMax)
	for w.read < size && w.mayCut(size-w.read) {
		w.read += frameBytes // the shortest possible pieces
		w.refs = append(w.refs, nil)
	}
	rest := int(size-w.read+storage.ChunkBytesMax-1) / storage.ChunkBytesMax
	if n := len(w.refs) + rest; n > storage.ObjectChunksMax-chunksSpare || len(w.refs) < 30 {
		t.Errorf("%d pieces and %d chunks behind them", len(w.refs), rest)
	}
}

// TestDamage checks that a read returns correct data or Corrupt, whatever damage the stored bytes have.
func TestDamage(t *testing.T) {
	rnd := rand.New(rand.NewPCG(seed.Of(t), 0))
	f := newFake()
	p := newPlane(t, f)
	for _, n := range []int{20_000, 2*frameBytes + 20_000} {
		body := text(rnd, n)
		refs, _, err := write(p, storage.Glacier, body)
		if err != nil {
			t.Fatal(err)
		}
		ref := refs[0]
		id := storage.ChunkID(ref.Id)
		good := f.chunks[id]
		corrupt := 0
		for i := range 300 {
			bad := bytes.Clone(good)
			at := rnd.IntN(len(bad))
			if i%2 == 0 {
				at = len(bad) - 1 - rnd.IntN(int(tableLen(framesOf(int64(n), frameBytes))))
			}
			bad[at] ^= 1 << rnd.IntN(8)
			f.chunks[id] = bad
			got, err := read(p, refs, 0, int64(n))
			if !bytes.HasPrefix(body, got) || err == nil && len(got) != n || err != nil && !errs.Is(err, errs.Corrupt) {
				t.Fatalf("byte %d of %d: %d bytes of %d, %v", at, len(bad), len(got), n, err)
			}
			if err != nil {
				corrupt++
			}
		}
		if corrupt < 280 {
			t.Errorf("only %d of 300 damages were noticed", corrupt)
		}
		f.chunks[id] = good
		for what, change := range map[string]func(*metapb.ChunkRef){
			"longer":       func(r *metapb.ChunkRef) { r.RawLength++ },
			"shorter":      func(r *metapb.ChunkRef) { r.RawLength-- },
			"much longer":  func(r *metapb.ChunkRef) { r.RawLength = storage.ChunkBytesMax },
			"too long":     func(r *metapb.ChunkRef) { r.RawLength = 1 << 62 },
			"not shorter":  func(r *metapb.ChunkRef) { r.RawLength = r.Length },
			"other frames": func(r *metapb.ChunkRef) { r.FrameBytes = metapb.FrameBytesMin },
			"no frames":    func(r *metapb.ChunkRef) { r.FrameBytes = 0 },
			"huge frames":  func(r *metapb.ChunkRef) { r.FrameBytes = 1 << 31 },
			"empty":        func(r *metapb.ChunkRef) { r.Length = 0 },
			"another way":  func(r *metapb.ChunkRef) { r.Compression = 99 },
			"stored short": func(r *metapb.ChunkRef) { r.Length -= 5 },
		} {
			r := proto.CloneOf(ref)
			change(r)
			if got, err := read(p, []*metapb.ChunkRef{r}, 0, 10); !errs.Is(err, errs.Corrupt) {
				t.Errorf("%s: %d bytes, %v", what, len(got), err)
			}
		}
		full := errors.New("full")
		if err := p.Read(t.Context(), failing{full}, storage.Owner{}, refs, 0, 10); !errors.Is(err, full) {
			t.Error(err)
		}
		free(t, p)
	}
}

type failing struct{ err error }

func (f failing) Write([]byte) (int, error) { return 0, f.err }

func FuzzTable(f *testing.F) {
	f.Add(appendTable(nil, 2*frameBytes+7, frameBytes, []int{100, 2, frameBytes}), int64(2*frameBytes+7), int64(0))
	f.Add(appendTable(nil, 7, frameBytes, []int{9}), int64(7), int64(34))
	f.Fuzz(func(t *testing.T, b []byte, raw, stored int64) {
		if raw <= 0 || raw > storage.ChunkBytesMax {
			return
		}
		at, err := parseTable(b, raw, stored, frameBytes)
		if err != nil {
			if !errs.Is(err, errs.Corrupt) {
				t.Fatal(err)
			}
			return
		}
		var lengths []int
		for i := range len(at) - 1 {
			lengths = append(lengths, int(at[i+1]-at[i]))
		}
		again := appendTable(nil, raw, frameBytes, lengths)
		again[len(again)-5] = b[len(b)-5] // unused flags
		if at[0] != 0 || at[len(at)-1]+int64(len(b)) != stored || !bytes.Equal(again, b) {
			t.Fatalf("%x is read as %v", b, at)
		}
	})
}

// FuzzChunk reads arbitrary bytes as a compressed chunk.
func FuzzChunk(f *testing.F) {
	p := newPlane(f, newFake())
	rnd := rand.New(rand.NewPCG(1, 2))
	for _, body := range [][]byte{text(rnd, 3000), bytes.Repeat([]byte("the same "), 120_000)} { // small ones can be mutated faster
		n, fk := len(body), newFake()
		refs, _, err := write(newPlane(f, fk), storage.Glacier, body)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(fk.chunks[storage.ChunkID(refs[0].Id)], uint64(n), int64(0), int64(n))
	}
	f.Add(binary.LittleEndian.AppendUint32(nil, seekableMagic), uint64(1<<20), int64(1), int64(1))
	f.Fuzz(func(t *testing.T, stored []byte, raw uint64, off, n int64) {
		fk := newFake()
		ref := fk.keep(stored)
		ref.Compression, ref.RawLength, ref.FrameBytes = metapb.Compression_ZSTD_SEEKABLE, raw, frameBytes
		q := *p
		q.chunks = fk
		got, err := read(&q, []*metapb.ChunkRef{ref}, off, n)
		switch {
		case err == nil && int64(len(got)) != n:
			t.Fatalf("%d bytes and not %d", len(got), n)
		case err != nil && !errs.Is(err, errs.Corrupt) && !errs.Is(err, errs.InvalidRange):
			t.Fatal(err)
		}
	})
}

func TestReadWaitsForMemoryWhileLinksHaveABacklog(t *testing.T) {
	p := newPlane(t, newFake())
	refs, _, err := write(p, storage.Glacier, make([]byte, frameBytes))
	testkit.Must(t, err)
	testkit.Must(t, p.reading.Acquire(t.Context(), 24<<20))
	waits := 0
	p.backlog = func() int64 {
		if waits++; waits == 3 {
			p.reading.Release(24 << 20)
		}
		return 1
	}
	_, err = read(p, refs, 0, 1)
	testkit.Must(t, err)
}
