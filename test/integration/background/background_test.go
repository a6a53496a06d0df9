//go:build integration

// Package background checks that the background workers and the checker keep their promises in an entire store: six
// drives in three zones, in one process, in memory and in fake time.
package background

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/worker"
	"cairn/storage/chunkio"
	"cairn/storage/drive"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// store is a store under test.
type store struct {
	*testing.T
	fs *memfs.Mem
	*core.Core
	b    harness.Bucket
	rnd  *rand.Rand
	want map[string][]byte
	day  time.Duration // of lifecycle rules; 0: the real length

	zones, drives int // in each zone; 0: three zones with two drives each

	disks *disks // below the drives; nil: I/O takes no time

	relinkHeld int // chunks that the search after a restore holds; 0: the default
	accounts   []config.Account
}

// inBubble runs test on a fresh store in fake time.
func inBubble(t *testing.T, workers bool, test func(s *store)) {
	bubble.Test(t, func(t *testing.T) { onStore(t, workers, test) })
}

func newStore(t *testing.T) *store {
	return &store{T: t, fs: memfs.New(), rnd: rand.New(rand.NewPCG(seed.Of(t), 0)), want: map[string][]byte{}}
}

// onStore runs test on a fresh store.
func onStore(t *testing.T, workers bool, test func(s *store)) {
	s := newStore(t)
	s.open(workers)
	t.Cleanup(s.close)
	test(s)
}

func (s *store) open(workers bool) {
	s.Helper()
	var fs vfsx.FS = s.fs
	if s.disks != nil {
		fs = s.disks
	}
	s.Core = harness.MustOpen(s, harness.Options{FS: fs, Dir: "/data", Zones: cmp.Or(s.zones, 3), DrivesPerZone: cmp.Or(s.drives, 2),
		Workers: workers, Log: testing.Verbose(), Config: func(c *config.Config) {
			if s.day > 0 {
				c.LifecycleDay = s.day
			}
			c.Accounts = s.accounts
		}, Tune: func(t *core.Tuning) { t.RelinkHeld, t.HistoryDay = s.relinkHeld, cmp.Or(s.day, t.HistoryDay) }})
	s.b = harness.MustMakeBucket(s, s.Core, "bucket")
	if s.day > 0 {
		harness.TellTime(s.Core)
	}
}

func (s *store) close() {
	if err := s.Core.Close(); err != nil {
		s.Error(err)
	}
}

func (s *store) noise(n int) []byte {
	p := make([]byte, n)
	for i := range p {
		p[i] = byte(s.rnd.Uint32())
	}
	return p
}

// put stores an object. Like any client, it repeats requests that return 503, for some seconds.
func (s *store) put(key string, n int) {
	s.Helper()
	p := s.noise(n)
	var err error
	wait.Met(5*time.Second, func() bool {
		err = s.b.Put(s.Context(), key, p)
		return !errs.Is(err, errs.Unavailable) && !errs.Is(err, errs.Busy)
	})
	if err != nil {
		s.Fatal(err)
	}
	s.want[key] = p
}

func (s *store) del(key string) {
	s.Helper()
	if err := s.b.Delete(s.Context(), key); err != nil {
		s.Fatal(err)
	}
	delete(s.want, key)
}

// fill stores objects of all shapes: inline, copied, coded, several chunks' worth of stripes.
func (s *store) fill() {
	s.Helper()
	for i, n := range []int{0, 1, 900, 5000, 70_000, 131_071, 131_072, 1 << 20, 1<<20 + 1, 3_500_000} {
		s.put(fmt.Sprintf("shape/%d", i), n)
	}
	for i := range 20 {
		s.put(fmt.Sprintf("small/%d", i), 2000+i)
	}
}

func (s *store) wantAll() {
	s.Helper()
	for key, want := range s.want {
		got, err := s.b.Get(s.Context(), key)
		if err != nil || !bytes.Equal(got, want) {
			s.Fatalf("%s: %d bytes of %d, %v", key, len(got), len(want), err)
		}
	}
}

