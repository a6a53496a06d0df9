//go:build scale

package scale

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/netutil/conns"
	"cairn/test/testkit/harness"
)

var (
	growFlag    = flag.Int("grow", 100_000_000, "objects that TestGrowth writes at most")
	growForFlag = flag.Duration("grow-for", 2*time.Hour, "time after which TestGrowth stops writing")
	stepFlag    = flag.Int("grow-step", 1_000_000, "objects between two rows of TestGrowth")
	sizeFlag    = flag.Int("size", 600, "bytes of an object in TestGrowth")
	orderFlag   = flag.String("order", "streams", "keys of TestGrowth: streams (each client counts up under its own prefix) or random")
	cacheFlag   = flag.Int64("cache-bytes", 0, "size of the cache in TestGrowth; 0 is automatic")
	drivesFlag  = flag.Int("drives", 6, "drives of TestGrowth: 6 in three zones, or 1, which shows the cost of one node of a cluster")
	clientsFlag = flag.Int("clients", 64, "concurrent clients of TestGrowth")
)

const (
	growthReads    = 20_000   // GETs after each step
	growthListings = 20       // pages after each step
	growthFreeMin  = 10 << 30 // bytes of the disk that the test leaves free
)

// TestGrowth fills a store with default settings until the number of objects, the time or the disk ends. After each
// step it reads and lists at random positions, checks the responses, and prints a row of figures. Requests enter below
// HTTP, whose cost does not depend on the number of objects.
func TestGrowth(t *testing.T) {
	g := newGrowth(t)
	g.open()
	defer func() { g.bucket.Core.Close() }()
	if err := g.bucket.Core.Objects.CreateBucket(t.Context(), harness.Account, g.bucket.Name, objects.BucketOptions{Region: g.cfg.Region, Encrypted: true}); err != nil {
		t.Fatal(err)
	}
	fmt.Println("| objects | PUT/s | CPU per PUT | p50 / p99 | written per PUT | CPU per GET | page of 1000 keys | disk per object | memory |")
	fmt.Println("| --- | --- | --- | --- | --- | --- | --- | --- | --- |")
	var end string
	for began := time.Now(); end == ""; {
		puts := g.put(min(*stepFlag, *growFlag-g.n))
		fmt.Printf("| %d | %s | %s | %s | %.1f KB | %d MiB |\n", g.n, puts, g.get(), g.list(), float64(diskBytes(g.cfg.DataDir))/float64(g.n)/1000, resident(t)>>20)
		if got, bound := resident(t), memoryBound(*cacheFlag, *drivesFlag); got > bound {
			t.Errorf("the process has %d MiB with %d objects, want at most %d MiB", got>>20, g.n, bound>>20)
		}
		switch {
		case g.n >= *growFlag:
			end = "all objects were written"
		case time.Since(began) >= *growForFlag:
			end = "the time was over"
		case freeBytes(t, g.cfg.DataDir) < growthFreeMin:
			end = "the disk was nearly full"
		}
	}
	if err := g.bucket.Core.Close(); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	g.open()
	if err := g.check(t.Context(), g.n-1); err != nil {
		t.Fatal(err)
	}
	fmt.Printf("ended because %s; start and first read with %d objects: %.2f s\n", end, g.n, time.Since(began).Seconds())
}

// memoryBound returns the bytes that docs/reference/limits.md allows a node without large transfers. A cache of 0 is automatic.
func memoryBound(cache int64, drives int) int64 {
	const cacheAutoMax, perDrive, rest = 1 << 30, 28 << 20, 200 << 20
	return 2*(cmp.Or(cache, cacheAutoMax)+int64(drives)*perDrive) + rest
}

// growth is a store that grows. Keys and bodies are functions of an object's number.
type growth struct {
	t      *testing.T
	cfg    config.Config
	bucket harness.Bucket
	n      int // objects so far
}

