package smart

import (
	"slices"
	"strings"

	"cairn/storage/topology"
)

// Medium returns the label ssd or hdd if all disks below the file system of a device number are of that kind.
// Otherwise, it returns "". It reads only sysfs, so it waits for no disk.
func (r *Reader) Medium(dev uint64) (label topology.Label) {
	for i, name := range r.underlyingDisks(deviceDir(dev), 0) {
		medium := r.medium(name)
		if i > 0 && medium != label {
			return "" // for example, a hard disk behind a cache
		}
		label = medium
	}
	return label
}

// medium returns the kind of one disk. Linux reports that a disk rotates unless the disk denies it, which virtual disks
// rarely do. Loop devices and virtio, Xen and network disks have no model, and say nothing about their storage.
func (r *Reader) medium(name string) topology.Label {
	dir := "block/" + name
	model := r.readSysfs(dir + "/device/model")
	switch rotational := r.readSysfs(dir + "/queue/rotational"); {
	case model == "":
	case rotational == "0":
		return topology.SSDLabel
	case rotational == "1" && !misreportsRotation(r.readSysfs(dir+"/device/vendor")+" "+model):
		return topology.HDDLabel
	}
	return ""
}

// misreportsRotation reports whether the vendor and model belong to a disk that claims to rotate whatever it is: that
// of a hypervisor, a cloud or an iSCSI target, or an SSD behind a USB bridge.
func misreportsRotation(product string) bool {
	return containsAny(product, virtualProducts+" ssd nvme")
}

// virtualProducts are words in the vendors and models of disks that a hypervisor, a cloud or an iSCSI target provides.
const virtualProducts = "qemu vmware vbox bhyve virtual vdisk volume persistentdisk iscsi lio-org elastic"

// isVirtual reports whether a disk hides the physical ones below it.
func isVirtual(vendor, model string) bool {
	return model == "" || containsAny(vendor+" "+model, virtualProducts)
}

func containsAny(product, words string) bool {
	product = strings.ToLower(product)
	return slices.ContainsFunc(strings.Fields(words), func(word string) bool { return strings.Contains(product, word) })
}
