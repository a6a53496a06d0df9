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
	return cmp.Or(int64(cfg.CacheBytes), min(max(usableMemory(cfg, root)/32, cacheAutoMin), cacheAutoMax))
}

// hardDiskBytes returns the limit of the additional buffers for writes to hard disks. Other drives never use them.
func hardDiskBytes(cfg *config.Config, root fs.FS) int64 {
	return lowerLimit(4*int64(cfg.BufferBytes), usableMemory(cfg, root)/8)
}

// ArchiveBytes returns the memory for the directories of the console's ZIP archives, or 0 if that is unknown.
func ArchiveBytes(cfg *config.Config, root fs.FS) int64 { return usableMemory(cfg, root) / 4 }

// HTTP2Bytes returns the memory for request bodies that have arrived with HTTP/2 and are not read yet.
func HTTP2Bytes(cfg *config.Config, root fs.FS) int64 {
	return cmp.Or(usableMemory(cfg, root)/4, int64(cfg.BufferBytes))
}

// usableMemory returns how many bytes the process may use, or 0 if that is unknown.
func usableMemory(cfg *config.Config, root fs.FS) int64 {
	return lowerLimit(int64(cfg.MemoryLimit), lowerLimit(numberAfter(root, "proc/meminfo", "MemTotal:")<<10, cgroupMemory(root)))
}

// SoftMemoryLimit returns the limit for the Go runtime in bytes, or 0 to leave the runtime as it is. Without a limit,
// the heap grows to twice its live data, and the kernel kills a container that would have had enough memory. A quarter
// of the container's memory remains for what the runtime does not count, such as the binary and socket buffers.
// goMemLimit is the value of the variable GOMEMLIMIT.
func SoftMemoryLimit(cfg *config.Config, goMemLimit string, root fs.FS) int64 {
	if cfg.MemoryLimit > 0 || goMemLimit != "" {
		return int64(cfg.MemoryLimit)
	}
	return cgroupMemory(root) / 4 * 3
}

// cgroupMemory returns the lowest memory limit of the process's control groups in bytes, or 0 if there is none.
func cgroupMemory(root fs.FS) int64 {
	limit := numberAfter(root, "sys/fs/cgroup/memory/memory.limit_in_bytes", "") // version 1, in a container
	if limit >= 1<<62 {
		limit = 0 // how version 1 says "no limit"
	}
	for group := path.Join("/", wordAfter(root, "proc/self/cgroup", "0::")); ; group = path.Dir(group) {
		limit = lowerLimit(limit, numberAfter(root, path.Join("sys/fs/cgroup", group, "memory.max"), ""))
		if group == "/" {
			return limit
		}
	}
}

// lowerLimit returns the lower of two limits, where 0 means none.
func lowerLimit(a, b int64) int64 { return cmp.Or(min(a, b), a, b) }

// numberAfter returns the positive number after label in a file, or 0 if there is none.
func numberAfter(root fs.FS, file, label string) int64 {
	n, err := strconv.ParseInt(wordAfter(root, file, label), 10, 64)
	if err != nil {
		return 0
	}
	return max(n, 0)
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
