package core

import (
	"cmp"
	"io/fs"
	"path"
	"strconv"
	"strings"

	"cairn/server/config"
)

// usableMemory returns how many bytes the process may use, or 0 if that is unknown. limited means that this is a limit
// for the process, and not the memory of the machine. root is the machine's root directory.
func usableMemory(cfg *config.Config, root fs.FS) (bytes int64, limited bool) {
	limit := lowerLimit(int64(cfg.MemoryLimit), cgroupMemory(root))
	return lowerLimit(limit, numberAfter(root, "proc/meminfo", "MemTotal:")<<10), limit > 0
}

// cgroupMemory returns the lowest memory limit of the process's control groups in bytes, or 0 if there is none.
func cgroupMemory(root fs.FS) int64 {
	v1 := groupLimit(root, ":memory:", "sys/fs/cgroup/memory", "memory.limit_in_bytes")
	if v1 >= 1<<62 {
		v1 = 0 // how version 1 says "no limit"
	}
	return lowerLimit(v1, groupLimit(root, "0::", "sys/fs/cgroup", "memory.max"))
}

// groupLimit returns the lowest number in a file of the process's group and its parents. label names the hierarchy.
func groupLimit(root fs.FS, label, mount, file string) (limit int64) {
	for group := path.Join("/", wordAfter(root, "proc/self/cgroup", label)); ; group = path.Dir(group) {
		limit = lowerLimit(limit, numberAfter(root, path.Join(mount, group, file), ""))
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
