package smart_test

import (
	"testing"
	"testing/fstest"

	"cairn/cluster"
	"cairn/server/monitoring/smart"
)

func TestMediumIsDetected(t *testing.T) {
	const partition, array, volume = 8<<8 | 1, 259<<8 | 5, 253 << 8
	for what, c := range map[string]struct {
		dev               uint64
		model, rotational string // of sda
		want              cluster.Label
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

func TestDiskNameIdentifiesTheWholeDisk(t *testing.T) {
	r := &smart.Reader{Sys: sys()}
	if got := r.DiskName(8<<8 | 1); got != "sda" {
		t.Errorf("a partition of sda is on %q", got)
	}
	if r.DiskName(47) == r.DiskName(48) {
		t.Error("two network file systems count as one disk")
	}
}