func (s *store) verify(heal bool) status.Report {
	s.Helper()
	rep, err := s.Core.Checker.Verify(s.Context(), heal, nil)
	if err != nil {
		s.Fatal(err)
	}
	return rep
}

func (s *store) wantClean() status.Report {
	s.Helper()
	rep := s.verify(false)
	if rep.Found != 0 {
		s.Fatalf("%d problems: %v", rep.Found, rep.Problems)
	}
	return rep
}

func count(rep status.Report, what string) int64 {
	for _, c := range rep.Counts {
		if c.What == what {
			return c.N
		}
	}
	return -1
}

// step runs a worker until it has nothing more to do at the moment.
func (s *store) step(w worker.Worker) {
	s.Helper()
	for range 100_000 {
		_, more, err := w.Step(s.Context())
		if err != nil {
			s.Fatalf("%s: %v", w.Name(), err)
		}
		if !more {
			return
		}
	}
	s.Fatalf("%s is never done", w.Name())
}

// caughtUp waits until all replicas have applied what any replica of their group has applied by now.
func caughtUp(t *testing.T, c *core.Core) {
	t.Helper()
	applied := map[topology.GroupID]uint64{}
	for _, g := range c.Groups.Status() {
		for _, r := range g.Replicas {
			applied[g.Group] = max(applied[g.Group], r.Applied)
		}
	}
	wait.NoError(t, time.Minute, func() error {
		for _, g := range c.Groups.Status() {
			if slices.ContainsFunc(g.Replicas, func(r multiraft.ReplicaStatus) bool { return r.Member && r.Applied < applied[g.Group] }) {
				return fmt.Errorf("a replica lags: %+v", g)
			}
		}
		return nil
	})
}

// waitDrives waits until the store uses n drives.
func waitDrives(t *testing.T, c *core.Core, limit time.Duration, n int) {
	t.Helper()
	if !wait.Met(limit, func() bool { return len(c.Controller.Drives()) == n }) {
		t.Fatalf("after %v, %d drives are in use, not %d: %+v", limit, len(c.Controller.Drives()), n, c.Controller.DriveStatus())
	}
}

// waitClean waits until verify finds no problem.
func waitClean(t *testing.T, c *core.Core, limit time.Duration) {
	t.Helper()
	wait.NoError(t, limit, func() error {
		rep, err := c.Checker.Verify(t.Context(), false, nil)
		if err != nil {
			t.Fatal(err)
		}
		if rep.Found > 0 {
			return fmt.Errorf("%d problems: %v", rep.Found, rep.Problems)
		}
		return nil
	})
}

// waitCollected waits until status reports no garbage.
func (s *store) waitCollected() {
	s.Helper()
	wait.Until(s.T, 10*time.Minute, "no garbage is left", func() bool { return s.Status(s.Context()).Redundancy.GarbageQueue == 0 })
}

// shards returns how many live shards the drives contain.
func (s *store) shards() (n int64) {
	for _, d := range s.Controller.Drives() {
		n += d.Stats().Shards
	}
	return n
}

// frames returns all live frames of a drive.
func (s *store) frames(d *drive.Drive) (out []drive.FrameInfo) {
	s.Helper()
	if err := d.Scan(s.Context(), func(f drive.FrameInfo) error {
		out = append(out, f)
		return nil
	}); err != nil {
		s.Fatal(err)
	}
	return out
}

// rot flips a byte in the middle of a frame's payload, or of its header.
func (s *store) rot(d *drive.Drive, f drive.FrameInfo, inHeader bool) {
	s.Helper()
	at := f.Off + f.Bytes - int64(f.Payload)/2 - 8
	if inHeader {
		at = f.Off + 60
	}
	if err := s.fs.XorByte(path.Join(d.Dir(), "extents", fmt.Sprintf("%08x.extent", f.Extent)), at, 0x10); err != nil {
		s.Fatal(err)
	}
}

