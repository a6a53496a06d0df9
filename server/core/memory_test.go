package core

import (
	"cmp"
	"fmt"
	"regexp"
	"runtime"
	"strconv"
	"testing"
	"testing/fstest"

	"cairn/server/config"
	"cairn/test/testkit"
)

const meminfo = "proc/meminfo"

func filesOf(texts map[string]string) fstest.MapFS {
	root := fstest.MapFS{}
	for name, text := range texts {
		root[name] = &fstest.MapFile{Data: []byte(text)}
	}
	return root
}

func container(bytes int64) fstest.MapFS {
	return filesOf(map[string]string{meminfo: "MemTotal: 838860800 kB\n", "sys/fs/cgroup/memory.max": fmt.Sprintln(bytes)})
}

func TestUsableMemoryIsTheLowestLimit(t *testing.T) {
	const v1, v2 = "sys/fs/cgroup/memory/memory.limit_in_bytes", "sys/fs/cgroup/memory.max"
	for _, c := range []struct {
		name, file, text, groups string
		flag                     config.Size
		wantMiB                  int64
	}{
		{name: "machine", file: v2, text: "max\n", wantMiB: 8192},
		{name: "container", file: v2, text: "536870912\n", wantMiB: 512},
		{name: "version 1", file: v1, text: "536870912\n", wantMiB: 512},
		{name: "version 1 without a limit", file: v1, text: "9223372036854771712\n", wantMiB: 8192},
		{name: "parent group", file: "sys/fs/cgroup/a/memory.max", text: "536870912\n", groups: "0::/a/b\n", wantMiB: 512},
		{name: "unit", file: "sys/fs/cgroup/memory/a/memory.limit_in_bytes", text: "536870912\n", groups: "4:memory:/a\n", wantMiB: 512},
		{name: "flag", file: v2, text: "536870912\n", flag: 500 * mib, wantMiB: 500},
	} {
		root := filesOf(map[string]string{meminfo: "MemTotal:  8388608 kB\n", c.file: c.text, "proc/self/cgroup": c.groups})
		if got, limited := usableMemory(&config.Config{MemoryLimit: c.flag}, root); got != c.wantMiB*mib || limited != (c.wantMiB < 8192) {
			t.Errorf("%s: %d MiB, limited: %t; want %d MiB", c.name, got/mib, limited, c.wantMiB)
		}
	}
}

func TestPlentyOfMemoryGivesEveryPartItsFullSize(t *testing.T) {
	cfg := config.Default()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	for total, sizes := range map[string]Memory{
		"":                       {Cache: 32 * mib, Transfers: 96 * mib},
		"MemTotal: 12582912 kB":  {Cache: 384 * mib, Transfers: 384 * mib, ChunkCache: 768 * mib},
		"MemTotal: 838860800 kB": {Cache: 1024 * mib, Transfers: 384 * mib, ChunkCache: 1536 * mib},
	} {
		cache := sizes.Cache
		m, err := DivideMemory(&cfg, 6, filesOf(map[string]string{meminfo: total}))
		testkit.Must(t, err)
		want := m
		want.Cache, want.WriteBuffer, want.Transfers, want.HardDisks = cache, 8*mib, sizes.Transfers, 384*mib
		want.ChunkCache = sizes.ChunkCache
		want.Hash, want.Sorter, want.Encoders = 19*mib, 32*mib, 3
		want.Round, want.Packs, want.OffsiteReads = roundBytes, 6, 4608+offsiteReadsMin
		want.Documents, want.Decoded, want.Admin = 64*mib, 64*mib, 64*mib
		want.Requests, want.InProgress, want.Connections, want.Unsent = 512, 4608, 5120, 0
		if m != want || m.blockCacheBytes(6) != cache+6*28*mib {
			t.Errorf("%q: got %+v, want %+v", total, m, want)
		}
	}
}

func TestMemoryForObjectDataGrowsWithTheMachine(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	for _, c := range []struct {
		cores                         int
		usable, flag                  int64 // MiB
		wantTransfers, wantChunkCache int64 // MiB
	}{
		{cores: 32, usable: 2048, wantTransfers: 128},
		{cores: 2, usable: 65536, wantTransfers: 384, wantChunkCache: 1536},
		{cores: 32, usable: 16384, wantTransfers: 1024, wantChunkCache: 1024},
		{cores: 32, usable: 65536, wantTransfers: 2304, wantChunkCache: 4096},
		{cores: 32, usable: 65536, flag: 128, wantTransfers: 128, wantChunkCache: 512},
		{cores: 32, usable: 65536, flag: 48, wantTransfers: 48},
	} {
		runtime.GOMAXPROCS(c.cores)
		cfg := config.Default()
		cfg.BufferBytes = cmp.Or(config.Size(c.flag*mib), cfg.BufferBytes)
		m, err := DivideMemory(&cfg, 1, container(c.usable*mib))
		if err != nil || m.Transfers != c.wantTransfers*mib || m.ChunkCache != c.wantChunkCache*mib {
			t.Errorf("%+v: got %d and %d MiB, and %v", c, m.Transfers/mib, m.ChunkCache/mib, err)
		}
	}
}

