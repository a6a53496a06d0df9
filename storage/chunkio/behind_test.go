package chunkio

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"time"

	"cairn/storage"
	"cairn/test/testkit/bubble"
)

// TestWriteUsesDrivesThatAreBack checks drives that cannot take a stripe for a moment, so that no placement group has a
// quorum. When a zone fails, this happens to healthy drives: they still hold the buffers of the writes that moved.
func TestWriteUsesDrivesThatAreBack(t *testing.T) {
	troubles := map[string]func(*testCluster, storage.DriveID) (end func()){
		"behind": func(c *testCluster, id storage.DriveID) func() {
			lag := &c.plane.drive(id).lag
			lag.Add(c.plane.lagMax + 1)
			return func() { lag.Add(-c.plane.lagMax - 1) }
		},
		"unreachable": func(c *testCluster, id storage.DriveID) func() {
			c.gone.Store(id, true)
			return func() { c.gone.Delete(id) }
		},
	}
	for name, begin := range troubles {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := newCluster(t, []int{2, 2, 2}, standard, withClock, withConfig(func(cfg *Config) { cfg.QuorumWait = 6 * time.Second }))
				data := randomBytes(rand.New(rand.NewPCG(1, 2)), storage.StripeBytes)
				refs, err := c.plane.Write(t.Context(), WriteRequest{
					Owner: testOwner, Class: storage.Standard, Size: int64(len(data)), Body: bytes.NewReader(data), BirthMS: func() int64 { return 1000 },
					Tee: func([]byte) { // after the group was chosen, and before the only stripe is sent
						for _, d := range c.order {
							time.AfterFunc(100*time.Millisecond, begin(c, d.ID))
						}
					},
				})
				if err != nil {
					t.Fatal(err)
				}
				c.checkPromise(refs)
				c.mustRead(refs, data, 0, int64(len(data)))
				c.idle()
			})
		})
	}
}