func TestGarbageGoes(t *testing.T) {
	inBubble(t, true, func(s *store) {
		s.put("keep", 300_000)
		before := s.shards()
		s.fill()
		keys := []string{}
		for key := range s.want {
			if key != "keep" {
				keys = append(keys, key)
				s.put(key, 1+s.rnd.IntN(200_000)) // overwritten once
			}
		}
		s.wantClean()
		for _, key := range keys {
			s.del(key)
		}
		wait.Until(s.T, time.Minute, "all garbage is gone", func() bool { return s.shards() == before })
		rep := s.wantClean()
		if count(rep, "shards awaiting removal") != 0 || count(rep, "objects") != 1 {
			s.Fatalf("%+v", rep.Counts)
		}
		s.wantAll()
	})
}

// upload starts an upload and uploads parts with these sizes, numbered from 1.
func (s *store) upload(key string, sizes ...int) (up objects.Upload, parts []objects.CompletePart, data []byte) {
	s.Helper()
	up, err := s.Objects.CreateUpload(s.Context(), harness.Account, &objects.CreateUploadInput{Bucket: "bucket", Key: storage.Key(key), Attributes: &metapb.Attributes{}})
	if err != nil {
		s.Fatal(err)
	}
	for i, n := range sizes {
		p := s.noise(n)
		out, err := s.Objects.UploadPart(s.Context(), harness.Account, &objects.UploadPartInput{
			Bucket: "bucket", Key: storage.Key(key), UploadID: up.ID, Number: i + 1, Body: harness.NewBody(p),
		})
		if err != nil {
			s.Fatal(err)
		}
		parts = append(parts, objects.CompletePart{Number: i + 1, ETag: out.ETag})
		data = append(data, p...)
	}
	return up, parts, data
}

// TestMultipart checks that parts are removed when no object uses them, except while their object is being read.
func TestMultipart(t *testing.T) {
	tier.Integration(t)
	inBubble(t, true, func(s *store) {
		const part = storage.PartBytesMin
		up, parts, data := s.upload("multi", part, part+1, 1000, 20_000)
		listed := slices.Delete(slices.Clone(parts), 2, 3) // part 3 is left out
		if _, err := s.Objects.CompleteUpload(s.Context(), harness.Account, &objects.CompleteInput{Bucket: "bucket", Key: "multi", UploadID: up.ID, Parts: listed}); err != nil {
			s.Fatal(err)
		}
		want := slices.Concat(data[:2*part+1], data[2*part+1001:])
		s.want["multi"] = want
		aborted, _, _ := s.upload("aborted", 500_000, 500_000)
		s.upload("under way", 200_000)
		if err := s.Objects.AbortUpload(s.Context(), harness.Account, "bucket", "aborted", aborted.ID); err != nil {
			s.Fatal(err)
		}
		s.wantClean()
		time.Sleep(time.Minute) // the parts that are in use must stay
		s.waitCollected()
		if rep := s.wantClean(); count(rep, "parts") != 4 || count(rep, "uploads in progress") != 1 || count(rep, "shards awaiting removal") != 0 {
			s.Fatalf("%+v", rep.Counts)
		}
		s.wantAll()

		o, err := s.Objects.GetObject(s.Context(), harness.Account, &objects.GetInput{Bucket: "bucket", Key: "multi"})
		if err != nil {
			s.Fatal(err)
		}
		s.del("multi")
		time.Sleep(time.Minute) // the data must stay while it is read
		if !wait.Met(5*time.Minute, func() bool { return s.Garbage.Stats().UploadsHeld == 1 }) {
			s.Errorf("%d uploads held", s.Garbage.Stats().UploadsHeld)
		}
		s.wantClean()
		var got bytes.Buffer
		if err := o.Send(&got); err != nil || !bytes.Equal(got.Bytes(), want) {
			s.Fatalf("%d of %d bytes, %v", got.Len(), len(want), err)
		}
		o.Close()
		time.Sleep(time.Minute)
		s.waitCollected()
		if rep := s.wantClean(); count(rep, "parts") != 1 || count(rep, "shards awaiting removal") != 0 {
			s.Fatalf("%+v", rep.Counts)
		}
	})
}

