package model

import (
	"fmt"
	"net/http"
	"sync"
	"time"

	"cairn/test/testkit/memfs"
)

// unusedShards counts the shards that belong to no version and no upload.
type unusedShards struct {
	garbage int64 // they wait for their removal
	orphans int64 // no row names them, so they stay until a scrub finds them
}

func (s *site) countUnusedShards() (n unusedShards, err error) {
	report, err := s.verifyReport()
	for _, c := range report.Counts {
		switch c.What {
		case "shards awaiting removal":
			n.garbage = c.N
		case "young shards":
			n.orphans = c.N
		}
	}
	return n, err
}

// checkOrphans requires that garbage is removed, and that a site without any fault has left no shard behind.
func (s *site) checkOrphans() {
	w := s.world
	if w.excused(SpaceKept, "the site may stay degraded", s.mayStayDegraded()) {
		return
	}
	interrupted := w.excused(SpaceKept, "a fault may have interrupted a write", w.everDisturbed || s.layout.capacity != nil) ||
		w.excused(SpaceKept, "another site may have canceled a transfer", len(w.ref.flows) > 0)
	s.require(SpaceKept, func() error {
		n, err := s.countUnusedShards()
		if n.garbage > 0 || n.orphans > s.reportedOrphans && !interrupted {
			return fmt.Errorf("it keeps the shards %+v", n)
		}
		return err
	})
}

// leavingNoOrphans adds the check that an operation keeps no space for failed requests. Unlike checkOrphans, it also
// works after earlier faults, and names the operation.
func leavingNoOrphans(run func(*call) error) func(*call) error {
	return func(c *call) error {
		s := c.site
		if c.excused(SpaceKept, "the site is not calm", !s.calm()) {
			return run(c)
		}
		before, err := s.countUnusedShards()
		if err != nil {
			return err
		}
		result := run(c)
		var after unusedShards
		for _, wait := range []time.Duration{0, 5 * time.Second, 30 * time.Second} {
			time.Sleep(wait)
			if after, err = s.countUnusedShards(); err != nil || !s.calm() {
				return result
			}
			if after.orphans <= before.orphans {
				c.count(SpaceKept)
				return result
			}
		}
		s.reportedOrphans += after.orphans - before.orphans
		c.refute(SpaceKept, "%s has left %d shards without a row at %s", c.Operation, after.orphans-before.orphans, s.name)
		return result
	}
}

func killInUpload(c *call) error {
	if !c.site.calm() || c.everDisturbed { // after other faults, the scrub may be the first to find the shards
		return errSkip
	}
	bucket, err := c.site.createScratchBucket()
	if err != nil {
		return err
	}
	after := oneOf(c, time.Second, 25*time.Second)
	return c.onMachine(func(m *machine) { c.site.crashDuringUpload(m, bucket, after) })
}

// crashDuringUpload kills and starts the gateway of an upload. Status must then show the space of its shards.
func (s *site) crashDuringUpload(m *machine, bucket string, after time.Duration) {
	const sent = 5 << 19
	var client sync.WaitGroup
	client.Go(func() {
		_, _ = s.send(request{method: http.MethodPut, via: m, bucket: bucket, key: "interrupted", body: content(sent + 1),
			wrapBody: hangingUpAfter(sent, after+time.Second)}) // it cannot succeed
	})
	time.Sleep(after)
	m.kill((*memfs.Mem).KillClone)
	client.Wait()
	s.startAndWait()
	s.require(SpaceKept, func() error {
		n, err := s.countUnusedShards()
		if err != nil {
			return err
		}
		st, err := s.status()
		if shown := st.Redundancy.InterruptedBytes; (shown > 0) != (n.orphans > 0) || shown > n.orphans<<20 {
			return fmt.Errorf("status shows %d bytes for %d shards of interrupted writes", shown, n.orphans)
		}
		s.world.logf("the crash has left %d bytes", st.Redundancy.InterruptedBytes)
		return err
	})
}
