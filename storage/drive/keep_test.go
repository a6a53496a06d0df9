package drive

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// noHoles is a file system without support for holes.
type noHoles struct{ vfsx.FS }

func (n noHoles) OpenFile(name string) (vfsx.File, error) {
	f, err := n.FS.OpenFile(name)
	return noHolesFile{f}, err
}

func (n noHoles) CreateFile(name string) (vfsx.File, error) {
	f, err := n.FS.CreateFile(name)
	return noHolesFile{f}, err
}

type noHolesFile struct{ vfsx.File }

func (noHolesFile) PunchHole(off, n int64) error { return vfsx.ErrUnsupported }

// TestSpaceComesBack checks that holes, deletions and compactions of extents reclaim the space of removed data, without
// any effect on readers of other data. It runs with and without support for holes.
func TestSpaceComesBack(t *testing.T) {
	for name, wrap := range map[string]func(vfsx.FS) vfsx.FS{
		"holes":    func(fs vfsx.FS) vfsx.FS { return fs },
		"no holes": func(fs vfsx.FS) vfsx.FS { return noHoles{fs} },
	} {
		t.Run(name, func(t *testing.T) {
			m := newMem(t)
			cfg := small(wrap(m))
			cfg.ExtentBytes = 128 << 10
			d := told(t, cfg)
			const chunks, n = 400, 3000
			for i := range chunks {
				testkit.Must(t, put(d, shardID(1, uint64(i), 0), n))
			}
			full := m.Used()
			// Readers of every tenth chunk, which is not removed.
			stop := make(chan struct{})
			var wg sync.WaitGroup
			stopReaders := sync.OnceFunc(func() {
				close(stop)
				wg.Wait()
			})
			defer stopReaders()
			var reads atomic.Int64
			for r := range 3 {
				wg.Go(func() {
					rng := rand.New(rand.NewPCG(uint64(r), 0))
					for {
						select {
						case <-stop:
							return
						default:
						}
						id := shardID(1, uint64(rng.IntN(chunks/10)*10), 0)
						p, err := read(d, id, 0, n)
						if err != nil || !bytes.Equal(p, payload(id, n)) {
							t.Errorf("%v while extents are compacted: %v", id, err)
							return
						}
						reads.Add(1)
						time.Sleep(50 * time.Microsecond) // otherwise they would delay the compaction too much
					}
				})
			}
			// Counting the shards is not affected either, even while they move to a new extent.
			wg.Go(func() {
				for {
					select {
					case <-stop:
						return
					default:
					}
					if _, shards := d.Held(); shards < chunks/10 {
						t.Errorf("%d shards while extents are compacted", shards)
						return
					}
					time.Sleep(50 * time.Microsecond)
				}
			})
			for i := range chunks {
				if i%10 != 0 {
					testkit.Must(t, remove(d, shardID(1, uint64(i), 0)))
				}
			}
			// A tenth is live. A compaction leaves a sealed extent that wastes under a quarter of its size, and the open one.
			usedMax := full/10 + full/4 + cfg.ExtentBytes
			eventually(t, "space comes back", func() bool { return m.Used() < usedMax })
			eventually(t, "readers went on", func() bool { return reads.Load() > 100 })
			stopReaders()
			if name == "no holes" { // with holes, there may be nothing left to reclaim
				eventually(t, "compaction", func() bool { return d.counters.moves.Load() > 0 })
			}
			for i := range chunks {
				if id := shardID(1, uint64(i), 0); i%10 == 0 {
					holds(t, d, id, n)
				} else if _, err := read(d, id, 0, n); !errs.Is(err, errs.Gone) {
					t.Fatalf("%v: %v", id, err)
				}
			}
			if s := d.Stats(); s.Shards != chunks/10 || s.LiveBytes < chunks/10*n {
				t.Fatalf("%+v", s)
			}
			// No removed data reappears when the index is rebuilt.
			testkit.Must(t, d.Close())
			testkit.Must(t, m.RemoveAll(testDir+"/index"))
			d = told(t, cfg)
			if s := d.Stats(); s.Shards != chunks/10 {
				t.Fatalf("%d shards after rebuilding", s.Shards)
			}
		})
	}
}

