package smart

import (
	"cmp"
	"io/fs"
	"path"
	"strings"

	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// DisksOf returns the disks below a directory with a device number (st_dev) on a mount. It reads only sysfs.
func (r *Reader) DisksOf(dev uint64, m vfsx.Mount) topology.Disks {
	switch m.Type {
	case "zfs":
		pool, _, _ := strings.Cut(m.Source, "/")
		return topology.DisksOf("zfs:" + pool)
	case "nfs", "nfs4", "cifs", "smb3":
		return topology.DisksOf(topology.ServerPrefix + serverOf(m))
	}
	names := r.underlyingDisks(deviceDir(dev), 0)
	if len(names) == 0 {
		for _, device := range r.sourceDevices(m.Source) {
			names = append(names, r.memberDisks(device, 0)...)
		}
	}
	if len(names) == 0 && m.Device != "" {
		return topology.DisksOf(m.Type + ":" + m.Device)
	}
	if len(names) == 0 {
		return topology.DisksOf(deviceDir(dev))
	}
	for i, name := range names {
		if device := "block/" + name + "/device/"; isVirtual(r.readSysfs(device+"vendor"), r.readSysfs(device+"model")) {
			names[i] = topology.VirtualPrefix + name
		}
	}
	return topology.DisksOf(names...)
}

// serverOf returns the address of a file server, so that its different names do not matter, or else its name.
func serverOf(m vfsx.Mount) string {
	name, _, _ := strings.Cut(strings.TrimPrefix(m.Source, "//"), "/")
	address := field(strings.Join(m.Options, "\n"), "addr=")
	return cmp.Or(address, strings.TrimSuffix(name, ":"))
}

// sourceDevices returns the block device that the source of a mount names, with the other members of its Btrfs file
// system.
func (r *Reader) sourceDevices(source string) (devices []string) {
	name, ok := strings.CutPrefix(source, "/dev/")
	if !ok {
		return nil
	}
	if volume, ok := strings.CutPrefix(name, "mapper/"); ok {
		all, _ := fs.ReadDir(r.Sys, "block") // without sysfs, the disks stay unknown
		for _, d := range all {
			if r.readSysfs("block/"+d.Name()+"/dm/name") == volume {
				name = d.Name()
			}
		}
	}
	members, _ := fs.Glob(r.Sys, "fs/btrfs/*/devices/*") // the pattern is valid
	for _, own := range members {
		for _, other := range members {
			if path.Base(own) == name && path.Dir(other) == path.Dir(own) {
				devices = append(devices, path.Base(other))
			}
		}
	}
	return append(devices, name)
}
