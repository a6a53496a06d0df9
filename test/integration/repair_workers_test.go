//go:build integration

package integration

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio"
	"cairn/storage/drive"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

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
