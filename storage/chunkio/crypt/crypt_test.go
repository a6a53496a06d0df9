package crypt

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio"
	"cairn/storage/chunkio/compress"
	"cairn/storage/chunkio/rewrite"
	"cairn/storage/codec/widegcm"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// ahead is the memory for reading bodies ahead, as in the default configuration.
const ahead = 24 << 20

// fake is an in-memory data plane that divides its input at stripes and returns data in pieces of any length.
type fake struct {
	mu     sync.Mutex // a rewrite reads and writes at the same time
	rnd    *rand.Rand
	chunks map[string][]byte
	whole  bool // nothing is divided
}

func newFake(rnd *rand.Rand) *fake { return &fake{rnd: rnd, chunks: map[string][]byte{}} }

func (f *fake) intN(n int) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.rnd.IntN(n)
}

func (f *fake) Write(_ context.Context, req chunkio.WriteRequest) (refs []*metapb.ChunkRef, err error) {
	left := req.Size
	for left > 0 {
		n := min(left, storage.ChunkBytesMax)
		if !f.whole {
			n = min(left, int64(1+f.intN(4))*64<<10)
		}
		p := make([]byte, n)
		for at := 0; at < len(p); {
			m, err := req.Body.Read(p[at:min(len(p), at+1+f.intN(100_000))])
			if at += m; err != nil {
				return nil, err
			}
		}
		if req.Tee != nil {
			req.Tee(p)
		}
		f.mu.Lock()
		id := storage.NewChunkID(1, f.rnd.Uint64())
		f.chunks[string(id[:])] = p
		f.mu.Unlock()
		refs = append(refs, &metapb.ChunkRef{Id: id[:], Pg: 1, K: 1, M: 1, StripeBytes: 1 << 20, Length: uint64(n)})
		left -= n
	}
	return refs, req.ExpectEnd()
}

func (f *fake) Read(_ context.Context, dst io.Writer, _ storage.Owner, refs []*metapb.ChunkRef, off, n int64) error {
	var all []byte
	f.mu.Lock()
	for _, ref := range refs {
		all = append(all, f.chunks[string(ref.Id)]...)
	}
	f.mu.Unlock()
	for rest := all[off : off+n]; len(rest) > 0; {
		m := min(len(rest), 1+f.intN([]int{80_000, 600_000}[f.intN(2)]))
		p := bytes.Clone(rest[:m])
		if _, err := dst.Write(p); err != nil {
			return err
		}
		clear(p) // it was valid only during the call
		rest = rest[m:]
	}
	return nil
}

func (f *fake) Rebuild(context.Context, storage.Owner, *metapb.ChunkRef, []int) error { return nil }

