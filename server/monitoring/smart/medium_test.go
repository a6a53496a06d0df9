package smart_test

import (
	"testing"
	"testing/fstest"

	"cairn/server/monitoring/smart"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

func TestMediumIsDetected(t *testing.T) {
	const partition, array, volume = 8<<8 | 1, 259<<8 | 5, 253 << 8
	for what, c := range map[string]struct {
		dev               uint64
		model, rotational string // of sda
		want              topology.Label
	}{
		"a partition of a hard disk": {partition, "WDC WD40", "1", "hdd"},
		"a partition of an SSD":      {partition, "MZ7L3", "0", "ssd"},
		"an array of hard disks":     {array, "WDC WD40", "1", "hdd"},
		"a volume on SSDs":           {volume, "MZ7L3", "0", "ssd"},
		"a volume on both media":     {volume, "WDC WD40", "1", ""},
		"an emulated disk":           {partition, "QEMU HARDDISK", "1", ""},
		"a virtio disk":              {partition, "", "1", ""},
		"an SSD behind USB":          {partition, "Portable SSD T5", "1", ""},
		"a loop device":              {7 << 8, "WDC WD40", "1", ""},
		"a network file system":      {47, "WDC WD40", "1", ""},
	} {
		files := sys()
		for name, text := range map[string]string{
			"sda/device/model": c.model, "sda/queue/rotational": c.rotational, "nvme0n1/queue/rotational": "0", "loop0/queue/rotational": "1",
		} {
			files["block/"+name] = &fstest.MapFile{Data: []byte(text + "\n")}
		}
		if got := (&smart.Reader{Sys: files}).Medium(c.dev); got != c.want {
			t.Errorf("%s: got %q, want %q", what, got, c.want)
		}
	}
}

func TestDirectoriesAreTracedToTheirDisks(t *testing.T) {
	files := sys()
	for name, text := range map[string]string{
		"fs/btrfs/one/devices/sda1/x": "", "fs/btrfs/one/devices/loop0/x": "", "fs/btrfs/two/devices/dm-0/x": "",
		"class/block/loop0/dev": "7:0", "class/block/dm-0/dev": "253:0", "block/dm-0/dm/name": "vg-data\n",
	} {
		files[name] = &fstest.MapFile{Data: []byte(text)}
	}
	for name, c := range map[string]struct {
		dev   uint64
		mount vfsx.Mount
		want  topology.Disks
	}{
		"a partition":                {8<<8 | 1, vfsx.Mount{Type: "ext4", Source: "/dev/root"}, "sda"},
		"a logical volume":           {253 << 8, vfsx.Mount{}, "nvme0n1+sda"},
		"a partition of an array":    {259<<8 | 5, vfsx.Mount{}, "sda"},
		"a subvolume on two devices": {47, vfsx.Mount{Type: "btrfs", Source: "/dev/sda1"}, "sda+virtual:loop0"},
		"a subvolume on a volume":    {47, vfsx.Mount{Type: "btrfs", Source: "/dev/mapper/vg-data"}, "nvme0n1+sda"},
		"a subvolume without sysfs":  {47, vfsx.Mount{Type: "btrfs", Source: "/dev/sdz", Device: "0:31"}, "btrfs:0:31"},
		"a dataset":                  {47, vfsx.Mount{Type: "zfs", Source: "tank/cairn/one"}, "zfs:tank"},
		"an export": {47, vfsx.Mount{Type: "nfs4", Source: "nas:/one",
			Options: []string{"clientaddr=192.0.2.9", "addr=192.0.2.1"}}, "server:192.0.2.1"},
		"an export without an address": {47, vfsx.Mount{Type: "nfs", Source: "nas:/one"}, "server:nas"},
		"a share":                      {47, vfsx.Mount{Type: "cifs", Source: "//nas/one"}, "server:nas"},
		"another system":               {47, vfsx.Mount{}, "dev/block/0:47"},
	} {
		if got := (&smart.Reader{Sys: files}).DisksOf(c.dev, c.mount); got != c.want {
			t.Errorf("%s is on %q, want %q", name, got, c.want)
		}
	}
}