// slowWriter blocks a read until the test lets it continue.
type slowWriter struct {
	bytes.Buffer
	gate chan struct{}
	once sync.Once
}

func (w *slowWriter) Write(p []byte) (int, error) {
	w.once.Do(func() { <-w.gate })
	return w.Buffer.Write(p)
}

// TestSlowRead checks that a read that began before its object was overwritten and deleted ends with the old bytes.
func TestSlowRead(t *testing.T) {
	tier.Integration(t)
	inBubble(t, true, func(s *store) {
		s.put("slow", 5<<20)
		want := s.want["slow"]
		o, err := s.Objects.GetObject(s.Context(), harness.Account, &objects.GetInput{Bucket: "bucket", Key: "slow"})
		if err != nil {
			s.Fatal(err)
		}
		w := &slowWriter{gate: make(chan struct{})}
		sent := make(chan error, 1)
		go func() { sent <- o.Send(w) }()
		s.put("slow", 1000)
		s.del("slow")
		time.Sleep(time.Minute) // the data must stay while it is read
		if !wait.Met(5*time.Minute, func() bool { return s.Garbage.Stats().RowsHeld == 1 }) {
			s.Errorf("%d rows held", s.Garbage.Stats().RowsHeld)
		}
		close(w.gate)
		if err := <-sent; err != nil || !bytes.Equal(w.Bytes(), want) {
			s.Fatalf("%d of %d bytes, %v", w.Len(), len(want), err)
		}
		o.Close()
		wait.Until(s.T, time.Minute, "the space is free", func() bool { return s.shards() == 0 })
		s.wantClean()
	})
}

// TestRot flips bytes in payloads and headers. Verify must name the objects, reads must return the correct bytes, and
// the report of verify must lead to repairs, after which verify finds nothing.
func TestRot(t *testing.T) {
	inBubble(t, true, func(s *store) {
		s.fill()
		hit := map[string]bool{}
		for i, d := range s.Controller.Drives() {
			frames := s.frames(d)
			if len(frames) == 0 {
				continue
			}
			f := frames[s.rnd.IntN(len(frames))]
			if hit[string(f.Header.Owner.Key)] {
				continue // two corrupt shards of a copied object may be too many
			}
			hit[string(f.Header.Owner.Key)] = true
			s.rot(d, f, i%2 == 0)
		}
		rep := s.verify(true)
		for key := range hit {
			if !slices.ContainsFunc(rep.Problems, func(p status.Problem) bool { return p.Key == key && p.Bucket == "bucket" }) {
				s.Errorf("%s is not named: %v", key, rep.Problems)
			}
		}
		s.wantAll()
		waitClean(s.T, s.Core, 10*time.Minute)
		s.wantAll()
	})
}

// TestScrub checks that scrub finds and repairs corrupt data that is not read.
func TestScrub(t *testing.T) {
	inBubble(t, false, func(s *store) {
		s.fill()
		d := s.Controller.Drives()[2]
		frames := s.frames(d)
		s.rot(d, frames[0], false)
		s.rot(d, frames[len(frames)-1], false)
		if s.verify(false).Found == 0 {
			s.Fatal("verify is clean")
		}
		s.step(s.Repair.Scrub)
		if st := s.Repair.Scrub.Stats(); st.BadShards != 2 || st.Healed != 2 || len(s.Repair.Scrub.Problems()) != 0 {
			s.Fatalf("%+v, %v", st, s.Repair.Scrub.Problems())
		}
		s.wantClean()
	})
}

// orphan writes a chunk like a gateway that dies before its commit, at a time ago.
func (s *store) orphan(key storage.Key, ago time.Duration) {
	s.Helper()
	p := s.noise(300_000)
	if _, err := s.Chunks.Write(s.Context(), chunkio.WriteRequest{
		Owner: storage.Owner{Bucket: 1, Key: key, Write: storage.WriteID{1}}, Class: storage.Standard, Size: int64(len(p)), Body: bytes.NewReader(p),
		BirthMS: func() int64 { return time.Now().Add(-ago).UnixMilli() },
	}); err != nil {
		s.Fatal(err)
	}
}