func (f *fake) compress(t testing.TB) *compress.Plane {
	t.Helper()
	c, err := compress.New(compress.Config{Chunks: f})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func text(rnd *rand.Rand, n int) []byte {
	b := make([]byte, 0, n+10)
	for len(b) < n {
		b = fmt.Appendf(b, "%d ", rnd.IntN(1000))
	}
	return b[:n]
}

// TestRanges checks that ranges of bodies of any length are read as they were written, with and without compression,
// even after their chunks were rewritten without the key. The stored bytes must not contain any of the data.
func TestRanges(t *testing.T) {
	tier.CI(t)
	rnd := rand.New(rand.NewPCG(seed.Of(t), 1))
	f := newFake(rnd)
	c, plane := New(f, ahead), f.compress(t)
	c.Wide = widegcm.NewGuard()
	sizes := []int{1, opened - 1, opened, opened + 1, 4 * opened, 64<<10 - 64, 64 << 10}
	for range 40 {
		sizes = append(sizes, 1+rnd.IntN(1<<20))
	}
	for i, size := range sizes {
		body := text(rnd, size)
		class := []storage.StorageClass{storage.Standard, storage.Glacier}[i%2]
		f.whole = class == storage.Glacier // otherwise compression would be given up
		owner := storage.Owner{Bucket: 1, Key: "k", Write: storage.WriteID{byte(i)}}
		key := NewKey()
		var seen bytes.Buffer
		var spare *RecoveryKey
		if i%4 < 2 {
			spare = &RecoveryKey{Name: RecoveryKeyName{7}, By: [32]byte{8}}
		}
		coded := plane.Over(c.With(key, spare))
		refs, err := coded.Write(t.Context(), chunkio.WriteRequest{
			Owner: owner, Class: class, Size: int64(size), Body: iotest.HalfReader(bytes.NewReader(body)), Tee: func(p []byte) { seen.Write(p) },
		})
		if err != nil || !bytes.Equal(seen.Bytes(), body) {
			t.Fatalf("%d bytes: %v; %d bytes seen", size, err, seen.Len())
		}
		data := &metapb.Data{Chunks: refs, Seal: &metapb.Seal{Key: key.Seal(&[32]byte{9}, KeyBinding{Owner: owner, Size: int64(size)})}}
		if !data.WellSealed() || rewrite.SizeOf(data) != uint64(size) {
			t.Fatalf("%d bytes are %d: %v", size, rewrite.SizeOf(data), refs)
		}
		for id, p := range f.chunks {
			if size > 20 && bytes.Contains(p, body[:20]) {
				t.Fatalf("chunk %x has plain bytes", id)
			}
		}
		if i%3 == 0 {
			r := rewrite.Rewriter{
				Plane:    plane,
				BirthMS:  func() int64 { return 1 },
				Topology: func() *topology.Topology { return nil },
				Propose: func(_ context.Context, op *metapb.RewriteDataOp) error {
					data = op.Data
					return nil
				},
			}
			if _, ok, err := r.Do(t.Context(), &rewrite.Job{Owner: owner, Class: storage.StandardIA, Data: data, Op: &metapb.RewriteDataOp{}, Moves: func(*metapb.ChunkRef) bool { return rnd.IntN(3) > 0 }}); err != nil || !ok {
				t.Fatal(ok, err)
			}
		}
		if err := Follow(data.Chunks); err != nil {
			t.Fatalf("%d bytes: %v %v", size, err, data.Chunks)
		}
		for range 10 {
			off := rnd.IntN(size)
			n := 1 + rnd.IntN(size-off)
			var got bytes.Buffer
			if err := coded.Read(t.Context(), &got, owner, data.Chunks, int64(off), int64(n)); err != nil || !bytes.Equal(got.Bytes(), body[off:off+n]) {
				t.Fatalf("%d bytes from %d on of %d: %v, %d came", n, off, size, err, got.Len())
			}
		}
		if spare != nil && class == storage.Standard {
			if got := salvage(t, f, rnd, owner, data.Chunks); !bytes.Equal(got, body) {
				t.Fatalf("%d bytes of %d were salvaged, or others", len(got), size)
			}
		}
	}
}

// salvage reads chunks without the information in their references, in any order, and returns their contents in the
// correct order.
func salvage(t *testing.T, f *fake, rnd *rand.Rand, owner storage.Owner, refs []*metapb.ChunkRef) (all []byte) {
	t.Helper()
	s := NewSalvage(owner, func(name RecoveryKeyName) [][32]byte {
		if name != (RecoveryKeyName{7}) {
			t.Errorf("key %x was asked for", name)
		}
		return [][32]byte{{9}, {8}}
	})
	for _, ref := range refs {
		s.Learn(f.chunks[string(ref.Id)])
	}
	got := make([]bytes.Buffer, len(refs))
	for _, i := range rnd.Perm(len(refs)) {
		w := s.Chunk(&got[i])
		if _, err := io.Copy(w, iotest.HalfReader(bytes.NewReader(f.chunks[string(refs[i].Id)]))); err != nil {
			t.Fatal(err)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
	}
	for i := range got {
		all = append(all, got[i].Bytes()...)
	}
	return all
}

// TestSalvageRefuses checks that salvage rejects data that it cannot decrypt, with a reason, and returns unencrypted
// data unchanged.
func TestSalvageRefuses(t *testing.T) {
	f := newFake(rand.New(rand.NewPCG(seed.Of(t), 1)))
	owner, body := storage.Owner{Bucket: 1, Key: "k"}, bytes.Repeat([]byte("text"), 1000)
	for _, c := range []struct {
		spare *RecoveryKey
		by    *[32]byte
		owner storage.Owner
		want  string
	}{
		{nil, nil, owner, ""},
		{&RecoveryKey{By: [32]byte{1}}, &[32]byte{1}, owner, ""},
		{&RecoveryKey{By: [32]byte{1}}, nil, owner, "not among those that were given"},
		{&RecoveryKey{By: [32]byte{1}}, &[32]byte{2}, owner, "sealed by another one"},
		{&RecoveryKey{By: [32]byte{1}}, &[32]byte{1}, storage.Owner{Bucket: 2, Key: "k"}, "for other data"},
		{&RecoveryKey{Kind: RecoveryByClient, By: [32]byte{1}}, &[32]byte{1}, owner, "only its client has the key"},
		{&RecoveryKey{Kind: RecoveryByService, Name: RecoveryKeyName{0xab}}, &[32]byte{1}, owner, "master key ab00"},
	} {
		write := f.Write
		if c.spare != nil {
			write = New(f, ahead).With(NewKey(), c.spare).Write
		}
		chunks, err := write(t.Context(), chunkio.WriteRequest{Owner: owner, Size: int64(len(body)), Body: bytes.NewReader(body)})
		if err != nil {
			t.Fatal(err)
		}
		var got bytes.Buffer
		w := NewSalvage(c.owner, func(RecoveryKeyName) (keys [][32]byte) {
			if c.by != nil {
				keys = append(keys, *c.by)
			}
			return keys
		}).Chunk(&got)
		_, err = w.Write(f.chunks[string(chunks[0].Id)])
		if err == nil {
			err = w.Close()
		}
		switch {
		case c.want == "" && (err != nil || !bytes.Equal(got.Bytes(), body)):
			t.Errorf("%+v: %v, %d bytes", c.spare, err, got.Len())
		case c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want) || got.Len() > 0):
			t.Errorf("want %q: %v, %d bytes", c.want, err, got.Len())
		}
	}
}

