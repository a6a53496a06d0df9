package vfsx

import (
	"io"
	"path/filepath"
	"strconv"
	"strings"
)

const mountsBytesMax = 8 << 20

// Mount is a mounted file system. Empty fields are unknown.
type Mount struct {
	Point   string // where it is mounted, without symbolic links
	Root    string // the directory of the file system that appears there: "/", except for bind mounts and subvolumes
	Type    string
	Device  string // major:minor. Unlike st_dev, it is the same for all subvolumes of a Btrfs file system
	Source  string
	Options []string
}

// Mounts is a table in the format of Linux's mountinfo.
type Mounts string

// ReadMounts returns the mounts of this process, or none on other systems than Linux. It touches no disk.
func ReadMounts(fs FS) Mounts {
	f, err := fs.Open("/proc/self/mountinfo")
	if err != nil {
		return ""
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, mountsBytesMax))
	if err != nil {
		return "" // a part of the table would attribute directories to the wrong mounts
	}
	return Mounts(text)
}

// Find returns the mount that contains a path. It follows symbolic links, so it may wait for a disk.
func (m Mounts) Find(path string) (found Mount) {
	if m == "" {
		return found
	}
	path = resolve(path)
	for line := range strings.Lines(string(m)) {
		before, after, _ := strings.Cut(line, " - ")
		mount, system := strings.Fields(before), strings.Fields(after)
		if len(mount) < 6 || len(system) < 2 {
			continue
		}
		// A later mount hides an earlier one at the same place.
		if at := UnescapeMount(mount[4]); len(at) >= len(found.Point) && strings.HasPrefix(path+"/", strings.TrimSuffix(at, "/")+"/") {
			found = Mount{
				Point: at, Root: UnescapeMount(mount[3]), Type: system[0], Device: mount[2], Source: system[1],
				Options: strings.Split(mount[5]+","+system[len(system)-1], ","),
			}
		}
	}
	return found
}

// MountOf returns the mount that contains a path, or the zero value if the path cannot be read. Without /proc, device
// numbers give the Point and the Device. They miss bind mounts, and take subvolumes for mounts.
func MountOf(fs FS, path string) Mount {
	id, err := fs.StatID(path) // first, because fs may limit the wait for a disk that hangs
	if err != nil {
		return Mount{}
	}
	if m := ReadMounts(fs).Find(path); m.Point != "" {
		return m
	}
	for path = filepath.Clean(path); path != filepath.Dir(path); path = filepath.Dir(path) {
		if above, err := fs.StatID(filepath.Dir(path)); err != nil {
			return Mount{}
		} else if above.Dev != id.Dev {
			break
		}
	}
	return Mount{Point: path, Device: strconv.FormatUint(id.Dev, 10)}
}

// IsMountPoint reports whether something is mounted at a directory or file.
func IsMountPoint(fs FS, path string) bool {
	point := MountOf(fs, path).Point
	return point != "" && resolve(point) == resolve(path)
}

// UnescapeMount decodes a path in mountinfo or fstab.
func UnescapeMount(path string) string {
	if !strings.Contains(path, `\`) {
		return path
	}
	return strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace(path)
}

func resolve(path string) string {
	if absolute, err := filepath.Abs(path); err == nil {
		path = absolute
	}
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	}
	return path
}