// TestOrphans checks the data of a write that was never committed. It first counts as recent and later as a problem,
// and only then scrub removes it.
func TestOrphans(t *testing.T) {
	tier.Integration(t)
	inBubble(t, false, func(s *store) {
		s.fill()
		s.orphan("young", storage.OrphanAge-time.Hour)
		before := s.shards()
		s.orphan("old", storage.OrphanAge+2*time.Hour)
		rep := s.verify(false)
		if rep.Found == 0 || count(rep, "young shards") == 0 || slices.ContainsFunc(rep.Problems, func(p status.Problem) bool { return p.Key != "old" }) {
			s.Fatalf("%v %v", rep.Counts, rep.Problems)
		}
		s.step(s.Repair.Scrub)
		if st := s.Repair.Scrub.Stats(); st.OrphansRemoved != 1 || s.shards() != before {
			s.Fatalf("%+v, %d shards of %d", st, s.shards(), before)
		}
		s.wantClean()
		s.wantAll()
	})
}

func TestVerifyWithRepairRemovesOnlyOldOrphans(t *testing.T) {
	tier.Integration(t)
	inBubble(t, false, func(s *store) {
		s.fill()
		s.orphan("young", storage.OrphanAge-time.Hour)
		before := s.shards()
		s.orphan("old", storage.OrphanAge+time.Minute)
		if report, err := s.Checker.Verify(s.Context(), true, nil); err != nil || s.shards() != before {
			s.Errorf("%d shards are left, want %d: %v, %v", s.shards(), before, report.Notes, err)
		}
		s.wantAll()
	})
}

// TestRepairRows checks that the worker rebuilds a shard that missed its write, and that the row then says so.
func TestRepairRows(t *testing.T) {
	inBubble(t, false, func(s *store) {
		s.fill()
		p := s.noise(300_000)
		owner := storage.Owner{Bucket: 1, Key: "degraded", Write: storage.WriteID{7}}
		refs, err := s.Chunks.Write(s.Context(), chunkio.WriteRequest{
			Owner: owner, Class: storage.Standard, Size: int64(len(p)), Body: bytes.NewReader(p),
			BirthMS: func() int64 { return time.Now().UnixMilli() },
		})
		if err != nil {
			s.Fatal(err)
		}
		refs[0].Missing = 1 << 3
		drives := s.Controller.Drives()
		d := drives[slices.IndexFunc(drives, func(d *drive.Drive) bool {
			return d.ID() == s.Controller.Topology().PGs[storage.PGID(refs[0].Pg)].Drives[3]
		})]
		for _, f := range s.frames(d) {
			if f.Header.Owner == owner {
				s.rot(d, f, false)
			}
		}
		_, err = s.Meta.Do(s.Context(), 1, "degraded", &metapb.RangeCommand{Op: &metapb.RangeCommand_PutObject{PutObject: &metapb.PutObjectOp{
			Bucket: 1, Key: []byte("degraded"),
			Row: &metapb.ObjectRow{WriteId: owner.Write[:], Size: uint64(len(p)), Etag: "x", Data: &metapb.Data{Chunks: refs}, Attributes: &metapb.Attributes{}},
		}}})
		if err != nil {
			s.Fatal(err)
		}
		s.want["degraded"] = p
		if rep := s.verify(false); rep.Found != 1 || rep.Problems[0].Kind != "awaiting repair" {
			s.Fatalf("%v", rep.Problems)
		}
		s.step(s.Repair.Rows)
		s.wantClean()
		s.wantAll()
		if left, _ := s.Repair.Rows.Left(); left != 0 {
			s.Fatalf("%d rows left", left)
		}
	})
}

