//go:build integration

package integration

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/storage"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/tier"
)

// TestOrphansOfLostRows removes a row from all replicas. Scrub must not treat the data as that of an interrupted write,
// and when the row returns, the object is available again.
func TestOrphansOfLostRows(t *testing.T) {
	tier.Integration(t)
	fs, rows := base(t)
	if t.Failed() {
		return
	}
	for kind, key := range map[string]string{"range c": "plain300000", "range v": "plain5000", "range p": "parts"} {
		t.Run(kind, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				d := &damaged{T: t, fs: fs.KillClone()}
				i := slices.IndexFunc(rows[kind], func(r stateRow) bool { return strings.Contains(r.key, key) })
				if i < 0 {
					t.Fatalf("no row of %q", key)
				}
				d.damage(rows[kind][i], false, "a", "b", "c")
				d.must(d.fs.Remove("/data/scrub.json")) // so that a pass begins
				time.Sleep(3 * storage.OrphanAge)
				scrub := func() int64 {
					var err error
					d.c, err = harness.Open(t.Context(), harness.Options{FS: d.fs, Dir: "/data", Zones: 3, DrivesPerZone: 1,
						Log: testing.Verbose()})
					d.must(err)
					d.c.Groups.ClientAgrees(time.Now())
					d.put("plain", "new", 10, nil) // by the time of the range, the data is old now
					for more := true; more; {
						_, more, err = d.c.Repair.Scrub.Step(t.Context())
						d.must(err)
					}
					return d.c.Repair.Scrub.Stats().OrphansRemoved
				}
				if n := scrub(); n != 0 {
					t.Errorf("%d chunks were removed", n)
				}
				d.close()
				for _, zone := range []string{"a", "b", "c"} {
					d.state(zone, func(db *pebble.DB) { d.must(db.Set([]byte(rows[kind][i].key), []byte(rows[kind][i].value), nil)) })
				}
				d.must(d.open())
				if rep, err := d.c.Checker.Verify(t.Context(), false, nil); err != nil || rep.Found > 0 {
					t.Errorf("with the row: %v, %v", err, rep.Problems)
				}
			})
		})
	}
}
