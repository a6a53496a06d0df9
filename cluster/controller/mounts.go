package controller

import (
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"cairn/cluster"
	"cairn/storage/vfsx"
)

// If a disk is not mounted at boot, an empty directory remains: its mount point, or a directory below it that was
// created earlier. A new drive in it would fill the parent file system and replace a drive that is intact. Therefore
// drives.json records where the file system of each drive was mounted, and an empty directory is treated as an emptied
// drive only while that file system is still mounted there.

// isMount reports whether dir is on another device than its parent.
func isMount(fsys vfsx.FS, dir string) bool {
	d, err := fsys.StatID(dir)
	if err != nil {
		return false
	}
	p, err := fsys.StatID(filepath.Dir(dir))
	return err == nil && d.Dev != p.Dev
}

// mountOf returns the directory at which dir's file system is mounted, which is dir or one above it. It returns "" if
// this cannot be determined.
func mountOf(fsys vfsx.FS, dir string) string {
	id, err := fsys.StatID(dir)
	for err == nil {
		up := filepath.Dir(dir)
		if up == dir {
			return dir
		}
		var above vfsx.FileID
		if above, err = fsys.StatID(up); err == nil && above.Dev != id.Dev {
			return dir
		}
		dir = up
	}
	return ""
}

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
		at := strings.ReplaceAll(fields[1], `\040`, " ")
		if at != "/" && strings.HasPrefix(at, "/") && (at == dir || isBelow(dir, at)) && !isMount(fsys, at) {
			return fmt.Sprintf("nothing is mounted at %s, though %s names it", at, fstab)
		}
	}
	return ""
}

// isOnOtherDevice reports whether dir is on another device than the data directory.
func isOnOtherDevice(cfg *Config, dir string) bool {
	d, err := cfg.FS.StatID(dir)
	if err != nil {
		return false
	}
	data, err := cfg.FS.StatID(cfg.DataDir)
	return err == nil && d.Dev != data.Dev
}

// recordMount records the file system of a drive's directory.
func (r *driveRecord) recordMount(cfg *Config, dir string) {
	r.Mount, r.MountedAt, r.Apart = isMount(cfg.FS, dir), mountOf(cfg.FS, dir), isOnOtherDevice(cfg, dir)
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
	case at != "/" && !isMount(cfg.FS, at):
		return "nothing is mounted at " + at, true
	case r.Apart && !isOnOtherDevice(cfg, dir): // in a container, the directory itself may always be a mount point
		return "it is on the disk of the data directory, and the drive was not", true
	}
	return "", false
}

// unmounted is like record.unmounted, for the drive that was in a slot.
func (r *registry) unmounted(cfg *Config, name, dir string) (why string, known bool) {
	for i := range r.Drives {
		if d := &r.Drives[i]; d.State != cluster.DriveRemoved && !d.Unrecorded && d.Path == name {
			if why, known = d.unmounted(cfg, dir); why != "" {
				break
			}
		}
	}
	return why, known
}
