//go:build integration

package integration

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/recovery/backup"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio"
	"cairn/storage/drive/salvage"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/checker"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// source asks a store of this process as the admin API does.
type source struct{ c *core.Core }

func (s source) BackupKey(ctx context.Context) (backup.Key, error) { return s.c.BackupKey(ctx) }

func (s source) Rows(ctx context.Context, from *backup.Pos, w io.Writer) (backup.Answer, error) {
	return s.c.BackupRows(ctx, from, w, func() {})
}

// backupWorld is a store in memory.
type backupWorld struct {
	t  *testing.T
	fs *memfs.Mem
	c  *core.Core
	b  harness.Bucket

	tune func(*core.Tuning)
}

func (w *backupWorld) options(fs *memfs.Mem) harness.Options {
	return harness.Options{FS: fs, Dir: "/data", Zones: 3, DrivesPerZone: 2, Workers: true, Tune: w.tune}
}

func (w *backupWorld) open() {
	w.t.Helper()
	w.c = harness.MustOpen(w.t, w.options(w.fs))
	w.b = harness.MustMakeBucket(w.t, w.c, "bucket")
}

func (w *backupWorld) close() {
	w.t.Helper()
	if err := w.c.Close(); err != nil {
		w.t.Fatal(err)
	}
}

func (w *backupWorld) put(key string, body []byte) {
	w.t.Helper()
	if err := w.b.Put(w.t.Context(), key, body); err != nil {
		w.t.Fatalf("%s: %v", key, err)
	}
}

func (w *backupWorld) want(key string, body []byte) {
	w.t.Helper()
	got, err := w.b.Get(w.t.Context(), key)
	if body == nil && errors.Is(err, checker.ErrNotFound) {
		return
	}
	if err != nil || string(got) != string(body) {
		w.t.Errorf("%s: %d bytes, want %d: %v", key, len(got), len(body), err)
	}
}

func folder(fs vfsx.FS, path string) backup.Folder { return backup.Folder{FS: fs, Path: path} }

func (w *backupWorld) backup(to string, compress bool) *backup.Manifest {
	w.t.Helper()
	m, err := backup.Write(w.t.Context(), source{w.c}, folder(w.fs, to), backup.Options{Now: time.Now, Compress: compress})
	if err != nil {
		w.t.Fatal(err)
	}
	return m
}

// settings are those of the server.
func (w *backupWorld) settings() config.Config {
	cfg := config.Default()
	cfg.DataDir, cfg.Zones, cfg.DrivesPerZone, cfg.Reserve = "/data", 3, 2, 1
	return cfg
}

// lose removes all metadata from all drives.
func (w *backupWorld) lose(fs *memfs.Mem) {
	w.t.Helper()
	cfg := w.settings()
	drives, err := cfg.DriveList()
	if err != nil {
		w.t.Fatal(err)
	}
	for _, d := range drives {
		for _, name := range []string{"raftlog", "state"} {
			dir := filepath.Join(d.Path, name)
			if _, err := fs.Stat(dir); err != nil {
				w.t.Fatal(err)
			}
			if err := fs.RemoveAll(dir); err != nil {
				w.t.Fatal(err)
			}
		}
		if err := vfsx.SyncDir(fs, d.Path); err != nil { // no power cut brings them back
			w.t.Fatal(err)
		}
	}
}

// restore restores over the drives in fs.
func (w *backupWorld) restore(fs *memfs.Mem, from string, replace bool) error {
	b, err := backup.Open(w.t.Context(), folder(fs, from))
	if err != nil {
		return err
	}
	if err := b.Verify(w.t.Context(), nil); err != nil {
		return err
	}
	_, err = core.RestoreMetadata(w.t.Context(), w.settings(), core.Env{FS: fs}, b, backup.RestoreOptions{Replace: replace}, nil)
	return err
}

