//go:build integration

package integration

import (
	"encoding/json"
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/server/events"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/drive"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// flap has a drive go down and come back. Each time its placement groups get later epochs.
func (w *backupWorld) flap(times int) {
	w.t.Helper()
	const drive, away = "/data/zone-a/drive-1", "/data/lost"
	for range times {
		for _, names := range [][2]string{{drive, away}, {away, drive}} {
			before := w.epochSum()
			w.close()
			w.rename(names[0], names[1])
			w.open()
			wait.Until(w.t, 10*time.Minute, "placement groups have later epochs", func() bool { return w.epochSum() > before })
			time.Sleep(time.Minute) // the other groups follow, and the drives learn the epochs
		}
	}
}

func (w *backupWorld) epochSum() (sum storage.Epoch) {
	for _, pg := range w.c.Controller.Topology().PGs {
		sum += pg.Epoch
	}
	return sum
}

func (w *backupWorld) rename(from, to string) {
	w.t.Helper()
	if err := w.fs.Rename(from, to); err != nil {
		w.t.Fatal(err)
	}
}

// writes has objects of all sizes written within a minute after a start.
func (w *backupWorld) writes(rnd *rand.Rand, when string) {
	w.t.Helper()
	time.Sleep(time.Minute)
	for _, size := range []int{0, 500, 5_000, 300_000, 3 << 20} {
		body := testkit.RandomBytes(rnd, size)
		if err := w.b.Put(w.t.Context(), "after", body); err != nil {
			w.t.Errorf("%s, %d bytes: %v", when, size, err)
			continue
		}
		w.want("after", body)
	}
}

// TestWritesAfterRestoringTwice restores one backup again and again, and an older one after a newer one, while a drive
// goes down and comes back in between. The drives remember the epochs of the time between, so the placement groups must
// get later ones, or the drives refuse all writes.
func TestWritesAfterRestoringTwice(t *testing.T) {
	tier.Integration(t)
	s := seed.Of(t)
	bubble.Test(t, func(t *testing.T) {
		rnd := rand.New(rand.NewPCG(s, 1))
		w := &backupWorld{t: t, fs: memfs.New()}
		w.open()
		before := testkit.RandomBytes(rnd, 300_000)
		w.put("before", before)
		w.backup("/older", true)
		w.flap(1)
		w.backup("/newer", true)
		w.close()
		for _, from := range []string{"/newer", "/older", "/older", "/newer"} {
			if err := w.restore(w.fs, from, true); err != nil {
				t.Fatal(err)
			}
			w.open()
			w.writes(rnd, "after restoring "+from)
			w.want("before", before)
			w.flap(2)
			w.close()
		}
	})
}

// TestDrivesRememberLaterEpochs: whatever the reason is, drives remember epochs that the metadata is behind. The
// placement groups go on beyond them.
func TestDrivesRememberLaterEpochs(t *testing.T) {
	tier.Integration(t)
	s := seed.Of(t)
	bubble.Test(t, func(t *testing.T) {
		rnd := rand.New(rand.NewPCG(s, 1))
		w := &backupWorld{t: t, fs: memfs.New()}
		w.open()
		later := map[storage.PGID]storage.Epoch{}
		for id, pg := range w.c.Controller.Topology().PGs {
			later[id] = pg.Epoch + 1000
		}
		w.close()
		for _, dir := range w.drives()[:4] {
			d, err := drive.Open(drive.Config{FS: w.fs, Dir: dir})
			if err == nil {
				err = errors.Join(d.SetEpochs(t.Context(), later), d.Close())
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		w.open()
		w.writes(rnd, "after the start")
		w.close()
	})
}

// TestDrivesThatWereAway restores twice, each time with other drives. Those of the first time come back when all is
// over. They have a majority of the metadata that was replaced, which must not take over again.
func TestDrivesThatWereAway(t *testing.T) {
	tier.Integration(t)
	s := seed.Of(t)
	bubble.Test(t, func(t *testing.T) {
		rnd := rand.New(rand.NewPCG(s, 1))
		w := &backupWorld{t: t, fs: memfs.New()}
		w.open()
		before := testkit.RandomBytes(rnd, 300_000)
		w.put("before", before)
		w.backup("/backup", true)
		w.close()
		swap := func(away []string, back []string) {
			for _, dir := range away {
				w.rename(dir, dir+"-away")
			}
			for _, dir := range back {
				w.rename(dir+"-away", dir)
			}
		}
		first, second := []string{"/data/zone-a/drive-1", "/data/zone-b/drive-1", "/data/zone-c/drive-1"}, []string{"/data/zone-a/drive-2", "/data/zone-b/drive-2", "/data/zone-c/drive-2"}
		swap(second, nil)
		if err := w.restore(w.fs, "/backup", true); err != nil {
			t.Fatal(err)
		}
		w.open()
		time.Sleep(10 * time.Minute)
		w.close()
		swap(first, second)
		if err := w.restore(w.fs, "/backup", true); err != nil {
			t.Fatal(err)
		}
		w.open()
		time.Sleep(time.Minute)
		since := testkit.RandomBytes(rnd, 900)
		w.put("since", since)
		w.close()
		swap(nil, first)
		w.open()
		w.want("since", since)
		w.writes(rnd, "with all drives")
		time.Sleep(10 * time.Minute)
		w.writes(rnd, "later")
		w.want("before", before)
		w.want("since", since)
		w.close()
	})
}

// sequencers are those of the events that are kept, in their order.
func (w *backupWorld) sequencers() (out []string) {
	w.t.Helper()
	err := w.c.Events.Tail(w.t.Context(), events.TailQuery{Bucket: "bucket", From: "begin"}, func(l *status.EventLine) error {
		if len(l.Event) == 0 {
			return nil
		}
		var r struct {
			S3 struct{ Object struct{ Sequencer string } }
		}
		err := json.Unmarshal(l.Event, &r)
		out = append(out, r.S3.Object.Sequencer)
		return err
	})
	if err != nil {
		w.t.Fatal(err)
	}
	return out
}

// notify has all creations in the bucket make events.
func (w *backupWorld) notify() {
	w.t.Helper()
	if err := w.c.Events.AddTarget(w.t.Context(), &metapb.SysTarget{Name: "log", Kind: "log"}, nil, false); err != nil {
		w.t.Fatal(err)
	}
	cfg := &metapb.NotificationConfig{Rules: []*metapb.NotificationRule{{
		Id: "all", Kind: metapb.NotificationRule_KIND_QUEUE, Arn: "arn:aws:sqs:::log", Events: []string{"s3:ObjectCreated:*"},
	}}}
	if err := w.c.Objects.PutBucketNotification(w.t.Context(), harness.Account, "bucket", cfg); err != nil {
		w.t.Fatal(err)
	}
}

// TestRestoreTwice restores one backup twice. What is written after the second time repeats neither sequencers nor
// bucket ids of what was written after the first.
func TestRestoreTwice(t *testing.T) {
	tier.Integration(t)
	s := seed.Of(t)
	bubble.Test(t, func(t *testing.T) {
		rnd := rand.New(rand.NewPCG(s, 1))
		w := &backupWorld{t: t, fs: memfs.New()}
		w.open()
		w.notify()
		w.put("k", testkit.RandomBytes(rnd, 300_000))
		w.backup("/backup", true)
		w.close()
		newest, id := "", uint64(0)
		for round := range 2 {
			if err := w.restore(w.fs, "/backup", true); err != nil {
				t.Fatal(err)
			}
			w.open()
			time.Sleep(time.Minute)
			other := harness.MustMakeBucket(t, w.c, []string{"first", "second"}[round])
			b, err := w.c.Objects.HeadBucket(t.Context(), harness.Account, other.Name)
			if err != nil {
				t.Fatal(err)
			}
			if uint64(b.ID) <= id {
				t.Errorf("bucket %q has the id %d after one with the id %d", other.Name, b.ID, id)
			}
			id = uint64(b.ID)
			for i := range 5 - 3*round {
				w.put("k", testkit.RandomBytes(rnd, 300_000+i))
			}
			all := w.sequencers()
			if last := all[len(all)-1]; last <= newest {
				t.Errorf("the newest event of the key has the sequencer %s, but receivers have seen %s", last, newest)
			} else {
				newest = last
			}
			w.close()
		}
	})
}
