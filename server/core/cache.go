package core

import (
	"cmp"
	"io/fs"
	"path"
	"strconv"
	"strings"

	"cairn/server/config"
)

// Limits of the automatic cache size, in bytes. The largest holds the filters and indexes of about 200 million rows.
const (
	cacheAutoMin = 32 << 20
	cacheAutoMax = 1 << 30
)

// cacheBytes returns the size of the block cache: the configured one, or else 1/32 of the memory that the process may
// use. The cache takes memory only as it fills. root is the machine's root directory.
func cacheBytes(cfg *config.Config, root fs.FS) int64 {
	return cmp.Or(int64(cfg.CacheBytes), min(max(usableMemory(int64(cfg.MemoryLimit), root)/32, cacheAutoMin), cacheAutoMax))
}

// usableMemory returns the lowest of limit, the machine's memory and the limits of the process's control groups, in
// bytes. 0 stands for an unknown value, in limit and in the result.
func usableMemory(limit int64, root fs.FS) int64 {
	lower := func(file, label string, unit int64) {
		if n, err := strconv.ParseInt(wordAfter(root, file, label), 10, 64); err == nil && n > 0 && (limit == 0 || n*unit < limit) {
			limit = n * unit
		}
	}
	lower("proc/meminfo", "MemTotal:", 1<<10)
	lower("sys/fs/cgroup/memory/memory.limit_in_bytes", "", 1) // version 1, in a container
	for group := path.Join("/", wordAfter(root, "proc/self/cgroup", "0::")); ; group = path.Dir(group) {
		lower(path.Join("sys/fs/cgroup", group, "memory.max"), "", 1)
		if group == "/" {
			return limit
		}
	}
}

// wordAfter returns the first word after label in a file, or "" if there is none.
func wordAfter(root fs.FS, file, label string) string {
	text, _ := fs.ReadFile(root, file) // other systems lack these files
	_, rest, _ := strings.Cut(string(text), label)
	for word := range strings.FieldsSeq(rest) {
		return word
	}
	return ""
}