func TestPartsFitIntoEveryContainerThatIsAccepted(t *testing.T) {
	node := func(c *config.Config) { c.ClusterListen, c.TLSCert = "127.0.0.1:9002", "cert" }
	for _, c := range []struct {
		name    string
		change  func(*config.Config)
		drives  int
		worksIn int64
	}{
		{"one drive", func(*config.Config) {}, 1, 128 * mib},
		{"one drive with TLS", func(c *config.Config) { c.TLSCert = "cert" }, 1, 128 * mib},
		{"six drives", func(*config.Config) {}, 6, 256 * mib},
		{"node with six drives", node, 6, 256 * mib},
		{"node with 60 drives", node, 60, 1024 * mib},
	} {
		cfg := config.Default()
		c.change(&cfg)
		_, err := DivideMemory(&cfg, c.drives, container(64*mib))
		named := regexp.MustCompile(`memory, but needs at least (\d+) MiB`).FindStringSubmatch(fmt.Sprint(err))
		if named == nil {
			t.Fatalf("%s: got %v in 64 MiB, want the smallest sum", c.name, err)
		}
		least, _ := strconv.ParseInt(named[1], 10, 64)
		if _, err := DivideMemory(&cfg, c.drives, container(least*mib-1)); err == nil || least*mib > c.worksIn {
			t.Errorf("%s: %d MiB is not the smallest sum, or exceeds %d MiB", c.name, least, c.worksIn/mib)
		}
		for _, usable := range []int64{least * mib, c.worksIn, 2 * c.worksIn, 4 * c.worksIn, 8 * c.worksIn, 4 << 30, 64 << 30} {
			m, err := DivideMemory(&cfg, c.drives, container(usable))
			held := m.Heap + m.Arena + m.ChunkCache
			if err != nil || m.Total > usable/8*7 || held > usable/8*7 || m.Unsent == 0 || m.Connections <= m.InProgress {
				t.Errorf("%s in %d MiB: got %+v and %v", c.name, usable/mib, m, err)
			}
		}
	}
}

func TestFlagsKeepTheirValuesInLittleMemory(t *testing.T) {
	cfg := config.Default()
	cfg.BufferBytes, cfg.CacheBytes, cfg.MaxRequests = 128*mib, 128*mib, 2000
	m, err := DivideMemory(&cfg, 1, container(512*mib))
	if err != nil || m.Transfers != 128*mib || m.Cache != 128*mib || m.Requests != 2000 || m.InProgress < 2000 {
		t.Errorf("got %+v and %v, want the values of the flags", m, err)
	}
	if m.Total <= m.Usable {
		t.Error("the doctor would not warn that these flags can exceed the memory")
	}
	if _, err := DivideMemory(&cfg, 1, container(256*mib)); err == nil {
		t.Error("buffers and cache that alone fill the memory were accepted")
	}
}

func TestHashesHaveTheirMemoryFrom256MiBOn(t *testing.T) {
	cfg := config.Default()
	cfg.Compat = config.CompatMinIO
	if _, err := DivideMemory(&cfg, 1, container(128*mib)); err != nil {
		t.Errorf("MinIO's mode does not start in 128 MiB: %v", err)
	}
	if m, err := DivideMemory(&cfg, 1, container(256*mib)); err != nil || m.Hash != 64*mib {
		t.Errorf("got %d bytes for a hash and %v, want 64 MiB", m.Hash, err)
	}
}

func TestLimitWithoutRoomForABackupNamesTheSumThatHas(t *testing.T) {
	for _, compat := range []string{"", config.CompatMinIO} {
		cfg := config.Default()
		cfg.Compat = compat
		check := func(usable int64) error {
			m, err := DivideMemory(&cfg, 1, container(usable))
			if testkit.Must(t, err); m.Packs < 1 || m.OffsiteReads < 1 {
				t.Errorf("got %+v, want a backup that exists to continue", m)
			}
			return checkOffsiteMemory(&cfg, 1, &m)
		}
		named := regexp.MustCompile(`only 128 MiB of memory, but needs at least (\d+) MiB`).FindStringSubmatch(fmt.Sprint(check(128 * mib)))
		if named == nil {
			t.Fatalf("got %v in 128 MiB, want the sum", check(128*mib))
		}
		if least, _ := strconv.ParseInt(named[1], 10, 64); check(least*mib) != nil || check((least-1)*mib) == nil || least > 256 {
			t.Errorf("%d MiB is not the smallest sum with room, or exceeds 256 MiB", least)
		}
	}
}

func TestHashGetsOnlyMemoryThatIsFree(t *testing.T) {
	m := Memory{Usable: 1 << 40, Heap: runtimeBytes() + 1<<30}
	if !m.makeRoom(64*mib) || m.makeRoom(m.Heap+codeBytes) {
		t.Error("want room for a hash only if it fits beside the heap")
	}
}

func TestMemoryLimitHasTheSameMinimumAsAContainer(t *testing.T) {
	cfg := config.Default()
	for limit, works := range map[config.Size]bool{1: false, 64 * mib: false, 120 * mib: true} {
		cfg.MemoryLimit = limit
		testkit.Must(t, cfg.Validate())
		if _, err := DivideMemory(&cfg, 1, container(1<<30)); (err == nil) != works {
			t.Errorf("%s: got %v, want success: %t", limit, err, works)
		}
	}
}
