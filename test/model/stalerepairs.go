package model

import (
	"errors"
	"net/http"
	"syscall"
	"time"

	"cairn/storage/repair"
	"cairn/test/testkit/memfs"
)

// StaleRepair means that status reports a failing repair long after its cause has ended.
const StaleRepair Check = "stale-repair"

// scrubUnreadableData lets a pass of the scrub meet intact data that the only drive cannot read for a while. Status must
// then stop reporting a failing repair, without a command and long before the next pass.
func scrubUnreadableData(c *call) error {
	const limit = 30 * time.Minute
	s := c.site
	if len(s.drives()) != 1 {
		return errSkip
	}
	_, bucket, err := c.prepareOutage()
	if err != nil {
		return err
	}
	if _, err := s.send(request{method: http.MethodPut, bucket: bucket, key: c.Key, body: content(shardedBytes)}); err != nil {
		return err
	}
	c.stayOff(repair.ScrubPassEvery) // the next pass begins two minutes after the start
	c.ref.moments = nil              // as in ageChunks
	d := s.drives()[0]
	d.inject(memfs.Fault{Ops: memfs.OpRead, Path: ".extent", Err: syscall.EIO})
	failing := ""
	reportsFailure := func() bool {
		if st, err := s.status(); err == nil {
			failing = st.Redundancy.Repairing
		}
		return failing != ""
	}
	reported := eventually(limit, reportsFailure)
	if d.cure(); !reported {
		return errors.New("the scrub has not met the unreadable data")
	}
	if c.count(StaleRepair); !eventually(limit, func() bool { return !reportsFailure() }) {
		c.refute(StaleRepair, "the drive of %s can read again, but status still says: %s", s.name, failing)
	}
	return s.machines[0].readAndDelete(bucket, c.Key, shardedBytes)
}