// TestUnopenableExtent checks an extent whose file temporarily cannot be opened. It must not prevent the others from
// being cleared and compacted, and must be processed as soon as it can be opened again.
func TestUnopenableExtent(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newMem(t)
		cfg := small(noHoles{m})
		cfg.ExtentBytes = 32 << 10
		cfg.ExtentFilesMax = 1
		d := told(t, cfg)
		const chunks, n = 60, 3000
		for i := range chunks {
			testkit.Must(t, put(d, shardID(1, uint64(i), 0), n))
		}
		left := func() (names []string) {
			names, err := m.List(testDir + "/extents")
			testkit.Must(t, err)
			slices.Sort(names)
			return slices.DeleteFunc(names, func(n string) bool { return n >= "00000006.extent" }) // extents that were full before
		}
		if len(left()) != 5 {
			t.Fatalf("%v", left())
		}
		testkit.Must(t, d.Close()) // no file is open now
		d = told(t, cfg)
		mend := m.Inject(memfs.Fault{Ops: memfs.OpOpen, Path: "/extents/00000002.extent", Err: syscall.EMFILE})
		for i := range chunks {
			if i%5 != 0 {
				testkit.Must(t, remove(d, shardID(1, uint64(i), 0)))
			}
		}
		time.Sleep(time.Minute)
		if names := left(); !slices.Equal(names, []string{"00000002.extent"}) {
			t.Fatalf("%v are left, of which only the second could not be opened", names)
		}
		mend()
		time.Sleep(15 * time.Minute)
		if names := left(); len(names) > 0 {
			t.Fatalf("%v are left", names)
		}
		for i := 0; i < chunks; i += 5 {
			holds(t, d, shardID(1, uint64(i), 0), n)
		}
	})
}

// TestTombstonesAge checks that removed chunks are remembered for the TTL, even across a compaction and the loss of the
// index, and are then forgotten, so that their number does not grow forever.
func TestTombstonesAge(t *testing.T) {
	m := newMem(t)
	var clock atomic.Int64
	clock.Store(1_700_000_000_000)
	cfg := small(m)
	cfg.ExtentBytes = 32 << 10
	cfg.MaintenanceEvery = time.Millisecond
	cfg.Now = func() time.Time { return time.UnixMilli(clock.Load()) }
	d := told(t, cfg)
	const chunks = 100
	for i := range chunks {
		testkit.Must(t, put(d, shardID(1, uint64(i), 0), 2000))
	}
	for i := range chunks {
		testkit.Must(t, remove(d, shardID(1, uint64(i), 0)))
	}
	testkit.Must(t, remove(d, shardID(1, 9999, 0))) // never stored
	gone := func() (n int) {
		for _, i := range append(slices.Collect(seq(chunks)), 9999) {
			_, err := read(d, shardID(1, uint64(i), 0), 0, 1)
			if errs.Is(err, errs.Gone) {
				n++
			} else if !errs.Is(err, errs.NotFound) {
				t.Fatal(err)
			}
		}
		return n
	}
	reopen := func(loseIndex bool) {
		testkit.Must(t, d.Close())
		if loseIndex {
			testkit.Must(t, m.RemoveAll(testDir+"/index"))
		}
		d = told(t, cfg)
	}
	clock.Add(storage.TombstoneTTL.Milliseconds() - 1000)
	for range 3 {
		time.Sleep(20 * time.Millisecond)
		reopen(true)
		if n := gone(); n != chunks+1 {
			t.Fatalf("%d of %d removals are remembered within the TTL", n, chunks+1)
		}
	}
	clock.Add(2000)
	eventually(t, "forgotten", func() bool { return gone() == 0 })
	// After a start, the age of the tombstones in an extent is unknown: they count as new.
	clock.Add(storage.TombstoneTTL.Milliseconds())
	eventually(t, "the extents with nothing but tombstones go", func() bool { return d.Stats().Extents <= 2 })
	eventually(t, "the count follows", func() bool { return d.Stats().Tombstones == 0 })
	reopen(true)
	if s := d.Stats(); s.Shards != 0 {
		t.Fatalf("%d shards came back", s.Shards)
	}
}

