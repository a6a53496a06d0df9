//go:build integration

package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/recovery/backup"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// TestDisasters runs CAIRN_SEEDS random lives, 4 if that is not set. A failure names the seed that repeats it:
//
//	CAIRN_TIER=integration CAIRN_SEED=n CAIRN_SEEDS=1 go test -tags integration ./test/integration
func TestDisasters(t *testing.T) {
	tier.Integration(t)
	n, first := 4, seed.Of(t)
	if s := os.Getenv("CAIRN_SEEDS"); s != "" {
		var err error
		if n, err = strconv.Atoi(s); err != nil {
			t.Fatalf("CAIRN_SEEDS: %v", err)
		}
	}
	for i := range n {
		t.Run(fmt.Sprint(first+uint64(i)), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { newLife(t, first+uint64(i)).run() })
		})
	}
}

const (
	day      = 10 * time.Minute // of lifecycle rules
	ruleDays = 30               // a life is shorter, so nothing ever expires
	back     = 5 * time.Minute  // that the store may take to return to work once a fault is over
)

// life is a store and what it has acknowledged.
type life struct {
	*testing.T
	rnd    *rand.Rand
	fs     *memfs.Mem
	core   *core.Core
	drives []config.DriveSpec
	clock  bubble.Clock
	log    []string

	want    map[string][]byte // acknowledged, and not touched since
	unsure  map[string]bool   // keys of requests that failed: any outcome is right
	changed int               // counts requests that change something
	at      map[string]int    // when a key was changed last
	backups []saved
}

// saved is a backup and what it has.
type saved struct {
	from   backup.Folder
	want   map[string][]byte
	change int
}

func newLife(t *testing.T, seed uint64) *life {
	l := &life{T: t, rnd: rand.New(rand.NewPCG(seed, 0)), fs: memfs.New(), want: map[string][]byte{}, unsure: map[string]bool{},
		at: map[string]int{}}
	for i := range 3 + l.rnd.IntN(2)*3 {
		l.drives = append(l.drives, config.DriveSpec{Path: fmt.Sprintf("/disk/%d", i), Zone: string(rune('a' + i%3))})
		l.must(vfsx.MakeDir(l.fs, l.drives[i].Path))
	}
	return l
}

// note keeps what happened, for a failure. What is said again is kept once.
func (l *life) note(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if n := len(l.log); n == 0 || !strings.HasSuffix(l.log[n-1], text) {
		l.log = append(l.log, time.Now().Format("15:04:05 ")+text)
	}
}

func (l *life) failf(format string, args ...any) {
	l.Helper()
	l.Fatalf("%s\n%s", fmt.Sprintf(format, args...), strings.Join(l.log, "\n"))
}

func (l *life) must(err error) {
	l.Helper()
	if err != nil {
		l.failf("%v", err)
	}
}

func (l *life) config(c *config.Config) {
	c.Zones, c.DrivesPerZone, c.Drives = 0, 0, l.drives
	c.LifecycleDay = day
}

// open starts the store. Like a service manager it starts it again if it ends.
func (l *life) open() {
	l.Helper()
	for began := time.Now(); ; time.Sleep(5 * time.Second) {
		ctx, cancel := context.WithTimeout(l.Context(), back)
		c, err := harness.Open(ctx, harness.Options{FS: l.fs, Dir: "/data", Workers: true, Log: testing.Verbose(), Config: l.config, Env: func(e *core.Env) {
			e.Now = l.clock.Now
		}})
		cancel()
		if err == nil {
			l.core = c
			return
		}
		if time.Since(began) > back {
			l.failf("the store does not start: %v", err)
		}
		l.note("start: %v", err)
	}
}

func (l *life) close() {
	l.Helper()
	if err := l.core.Close(); err != nil {
		l.note("stop: %v", err)
	}
	l.core = nil
}

func (l *life) bucket() harness.Bucket { return harness.Bucket{Core: l.core, Name: "bucket"} }

