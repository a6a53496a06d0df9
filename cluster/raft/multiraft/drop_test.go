package multiraft

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// TestDropDriveWhileReplicasComeAndGo removes a drive during every step of creating and removing a replica on it. Its
// stores must always be closed: the bubble would not end with an open one.
func TestDropDriveWhileReplicasComeAndGo(t *testing.T) {
	for step := int64(1); step < 60; step += 3 {
		bubble.Test(t, func(t *testing.T) {
			c := newCell(t, memfs.New(), 4, Config{})
			c.birth(testGroup(1, 0, 1, 2))
			c.propose(1, "first")
			var ops atomic.Int64
			dropped := make(chan struct{})
			c.fs.SetHook(func(_ memfs.Op, name string) error {
				if strings.HasPrefix(name, c.dir(3)) && ops.Add(1) == step {
					go func() {
						c.h.DropDrive(driveID(3))
						close(dropped)
					}()
				}
				return nil
			})
			r := topology.Replica{ID: "g1-new", Drive: driveID(3), Voter: true}
			for range 5 { // some of the steps belong to the creation, others to the removal
				_ = c.h.CreateReplica(1, r)
				_ = c.h.DestroyReplica(Removal{group: 1, replica: r.ID})
			}
			select {
			case <-dropped:
			case <-time.After(time.Minute):
				t.Errorf("it takes fewer than %d steps", step)
			}
			c.close()
		})
	}
}