// TestNothingMoves checks that data cannot be decrypted in another position, and that no wrong data is returned before
// this is detected.
func TestNothingMoves(t *testing.T) {
	rnd := rand.New(rand.NewPCG(seed.Of(t), 1))
	for name, change := range map[string]func(f *fake, a, b []*metapb.ChunkRef) []*metapb.ChunkRef{
		"a bit": func(f *fake, a, _ []*metapb.ChunkRef) []*metapb.ChunkRef {
			p := f.chunks[string(a[rnd.IntN(len(a))].Id)]
			p[rnd.IntN(len(p))] ^= 1 << rnd.IntN(8)
			return a
		},
		"two segments": func(f *fake, a, _ []*metapb.ChunkRef) []*metapb.ChunkRef {
			p := f.chunks[string(a[0].Id)]
			first := bytes.Clone(p[:stored])
			copy(p, p[stored:2*stored])
			copy(p[stored:], first)
			return a
		},
		"a segment of another object": func(f *fake, a, b []*metapb.ChunkRef) []*metapb.ChunkRef {
			copy(f.chunks[string(a[0].Id)][:stored], f.chunks[string(b[0].Id)])
			return a
		},
		"the chunks of another object": func(_ *fake, _, b []*metapb.ChunkRef) []*metapb.ChunkRef { return b },
		"two chunks":                   func(_ *fake, a, _ []*metapb.ChunkRef) []*metapb.ChunkRef { a[0], a[1] = a[1], a[0]; return a },
		"the first chunk is missing":   func(_ *fake, a, _ []*metapb.ChunkRef) []*metapb.ChunkRef { return a[1:] },
		"two chunks that claim each other's place": func(_ *fake, a, _ []*metapb.ChunkRef) []*metapb.ChunkRef {
			a[0], a[1] = a[1], a[0]
			a[0].Segment, a[1].Segment = a[1].Segment, a[0].Segment
			return a
		},
		"a chunk that is not encrypted": func(_ *fake, a, _ []*metapb.ChunkRef) []*metapb.ChunkRef {
			a[1] = a[1].AsStored()
			return a
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFake(rnd)
			c, key := New(f, ahead), NewKey()
			c.Wide = widegcm.NewGuard()
			body := text(rnd, 1<<20)
			write := func(k *Key) []*metapb.ChunkRef {
				refs, err := c.With(k, nil).Write(t.Context(), chunkio.WriteRequest{Size: int64(len(body)), Body: bytes.NewReader(body)})
				if err != nil {
					t.Fatal(err)
				}
				return refs
			}
			refs := change(f, write(key), write(NewKey()))
			var got bytes.Buffer
			err := Follow(refs)
			if err == nil {
				err = c.With(key, nil).Read(t.Context(), &got, storage.Owner{}, refs, 0, int64(len(body)))
			}
			if !errs.Is(err, errs.Corrupt) || !bytes.HasPrefix(body, got.Bytes()) {
				t.Errorf("%v; %d bytes came", err, got.Len())
			}
		})
	}
}