func (l *life) run() {
	l.open()
	defer func() {
		if l.core != nil {
			l.close()
		}
	}()
	l.must(l.core.Objects.CreateBucket(l.Context(), harness.Account, "bucket", objects.BucketOptions{Region: "us-east-1", Encrypted: true}))
	l.must(l.core.Objects.PutBucketLifecycle(l.Context(), harness.Account, "bucket", &metapb.LifecycleConfig{Rules: []*metapb.LifecycleRule{{
		Id: "r", Filter: &metapb.LifecycleFilter{}, Expiration: &metapb.LifecycleExpiration{Days: ruleDays}, AbortDays: ruleDays,
	}}}))
	l.clients()
	l.backUp()
	for range 6 {
		faults := []func(){l.clockJumps, l.disksAreLate, l.disksAreFull, l.filesAreLost, l.powerCut, l.metadataIsLost}
		faults[l.rnd.IntN(len(faults))]()
		l.recovers()
		l.clients()
		if l.rnd.IntN(3) == 0 {
			l.backUp()
		}
	}
}

// clients send some requests. Their clocks are right: a server whose clock is not rejects them.
func (l *life) clients() {
	l.Helper()
	if l.clock.Ahead().Abs() > 10*time.Minute {
		return
	}
	for range 5 + l.rnd.IntN(10) {
		l.core.Groups.ClientAgrees(time.Now())
		key := fmt.Sprint("key-", l.rnd.IntN(30))
		l.changed++
		l.at[key] = l.changed
		ctx, cancel := context.WithTimeout(l.Context(), 20*time.Second)
		if l.rnd.IntN(4) == 0 {
			if err := l.bucket().Delete(ctx, key); err != nil {
				l.unsure[key] = true
			} else {
				delete(l.unsure, key)
			}
			delete(l.want, key)
		} else {
			p := make([]byte, []int{10, 3000, 140_000}[l.rnd.IntN(3)])
			for i := range p {
				p[i] = byte(l.rnd.Uint32())
			}
			if err := l.bucket().Put(ctx, key, p); err != nil {
				l.unsure[key] = true
				delete(l.want, key)
			} else {
				delete(l.unsure, key)
				l.want[key] = p
			}
		}
		cancel()
		time.Sleep(time.Duration(l.rnd.IntN(2000)) * time.Millisecond)
	}
}