// TestRestore: all metadata is lost. The server was started without it once, as people do, and did not come up.
func TestRestore(t *testing.T) {
	s := seed.Of(t)
	bubble.Test(t, func(t *testing.T) {
		rnd := rand.New(rand.NewPCG(s, 1))
		w := &backupWorld{t: t, fs: memfs.New()}
		w.open()
		tiny, small, large := testkit.RandomBytes(rnd, 100), testkit.RandomBytes(rnd, 20_000), testkit.RandomBytes(rnd, 3<<20)
		w.put("tiny", tiny)
		w.put("small", small)
		w.put("large", large)
		w.put("deleted later", small)
		m := w.backup("/backup", true)
		if m.Rows == 0 || len(m.Groups) != 2 {
			t.Fatalf("%+v", m)
		}
		w.put("written later", small)
		w.put("small", large)
		if err := w.b.Delete(t.Context(), "deleted later"); err != nil {
			t.Fatal(err)
		}
		w.close()
		if err := w.restore(w.fs, "/backup", false); !errs.Is(err, errs.Conflict) {
			t.Fatalf("over metadata that is well: %v", err)
		}
		w.lose(w.fs)
		if c, err := harness.Open(t.Context(), w.options(w.fs)); err == nil {
			c.Close()
			t.Fatal("it started without metadata")
		}
		if err := w.restore(w.fs, "/backup", false); err != nil {
			t.Fatal(err)
		}
		w.open()
		w.want("tiny", tiny)
		w.want("large", large)
		w.want("written later", nil)
		w.put("written later", tiny)
		w.want("written later", tiny)
		w.close()
		if err := w.restore(w.fs, "/backup", true); err != nil {
			t.Fatalf("back to the backup: %v", err)
		}
		w.open()
		w.want("large", large)
		w.want("written later", nil)
		w.close()
	})
}

// drives are the folders of the drives.
func (w *backupWorld) drives() (dirs []string) {
	cfg := w.settings()
	list, err := cfg.DriveList()
	if err != nil {
		w.t.Fatal(err)
	}
	for _, d := range list {
		dirs = append(dirs, d.Path)
	}
	return dirs
}

// salvage reads the objects with a prefix from the drives alone.
func (w *backupWorld) salvage(prefix string) []harness.Salvaged {
	w.t.Helper()
	all, err := harness.Salvage(w.t.Context(), w.fs, "/data", w.drives(), salvage.Filter{Prefix: prefix})
	if err != nil {
		w.t.Fatal(err)
	}
	return all
}

// salvaged reads all versions of a key from the drives alone, the newest last.
func (w *backupWorld) salvaged(key string) (bodies [][]byte) {
	w.t.Helper()
	for _, o := range w.salvage(key) {
		if string(o.Owner.Key) != key {
			continue
		}
		if !o.Whole() {
			w.t.Fatalf("%s is a fragment: %s", key, o.Lacks)
		}
		bodies = append(bodies, o.Body)
	}
	return bodies
}

// scrub lets scrub make a whole pass, as if none had been made yet, and answers how many orphans it removed.
func (w *backupWorld) scrub() int64 {
	w.t.Helper()
	w.close()
	if err := w.fs.Remove("/data/scrub.json"); err != nil && !errors.Is(err, fs.ErrNotExist) {
		w.t.Fatal(err)
	}
	w.openIdle()
	for more := true; more; {
		var err error
		if _, more, err = w.c.Repair.Scrub.Step(w.t.Context()); err != nil {
			w.t.Fatal(err)
		}
	}
	return w.c.Repair.Scrub.Stats().OrphansRemoved
}

// openIdle opens the store without workers.
func (w *backupWorld) openIdle() {
	w.t.Helper()
	o := w.options(w.fs)
	o.Workers = false
	w.c = harness.MustOpen(w.t, o)
	w.b = harness.Bucket{Core: w.c, Name: "bucket"}
}

// relinked waits until the drives were searched for what restored objects lack.
func (w *backupWorld) relinked() {
	w.t.Helper()
	wait.Until(w.t, time.Hour, "the drives were searched", func() bool {
		if w.c.Controller.Topology().Relink == 0 {
			return true
		}
		if _, _, err := w.c.Repair.Relink.Step(w.t.Context()); err != nil {
			w.t.Fatal(err)
		}
		return false
	})
}