func seq(n int) func(func(int) bool) {
	return func(yield func(int) bool) {
		for i := range n {
			if !yield(i) {
				return
			}
		}
	}
}

// TestStaleMove checks that a compaction does not use its copy of a shard that was replaced in the meantime.
func TestStaleMove(t *testing.T) {
	m := newMem(t)
	d := told(t, small(m))
	id := shardID(1, 1, 0)
	testkit.Must(t, put(d, id, 1000))
	f := liveFrames(t, d)[0]
	at, _, err := d.index.location(appendShardKey(nil, &id))
	testkit.Must(t, err)
	testkit.Must(t, m.XorByte(d.extentPath(f.Extent), f.Off+f.Bytes-10, 1))
	_, err = read(d, id, 0, 1000)
	wantKind(t, err, errs.Corrupt)
	testkit.Must(t, put(d, id, 1000)) // replaced
	raw := make([]byte, f.Bytes)
	e, err := d.extents.acquire(f.Extent)
	testkit.Must(t, err)
	_, err = e.file.ReadAt(raw, f.Off)
	testkit.Must(t, err)
	d.extents.release(e)
	for _, what := range []string{"replaced", "removed"} {
		if what == "removed" {
			testkit.Must(t, remove(d, id))
		}
		r := d.newRequest(kindMove)
		r.id, r.replace = id, at
		r.header = append(r.header[:0], raw[:at.header]...)
		r.payload = raw[at.header : int(at.header)+int(at.payload)]
		if err := d.do(ctx, r); err != errExists {
			t.Fatalf("moved what was %s: %v", what, err)
		}
		if what == "replaced" {
			holds(t, d, id, 1000)
		}
	}
}

// TestLostExtent checks that the deletion of an extent loses only its shards, is reported, and that the shards can be
// repaired.
func TestLostExtent(t *testing.T) {
	m := newMem(t)
	cfg := small(m)
	cfg.ExtentBytes = 16 << 10
	d := told(t, cfg)
	for i := range 30 {
		testkit.Must(t, put(d, shardID(1, uint64(i), 0), 3000))
	}
	testkit.Must(t, d.Close())
	testkit.Must(t, m.Remove(testDir+"/extents/00000002.extent"))
	d = told(t, cfg)
	bad, err := d.Bad()
	testkit.Must(t, err)
	if len(bad) != 1 || bad[0].Extent != 2 || bad[0].State == Torn {
		t.Fatal(bad)
	}
	lost := 0
	for i := range 30 {
		id := shardID(1, uint64(i), 0)
		if _, err := read(d, id, 0, 3000); err != nil {
			wantKind(t, err, errs.Corrupt)
			lost++
			testkit.Must(t, put(d, id, 3000))
		}
		holds(t, d, id, 3000)
	}
	if lost == 0 || lost > 6 {
		t.Fatalf("%d shards lost with one extent", lost)
	}
	// After the repair, there are no references to the extent any more: it is forgotten, and no scan reports it.
	for i := 0; len(bad) > 0; i++ {
		if i > 2000 {
			t.Fatalf("still known as lost: %+v", bad)
		}
		time.Sleep(5 * time.Millisecond)
		bad, err = d.Bad()
		testkit.Must(t, err)
	}
	testkit.Must(t, d.Scan(ctx, func(f FrameInfo) error { return f.Err }))
	testkit.Must(t, d.Close())
	d = told(t, cfg)
	for i := range 30 {
		holds(t, d, shardID(1, uint64(i), 0), 3000)
	}
}

