package journal

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

func open(t *testing.T, fs *memfs.Mem, l Limits) *Journal {
	t.Helper()
	j, err := Open(Config{FS: fs, Dir: "/data/audit", Now: time.Now, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	j.Set(l)
	return j
}

func newDisk(t *testing.T) *memfs.Mem {
	t.Helper()
	fs := memfs.New()
	if err := vfsx.MakeDir(fs, "/data"); err != nil {
		t.Fatal(err)
	}
	return fs
}

func guarded(l Limits) Limits {
	if l.BytesMax == 0 {
		l.BytesMax = 1 << 30
	}
	return l
}

// rest returns everything after the position up to which records were delivered.
func rest(t *testing.T, j *Journal) (lines []string) {
	t.Helper()
	from := j.Shipped()
	for {
		b, err := j.Read(from, 1<<10, false)
		if err != nil {
			t.Fatal(err)
		}
		lines = append(lines, strings.Fields(string(b.Text))...)
		if b.Next == from || len(b.Text) == 0 {
			return lines
		}
		from = b.Next
	}
}

func closed(t *testing.T, j *Journal) {
	t.Helper()
	if err := j.Close(); err != nil {
		t.Error(err)
	}
}

// TestPowerCut: after a power failure at any moment, all records for which Append has returned exist, in order, even
// with concurrent callers.
func TestPowerCut(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for seed := range uint64(20) {
			fs := newDisk(t)
			j := open(t, fs, guarded(Limits{Wait: true, Hold: true}))
			var mu sync.Mutex
			acked, must := map[string]bool{}, map[string]bool{}
			var after *memfs.Mem
			cut := rand.New(rand.NewPCG(seed, 1)).IntN(100)
			fs.SetHook(func(memfs.Op, string) error {
				mu.Lock()
				defer mu.Unlock()
				if cut--; cut == 0 {
					must, after = maps.Clone(acked), fs.CrashClone(seed)
				}
				return nil
			})
			var all sync.WaitGroup
			for w := range 4 {
				all.Go(func() {
					for i := range 20 {
						line := fmt.Sprintf("w%d-%03d", w, i)
						if err := j.Append([]byte(line+"\n"), 1, time.Now()); err != nil {
							t.Error(err)
						}
						mu.Lock()
						acked[line] = true
						mu.Unlock()
					}
				})
			}
			all.Wait()
			closed(t, j)
			fs.SetHook(nil)
			if after == nil { // it came after the last operation
				must, after = acked, fs.CrashClone(seed)
			}
			again := open(t, after, guarded(Limits{Wait: true}))
			last := map[string]string{}
			for _, line := range rest(t, again) {
				if writer := line[:2]; last[writer] >= line {
					t.Errorf("seed %d: %s after %s", seed, line, last[writer])
				}
				last[line[:2]] = line
				delete(must, line)
			}
			if len(must) > 0 {
				t.Errorf("seed %d: %d records are gone: %v", seed, len(must), must)
			}
			closed(t, again)
		}
	})
}

// TestLater: no caller waits for the disk, but a record is durable after Delay.
func TestLater(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := newDisk(t)
		j := open(t, fs, guarded(Limits{}))
		began := time.Now()
		if err := j.Append([]byte("a\n"), 1, began); err != nil || time.Since(began) != 0 {
			t.Fatal(err, time.Since(began))
		}
		time.Sleep(Delay)
		synctest.Wait()
		again := open(t, fs.CrashClone(1), guarded(Limits{})) // loses everything that was not synced
		if got := rest(t, again); len(got) != 1 {
			t.Error(got)
		}
		closed(t, again)
		closed(t, j)
	})
}

// TestFull: if there are too many undelivered records, requests are rejected, or records are dropped and counted, until
// there is space again.
func TestFull(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		text := []byte(strings.Repeat("x", 999) + "\n")
		for _, hold := range []bool{true, false} {
			j := open(t, newDisk(t), Limits{Wait: true, Hold: hold, BytesMax: 10_000, Keep: 1 << 20})
			for range 30 {
				if j.Admit() != nil {
					break
				}
				if err := j.Append(text, 1, time.Now()); err != nil {
					t.Fatal(err)
				}
			}
			s := j.Stats()
			if err := j.Admit(); hold && (!errs.Is(err, errs.Unavailable) || s.Records != 10 || s.Dropped != 0) || !hold && (err != nil || s.Records != 10 || s.Dropped != 20) {
				t.Errorf("hold %v: %v, %+v", hold, err, s)
			}
			b, err := j.Read(j.Shipped(), 1<<20, false)
			if err != nil || len(b.Text) != 10_000 {
				t.Fatal(len(b.Text), err)
			}
			if err := j.Advance(b.Next); err != nil || j.Admit() != nil || j.Stats().Waiting != 0 {
				t.Error(err, j.Admit(), j.Stats())
			}
			closed(t, j)
		}
	})
}