// TestWhatNobodyNamesIsKept: what was written after the backup is on the drives, and scrub would take it for orphans a
// day later.
func TestWhatNobodyNamesIsKept(t *testing.T) {
	tier.Integration(t)
	s := seed.Of(t)
	bubble.Test(t, func(t *testing.T) {
		rnd := rand.New(rand.NewPCG(s, 2))
		w := &backupWorld{t: t, fs: memfs.New()}
		w.open()
		w.backup("/backup", false)
		w.close()
		w.openIdle() // scrub, which may come by, would be right to remove what follows
		later := testkit.RandomBytes(rnd, 300_000)
		if _, err := w.c.Chunks.Write(t.Context(), chunkio.WriteRequest{
			Owner: storage.Owner{Bucket: 1, Key: "later", Write: storage.WriteID{1}}, Class: storage.Standard, Size: int64(len(later)), Body: bytes.NewReader(later),
			BirthMS: func() int64 { return time.Now().Add(-storage.OrphanAge - 2*time.Hour).UnixMilli() },
		}); err != nil {
			t.Fatal(err)
		}
		w.close()
		w.lose(w.fs)
		if err := w.restore(w.fs, "/backup", false); err != nil {
			t.Fatal(err)
		}
		w.openIdle()
		if n := w.scrub(); n != 0 {
			t.Errorf("%d orphans were removed", n)
		}
		if r, err := w.c.Checker.Verify(t.Context(), false, nil); err != nil || r.Found != 0 {
			t.Errorf("verify: %v, %v", r.Problems, err)
		}
		if got := w.salvaged("later"); len(got) != 1 || !bytes.Equal(got[0], later) {
			t.Errorf("%d writes were found", len(got))
		}
		if _, err := w.c.Relinker.ReleaseUnnamed(t.Context()); !errs.Is(err, errs.Conflict) {
			t.Errorf("released while restored objects may lack it: %v", err)
		}
		w.relinked()
		if released, err := w.c.Relinker.ReleaseUnnamed(t.Context()); !released || err != nil {
			t.Fatalf("%v, %v", released, err)
		}
		if n := w.scrub(); n != 1 {
			t.Errorf("released: %d orphans were removed", n)
		}
		w.close()
	})
}

// TestSalvage: objects from the frames alone, of a store whose metadata is lost and that also lost a zone's drives.
func TestSalvage(t *testing.T) {
	tier.Integration(t)
	s := seed.Of(t)
	bubble.Test(t, func(t *testing.T) {
		rnd := rand.New(rand.NewPCG(s, 3))
		w := &backupWorld{t: t, fs: memfs.New()}
		w.open()
		old, small, large := testkit.RandomBytes(rnd, 5_000), testkit.RandomBytes(rnd, 20_000), testkit.RandomBytes(rnd, 3<<20+12_345)
		if err := w.b.Core.Objects.PutBucketVersioning(t.Context(), harness.Account, "bucket", true); err != nil {
			t.Fatal(err)
		}
		w.put("a/small", old)
		time.Sleep(time.Second)
		w.put("a/small", small)
		w.put("large", large)
		w.put("tiny", testkit.RandomBytes(rnd, 100))
		time.Sleep(10 * time.Second) // the drives get the keys
		w.close()
		w.lose(w.fs)
		before := w.fs.Used()
		if got := w.salvaged("a/small"); len(got) != 2 || !bytes.Equal(got[0], old) || !bytes.Equal(got[1], small) {
			t.Errorf("a/small: %d writes", len(got))
		}
		for _, dir := range w.drives()[:2] {
			names, err := w.fs.List(filepath.Join(dir, "extents"))
			if err != nil {
				t.Fatal(err)
			}
			for _, name := range names {
				path := filepath.Join(dir, "extents", name)
				for off := int64(4096); ; off += 30_000 { // every shard is hit
					if err := w.fs.XorByte(path, off, 1); err != nil {
						break
					}
				}
			}
		}
		if got := w.salvaged("large"); len(got) != 1 || !bytes.Equal(got[0], large) {
			t.Errorf("large: %d writes", len(got))
		}
		if w.fs.Used() != before {
			t.Error("the drives were changed")
		}
	})
}

