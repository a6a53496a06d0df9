package doctor

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"

	"cairn/server/config"
	"cairn/server/monitoring/smart"
	"cairn/server/status"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// System returns the operating system and the architecture, and on Linux the version of the kernel.
func System(fs vfsx.FS) string {
	return strings.TrimSpace(runtime.GOOS + "/" + runtime.GOARCH + " " + readText(fs, "/proc/sys/kernel/osrelease"))
}

// Machine identifies the running kernel on Linux. Its containers have the same ID, and the same numbers for devices.
// LXC mounts a random ID over the kernel's, which then identifies only the container.
func Machine(fs vfsx.FS) string {
	const bootID = "/proc/sys/kernel/random/boot_id"
	id := strings.TrimSpace(readText(fs, bootID))
	if id != "" && vfsx.IsMountPoint(fs, bootID) {
		return topology.ContainerPrefix + id
	}
	return id
}

func readText(fs vfsx.FS, name string) string {
	f, err := fs.Open(name)
	if err != nil {
		return ""
	}
	defer f.Close()
	text, _ := io.ReadAll(io.LimitReader(f, 8<<20)) // what is missing stays unknown
	return string(text)
}

// DescribeMount returns the file system that contains dir.
func DescribeMount(m vfsx.Mounts, dir string) status.Mount {
	found := m.Find(dir)
	if found.Type == "" {
		return status.Mount{Path: dir}
	}
	// Other options may contain user names and passwords.
	known := strings.Fields("ro sync noatime relatime strictatime discard nobarrier barrier=0 volatile fsync=volatile fsync_mode=nobarrier hard soft softerr")
	known = slices.DeleteFunc(known, func(o string) bool { return !slices.Contains(found.Options, o) })
	return status.Mount{Path: dir, Type: found.Type, Device: found.Device, Options: known}
}

// DisksOf returns the disks below a directory, or none if it cannot be read. It waits for the directory's disk.
func DisksOf(fs vfsx.FS, dir string) topology.Disks {
	id, err := fs.StatID(dir)
	if err != nil {
		return ""
	}
	mounts := vfsx.ReadMounts(fs)
	mount := mounts.Find(dir)
	if upper := upperDir(mount); upper != "" {
		if below, err := fs.StatID(upper); err == nil { // a container cannot see it
			id, mount = below, mounts.Find(upper)
		}
	}
	return (&smart.Reader{Sys: os.DirFS("/sys")}).DisksOf(id.Dev, mount)
}

// upperDir returns the directory in which an overlay keeps what is written to it, or "" for other mounts.
func upperDir(m vfsx.Mount) string {
	for _, option := range m.Options {
		if dir, ok := strings.CutPrefix(option, "upperdir="); ok && m.Type == "overlay" && filepath.IsAbs(dir) {
			return vfsx.UnescapeMount(dir)
		}
	}
	return ""
}

// Settings returns the flags that are numbers or switches. Any text may be a secret, so it only shows which are set.
func Settings(cfg *config.Config) map[string]string {
	all := map[string]string{}
	for field, value := range reflect.ValueOf(cfg).Elem().Fields() {
		switch name := field.Tag.Get("name"); {
		case name == "":
		case value.CanInt() || value.Kind() == reflect.Bool:
			all[name] = fmt.Sprint(value.Interface())
		case value.Kind() == reflect.Pointer && value.Elem().Kind() == reflect.Bool:
			all[name] = fmt.Sprint(value.Elem().Bool())
		case !value.IsZero():
			all[name] = redacted
		}
	}
	return all
}