// TestModel runs long random histories with restarts, lost indexes, damage and advancing time, but without crashes. It
// compares every result with a model that knows it exactly.
func TestModel(t *testing.T) {
	seed := seed.Of(t)
	rng := rand.New(rand.NewPCG(seed, 3))
	m := newMem(t)
	var clock atomic.Int64
	clock.Store(1_700_000_000_000)
	cfg := small(m)
	cfg.ExtentBytes = 40 << 10
	cfg.MaintenanceEvery = time.Millisecond
	cfg.Now = func() time.Time { return time.UnixMilli(clock.Load()) }
	d := told(t, cfg)
	type shard struct {
		bytes  int
		broken bool
	}
	shards := map[storage.ShardID]*shard{}
	removed := map[storage.ChunkRemoval]bool{}
	next, moves := uint64(0), int64(0) // moves: number of moves on drives that were closed since
	var order []storage.ShardID        // all shards ever appended, including removed ones
	pick := func() (storage.ShardID, *shard) {
		for range 20 {
			if len(order) == 0 {
				break
			}
			i := rng.IntN(len(order))
			if id := order[i]; shards[id] != nil {
				return id, shards[id]
			}
			order[i] = order[len(order)-1]
			order = order[:len(order)-1]
		}
		return storage.ShardID{}, nil
	}
	for range 4000 {
		switch rng.IntN(40) {
		default: // append to a new chunk
			next++
			id := storage.ShardID{PG: storage.PGID(1 + next%3), Chunk: storage.NewChunkID(int64(next/4), next), Stripe: uint16(rng.IntN(100)), Index: uint8(rng.IntN(6))}
			shards[id] = &shard{bytes: 1 + rng.IntN(4000)}
			order = append(order, id)
			testkit.Must(t, put(d, id, shards[id].bytes))
		case 1, 2, 3, 4: // append an existing shard again, perhaps after damage
			if id, s := pick(); s != nil {
				testkit.Must(t, put(d, id, s.bytes))
				s.broken = false
				if s.bytes > 1 {
					wantKind(t, d.Append(ctx, header(id), payload(id, s.bytes)[1:], nil), errs.Conflict)
				}
			}
		case 5, 6, 7, 8, 9, 10, 11, 12, 13, 14: // remove a chunk
			if id, s := pick(); s != nil {
				testkit.Must(t, remove(d, id))
				removed[chunkOf(id)] = true
				for k := range shards {
					if chunkOf(k) == chunkOf(id) {
						delete(shards, k)
					}
				}
				wantKind(t, put(d, id, 10), errs.Gone)
			}
		case 15, 16, 17, 18, 19, 20: // read a shard
			if id, s := pick(); s != nil {
				off := rng.IntN(s.bytes)
				p, err := read(d, id, off, s.bytes-off)
				switch {
				case s.broken && err != nil:
					wantKind(t, err, errs.Corrupt)
				case err != nil || !bytes.Equal(p, payload(id, s.bytes)[off:]):
					t.Fatalf("%v: %v", id, err)
				default:
					s.broken = false // a compaction had read it just before it was corrupted
				}
			}
		case 21: // corrupt a payload
			if id, s := pick(); s != nil && !s.broken {
				at, found, err := d.index.location(appendShardKey(nil, &id))
				if testkit.Must(t, err); !found {
					t.Fatalf("%v has no row", id)
				}
				if m.XorByte(d.extentPath(at.extent), int64(at.off)+int64(at.header)+rng.Int64N(int64(s.bytes)), 1) != nil {
					continue // a compaction has just removed the extent
				}
				_, err = read(d, id, 0, s.bytes)
				s.broken = errs.Is(err, errs.Corrupt) // false if it was moved before
			}
		case 22:
			if rng.IntN(6) == 0 {
				testkit.Must(t, d.Close())
				moves += d.counters.moves.Load()
				if rng.IntN(3) == 0 {
					testkit.Must(t, m.RemoveAll(testDir+"/index"))
				}
				d = told(t, cfg)
				for id, s := range shards {
					// After the index was lost, a corrupt frame in the last batch of an extent looks like the remainder of a crash.
					if _, err := read(d, id, 0, 1); s.broken && errs.Is(err, errs.NotFound) {
						delete(shards, id)
					}
				}
			}
		case 24: // a group leaves the drive, and some of its shards return
			if rng.IntN(3) > 0 {
				continue
			}
			pg, gone, chunks := storage.PGID(1+rng.IntN(3)), []storage.ShardID(nil), []storage.ChunkID(nil)
			for id := range shards {
				if id.PG == pg {
					gone, chunks = append(gone, id), append(chunks, id.Chunk)
				}
			}
			testkit.Must(t, d.Release(ctx, pg, 1, chunks))
			for i, id := range gone {
				_, err := read(d, id, 0, 1)
				if wantKind(t, err, errs.NotFound); i%5 > 0 {
					delete(shards, id)
					continue
				}
				shards[id].broken = false
				testkit.Must(t, put(d, id, shards[id].bytes))
			}
		case 23:
			clock.Add(rng.Int64N(storage.TombstoneTTL.Milliseconds() / 20))
		}
	}
	var want, got []string
	for id, s := range shards {
		want = append(want, fmt.Sprint(id, s.bytes))
	}
	for pg := range storage.PGID(5) {
		testkit.Must(t, d.List(ctx, pg, storage.ChunkID{}, func(i storage.ShardInfo) bool {
			got = append(got, fmt.Sprint(i.ID, i.Bytes))
			return true
		}))
	}
	slices.Sort(want)
	slices.Sort(got)
	if !slices.Equal(want, got) {
		t.Fatalf("listed %d shards, the model has %d", len(got), len(want))
	}
	testkit.Must(t, audit(d))
	// Hundreds of shards are moved normally, but on a busy machine, the keeper may not have started yet.
	for i := 0; moves+d.counters.moves.Load() == 0; i++ {
		if i > 10_000 {
			t.Fatal("nothing was compacted")
		}
		time.Sleep(time.Millisecond)
	}
}