// recovers waits until objects of every size can be written, and reads all that was acknowledged.
func (l *life) recovers() {
	l.Helper()
	for began := time.Now(); ; time.Sleep(time.Second) {
		var err error
		for _, n := range []int{10, 3000, 140_000} {
			ctx, cancel := context.WithTimeout(l.Context(), 10*time.Second)
			if perr := l.bucket().Put(ctx, "probe", make([]byte, n)); perr != nil {
				err = perr
			}
			cancel()
		}
		if err == nil {
			break
		}
		if time.Since(began) > back {
			l.failf("%s after the fault is over, nothing can be written: %v", back, err)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(l.want)) {
		var got []byte
		var err error
		for began := time.Now(); ; time.Sleep(time.Second) {
			if got, err = l.bucket().Get(l.Context(), key); err == nil || time.Since(began) > back {
				break
			}
		}
		if err != nil || !bytes.Equal(got, l.want[key]) {
			l.failf("%s of %d bytes was acknowledged, and reads as %d bytes: %v", key, len(l.want[key]), len(got), err)
		}
	}
}

// ---- faults ----

// jumps are how far clocks are off, and with either sign.
func (l *life) jump() time.Duration {
	d := []time.Duration{2 * time.Minute, time.Hour, 23 * time.Hour, 72 * time.Hour, 400 * 24 * time.Hour, 5 * 365 * 24 * time.Hour}[l.rnd.IntN(6)]
	if l.rnd.IntN(2) == 0 {
		return -d
	}
	return d
}

func (l *life) clockJumps() {
	again := l.rnd.IntN(2) == 0
	if again {
		l.close()
	}
	l.clock.Set(l.jump())
	l.note("the clock is %v ahead, started again: %v", l.clock.Ahead(), again)
	if again {
		l.open()
	}
	time.Sleep(time.Duration(1+l.rnd.IntN(5)) * time.Minute)
	l.clients()
	l.clock.Set(0)
	if l.rnd.IntN(2) == 0 {
		l.close()
		l.open()
	}
}

func (l *life) disksAreLate() {
	l.close()
	late := l.rnd.Perm(len(l.drives))[:1+l.rnd.IntN(len(l.drives))]
	l.note("the disks %v are mounted 20 s late", late)
	for _, i := range late {
		l.must(l.fs.Rename(l.drives[i].Path, fmt.Sprint("/late-", i)))
	}
	l.must(errors.Join(vfsx.SyncDir(l.fs, "/disk"), vfsx.SyncDir(l.fs, "/")))
	mounted := make(chan struct{})
	go func() {
		defer close(mounted)
		time.Sleep(20 * time.Second)
		for _, i := range late {
			if err := l.fs.Rename(fmt.Sprint("/late-", i), l.drives[i].Path); err != nil {
				l.Error(err)
			}
		}
		if err := errors.Join(vfsx.SyncDir(l.fs, "/disk"), vfsx.SyncDir(l.fs, "/")); err != nil {
			l.Error(err)
		}
	}()
	l.open()
	<-mounted
}

func (l *life) disksAreFull() {
	left := int64(l.rnd.IntN(3)) * 100_000
	l.note("others fill the disks but for %d bytes", left)
	l.fs.SetCapacity(l.fs.Used() + left)
	l.clients()
	time.Sleep(time.Duration(l.rnd.IntN(60)) * time.Second)
	l.fs.SetCapacity(-1)
}

// filesAreLost takes one file out of the data directory, or all.
func (l *life) filesAreLost() {
	l.close()
	names, err := l.fs.List("/data")
	l.must(err)
	slices.Sort(names)
	if l.rnd.IntN(2) == 0 {
		names = []string{names[l.rnd.IntN(len(names))]}
	}
	l.note("lost from the data directory: %s", names)
	for _, name := range names {
		l.must(l.fs.RemoveAll(filepath.Join("/data", name)))
	}
	l.open()
}

func (l *life) powerCut() {
	l.note("power cut")
	fs := l.fs.CrashClone(l.rnd.Uint64())
	l.close()
	l.fs = fs
	l.open()
}

type disasterSource struct{ c *core.Core }

func (s disasterSource) BackupKey(ctx context.Context) (backup.Key, error) { return s.c.BackupKey(ctx) }

func (s disasterSource) Rows(ctx context.Context, from *backup.Pos, w io.Writer) (backup.Answer, error) {
	return s.c.BackupRows(ctx, from, w, func() {})
}

func (l *life) backUp() {
	l.Helper()
	to := backup.Folder{FS: memfs.New(), Path: "/backup"} // elsewhere
	l.must(to.FS.MkdirAll(to.Path, 0o755))
	if _, err := backup.Write(l.Context(), disasterSource{l.core}, to, backup.Options{Now: time.Now}); err != nil {
		l.failf("backup: %v", err)
	}
	l.note("backup %d", len(l.backups))
	l.backups = append(l.backups, saved{to, maps.Clone(l.want), l.changed})
}

// metadataIsLost takes all metadata away and restores any of the backups. What was changed after it may be as it was
// before, or gone.
func (l *life) metadataIsLost() {
	l.close()
	i := l.rnd.IntN(len(l.backups))
	from := l.backups[i]
	l.note("all metadata is lost, and backup %d is restored", i)
	for _, d := range l.drives {
		for _, name := range []string{"raftlog", "state"} {
			l.must(l.fs.RemoveAll(filepath.Join(d.Path, name)))
		}
		l.must(vfsx.SyncDir(l.fs, d.Path))
	}
	b, err := backup.Open(l.Context(), from.from)
	l.must(err)
	cfg := config.Default()
	cfg.DataDir, cfg.Reserve = "/data", 1
	l.config(&cfg)
	_, err = core.RestoreMetadata(l.Context(), cfg, core.Env{FS: l.fs}, b, backup.RestoreOptions{}, nil)
	l.must(err)
	l.want = map[string][]byte{}
	for key, p := range from.want {
		if l.at[key] <= from.change {
			l.want[key] = p
		} else {
			l.unsure[key] = true
		}
	}
	l.open()
}