// TestSeal checks that a data key can be decrypted only with the key that encrypted it, and only for its own data.
func TestSeal(t *testing.T) {
	by, key := &[32]byte{1, 2, 3}, NewKey()
	at := KeyBinding{Owner: storage.Owner{Bucket: 1, Key: "key", Write: storage.WriteID{4}}, Part: 5, Size: 6}
	sealed := key.Seal(by, at)
	k, err := Open(by, sealed, at)
	if err != nil || k.raw != key.raw {
		t.Fatal(err)
	}
	if bytes.Equal(sealed, key.Seal(by, at)) || bytes.Contains(sealed, key.raw[:8]) {
		t.Error("the same seal twice, or an open one")
	}
	for name, change := range map[string]func(*KeyBinding){
		"bucket": func(p *KeyBinding) { p.Owner.Bucket++ }, "key": func(p *KeyBinding) { p.Owner.Key += "s" }, "write": func(p *KeyBinding) { p.Owner.Write[0]++ },
		"part": func(p *KeyBinding) { p.Part++ }, "size": func(p *KeyBinding) { p.Size-- },
	} {
		other := at
		change(&other)
		if _, err := Open(by, sealed, other); !errs.Is(err, errs.Corrupt) {
			t.Errorf("it opens for another %s: %v", name, err)
		}
	}
	if _, err := Open(&[32]byte{1}, sealed, at); !errs.Is(err, errs.Corrupt) {
		t.Errorf("it opens with another key: %v", err)
	}
	for i := range sealed {
		bent := bytes.Clone(sealed)
		bent[i] ^= 1
		if _, err := Open(by, bent, at); !errs.Is(err, errs.Corrupt) {
			t.Errorf("it opens with byte %d changed: %v", i, err)
		}
	}
}

// FuzzOpen checks that any row contains either a valid encrypted key or causes an error.
func FuzzOpen(f *testing.F) {
	by := &[32]byte{1}
	at := KeyBinding{Owner: storage.Owner{Bucket: 1, Key: "key"}, Size: 6}
	// A constant, because each fuzzing process would seal a different key, and take the others for forgeries.
	sealed, _ := hex.DecodeString("0183a8f53dca1596a32cffe38307c77737f1cf00bf675af972c30f89152e24eaa9" +
		"7faac51984f7874faddfb7c1d028437a153bba4f7acec1bb0c4a98d4d0ee98a0")
	if _, err := Open(by, sealed, at); err != nil {
		f.Fatalf("want the unchanged key to open, got %v", err)
	}
	f.Add(sealed)
	f.Add(sealed[:20])
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		if k, err := Open(by, b, at); err == nil && !bytes.Equal(b, sealed) {
			t.Errorf("%x opens to %x", b, k.raw)
		} else if err != nil && !errs.Is(err, errs.Corrupt) {
			t.Error(err)
		}
		data := &metapb.Data{}
		if data.UnmarshalVT(b) == nil && data.WellSealed() { // invalid references must not cause a panic, either
			_ = Follow(data.Chunks)
			_ = data.InlineBytes()
		}
	})
}