// TestHealedThenIndexLost checks that the later of two frames of a shard counts, even if the index is lost before the
// older, corrupt frame was replaced by a hole.
func TestHealedThenIndexLost(t *testing.T) {
	m := newMem(t)
	cfg := small(m)
	cfg.CleanAfter = time.Hour
	d := told(t, cfg)
	id := shardID(1, 1, 0)
	testkit.Must(t, put(d, id, 1000))
	f := liveFrames(t, d)[0]
	testkit.Must(t, m.XorByte(d.extentPath(f.Extent), f.Off+f.Bytes-10, 1))
	_, err := read(d, id, 0, 1000)
	wantKind(t, err, errs.Corrupt)
	testkit.Must(t, put(d, id, 1000))
	testkit.Must(t, put(d, shardID(1, 2, 0), 1000)) // so that the earlier frames are known to be durable
	testkit.Must(t, d.Close())
	testkit.Must(t, m.RemoveAll(testDir+"/index"))
	d = told(t, cfg)
	holds(t, d, id, 1000)
	eventually(t, "the rotten frame is cleared", func() bool {
		damaged := false
		testkit.Must(t, d.Scan(ctx, func(f FrameInfo) error { damaged = damaged || f.Err != nil; return nil }))
		return !damaged
	})
}

// TestTombstoneOutlivesFrames checks that a removal is remembered while the bytes of the shard are still in an extent,
// however old it is.
func TestTombstoneOutlivesFrames(t *testing.T) { bubble.Test(t, tombstoneOutlivesFrames) }

