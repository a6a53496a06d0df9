package chunkio

import (
	"bytes"
	"sync/atomic"
	"testing"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

func TestUploadMustFitTheDrivesOfItsClass(t *testing.T) {
	for other, medium := range map[topology.Label]topology.Label{"hdd": "ssd", "meta": ""} {
		var known atomic.Pointer[placement.Spaces]
		c, large := newCluster(t, []int{6}, standard, withSpaces(&known)), storage.DriveID{9}
		spaces := placement.Spaces{large: {Total: 1e12, Free: 1e12}}
		c.change(func(top *topology.Topology) {
			for id, d := range top.Drives {
				d.Label = "ssd"
				top.Drives[id], spaces[id] = d, placement.Space{Total: 1 << 30, Free: 100 << 20}
			}
			top.Drives[large] = topology.Drive{ID: large, Zone: "a", Label: other, State: topology.DriveActive}
			top.Protection = top.Protection.WithMedium(storage.Standard, medium)
		})
		known.Store(&spaces)
		for size, full := range map[int64]bool{200 << 20: false, 4 << 30: true} {
			_, err := c.plane.Write(t.Context(), WriteRequest{
				Owner: testOwner, Class: storage.Standard, Size: size, Body: bytes.NewReader(mebibytes(4)), BirthMS: func() int64 { return 1000 },
			})
			if errs.Is(err, errs.DriveFull) != full {
				t.Errorf("%d bytes for 600 MiB of SSDs beside a large %s drive: got %v, want full to be %t", size, other, err, full)
			}
		}
	}
}