// TestBrokenDisk: a failed write is repeated in another file. While the disk accepts no data, requests are held, or
// records dropped.
func TestBrokenDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for _, hold := range []bool{true, false} {
			fs := newDisk(t)
			j := open(t, fs, guarded(Limits{Wait: true, Hold: hold}))
			add := func(line string) error { return j.Append([]byte(line+"\n"), 1, time.Now()) }
			if err := add("a"); err != nil {
				t.Fatal(err)
			}
			whole := fs.Inject(memfs.Fault{Ops: memfs.OpSync, Err: errors.New("broken"), Times: 1})
			if err := add("b"); err != nil {
				t.Error("one sync failed, and another file was there:", err)
			}
			whole()
			whole = fs.Inject(memfs.Fault{Ops: memfs.OpSync | memfs.OpWrite | memfs.OpCreate, Err: errors.New("broken")})
			done := make(chan error, 1)
			go func() { done <- add("c") }()
			time.Sleep(3 * time.Second)
			if refused := j.Admit() != nil; refused != hold {
				t.Errorf("hold %v: refused %v, %+v", hold, refused, j.Stats())
			}
			whole()
			if err := <-done; err != nil {
				t.Error(err)
			}
			time.Sleep(time.Second)
			if err := add("d"); err != nil || j.Admit() != nil {
				t.Error(err, j.Admit())
			}
			want := "a b c d"
			if !hold {
				want = "a b d"
			}
			got := rest(t, j)
			seen := map[string]bool{}
			var once []string
			for _, line := range got { // data of a failed sync may appear twice
				if !seen[line] {
					once = append(once, line)
				}
				seen[line] = true
			}
			if s := strings.Join(once, " "); s != want {
				t.Errorf("hold %v: %s (%v)", hold, s, got)
			}
			closed(t, j)
		}
	})
}

// TestFullDisk: records leave the disk its reserve. Requests are held until there is space, and then their records are
// written.
func TestFullDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := newDisk(t)
		fs.SetCapacity(20 << 20)
		j, err := Open(Config{FS: fs, Dir: "/data/audit", Now: time.Now, Logger: slog.New(slog.DiscardHandler), Reserve: func() int64 { return 15 << 20 }})
		if err != nil {
			t.Fatal(err)
		}
		j.Set(guarded(Limits{Wait: true, Hold: true}))
		done := make(chan error, 1)
		go func() { done <- j.Append([]byte("a\n"), 1, time.Now()) }()
		time.Sleep(2 * time.Second)
		if err := j.Admit(); err == nil || !strings.Contains(err.Error(), "the disk has only") || fs.Used() > 1<<20 {
			t.Error(err, fs.Used())
		}
		fs.SetCapacity(100 << 20)
		if err := <-done; err != nil || j.Admit() != nil {
			t.Error(err, j.Admit())
		}
		closed(t, j)
	})
}

// TestDamage: a damaged record is lost, but the records after it are not.
func TestDamage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := newDisk(t)
		j := open(t, fs, guarded(Limits{Wait: true}))
		for i := range 10 {
			if err := j.Append(fmt.Appendf(nil, "line-%d\n", i), 1, time.Now()); err != nil {
				t.Fatal(err)
			}
		}
		closed(t, j)
		if err := fs.XorByte("/data/audit/0000000000000001.audit", headerBytes+3*(frameBytes+7)+frameBytes, 1); err != nil {
			t.Fatal(err)
		}
		j = open(t, fs, guarded(Limits{Wait: true}))
		if got := strings.Join(rest(t, j), " "); got != "line-0 line-1 line-2 line-4 line-5 line-6 line-7 line-8 line-9" {
			t.Error(got)
		}
		if j.Stats().Damaged == 0 {
			t.Error("nobody is told")
		}
		closed(t, j)
	})
}

// TestShipped: delivered records are kept while there is space for them, and are not sent again after a restart. They
// are removed when their space is needed.
func TestShipped(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := newDisk(t)
		j := open(t, fs, Limits{Wait: true, BytesMax: 1 << 30, Keep: 2500})
		for i := range 10 {
			if err := j.Append(fmt.Appendf(nil, "%03d%s\n", i, strings.Repeat("x", 996)), 1, time.Now()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * time.Second)
			j.Seal(time.Second)
			synctest.Wait()
			b, err := j.Read(j.Shipped(), 0, true)
			if err != nil || !b.First || !b.Last || len(b.Text) != 1000 {
				t.Fatalf("%d: %d bytes, first %v, last %v, %v", i, len(b.Text), b.First, b.Last, err)
			}
			if err := j.Advance(b.Next); err != nil {
				t.Fatal(err)
			}
		}
		if s := j.Stats(); s.Waiting != 0 || s.Kept > 4000 || s.Kept < 2000 {
			t.Errorf("%+v", s)
		}
		found := 0
		if err := j.Search(time.Time{}, time.Now().Add(time.Hour), func(text []byte) (a, b, c time.Time) { found++; return }); err != nil || found < 2 || found > 4 {
			t.Error(found, err)
		}
		closed(t, j)
		j = open(t, fs.CrashClone(3), guarded(Limits{Wait: true}))
		if got := rest(t, j); len(got) != 0 {
			t.Errorf("%d come again", len(got))
		}
		closed(t, j)
	})
}

func FuzzFrames(f *testing.F) {
	f.Add([]byte("a\nb\n"), uint16(3), byte(1))
	f.Fuzz(func(t *testing.T, text []byte, at uint16, mask byte) {
		raw := appendFrame(appendFrame(appendFrame(nil, []byte("first\n")), text), []byte("last\n"))
		raw[int(at)%len(raw)] ^= mask
		var got []string
		used, _ := frames(raw, true, func(p []byte) bool { got = append(got, string(p)); return true })
		if used != len(raw) {
			t.Errorf("%d of %d bytes", used, len(raw))
		}
		if mask == 0 && (len(got) < 3 || got[0] != "first\n" || got[len(got)-1] != "last\n") {
			t.Errorf("%q", got)
		}
	})
}
