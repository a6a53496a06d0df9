//go:build integration

package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/server/status"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// TestMetadataIsCheckedInTheBackground checks that status reports a missing row without a requested check, and no
// longer reports it once the row has returned.
func TestMetadataIsCheckedInTheBackground(t *testing.T) {
	tier.Integration(t)
	fs, rows := base(t)
	if t.Failed() {
		return
	}
	bubble.Test(t, func(t *testing.T) {
		d := &damaged{T: t, fs: fs}
		all := rows["range c"]
		row := all[slices.IndexFunc(all, func(r stateRow) bool { return strings.Contains(r.key, "plain300000") })]
		d.damage(row, false, "a", "b", "c")
		d.must(fs.Remove("/data/found.json")) // the latest check was long ago
		d.must(d.open())
		conditions := func(damaged bool) {
			t.Helper()
			wait.NoError(t, 3*time.Hour, func() error {
				s := d.c.Status(t.Context())
				if slices.ContainsFunc(s.Conditions, func(c status.Condition) bool { return c.Name == "metadata-damaged" }) == damaged && s.Redundancy.Whole != damaged {
					return nil
				}
				return fmt.Errorf("damaged: want %v, have %+v and faults %v, not known %q", damaged, s.Conditions, s.Redundancy.Faults, s.Redundancy.NotKnown)
			})
		}
		conditions(true)
		d.close()
		for _, zone := range []string{"a", "b", "c"} {
			d.state(zone, func(db *pebble.DB) { d.must(db.Set([]byte(row.key), []byte(row.value), nil)) })
		}
		d.must(d.open())
		conditions(false)
	})
}
