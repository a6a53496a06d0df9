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

	"cairn/cluster"
	"cairn/server/config"
	"cairn/server/monitoring/smart"
	"cairn/server/status"
	"cairn/storage/vfsx"
)

// System returns the operating system and the architecture, and on Linux the version of the kernel.
func System(fs vfsx.FS) string {
	return strings.TrimSpace(runtime.GOOS + "/" + runtime.GOARCH + " " + readText(fs, "/proc/sys/kernel/osrelease"))
}

// Machine identifies the running kernel on Linux. Its containers have the same ID, and the same numbers for devices.
func Machine(fs vfsx.FS) string {
	return strings.TrimSpace(readText(fs, "/proc/sys/kernel/random/boot_id"))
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

// Mounts is a table in the format of Linux's mountinfo.
type Mounts string

// ReadMounts returns the mounts of this process, or none on other systems than Linux.
func ReadMounts(fs vfsx.FS) Mounts { return Mounts(readText(fs, "/proc/self/mountinfo")) }

// Of returns the file system that contains dir.
func (m Mounts) Of(dir string) status.Mount {
	found := m.find(dir)
	if found.Type == "" {
		return status.Mount{Path: dir}
	}
	// Other options may contain user names and passwords.
	known := strings.Fields("ro sync noatime relatime strictatime discard nobarrier barrier=0 volatile fsync=volatile fsync_mode=nobarrier hard soft softerr")
	known = slices.DeleteFunc(known, func(o string) bool { return !slices.Contains(found.Options, o) })
	return status.Mount{Path: dir, Type: found.Type, Device: found.Device, Options: known}
}

// DisksOf returns the disks below a directory, or none if it cannot be read. It waits for the directory's disk.
func DisksOf(fs vfsx.FS, dir string) cluster.Disks {
	id, err := fs.StatID(dir)
	if err != nil {
		return ""
	}
	mounts := ReadMounts(fs)
	mount := mounts.find(dir)
	if upper := upperDir(mount); upper != "" {
		if below, err := fs.StatID(upper); err == nil { // a container cannot see it
			id, mount = below, mounts.find(upper)
		}
	}
	return (&smart.Reader{Sys: os.DirFS("/sys")}).DisksOf(id.Dev, mount)
}

// upperDir returns the directory in which an overlay keeps what is written to it, or "" for other mounts.
func upperDir(m smart.Mount) string {
	for _, option := range m.Options {
		if dir, ok := strings.CutPrefix(option, "upperdir="); ok && m.Type == "overlay" && filepath.IsAbs(dir) {
			return unescapeMount(dir)
		}
	}
	return ""
}

func unescapeMount(path string) string {
	return strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace(path)
}

func (m Mounts) find(dir string) (found smart.Mount) {
	if absolute, err := filepath.Abs(dir); err == nil {
		dir = absolute
	}
	if resolved, err := filepath.EvalSymlinks(dir); err == nil {
		dir = resolved
	}
	longest := 0
	for line := range strings.Lines(string(m)) {
		before, after, _ := strings.Cut(line, " - ")
		mount, system := strings.Fields(before), strings.Fields(after)
		if len(mount) < 6 || len(system) < 2 {
			continue
		}
		at := strings.TrimSuffix(unescapeMount(mount[4]), "/") + "/"
		if len(at) < longest || !strings.HasPrefix(dir+"/", at) { // a later mount hides an earlier one at the same place
			continue
		}
		longest, found = len(at), smart.Mount{Type: system[0], Device: mount[2], Source: system[1], Options: strings.Split(mount[5]+","+system[len(system)-1], ",")}
	}
	return found
}

// Settings returns the flags that are numbers or switches. Any text may be a secret, so it only shows which are set.
func Settings(cfg *config.Config) map[string]string {
	all := map[string]string{}
	for field, value := range reflect.ValueOf(cfg).Elem().Fields() {
		switch name := field.Tag.Get("name"); {
		case name == "":
		case value.CanInt() || value.Kind() == reflect.Bool:
			all[name] = fmt.Sprint(value.Interface())
		case !value.IsZero():
			all[name] = redacted
		}
	}
	return all
}
