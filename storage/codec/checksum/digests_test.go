package checksum

import (
	"encoding"
	"hash"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/test/testkit"
)

// watchedHash counts the bytes that are not hashed in a lane. It calls entered when a batch begins to use it.
type watchedHash struct {
	hash.Hash
	encoding.BinaryUnmarshaler
	entered func()
	alone   *atomic.Int64
}

func (h watchedHash) Write(p []byte) (int, error) {
	h.entered()
	h.alone.Add(int64(len(p)))
	return h.Hash.Write(p)
}

func (h watchedHash) MarshalBinary() ([]byte, error) {
	h.entered()
	return h.Hash.(encoding.BinaryMarshaler).MarshalBinary()
}

// watched is a set of bodies whose batches stop at their first MD5 until proceed is called.
type watched struct {
	all      *Digests
	digests  []*Digest
	arrived  chan struct{} // receives a value for each batch that has stopped
	proceed  func()
	md5Alone atomic.Int64
	shaAlone atomic.Int64
}

func watch(t *testing.T, all *Digests, bodies int) *watched {
	gate := make(chan struct{})
	w := &watched{all: all, arrived: make(chan struct{}), proceed: sync.OnceFunc(func() { close(gate) })}
	stop := func() {
		select {
		case w.arrived <- struct{}{}:
			<-gate
		case <-gate:
		}
	}
	for range bodies {
		d := all.New(math.MaxInt64, true)
		d.markedAt = d.markedAt.Add(time.Hour) // a busy machine must not make it slow
		d.md5.hash = watchedHash{d.md5.hash, d.md5.hash.(encoding.BinaryUnmarshaler), stop, &w.md5Alone}
		d.sha.hash = watchedHash{d.sha.hash, d.sha.hash.(encoding.BinaryUnmarshaler), func() {}, &w.shaAlone}
		w.digests = append(w.digests, d)
		t.Cleanup(d.Release)
	}
	t.Cleanup(w.proceed)
	return w
}

// add gives each body other bytes, and returns a function that finishes and checks their hashes.
func (w *watched) add(t *testing.T, size int) (check func()) {
	data := testkit.Content(1, size+len(w.digests))
	for i, d := range w.digests {
		d.Add(data[i:][:size])
	}
	return func() {
		w.proceed()
		for i, d := range w.digests {
			newReference(data[i:][:size]).check(t, d)
		}
	}
}

// atWork waits until all batches have begun, and returns their number and that of their bodies.
func (w *watched) atWork() (batches, bodies int) {
	w.all.mu.Lock()
	batches, bodies = w.all.batches, w.all.busy
	w.all.mu.Unlock()
	for range batches {
		<-w.arrived
	}
	return batches, bodies
}

func needLanes(t *testing.T) {
	if md5LanesFrom() > lanesMax {
		t.Skip("this processor has no lanes: each hash is computed individually")
	}
}

func TestHashesAtWorkGrowWithTheUploadsAndTheCores(t *testing.T) {
	needLanes(t)
	for _, c := range []struct{ cores, uploads, batches, bodies int }{
		{32, 1, 1, 1}, {32, 2, 2, 2}, {32, 16, 16, 16}, {32, 32, 32, 32}, // each has a core
		{32, 48, 16, 48}, {32, 64, 16, 64}, {32, 256, 16, 256}, // half of the cores have lanes
		{32, 512, 32, 512}, {32, 600, 32, 512}, // all lanes are full
		{2, 2, 2, 2}, {2, 3, 1, 3}, {2, 10, 1, 10}, {2, 16, 1, 16}, {2, 20, 1, 16}, {2, 32, 2, 32},
	} {
		useCores(t, c.cores)
		w := watch(t, &Digests{}, c.uploads)
		check := w.add(t, 1000)
		if batches, bodies := w.atWork(); batches != c.batches || bodies != c.bodies {
			t.Errorf("%d uploads on %d cores: %d goroutines hash %d bodies, want %d and %d",
				c.uploads, c.cores, batches, bodies, c.batches, c.bodies)
		}
		check()
	}
}

