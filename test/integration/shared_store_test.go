//go:build integration

package integration

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"sync"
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

	disks *faultyDisks // below the drives; nil: I/O takes no time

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

// upload starts an upload and uploads parts with these sizes, numbered from 1.
func (s *store) upload(key string, sizes ...int) (up objects.Upload, parts []objects.CompletePart, data []byte) {
	s.Helper()
	up, err := s.Objects.CreateUpload(s.Context(), harness.Account,
		&objects.CreateUploadInput{Bucket: "bucket", Key: storage.Key(key), Attributes: &metapb.Attributes{}})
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

// orphan writes a chunk like a gateway that dies before its commit, at a time ago.
func (s *store) orphan(key storage.Key, ago time.Duration) {
	s.Helper()
	p := s.noise(300_000)
	if _, err := s.Chunks.Write(s.Context(), chunkio.WriteRequest{
		Owner: storage.Owner{Bucket: 1, Key: key, Write: storage.WriteID{1}}, Class: storage.Standard, Size: int64(len(p)),
		Body:    bytes.NewReader(p),
		BirthMS: func() int64 { return time.Now().Add(-ago).UnixMilli() },
	}); err != nil {
		s.Fatal(err)
	}
}

// zoneDirs returns the directories of a zone's drives.
func (s *store) zoneDirs(zone string) (out []string) {
	for n := 1; n <= 2; n++ {
		out = append(out, fmt.Sprintf("/data/zone-%s/drive-%d", zone, n))
	}
	return out
}