func tombstoneOutlivesFrames(t *testing.T) {
	m := newMem(t)
	var clock atomic.Int64
	clock.Store(1_700_000_000_000)
	cfg := small(m)
	cfg.CleanAfter = time.Hour
	cfg.MaintenanceEvery = time.Millisecond
	cfg.Now = func() time.Time { return time.UnixMilli(clock.Load()) }
	d := told(t, cfg)
	id := shardID(1, 1, 0)
	testkit.Must(t, put(d, id, 1000))
	synctest.Wait() // until the cleaning after the start is over, which would clear the frame
	testkit.Must(t, remove(d, id))
	clock.Add(2 * storage.TombstoneTTL.Milliseconds())
	for range 20 {
		testkit.Must(t, d.keeper.dropOld())
		_, err := read(d, id, 0, 1)
		wantKind(t, err, errs.Gone)
	}
	testkit.Must(t, d.keeper.clean())
	testkit.Must(t, d.keeper.dropOld())
	_, err := read(d, id, 0, 1)
	wantKind(t, err, errs.NotFound)
}

// TestOpenExtentStaysOpen checks that the file that the writer has just added to the table counts as in use, however
// many others are opened.
func TestOpenExtentStaysOpen(t *testing.T) {
	m := memfs.New()
	files := newExtents(1, func(n uint32) (vfsx.File, error) { return m.CreateFile(fmt.Sprintf("/%d", n)) })
	f, err := m.CreateFile("/1")
	testkit.Must(t, err)
	e := files.add(1, extentRow{}, f)
	for n := range uint32(5) {
		files.add(2+n, extentRow{}, nil)
		other, err := files.acquire(2 + n)
		testkit.Must(t, err)
		files.release(other)
	}
	if e.file == nil {
		t.Fatal("it was closed")
	}
	files.release(e)
}

// TestTornBatch crashes during the sync of a batch with several frames. Each frame must exist completely or not at all,
// and appending it again must make it durable in both cases.
func TestTornBatch(t *testing.T) {
	tier.CI(t)
	const shards, n = 4, 20_000
	whole, none := 0, 0
	for seed := range uint64(60) {
		m := newMem(t)
		cfg := small(m)
		cfg.ExtentBytes = 1 << 20
		d := told(t, cfg)
		held, hold := make(chan struct{}), make(chan struct{})
		go d.keeper.job(func() error { close(held); <-hold; return nil })
		<-held
		var wg sync.WaitGroup
		for i := range shards {
			wg.Go(func() {
				if err := put(d, shardID(1, uint64(i), 0), n); err != nil {
					t.Error(err)
				}
			})
		}
		eventually(t, "all wait", func() bool { return len(d.queue) >= shards })
		var once sync.Once
		var crashed *memfs.Mem
		m.SetHook(func(op memfs.Op, _ string) error {
			if op == memfs.OpSync {
				once.Do(func() { crashed = m.CrashClone(seed) })
			}
			return nil
		})
		close(hold)
		wg.Wait()
		testkit.Must(t, d.Close())
		cfg.FS = crashed
		d = told(t, cfg)
		testkit.Must(t, d.Scan(ctx, func(f FrameInfo) error { return f.Err }))
		testkit.Must(t, d.CrossCheck(ctx, func(m Mismatch) error { return fmt.Errorf("%+v", m) }))
		for i := range shards {
			id := shardID(1, uint64(i), 0)
			if _, err := read(d, id, 0, 1); errs.Is(err, errs.NotFound) {
				none++
			} else {
				whole++
				holds(t, d, id, n)
			}
			testkit.Must(t, put(d, id, n))
		}
		cfg.FS = crashed.CrashClone(0)
		testkit.Must(t, d.Close())
		d = told(t, cfg)
		for i := range shards {
			holds(t, d, shardID(1, uint64(i), 0), n)
		}
		testkit.Must(t, d.Close())
	}
	if whole == 0 || none == 0 {
		t.Fatalf("%d whole, %d missing: the crashes are not interesting", whole, none)
	}
}