func TestBothHashesOfManyUploadsAreComputedInLanes(t *testing.T) {
	needLanes(t)
	useCores(t, 2)
	for _, uploads := range []int{sha256WidthMin, 8, 9, 10, 16} {
		w := watch(t, &Digests{}, uploads)
		w.add(t, 200<<10)()
		if n := w.md5Alone.Load(); n > 0 {
			t.Errorf("%d uploads: the MD5 of %d bytes was not computed in a lane", uploads, n)
		}
		if n := w.shaAlone.Load(); n > 0 && sha256LanesFrom() <= uploads {
			t.Errorf("%d uploads: the SHA-256 of %d bytes was not computed in a lane", uploads, n)
		}
	}
}

func TestStandardDigestsUseNoLanes(t *testing.T) {
	const uploads, size = 16, 4096
	useCores(t, 2)
	w := watch(t, &Digests{Standard: true}, uploads)
	w.add(t, size)()
	if md5s, shas := w.md5Alone.Load(), w.shaAlone.Load(); md5s != uploads*size || shas != uploads*size {
		t.Errorf("the libraries have hashed %d and %d of %d bytes", md5s, shas, uploads*size)
	}
}

// slowBodies begins a thousand uploads. Each of them has added a piece that it does not need yet.
func slowBodies(t *testing.T, all *Digests, piece []byte) []*Digest {
	digests := make([]*Digest, 1000)
	for i := range digests {
		digests[i] = all.New(math.MaxInt64, true)
		digests[i].Add(piece)
		t.Cleanup(digests[i].Release)
	}
	return digests
}

// age makes it seem as if the bodies had added nothing for longer than paceTime.
func age(all *Digests, digests []*Digest) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, d := range digests {
		d.markedAt = d.markedAt.Add(-2 * paceTime)
	}
}

func TestBatchDoesNotWaitForUploadsThatHaveJustPaused(t *testing.T) {
	useCores(t, 2)
	var all Digests
	piece := testkit.Content(2, 1000)
	paused := slowBodies(t, &all, piece)
	watch(t, &all, 3).add(t, 300_000)()
	for _, d := range paused {
		d.Add(piece)
		newReference(piece, piece).check(t, d)
	}
}

func TestUploadsThatPauseOrTrickleForceNoFastOnesIntoLanes(t *testing.T) {
	const fast, size = 8, 300_000
	useCores(t, 32)
	var all Digests
	piece := testkit.Content(2, paceBytes/4)
	slow := slowBodies(t, &all, piece[:1000])
	age(&all, slow)
	for range 4 { // some trickle until their pace is measured, and the others pause
		for _, d := range slow[:40] {
			d.Add(piece)
		}
	}
	for _, d := range slow {
		d.Settle(math.MaxInt64)
	}
	w := watch(t, &all, fast)
	check := w.add(t, size)
	if batches, _ := w.atWork(); batches != fast {
		t.Errorf("%d goroutines hash the %d fast uploads", batches, fast)
	}
	for _, d := range slow { // they need nothing from the fast ones, whose batches have stopped
		d.Settle(d.Add(piece[:100]))
	}
	check()
	if n := w.md5Alone.Load(); n != fast*size {
		t.Errorf("%d bytes of the fast uploads were hashed in lanes", fast*size-n)
	}
}

func TestUploadCountsAgainWhenItBecomesFast(t *testing.T) {
	var all Digests
	d := all.New(math.MaxInt64, false)
	defer d.Release()
	age(&all, []*Digest{d})
	for want := range 2 {
		d.Add(make([]byte, paceBytes))
		all.mu.Lock()
		if len(all.fast) != want {
			t.Errorf("%d uploads count as fast, want %d", len(all.fast), want)
		}
		d.markedAt = d.markedAt.Add(time.Hour)
		all.mu.Unlock()
	}
}

func TestDroppedBodyLeavesTheOthersOfItsBatchIntact(t *testing.T) {
	useCores(t, 2)
	w := watch(t, &Digests{}, lanesMax)
	data := testkit.Content(1, 300_000)
	for _, d := range w.digests {
		d.Add(data)
	}
	w.atWork()
	var wg sync.WaitGroup
	wg.Go(w.digests[0].Drop)
	w.proceed()
	for _, d := range w.digests[1:] {
		newReference(data).check(t, d)
	}
	wg.Wait()
}