// slowBody returns a few bytes at a time.
type slowBody struct {
	left  int
	pause func() time.Duration
}

func (s *slowBody) Read(p []byte) (int, error) {
	if s.left == 0 {
		return 0, io.EOF
	}
	time.Sleep(s.pause())
	n := min(len(p), s.left, 1000)
	s.left -= n
	return n, nil
}

// TestSlowBody checks that the reader of the segments can detect a slow body, and that it uses little memory.
func TestSlowBody(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		pause := 100 * time.Millisecond
		s := &sealing{plane: New(nil, ahead).With(NewKey(), nil), stream: 1, req: chunkio.WriteRequest{Size: 1 << 20, Body: &slowBody{1 << 20, func() time.Duration { return pause }}}}
		defer s.close()
		p := make([]byte, 4<<10)
		if _, err := s.Read(p); err != nil || !s.Slow() || s.buf != nil || len(s.small) > opened {
			t.Fatalf("slow %v, %d bytes held, %v", s.Slow(), len(s.small), err)
		}
		pause = 0
		if _, err := io.CopyN(io.Discard, s, 100<<10); err != nil || s.Slow() {
			t.Errorf("slow %v, %v", s.Slow(), err)
		}
	})
}

// TestWrongBodies checks that a body that is shorter or longer than announced is rejected, and that a body that fails
// returns its own error.
func TestWrongBodies(t *testing.T) {
	c := New(newFake(rand.New(rand.NewPCG(1, 1))), ahead)
	for _, size := range []int{100, 100_000} {
		for _, b := range []struct {
			body io.Reader
			want errs.Kind
		}{
			{bytes.NewReader(make([]byte, size-1)), errs.IncompleteBody},
			{bytes.NewReader(make([]byte, size+1)), errs.EntityTooLarge},
			{io.MultiReader(bytes.NewReader(make([]byte, size-1)), iotest.ErrReader(errs.New(errs.BadDigest, "", "", ""))), errs.BadDigest},
			{io.MultiReader(bytes.NewReader(make([]byte, size)), iotest.ErrReader(errs.New(errs.BadDigest, "", "", ""))), errs.BadDigest},
		} {
			if _, err := c.With(NewKey(), nil).Write(t.Context(), chunkio.WriteRequest{Size: int64(size), Body: b.body}); errs.KindOf(err) != b.want {
				t.Errorf("%d bytes: %v, want %v", size, err, b.want)
			}
		}
	}
}

// repeated is a data plane without any cost: every chunk has the same bytes.
type repeated struct{ p []byte }

func (r repeated) Write(_ context.Context, req chunkio.WriteRequest) ([]*metapb.ChunkRef, error) {
	for n := int64(0); n < req.Size; {
		at := n % int64(len(r.p))
		m, err := req.Body.Read(r.p[at:min(int64(len(r.p)), at+req.Size-n)])
		if n += int64(m); err != nil {
			return nil, err
		}
	}
	return []*metapb.ChunkRef{{Length: uint64(req.Size)}}, nil
}

func (r repeated) Read(_ context.Context, dst io.Writer, _ storage.Owner, _ []*metapb.ChunkRef, off, n int64) error {
	for n > 0 {
		m := min(n, 64<<10, int64(len(r.p))-off%int64(len(r.p)))
		if _, err := dst.Write(r.p[off%int64(len(r.p)):][:m]); err != nil {
			return err
		}
		off, n = off+m, n-m
	}
	return nil
}

func (repeated) Rebuild(context.Context, storage.Owner, *metapb.ChunkRef, []int) error { return nil }