// TestWorkPerShard counts the operations per shard while shards are written, removed and compacted, and while the drive
// starts and is scanned. The numbers must be the same with ten times as many extents, because an operation that
// iterates over all extents for each of them has quadratic cost.
func TestWorkPerShard(t *testing.T) {
	phases := []string{"write", "remove and compact", "start", "scan"}
	work := func(t *testing.T, scale int) (counts [4]map[string]float64) {
		m := newMem(t)
		cfg := small(noHoles{m}) // so that each extent is compacted
		cfg.ExtentFilesMax = 8
		cfg.MemTableBytes, cfg.FlushBytes = 4<<20, 64<<20 // keeps the shape of the index the same
		cfg.CleanAfter = time.Second
		var opens, reads, looks atomic.Int64
		m.SetHook(func(op memfs.Op, path string) error {
			if strings.Contains(path, "/extents/") {
				switch op {
				case memfs.OpOpen:
					opens.Add(1)
				case memfs.OpRead:
					reads.Add(1)
				case memfs.OpStat:
					looks.Add(1)
				}
			}
			return nil
		})
		chunks, n := 400*scale, 3000
		var d *Drive
		gets := func() int64 {
			if d == nil {
				return 0
			}
			c := d.index.db.Metrics().BlockCache
			return c.Hits + c.Misses
		}
		var removals []storage.ChunkRemoval
		for i, fn := range []func(){
			func() {
				d = told(t, cfg)
				for i := range chunks {
					testkit.Must(t, put(d, shardID(1, uint64(i), 0), n))
					if i%5 > 0 {
						removals = append(removals, chunkOf(shardID(1, uint64(i), 0)))
					}
				}
			},
			func() {
				rand.New(rand.NewPCG(1, 1)).Shuffle(len(removals), func(i, j int) { removals[i], removals[j] = removals[j], removals[i] })
				m.SetCapacity(m.Used() + 4<<20) // no space for a compaction before everything is cleared: otherwise the order would depend on the scheduler
				testkit.Must(t, d.Remove(ctx, removals))
				time.Sleep(time.Minute) // in the time of the bubble
				synctest.Wait()         // the keeper retries at this moment, and must not get the space in the middle of its round
				m.SetCapacity(-1)
				d.keeper.poke()
				time.Sleep(time.Minute)
				if s := d.Stats(); s.Extents > chunks/50 {
					t.Fatalf("%d extents are left", s.Extents)
				}
			},
			func() {
				// The number of tables that a lookup reads must not depend on the timing of Pebble's compactions.
				testkit.Must(t, d.index.db.Compact(ctx, []byte{0}, []byte{0xff}, false))
				testkit.Must(t, d.Close())
				d = nil
				d = told(t, cfg)
			},
			func() { testkit.Must(t, d.Scan(ctx, func(f FrameInfo) error { return f.Err })) },
		} {
			was := [...]int64{opens.Load(), reads.Load(), looks.Load(), gets()}
			if i == 2 {
				was[3] = 0
			}
			fn()
			per := func(now, was int64) float64 { return float64(now-was) / float64(chunks) }
			counts[i] = map[string]float64{
				"opens": per(opens.Load(), was[0]), "reads": per(reads.Load(), was[1]), "looks": per(looks.Load(), was[2]), "blocks of the index": per(gets(), was[3]),
			}
		}
		testkit.Must(t, d.Close())
		return counts
	}
	var one, ten [4]map[string]float64
	const drives = 10 // gives the same total number of shards: with few shards, the number of extents that are checked again is random
	for i := range one {
		one[i] = map[string]float64{}
	}
	for range drives {
		bubble.Test(t, func(t *testing.T) {
			for i, counts := range work(t, 1) {
				for what, n := range counts {
					one[i][what] += n / drives
				}
			}
		})
	}
	bubble.Test(t, func(t *testing.T) { ten = work(t, 10) })
	for i, phase := range phases {
		for what, of1 := range one[i] {
			t.Logf("%s: %.3f %s per shard, with ten times as many %.3f", phase, of1, what, ten[i][what])
			if ten[i][what] > 1.2*of1+0.01 {
				t.Errorf("%s: %.3f %s per shard, with ten times as many %.3f", phase, of1, what, ten[i][what])
			}
		}
	}
}
