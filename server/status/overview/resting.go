package overview

import (
	"slices"
	"time"

	"cairn/server/status"
	"cairn/storage/topology"
)

// restTrusted is how long a resting drive counts as working for maintenance. Drives rest again soon after a test, and
// the operator needs time to ask for the status.
const restTrusted = 10 * time.Minute

// reliesOnRestingDrives reports whether a drive of another node may have failed unnoticed.
func reliesOnRestingDrives(s *status.Status, node string) bool {
	return slices.ContainsFunc(s.Drives, func(d status.Drive) bool {
		return d.Node != node && d.Rest != nil && d.Rest.Resting && topology.Ago(d.Rest.Checked, time.Now()) > restTrusted
	})
}