// TestSalvageEncrypted: encrypted objects from the drives alone, by the seal key that lies in the data folder; but for
// SSE-C.
func TestSalvageEncrypted(t *testing.T) {
	s := seed.Of(t)
	bubble.Test(t, func(t *testing.T) {
		rnd := rand.New(rand.NewPCG(s, 4))
		w := &backupWorld{t: t, fs: memfs.New()}
		w.open()
		want := map[string][]byte{}
		for name, in := range map[string]*objects.EncryptionInput{
			"s3": {Mode: metapb.Encryption_SSE_S3}, "kms": {Mode: metapb.Encryption_SSE_KMS}, "bucket-key": {Mode: metapb.Encryption_SSE_KMS, BucketKey: new(bool)},
			"client": {Mode: metapb.Encryption_SSE_C, Customer: &objects.CustomerKey{1}}, "plain": nil,
		} {
			if in != nil && in.BucketKey != nil {
				*in.BucketKey = true
			}
			for _, size := range []int{5_000, 1<<20 + 1} {
				key := fmt.Sprintf("%s/%d", name, size)
				want[key] = testkit.RandomBytes(rnd, size)
				if _, err := w.c.Objects.PutObject(t.Context(), harness.Account, &objects.PutInput{Bucket: "bucket", Key: storage.Key(key), Body: harness.NewBody(want[key]), Encryption: in}); err != nil {
					t.Fatal(key, err)
				}
			}
		}
		if _, err := w.c.Keys.Rotate(t.Context(), "store"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second) // the drives get the keys
		w.close()
		w.lose(w.fs)
		found := w.salvage("")
		if len(found) != len(want) {
			t.Fatalf("%d objects of %d", len(found), len(want))
		}
		for _, o := range found {
			if strings.HasPrefix(string(o.Owner.Key), "client/") {
				if o.Whole() || len(o.Body) > 0 {
					t.Errorf("%s: %d bytes, %s", o.Owner.Key, len(o.Body), o.Lacks)
				}
			} else if !o.Whole() || !bytes.Equal(o.Body, want[string(o.Owner.Key)]) {
				t.Errorf("%s: %d bytes of %d: %s", o.Owner.Key, len(o.Body), len(want[string(o.Owner.Key)]), o.Lacks)
			}
		}
	})
}

// busy is a source that lets the store change between the groups.
type busy struct {
	source
	change func()
}

func (b busy) Rows(ctx context.Context, from *backup.Pos, w io.Writer) (backup.Answer, error) {
	b.change()
	ans, err := b.source.Rows(ctx, from, w)
	b.change()
	return ans, err
}

// TestBackupHistories: random changes before, during and after the backup, while ranges split. Each key is as it was at one
// moment of the backup, or, if it was changed later, has lost its data: it never reads as anything else.
func TestBackupHistories(t *testing.T) {
	tier.Integration(t)
	s := seed.Of(t)
	for round := range uint64(4) {
		bubble.Test(t, func(t *testing.T) { runBackupHistory(t, rand.New(rand.NewPCG(s, 10+round))) })
	}
}

