package core

import (
	"testing"
	"testing/fstest"

	"cairn/server/config"
)

func TestCacheSizeFollowsUsableMemory(t *testing.T) {
	const meminfo, unit = "proc/meminfo", "sys/fs/cgroup/system.slice/memory.max"
	for _, c := range []struct {
		name  string
		cfg   config.Config
		files map[string]string
		want  int64
	}{
		{"unknown memory", config.Config{}, nil, 32 << 20},
		{"machine", config.Config{}, map[string]string{meminfo: "MemTotal:  8388608 kB\n", "sys/fs/cgroup/memory.max": "max\n"}, 256 << 20},
		{"large machine", config.Config{}, map[string]string{meminfo: "MemTotal: 838860800 kB\n"}, 1 << 30},
		{"container", config.Config{}, map[string]string{meminfo: "MemTotal: 8388608 kB\n", "sys/fs/cgroup/memory.max": "536870912\n"}, 32 << 20},
		{"container with version 1", config.Config{}, map[string]string{meminfo: "MemTotal: 8388608 kB\n", "sys/fs/cgroup/memory/memory.limit_in_bytes": "2147483648\n"}, 64 << 20},
		{"parent group", config.Config{}, map[string]string{meminfo: "MemTotal: 8388608 kB\n", "proc/self/cgroup": "0::/system.slice/cairn.service\n", unit: "4294967296\n"}, 128 << 20},
		{"memory-limit", config.Config{MemoryLimit: 2 << 30}, map[string]string{meminfo: "MemTotal: 8388608 kB\n"}, 64 << 20},
		{"configured", config.Config{CacheBytes: 4 << 20}, map[string]string{meminfo: "MemTotal: 8388608 kB\n"}, 4 << 20},
	} {
		root := fstest.MapFS{}
		for name, text := range c.files {
			root[name] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := cacheBytes(&c.cfg, root); got != c.want {
			t.Errorf("%s: %d MiB, want %d", c.name, got>>20, c.want>>20)
		}
	}
}

func TestSoftMemoryLimitIsBelowTheContainerLimit(t *testing.T) {
	const v1, v2 = "sys/fs/cgroup/memory/memory.limit_in_bytes", "sys/fs/cgroup/memory.max"
	for _, c := range []struct {
		name, file, text, goMemLimit string
		flag                         config.Size
		want                         int64
	}{
		{name: "machine", file: "proc/meminfo", text: "MemTotal: 8388608 kB\n"},
		{name: "container", file: v2, text: "536870912\n", want: 384 << 20},
		{name: "container without a limit", file: v2, text: "max\n"},
		{name: "version 1", file: v1, text: "536870912\n", want: 384 << 20},
		{name: "version 1 without a limit", file: v1, text: "9223372036854771712\n"},
		{name: "flag", file: v2, text: "536870912\n", flag: 500 << 20, want: 500 << 20},
		{name: "GOMEMLIMIT", file: v2, text: "536870912\n", goMemLimit: "off"},
	} {
		root := fstest.MapFS{c.file: {Data: []byte(c.text)}}
		if got := SoftMemoryLimit(&config.Config{MemoryLimit: c.flag}, c.goMemLimit, root); got != c.want {
			t.Errorf("%s: the limit is %d MiB, want %d", c.name, got>>20, c.want>>20)
		}
	}
}