// TestLostZone removes the directories of a zone while clients write, and then provides empty ones. Everything must
// continue, the drives must be rebuilt, and all data must be proven healthy. The test runs in real time, because
// goroutines that wrote to a lost drive are blocked forever.
func TestLostZone(t *testing.T) {
	tier.Integration(t)
	onStore(t, true, func(s *store) {
		s.fill()
		for i, dir := range s.zoneDirs("b") {
			if err := s.fs.RemoveTree(dir); err != nil {
				s.Fatal(i, err)
			}
		}
		for i := range 30 {
			s.put(fmt.Sprintf("meanwhile/%d", i), 1+s.rnd.IntN(400_000))
			time.Sleep(30 * time.Millisecond)
		}
		s.wantAll()
		s.del("small/3")
		for _, dir := range s.zoneDirs("b") {
			if err := s.fs.MkdirAll(dir, 0o755); err != nil {
				s.Fatal(err)
			}
		}
		wait.Until(s.T, time.Minute, "filled again", func() bool {
			dirty := 0
			t := s.Controller.Topology()
			for _, pg := range t.PGs {
				for i, since := range pg.DirtySince {
					if since != 0 || !strings.HasPrefix(string(t.Drives[pg.Drives[i]].State.String()), "active") {
						dirty++
					}
				}
			}
			left, _ := s.Repair.Rows.Left()
			return dirty == 0 && left == 0
		})
		waitClean(s.T, s.Core, time.Minute)
		s.wantAll()
	})
}

// zoneDirs returns the directories of a zone's drives.
func (s *store) zoneDirs(zone string) (out []string) {
	for n := 1; n <= 2; n++ {
		out = append(out, fmt.Sprintf("/data/zone-%s/drive-%d", zone, n))
	}
	return out
}

// TestVerifyBesideClients runs the checker repeatedly while clients write, overwrite and delete, and the workers clean
// up after them. There must never be a false alarm.
func TestVerifyBesideClients(t *testing.T) {
	tier.Integration(t)
	inBubble(t, true, func(s *store) {
		start := time.Now()
		ctx, cancel := context.WithCancel(s.Context())
		var wg sync.WaitGroup
		var ops atomic.Int64
		for w := range 4 {
			rnd := rand.New(rand.NewPCG(s.rnd.Uint64(), uint64(w)))
			wg.Go(func() {
				p := make([]byte, 200_000)
				for ctx.Err() == nil {
					key := fmt.Sprintf("%d/%d", w, rnd.IntN(8))
					var err error
					if rnd.IntN(3) == 0 {
						err = s.b.Delete(ctx, key)
					} else {
						err = s.b.Put(ctx, key, p[:rnd.IntN(len(p))])
					}
					if err != nil && ctx.Err() == nil && !errs.Is(err, errs.Busy) {
						s.Errorf("%s: %v", key, err)
					}
					ops.Add(1)
					time.Sleep(time.Duration(rnd.IntN(100)) * time.Millisecond)
				}
			})
		}
		for range 8 {
			time.Sleep(700 * time.Millisecond)
			rep := s.verify(false)
			if rep.Found != 0 {
				s.Errorf("%d problems: %v", rep.Found, rep.Problems)
			}
		}
		cancel()
		wg.Wait()
		s.Logf("%d operations in %v", ops.Load(), time.Since(start))
		if ops.Load() < 50 {
			s.Errorf("only %d operations", ops.Load())
		}
		s.wantClean()
	})
}

// A crash can lose the end of the only log unnoticed, and then the shards are all that is left of those objects.
func TestVerifyWithRepairKeepsYoungOrphansOfAnEarlierProcess(t *testing.T) {
	tier.Integration(t)
	inBubble(t, false, func(s *store) {
		s.fill()
		s.orphan("its row was lost", time.Hour)
		s.close()
		s.open(false)
		want := s.shards()
		if report, err := s.Checker.Verify(s.Context(), true, nil); err != nil || s.shards() != want {
			s.Errorf("%d shards are left, want all %d: %v, %v", s.shards(), want, report.Notes, err)
		}
	})
}
