package vfsx_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"sort"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
)

func must[T any](t *testing.T) func(v T, err error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// content returns all bytes of a file.
func content(t *testing.T, fs vfsx.FS, name string) []byte {
	t.Helper()
	f := must[vfs.File](t)(fs.Open(name))
	defer f.Close()
	return must[[]byte](t)(io.ReadAll(f))
}

// TestSameAsOS performs the same random operations on a Mem and on files of the operating system.
func TestSameAsOS(t *testing.T) {
	seed := seed.Of(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	mem, disk, dir := memfs.New(), vfsx.OS(), t.TempDir()
	testkit.Must(t, mem.MkdirAll(dir, 0o755))
	type pair struct{ a, b vfsx.File }
	open := map[string]pair{}
	names := []string{dir + "/a", dir + "/b", dir + "/c"}
	same := func(what string, ea, eb error) {
		t.Helper()
		if (ea == nil) != (eb == nil) || errors.Is(ea, os.ErrNotExist) != errors.Is(eb, os.ErrNotExist) ||
			errors.Is(ea, os.ErrExist) != errors.Is(eb, os.ErrExist) {
			t.Fatalf("%s: Mem %v, OS %v", what, ea, eb)
		}
	}
	for step := range 3000 {
		name := names[rng.IntN(len(names))]
		p, isOpen := open[name]
		switch op := rng.IntN(10); {
		case op == 0 && !isOpen:
			a, ea := mem.CreateFile(name)
			b, eb := disk.CreateFile(name)
			same("create", ea, eb)
			if ea == nil {
				open[name] = pair{a, b}
			}
		case op == 1 && !isOpen:
			a, ea := mem.OpenFile(name)
			b, eb := disk.OpenFile(name)
			same("open", ea, eb)
			if ea == nil {
				open[name] = pair{a, b}
			}
		case op == 2:
			same("remove", mem.Remove(name), disk.Remove(name))
		case op == 3:
			to := names[rng.IntN(len(names))]
			same("rename", mem.Rename(name, to), disk.Rename(name, to))
		case op == 4:
			to := names[rng.IntN(len(names))]
			same("link", mem.Link(name, to), disk.Link(name, to))
		case op == 5 && isOpen:
			same("close", p.a.Close(), p.b.Close())
			delete(open, name)
		case op == 6 && isOpen:
			fi := must[vfs.FileInfo](t)(p.a.Stat())
			if fi.Size() == 0 {
				continue
			}
			off := rng.Int64N(fi.Size())
			n := 1 + rng.Int64N(fi.Size()-off)
			ea, eb := p.a.PunchHole(off, n), p.b.PunchHole(off, n)
			if errors.Is(eb, vfsx.ErrUnsupported) {
				_, eb = p.b.WriteV(off, [][]byte{make([]byte, n)})
			}
			same("punch", ea, eb)
		case isOpen:
			var bufs [][]byte
			for range rng.IntN(5) {
				b := make([]byte, rng.IntN(10000))
				for i := range b {
					b[i] = byte(rng.Uint32())
				}
				bufs = append(bufs, b)
			}
			off := rng.Int64N(100000)
			na, ea := p.a.WriteV(off, bufs)
			nb, eb := p.b.WriteV(off, bufs)
			same("writev", ea, eb)
			if na != nb {
				t.Fatalf("writev: Mem %d, OS %d", na, nb)
			}
		}
		if p, isOpen := open[name]; isOpen && step%20 == 0 {
			ia, ib := must[vfsx.FileID](t)(p.a.ID()), must[vfsx.FileID](t)(p.b.ID())
			if ia.Links != ib.Links {
				t.Fatalf("links: Mem %d, OS %d", ia.Links, ib.Links)
			}
			size := must[vfs.FileInfo](t)(p.b.Stat()).Size()
			ba, bb := make([]byte, size+10), make([]byte, size+10)
			na, ea := p.a.ReadAt(ba, 0)
			nb, eb := p.b.ReadAt(bb, 0)
			if na != nb || ea != eb || !bytes.Equal(ba, bb) {
				t.Fatalf("read: Mem %d %v, OS %d %v, same bytes: %v", na, ea, nb, eb, bytes.Equal(ba, bb))
			}
		}
	}
	la, lb := must[[]string](t)(mem.List(dir)), must[[]string](t)(disk.List(dir))
	sort.Strings(la)
	sort.Strings(lb)
	if fmt.Sprint(la) != fmt.Sprint(lb) {
		t.Fatalf("list: Mem %v, OS %v", la, lb)
	}
	for _, name := range la {
		if !bytes.Equal(content(t, mem, dir+"/"+name), content(t, disk, dir+"/"+name)) {
			t.Fatalf("%s differs", name)
		}
	}
	for _, p := range open {
		testkit.Must(t, p.a.Close())
		testkit.Must(t, p.b.Close())
	}
}

func TestCrashCloneKeepsWhatWasSynced(t *testing.T) {
	m := memfs.New()
	testkit.Must(t, m.MkdirAll("d", 0o755))
	testkit.Must(t, vfsx.SyncDir(m, "/"))
	f := must[vfsx.File](t)(m.CreateFile("d/f"))
	synced := bytes.Repeat([]byte("synced!!"), 2000) // almost 4 pages
	must[int64](t)(f.WriteV(0, [][]byte{synced[:5000], synced[5000:]}))
	testkit.Must(t, f.SyncData())
	testkit.Must(t, vfsx.SyncDir(m, "d"))
	unsynced := bytes.Repeat([]byte("UNSYNCED"), 2000)
	must[int64](t)(f.WriteV(int64(len(synced)), [][]byte{unsynced}))
	g := must[vfsx.File](t)(m.CreateFile("d/g"))
	testkit.Must(t, g.Sync()) // without syncing its directory
	var lost, torn, whole, named int
	for seed := range uint64(300) {
		c, again := m.CrashClone(seed), m.CrashClone(seed)
		got := content(t, c, "d/f")
		if !bytes.Equal(got, content(t, again, "d/f")) {
			t.Fatalf("seed %d gives two clones", seed)
		}
		if !bytes.HasPrefix(got, synced) {
			t.Fatalf("seed %d lost synced bytes", seed)
		}
		switch rest := got[len(synced):]; {
		case len(rest) == 0:
			lost++
		case bytes.Equal(rest, unsynced):
			whole++
		default:
			torn++
		}
		if _, err := c.Stat("d/g"); err == nil {
			named++
		}
	}
	if lost == 0 || torn == 0 || whole == 0 || named == 0 || named == 300 {
		t.Fatalf("lost %d, torn %d, whole %d, named %d: some outcome never happens", lost, torn, whole, named)
	}
	if got := content(t, m, "d/f"); len(got) != len(synced)+len(unsynced) {
		t.Fatal("cloning changed the original")
	}
	// A clone and its original share pages, but no writes.
	c := m.CrashClone(1)
	cf := must[vfsx.File](t)(c.OpenFile("d/f"))
	must[int64](t)(cf.WriteV(0, [][]byte{[]byte("clone")}))
	must[int64](t)(f.WriteV(10, [][]byte{[]byte("origin")}))
	if a, b := content(t, m, "d/f"), content(t, c, "d/f"); !bytes.HasPrefix(a, synced[:10]) || !bytes.HasPrefix(b, []byte("clone")) || !bytes.Equal(b[10:16], synced[10:16]) {
		t.Fatal("writes leak between clone and original")
	}
}

// TestCrashCloneRename checks that a rename within a directory has either happened or not, but that the file exists.
func TestCrashCloneRename(t *testing.T) {
	m := memfs.New()
	f := must[vfsx.File](t)(m.CreateFile("old"))
	must[int64](t)(f.WriteV(0, [][]byte{[]byte("x")}))
	testkit.Must(t, f.Sync())
	testkit.Must(t, vfsx.SyncDir(m, "/"))
	testkit.Must(t, m.Rename("old", "new"))
	seen := map[string]int{}
	for seed := range uint64(200) {
		names := must[[]string](t)(m.CrashClone(seed).List("/"))
		seen[fmt.Sprint(names)]++
	}
	if len(seen) != 2 || seen["[old]"] == 0 || seen["[new]"] == 0 {
		t.Fatal(seen)
	}
}

// TestFailedSync checks that data of a failed sync is not durable, even after a later successful sync.
func TestFailedSync(t *testing.T) {
	m := memfs.New()
	f := must[vfsx.File](t)(m.CreateFile("f"))
	testkit.Must(t, f.Sync())
	testkit.Must(t, vfsx.SyncDir(m, "/"))
	must[int64](t)(f.WriteV(0, [][]byte{[]byte("lost")}))
	remove := m.Inject(memfs.Fault{Ops: memfs.OpSync, Path: "f", Err: syscall.EIO})
	if err := f.SyncData(); !errors.Is(err, syscall.EIO) {
		t.Fatal(err)
	}
	remove()
	testkit.Must(t, f.SyncData())
	lost := 0
	for seed := range uint64(50) {
		if !bytes.Equal(content(t, m.CrashClone(seed), "f"), []byte("lost")) {
			lost++
		}
	}
	if lost == 0 {
		t.Fatal("a failed sync made its bytes durable")
	}
}

func TestFaultsCountAndMatch(t *testing.T) {
	m := memfs.New()
	f := must[vfsx.File](t)(m.CreateFile("dir1file"))
	remove := m.Inject(memfs.Fault{Ops: memfs.OpWrite, Path: "1f", After: 1, Times: 2, Err: syscall.EIO})
	var got []bool
	for range 4 {
		n, err := f.WriteV(0, [][]byte{[]byte("abcd")})
		if err != nil && n != 2 {
			t.Fatalf("a failed write left %d bytes", n)
		}
		got = append(got, err != nil)
	}
	remove()
	if fmt.Sprint(got) != "[false true true false]" {
		t.Fatal(got)
	}
}

func TestCapacity(t *testing.T) {
	m := memfs.New()
	m.SetCapacity(10 * memfs.PageBytes)
	f := must[vfsx.File](t)(m.CreateFile("f"))
	n, err := f.WriteV(0, [][]byte{make([]byte, 20*memfs.PageBytes)})
	if !vfsx.IsNoSpace(err) || n != 10*memfs.PageBytes {
		t.Fatalf("wrote %d: %v", n, err)
	}
	testkit.Must(t, f.PunchHole(0, 4*memfs.PageBytes))
	if u := must[vfs.DiskUsage](t)(m.GetDiskUsage("/")); u.AvailBytes != 4*memfs.PageBytes {
		t.Fatalf("%+v after punching 4 pages", u)
	}
	if at := must[int64](t)(f.SeekData(0)); at != 4*memfs.PageBytes {
		t.Fatalf("data begins at %d", at)
	}
	testkit.Must(t, m.Remove("f"))
	if m.Used() == 0 {
		t.Fatal("an open file takes no space")
	}
	testkit.Must(t, f.Close())
	if m.Used() != 0 {
		t.Fatalf("%d bytes used by nothing", m.Used())
	}
}

func TestRemoveTreeWhileOpen(t *testing.T) {
	for name, fs := range map[string]vfsx.FS{"mem": memfs.New(), "os": vfsx.OS()} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			testkit.Must(t, fs.MkdirAll(dir+"/d/e", 0o755))
			f := must[vfsx.File](t)(fs.CreateFile(dir + "/d/e/f"))
			defer f.Close()
			if id := must[vfsx.FileID](t)(f.ID()); id.Links != 1 || !id.Same(must[vfsx.FileID](t)(fs.StatID(dir+"/d/e/f"))) {
				t.Fatalf("%+v", id)
			}
			testkit.Must(t, fs.RemoveAll(dir+"/d"))
			must[int64](t)(f.WriteV(0, [][]byte{[]byte("x")}))
			testkit.Must(t, f.SyncData())
			if id := must[vfsx.FileID](t)(f.ID()); id.Links != 0 {
				t.Fatalf("%d links after rm -rf", id.Links)
			}
		})
	}
}