// BenchmarkObject measures the entire encryption work for a PUT or a GET of an object, including its envelope.
func BenchmarkObject(b *testing.B) {
	by, at := &[32]byte{1}, KeyBinding{Owner: storage.Owner{Bucket: 1, Key: "some/key"}}
	for _, size := range []int{4 << 10, 16 << 20} {
		at.Size = int64(size)
		body := make([]byte, size)
		plane := New(repeated{make([]byte, 1<<20)}, ahead)
		b.Run(fmt.Sprintf("put/%d", size), func(b *testing.B) {
			b.SetBytes(int64(size))
			b.ReportAllocs()
			for b.Loop() {
				key := NewKey()
				if _, err := plane.With(key, nil).Write(b.Context(), chunkio.WriteRequest{Size: int64(size), Body: bytes.NewReader(body)}); err != nil {
					b.Fatal(err)
				}
				key.Seal(by, at)
			}
		})
		b.Run(fmt.Sprintf("get/%d", size), func(b *testing.B) {
			key := NewKey()
			// Repeat one chunk of the plane, because only a chunk of at most 1 MiB can be decrypted.
			plane := New(repeated{make([]byte, min(metapb.SealedBytes(int64(size), false), 1<<20))}, ahead)
			n := min(int64(size), 64*opened)
			refs, err := plane.With(key, nil).Write(b.Context(), chunkio.WriteRequest{Size: n, Body: bytes.NewReader(body[:n])})
			if err != nil {
				b.Fatal(err)
			}
			sealed := key.Seal(by, at)
			b.SetBytes(int64(size))
			b.ReportAllocs()
			for b.Loop() {
				k, err := Open(by, sealed, at)
				if err != nil {
					b.Fatal(err)
				}
				for left := int64(size); left > 0; left -= n {
					if err := plane.With(k, nil).Read(b.Context(), io.Discard, storage.Owner{}, refs, 0, min(left, n)); err != nil {
						b.Fatal(err)
					}
				}
			}
		})
	}
}

// blocks is a digest that expects only whole blocks, except at the end.
type blocks struct {
	t    *testing.T
	left int64
	n    int64
}

func (b *blocks) Add(p []byte) int64 {
	b.n, b.left = b.n+int64(len(p)), b.left-int64(len(p))
	if b.n%64 != 0 && b.left > 0 {
		b.t.Errorf("after %d bytes, inside a block of MD5, a piece ends", b.n)
	}
	return b.n
}
func (*blocks) Settle(int64) {}
func (*blocks) Drop()        {}

// TestDigestGetsWholeBlocks checks that pieces of a body are divided between blocks of its hash. Otherwise, the hash is
// never computed together with others.
func TestDigestGetsWholeBlocks(t *testing.T) {
	const size = 1 << 20
	f := newFake(rand.New(rand.NewPCG(seed.Of(t), 1)))
	d := &blocks{t: t, left: size}
	c := New(f, ahead)
	if _, err := c.With(NewKey(), &RecoveryKey{}).Write(t.Context(), chunkio.WriteRequest{Size: size, Body: bytes.NewReader(make([]byte, size)), Digest: d}); err != nil {
		t.Fatal(err)
	}
	if held := c.buffers.held.Load() + c.buffers.wides.Load(); d.n != size || held != 0 {
		t.Errorf("%d bytes were hashed, %d buffers are held", d.n, held)
	}
}

// BenchmarkCipher measures the time of crypto/cipher alone for a segment, which is the minimum cost of encryption.
func BenchmarkCipher(b *testing.B) {
	var id segmentID
	key, plain := NewKey(), make([]byte, opened)
	sealed := key.aead.Seal(nil, id.nonce[:], plain, id.at[:])
	b.Run("seal", func(b *testing.B) {
		b.SetBytes(opened)
		for b.Loop() {
			key.aead.Seal(sealed[:0], id.nonce[:], plain, id.at[:])
		}
	})
	b.Run("open", func(b *testing.B) {
		b.SetBytes(opened)
		for b.Loop() {
			if _, err := key.aead.Open(plain[:0], id.nonce[:], sealed, id.at[:]); err != nil {
				b.Fatal(err)
			}
		}
	})
}