func newGrowth(t *testing.T) *growth {
	g := &growth{t: t, cfg: config.Default(), bucket: harness.Bucket{Name: "growth"}}
	g.cfg.CacheBytes = config.Size(*cacheFlag)
	if g.cfg.DataDir, g.cfg.Reserve = *dirFlag, 1; *dirFlag == "" {
		g.cfg.DataDir = t.TempDir()
	}
	switch {
	case *drivesFlag != 1 && *drivesFlag != 6:
		t.Fatalf("-drives is %d: use 1 or 6", *drivesFlag)
	case *orderFlag != "streams" && *orderFlag != "random":
		t.Fatalf("-order is %q: use streams or random", *orderFlag)
	case *drivesFlag == 6:
		g.cfg.Zones, g.cfg.DrivesPerZone = 3, 2
	}
	return g
}

func (g *growth) open() {
	c, err := core.Open(g.t.Context(), g.cfg, core.Env{TableFiles: conns.DivideFileLimit(conns.FilesMax(), *drivesFlag, *clientsFlag).Tables})
	if err != nil {
		g.t.Fatal(err)
	}
	g.bucket.Core = c
}

func (g *growth) key(i int) string {
	if *orderFlag == "random" {
		return fmt.Sprintf("blobs/%016x%08x", rand.NewPCG(uint64(i), 1).Uint64(), i)
	}
	return fmt.Sprintf("host-%03d/%012d.log", i%*clientsFlag, i)
}

// body cannot be compressed.
func (g *growth) body(i int) []byte {
	r, p := rand.NewPCG(uint64(i), 2), make([]byte, 0, *sizeFlag+8)
	for len(p) < *sizeFlag {
		p = binary.LittleEndian.AppendUint64(p, r.Uint64())
	}
	return p[:*sizeFlag]
}

func (g *growth) check(ctx context.Context, i int) error {
	got, err := g.bucket.Get(ctx, g.key(i))
	if err == nil && !bytes.Equal(got, g.body(i)) {
		return fmt.Errorf("%s has other bytes than were written", g.key(i))
	}
	return err
}

// put writes n more objects and returns the columns about that. CPU time and written bytes include the
// compactions that remain afterwards.
func (g *growth) put(n int) string {
	var mu sync.Mutex
	var took []time.Duration // of every 16th
	began, used, wrote := time.Now(), cpu(g.t), written(g.t)
	together(g.t, n, *clientsFlag, func(i int) error {
		key, body, at := g.key(g.n+i), g.body(g.n+i), time.Now()
		err := g.bucket.Put(context.Background(), key, body)
		if d := time.Since(at); i%16 == 0 {
			mu.Lock()
			defer mu.Unlock()
			took = append(took, d)
		}
		return err
	})
	g.n += n
	rate := float64(n) / time.Since(began).Seconds()
	g.settle()
	slices.Sort(took)
	return fmt.Sprintf("%.0f | %s | %.1f / %.1f ms | %.1f KB", rate, micros(cpu(g.t)-used, n),
		ms(took[len(took)/2]), ms(took[len(took)*99/100]), float64(written(g.t)-wrote)/float64(n)/1000)
}

// settle waits until the process has stopped writing.
func (g *growth) settle() {
	for before := int64(-1 << 20); written(g.t)-before >= 1<<20; time.Sleep(500 * time.Millisecond) {
		before = written(g.t)
	}
}

func (g *growth) get() string {
	used := cpu(g.t)
	together(g.t, growthReads, *clientsFlag, func(int) error { return g.check(context.Background(), rand.IntN(g.n)) })
	return micros(cpu(g.t)-used, growthReads)
}

// list returns the median time of a full page.
func (g *growth) list() string {
	var took []time.Duration
	for len(took) < growthListings {
		in, began := &objects.ListInput{Bucket: g.bucket.Name, After: g.key(rand.IntN(g.n)), Max: min(1000, g.n/2)}, time.Now()
		page, err := g.bucket.Core.Objects.ListObjects(g.t.Context(), harness.Account, in)
		if err != nil {
			g.t.Fatal(err)
		}
		if len(page.Objects) == in.Max {
			took = append(took, time.Since(began))
		}
	}
	slices.Sort(took)
	return fmt.Sprintf("%.1f ms", ms(took[len(took)/2]))
}

func micros(d time.Duration, n int) string {
	return fmt.Sprintf("%.0f µs", d.Seconds()*1e6/float64(n))
}
