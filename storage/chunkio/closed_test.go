package chunkio

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"testing"

	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
)

// TestClosedGroups checks that a closed placement group gets no new data, not even from writes that had already chosen
// it, because it is removed when it is found empty. References to a removed group can be deleted.
func TestClosedGroups(t *testing.T) {
	for _, async := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			opts := []clusterOption{withClock}
			if async {
				opts = append(opts, withAsync)
			}
			c := newCluster(t, []int{1, 1, 1}, standard, opts...)
			data := make([]byte, 200_000)
			all := slices.Sorted(maps.Keys(c.topology.Load().PGs))
			open := all[len(all)-1]
			closeOthers := func() {
				epochs := map[storage.PGID]storage.Epoch{}
				c.change(func(top *topology.Topology) {
					for id, pg := range top.PGs {
						if id != open {
							pg.Epoch++
							pg.Closed = true
							epochs[id], top.PGs[id] = pg.Epoch, pg
						}
					}
				})
				for _, d := range c.drives {
					if err := d.SetEpochs(context.Background(), epochs); err != nil {
						t.Fatal(err)
					}
				}
			}
			old := c.mustWrite(data)
			for old[0].Pg == uint32(open) {
				old = c.mustWrite(data)
			}
			for i := range 10 {
				body := &hookReader{Reader: bytes.NewReader(data), hook: closeOthers}
				refs, err := c.plane.Write(context.Background(), WriteRequest{Owner: testOwner, Class: storage.Standard, Size: int64(len(data)), Body: body, BirthMS: func() int64 { return 1 }})
				if err != nil || len(refs) != 1 || refs[0].Pg != uint32(open) {
					t.Fatalf("write %d: %v, %v", i, refs, err)
				}
				c.mustRead(refs, data, 0, int64(len(data)))
			}
			c.mustRead(old, data, 0, int64(len(data)))
			c.change(func(top *topology.Topology) { delete(top.PGs, storage.PGID(old[0].Pg)) })
			if done, err := c.plane.Remove(context.Background(), old); done || err == nil {
				t.Errorf("removal from a group that is not known yet: %v, %v", done, err)
			}
			c.change(func(top *topology.Topology) { top.NextPG = all[len(all)-1] + 1 })
			if done, err := c.plane.Remove(context.Background(), old); !done || err != nil {
				t.Errorf("removal from a group that is gone: %v, %v", done, err)
			}
			c.idle()
		})
	}
}