// TestManyBuffers writes more buffers than fit into one system call.
func TestManyBuffers(t *testing.T) {
	fs, dir := vfsx.OS(), t.TempDir()
	f := must[vfsx.File](t)(fs.CreateFile(dir + "/f"))
	defer f.Close()
	var bufs [][]byte
	var want []byte
	for i := range 3000 {
		b := bytes.Repeat([]byte{byte(i)}, i%7)
		bufs, want = append(bufs, b), append(want, b...)
	}
	if n := must[int64](t)(f.WriteV(0, bufs)); n != int64(len(want)) {
		t.Fatalf("wrote %d of %d", n, len(want))
	}
	if !bytes.Equal(content(t, fs, dir+"/f"), want) {
		t.Fatal("other bytes than written")
	}
}

// TestPebbleSurvivesCrashes runs a Pebble with a WAL on a Mem through crashes. Synced commits must survive.
func TestPebbleSurvivesCrashes(t *testing.T) {
	seed := seed.Of(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	m := memfs.New()
	want := map[string]string{}
	for round := range 15 {
		db, err := pebble.Open("db", &pebble.Options{FS: m, Logger: quiet{t}, MemTableSize: 32 << 10,
			FormatMajorVersion: pebble.FormatNewest})
		if err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		for k, v := range want {
			got, closer, err := db.Get([]byte(k))
			if err != nil || string(got) != v {
				t.Fatalf("round %d: %s is %q, %v; want %q", round, k, got, err, v)
			}
			closer.Close()
		}
		for range 20 {
			k, v := fmt.Sprint(rng.IntN(100)), fmt.Sprint(rng.Uint64(), string(make([]byte, 1000)))
			testkit.Must(t, db.Set([]byte(k), []byte(v), pebble.Sync))
			want[k] = v
		}
		clone := m.CrashClone(rng.Uint64())
		testkit.Must(t, db.Close())
		m = clone
	}
}

type quiet struct{ t *testing.T }

func (quiet) Infof(string, ...any)                {}
func (quiet) Errorf(string, ...any)               {}
func (q quiet) Fatalf(format string, args ...any) { q.t.Errorf(format, args...) }

// TestKillClone checks that the end of the process alone loses nothing, and that a power failure after it loses the
// data that was never synced.
func TestKillClone(t *testing.T) {
	m := memfs.New()
	testkit.Must(t, vfsx.ReplaceFile(m, "f", []byte("synced")))
	f := must[vfsx.File](t)(m.OpenFile("f"))
	must[int64](t)(f.WriteV(6, [][]byte{[]byte(" and not")}))
	g := must[vfsx.File](t)(m.CreateFile("g"))
	k := m.KillClone()
	must[int64](t)(f.WriteV(0, [][]byte{[]byte("later")}))
	testkit.Must(t, f.Sync())
	testkit.Must(t, g.Close())
	if got := content(t, k, "f"); string(got) != "synced and not" || k.Used() != memfs.PageBytes {
		t.Fatalf("%q is left, %d bytes are used", got, k.Used())
	}
	must[vfs.FileInfo](t)(k.Stat("g"))
	seen := map[string]int{}
	for seed := range uint64(50) {
		c := k.CrashClone(seed)
		_, err := c.Stat("g")
		seen[fmt.Sprintf("%s, g %v", content(t, c, "f"), err == nil)]++
	}
	for _, want := range []string{"synced, g false", "synced and not, g true"} {
		if seen[want] == 0 {
			t.Fatalf("never %q: %v", want, seen)
		}
	}
}

// TestReplaceFile simulates a power failure at every step of a replacement. The file must be the complete old one or
// the complete new one. The next replacement removes any remaining temporary file.
func TestReplaceFile(t *testing.T) {
	m := memfs.New()
	const dir, name = "/a/b", "/a/b/f"
	testkit.Must(t, vfsx.MakeDir(m, dir))
	testkit.Must(t, vfsx.ReplaceFile(m, name, []byte("old")))
	var cuts []*memfs.Mem
	m.SetHook(func(op memfs.Op, _ string) error {
		for seed := uint64(0); op&memfs.OpMutate != 0 && seed < 8; seed++ {
			cuts = append(cuts, m.CrashClone(seed))
		}
		return nil
	})
	testkit.Must(t, vfsx.ReplaceFile(m, name, []byte("new")))
	m.SetHook(nil)
	alone := func(fs vfsx.FS) {
		t.Helper()
		if names := must[[]string](t)(fs.List(dir)); fmt.Sprint(names) != "[f]" {
			t.Fatalf("left: %v", names)
		}
	}
	seen := map[string]int{}
	for _, c := range cuts {
		seen[string(content(t, c, name))]++
		testkit.Must(t, vfsx.ReplaceFile(c, name, []byte("next")))
		alone(c)
	}
	if len(seen) != 2 || seen["old"] == 0 || seen["new"] == 0 {
		t.Fatal(seen)
	}
	for _, op := range []memfs.Op{memfs.OpCreate, memfs.OpWrite, memfs.OpSync, memfs.OpRename} {
		mend := m.Inject(memfs.Fault{Ops: op, Err: syscall.EIO})
		if err := vfsx.ReplaceFile(m, name, []byte("never")); !errors.Is(err, syscall.EIO) {
			t.Fatal(err)
		}
		mend()
		alone(m)
	}
	for seed := range uint64(10) {
		if got := content(t, m.CrashClone(seed), name); string(got) != "new" {
			t.Fatalf("%q after the call", got)
		}
	}
	secret := t.TempDir() + "/secret"
	testkit.Must(t, vfsx.ReplacePrivateFile(vfsx.OS(), secret, nil))
	if fi := must[os.FileInfo](t)(os.Stat(secret)); fi.Mode().Perm() != 0o600 {
		t.Fatalf("others can read it: %v", fi.Mode())
	}
}

// TestMakeDirAgain checks that directories that a killed process had created, but not synced, are durable after the
// next process has called MakeDir.
func TestMakeDirAgain(t *testing.T) {
	m := memfs.New()
	testkit.Must(t, m.MkdirAll("/a/b/c", 0o755))
	m = m.KillClone()
	testkit.Must(t, vfsx.MakeDir(m, "/a/b/c"))
	for seed := range uint64(10) {
		must[vfs.FileInfo](t)(m.CrashClone(seed).Stat("/a/b/c"))
	}
}
