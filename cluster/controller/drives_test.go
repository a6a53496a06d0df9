package controller

import (
	"fmt"
	"testing"
	"time"

	"cairn/storage"
)

// TestDrivesChangePlacesOnANode exchanges the directories of a node's drives while the node is stopped. The store must
// record where they are now.
func TestDrivesChangePlacesOnANode(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		n := m.node("a1", "a", 2)
		n.cfg.Cluster = &Cluster{Init: true}
		n.mustStart()
		n.cfg.Cluster = nil
		time.Sleep(10 * time.Second)
		at := func() map[storage.DriveID]string {
			where := map[storage.DriveID]string{}
			for _, d := range n.p.ctl.Topology().SortedDrives() {
				where[d.ID] = d.Path
			}
			return where
		}
		before := at()
		n.stop()
		for _, move := range [][2]string{{"/data/d1", "/data/x"}, {"/data/d2", "/data/d1"}, {"/data/x", "/data/d2"}} {
			if err := n.fs.Rename(move[0], move[1]); err != nil {
				t.Fatal(err)
			}
		}
		n.mustStart()
		m.within(time.Minute, "the moves are recorded", func() string {
			for id, path := range at() {
				if path == before[id] {
					return fmt.Sprintf("%s is still recorded at %s", id.Short(), path)
				}
			}
			return ""
		})
	})
}
