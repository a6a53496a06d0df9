package controller

import (
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// If a disk is not mounted at boot, an empty directory remains: its mount point, or a directory below it that was
// created earlier. A new drive in it would fill the parent file system and replace a drive that is intact. Therefore
// drives.json records where the file system of each drive was mounted, and an empty directory is treated as an emptied
// drive only while that file system is still mounted there.

// fstab lists the file systems to mount on this machine.
const fstab = "/etc/fstab"

// unmountedByFstab returns the reason why the empty directory of a new drive may be waiting for its disk: the system is
// configured to mount a disk there, and has not done so. Otherwise it returns "".
func unmountedByFstab(fsys vfsx.FS, dir string) string {
	f, err := fsys.Open(fstab)
	if err != nil {
		return ""
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, 1<<20))
	if err != nil {
		return ""
	}
	for line := range strings.Lines(string(b)) {
		fields := strings.Fields(line)
		if len(fields) < 3 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		at := filepath.Clean(vfsx.UnescapeMount(fields[1]))
		if at != "/" && strings.HasPrefix(at, "/") && (at == dir || isBelow(dir, at)) && !vfsx.IsMountPoint(fsys, at) {
			return fmt.Sprintf("nothing is mounted at %s, though %s names it", at, fstab)
		}
	}
	return ""
}

// isOnOtherDevice reports whether dir is on another device than the data directory.
func isOnOtherDevice(cfg *Config, dir string) bool {
	own, data := vfsx.MountOf(cfg.FS, dir).Device, vfsx.MountOf(cfg.FS, cfg.DataDir).Device
	return own != "" && data != "" && own != data
}

// isOnOwnDisk reports whether a directory is neither on the file system of the data directory nor on the root file system.
func isOnOwnDisk(cfg *Config, dir string) bool {
	return isOnOtherDevice(cfg, dir) && vfsx.MountOf(cfg.FS, dir).Point != "/"
}

// isBareMountPoint reports whether a container was given the directory on which its host should have mounted a disk. The
// root of the bind mount then has that directory in front of the recorded root.
func isBareMountPoint(root, recorded string) bool {
	return recorded != "" && len(root) > len(recorded) && strings.HasSuffix(root, strings.TrimSuffix(recorded, "/"))
}

// recordMount records the file system of a drive's directory.
func (r *driveRecord) recordMount(cfg *Config, dir string) {
	m := vfsx.MountOf(cfg.FS, dir)
	r.Mount, r.MountedAt, r.MountRoot, r.Apart = vfsx.IsMountPoint(cfg.FS, dir), m.Point, m.Root, isOnOtherDevice(cfg, dir)
}

// unmounted returns the reason why the empty directory of a drive may be the result of a disk that is not mounted, or
// "" if that is impossible. known is true if it is certain that a disk is missing.
func (r *driveRecord) unmounted(cfg *Config, dir string) (why string, known bool) {
	at := r.MountedAt
	if at == "" && r.Mount {
		at = dir // the first release recorded only this
	}
	switch {
	case at == "":
		return "it is not known whether a disk should be mounted there", false
	case at != "/" && !vfsx.IsMountPoint(cfg.FS, at):
		return "nothing is mounted at " + at, true
	case r.Apart && !isOnOtherDevice(cfg, dir): // in a container, the directory itself may always be a mount point
		return "it is on the disk of the data directory, and the drive was not", true
	case at != "/" && isBareMountPoint(vfsx.MountOf(cfg.FS, at).Root, r.MountRoot):
		return "a directory of another file system has taken the place of its disk", true
	}
	return "", false
}

// unmounted is like record.unmounted, for the drive that was in a slot.
func (r *registry) unmounted(cfg *Config, name, dir string) (why string, known bool) {
	for i := range r.Drives {
		if d := &r.Drives[i]; d.State != topology.DriveRemoved && !d.Unrecorded && d.Path == name {
			if why, known = d.unmounted(cfg, dir); why != "" {
				break
			}
		}
	}
	return why, known
}