func runBackupHistory(t *testing.T, rnd *rand.Rand) {
	w := &backupWorld{t: t, fs: memfs.New(), tune: func(tune *core.Tuning) {
		tune.Splits.RowsMax, tune.SplitEvery = 12, 20*time.Millisecond
	}}
	w.open()
	now := map[string][]byte{}            // nil: not there
	could := map[string]map[string]bool{} // values during the backup; "" is none
	during := false
	change := func() {
		key := fmt.Sprintf("key-%02d", rnd.IntN(30))
		if rnd.IntN(4) == 0 {
			if err := w.b.Delete(t.Context(), key); err != nil {
				t.Fatal(err)
			}
			now[key] = nil
		} else {
			body := testkit.RandomBytes(rnd, []int{1, 500, 3_000, 150_000}[rnd.IntN(4)])
			w.put(key, body)
			now[key] = body
		}
		if during {
			could[key][string(now[key])] = true
		}
	}
	some := func() {
		for range 15 {
			change()
		}
		time.Sleep(100 * time.Millisecond)
	}
	for range 5 {
		some()
	}
	for i := range 30 {
		key := fmt.Sprintf("key-%02d", i)
		could[key] = map[string]bool{string(now[key]): true}
	}
	during = true
	m, err := backup.Write(t.Context(), busy{source{w.c}, some}, folder(w.fs, "/backup"), backup.Options{Now: time.Now})
	if err != nil {
		t.Fatal(err)
	}
	during = false
	then := maps.Clone(now)
	some()
	w.close()
	w.lose(w.fs)
	if err := w.restore(w.fs, "/backup", false); err != nil {
		t.Fatal(err)
	}
	w.open()
	defer w.close()
	listed, err := w.b.List(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	lost := 0
	for key, values := range could {
		got, err := w.b.Get(t.Context(), key)
		there := !errors.Is(err, checker.ErrNotFound)
		if there != slices.Contains(listed, key) {
			t.Errorf("%s: there is %v, listed otherwise", key, there)
		}
		unchanged := len(values) == 1 && string(then[key]) == string(now[key])
		switch {
		case there && err != nil:
			if lost++; unchanged {
				t.Errorf("%s was not changed, and cannot be read: %v", key, err)
			}
		case !values[string(got)]:
			t.Errorf("%s has %d bytes, which it never had during the backup", key, len(got))
		}
	}
	t.Logf("%d ranges, %d of %d keys have lost their data since", len(m.Groups)-1, lost, len(could))
	if len(m.Groups) < 3 {
		t.Error("no range was split")
	}
	w.put("new", []byte("new"))
	w.want("new", []byte("new"))
}

// TestPowerCutsWhileBackingUp: what a cut leaves is a whole backup or none.
func TestPowerCutsWhileBackingUp(t *testing.T) {
	tier.Integration(t)
	s := seed.Of(t)
	bubble.Test(t, func(t *testing.T) {
		rnd := rand.New(rand.NewPCG(s, 4))
		w := &backupWorld{t: t, fs: memfs.New()}
		w.open()
		defer w.close()
		w.put("a", testkit.RandomBytes(rnd, 900))
		var mu sync.Mutex
		var cuts []*memfs.Mem
		w.fs.SetHook(func(op memfs.Op, path string) error {
			mu.Lock()
			defer mu.Unlock()
			if op&memfs.OpMutate != 0 && strings.HasPrefix(path, "/backup") {
				cuts = append(cuts, w.fs.CrashClone(rnd.Uint64()))
			}
			return nil
		})
		w.backup("/backup", false)
		w.fs.SetHook(nil)
		whole := 0
		for i, cut := range append(cuts, w.fs.CrashClone(rnd.Uint64())) {
			b, err := backup.Open(t.Context(), folder(cut, "/backup"))
			if err == nil {
				whole++
				err = b.Verify(t.Context(), nil)
			} else if errs.Is(err, errs.NotFound) && i < len(cuts) {
				err = nil
			}
			if err != nil {
				t.Errorf("cut %d of %d: %v", i, len(cuts), err)
			}
		}
		if whole == 0 || whole > len(cuts)/2 {
			t.Errorf("%d of %d are whole", whole, len(cuts))
		}
	})
}

// restoreState reports whether a restore has begun to exchange the metadata, and whether it has recorded its end.
func restoreState(t *testing.T, fs *memfs.Mem) (there, done bool) {
	f, err := fs.Open("/data/restore.json")
	if err != nil {
		return false, false
	}
	defer f.Close()
	var state struct{ Done bool }
	if err := json.NewDecoder(f).Decode(&state); err != nil {
		t.Fatal(err)
	}
	return true, state.Done
}

// TestPowerCutsWhileRestoring: after a cut the same command makes it whole, and no server starts on half of it.
func TestPowerCutsWhileRestoring(t *testing.T) {
	tier.Integration(t)
	s := seed.Of(t)
	bubble.Test(t, func(t *testing.T) {
		rnd := rand.New(rand.NewPCG(s, 5))
		w := &backupWorld{t: t, fs: memfs.New()}
		w.open()
		small := testkit.RandomBytes(rnd, 20_000)
		w.put("small", small)
		w.backup("/backup", false)
		w.close()
		w.lose(w.fs)
		var mu sync.Mutex
		ops := 0
		var cuts []*memfs.Mem
		w.fs.SetHook(func(op memfs.Op, path string) error {
			mu.Lock()
			defer mu.Unlock()
			if op&memfs.OpMutate == 0 {
				return nil
			}
			ops++
			swapping := op == memfs.OpRename && !strings.Contains(path, "/state/") && !strings.Contains(path, "/raftlog/")
			if ops%150 == 0 || swapping && rnd.IntN(3) == 0 {
				cuts = append(cuts, w.fs.CrashClone(rnd.Uint64()))
			}
			return nil
		})
		if err := w.restore(w.fs, "/backup", false); err != nil {
			t.Fatal(err)
		}
		w.fs.SetHook(nil)
		cuts = append(cuts, w.fs.CrashClone(rnd.Uint64()))
		t.Logf("%d operations, %d cuts", ops, len(cuts))
		refused := 0
		for i, cut := range cuts {
			switch there, done := restoreState(t, cut); {
			case done: // the store is complete without a repetition
				whole := &backupWorld{t: t, fs: cut.CrashClone(1)}
				whole.open()
				whole.want("small", small)
				whole.close()
			case there:
				refused++
				if c, err := harness.Open(t.Context(), w.options(cut)); err == nil || !strings.Contains(err.Error(), "cairn restore metadata") {
					t.Errorf("cut %d: the start says %v", i, err)
					if c != nil {
						c.Close()
					}
				}
			}
			if err := w.restore(cut, "/backup", false); err != nil && !errs.Is(err, errs.Conflict) {
				t.Fatalf("cut %d: %v", i, err)
			}
			again := &backupWorld{t: t, fs: cut}
			again.open()
			again.want("small", small)
			again.close()
		}
		if refused == 0 {
			t.Error("no cut was in the midst of the exchange")
		}
	})
}

// TestBadInput: refused with the way out, and nothing is changed.
func TestBadInput(t *testing.T) {
	s := seed.Of(t)
	bubble.Test(t, func(t *testing.T) {
		rnd := rand.New(rand.NewPCG(s, 6))
		w := &backupWorld{t: t, fs: memfs.New()}
		w.open()
		w.put("small", testkit.RandomBytes(rnd, 900))
		w.backup("/backup", false)
		piece := w.backup("/backup", false).Groups[0].Pieces[0].Name // over another backup
		if _, err := backup.Write(t.Context(), source{w.c}, folder(w.fs, "/data"), backup.Options{Now: time.Now}); !errs.Is(err, errs.Conflict) {
			t.Errorf("into a folder with something else: %v", err)
		}
		if err := w.restore(w.fs, "/backup", true); !errs.Is(err, errs.Busy) {
			t.Errorf("under a running server: %v", err)
		}
		w.close()
		other := &backupWorld{t: t, fs: memfs.New()}
		other.open()
		other.backup("/other", false)
		other.close()
		copyFolder(t, other.fs, w.fs, "/other")
		w.lose(w.fs)
		refuse := func(what, from string, kind errs.Kind, words string) {
			t.Helper()
			err := w.restore(w.fs, from, false)
			if !errs.Is(err, kind) || !strings.Contains(err.Error(), words) {
				t.Errorf("%s: %v", what, err)
			}
			for _, d := range w.drives() {
				for _, name := range []string{"state", "restored.tmp"} {
					if _, err := w.fs.Stat(filepath.Join(d, name)); err == nil {
						t.Errorf("%s: there is %s on %s", what, name, d)
					}
				}
			}
		}
		refuse("a backup of another store", "/other", errs.InvalidArgument, "take the right backup")
		refuse("a folder with something else", "/data", errs.NotFound, "this is not a backup")
		w.fs.SetCapacity(w.fs.Used() + 1<<20)
		refuse("a full disk", "/backup", errs.DriveFull, "free some")
		w.fs.SetCapacity(-1)
		if err := w.fs.XorByte("/backup/"+piece, 5, 1); err != nil {
			t.Fatal(err)
		}
		refuse("a changed piece", "/backup", errs.Corrupt, piece)
		if err := w.fs.XorByte("/backup/"+piece, 5, 1); err != nil {
			t.Fatal(err)
		}
		if err := w.fs.XorByte("/backup/backup.json", 80, 1); err != nil {
			t.Fatal(err)
		}
		refuse("a changed manifest", "/backup", errs.Corrupt, "backup.json")
	})
}

func copyFolder(t *testing.T, from, to *memfs.Mem, dir string) {
	t.Helper()
	names, err := from.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		b, err := folder(from, dir).Get(t.Context(), name, 1<<30)
		if err == nil {
			err = folder(to, dir).Put(t.Context(), name, b)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
