//go:build scale

package scale

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// cpu is the processor time of this process.
func cpu(t *testing.T) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		t.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func diskUse(dir string) string { return fmt.Sprintf("%d MiB", diskBytes(dir)>>20) }

func diskBytes(dir string) (n int64) {
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			if info, err := d.Info(); err == nil {
				n += info.Sys().(*syscall.Stat_t).Blocks * 512
			}
		}
		return nil
	})
	return n
}

func freeBytes(t *testing.T, dir string) int64 {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		t.Fatal(err)
	}
	return int64(s.Bavail) * s.Bsize
}

// written returns how many bytes this process has passed to write calls.
func written(t *testing.T) int64 { return procValue(t, "io", "wchar:") }

// resident returns the bytes of memory that this process occupies.
func resident(t *testing.T) int64 { return procValue(t, "status", "VmRSS:") << 10 }

func procValue(t *testing.T, file, name string) (n int64) {
	text, err := os.ReadFile("/proc/self/" + file)
	if err == nil {
		_, rest, _ := strings.Cut(string(text), name)
		_, err = fmt.Sscan(rest, &n)
	}
	if err != nil {
		t.Fatal(err)
	}
	return n
}
