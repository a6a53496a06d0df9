package collect

import (
	"context"
	"time"

	"cairn/server/replication/site"
	"cairn/server/status"
)

// replicationStatus begins to read the state of replication, while the caller collects the rest of the status. The
// returned function waits for it, at most until wait has passed, and adds it.
func (c *Collector) replicationStatus(ctx context.Context, wait time.Duration) func(*status.Status) {
	read := make(chan bool, 1)
	go func() {
		ctx, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		all, err := c.Replication.Overview(ctx)
		for i := range all {
			all[i].Failures = all[i].Failures[:min(len(all[i].Failures), 1)]
		}
		if err == nil {
			c.replicated.Store(&all)
		}
		if homes, err := c.Failover.ProblemStatus(ctx); err == nil {
			c.homes.Store(&homes)
		}
		if stopped, err := c.Sites.Stopped(ctx); err == nil {
			c.stopped.Store(&stopped)
		}
		read <- err == nil
	}()
	return func(s *status.Status) {
		fresh := <-read
		// The last known state keeps its alarms from ending only because a range has no leader.
		if last := c.replicated.Load(); last != nil && len(*last) > 0 {
			s.Replication, s.ReplicationOutdated = *last, !fresh
		}
		if stopped := c.stopped.Load(); stopped != nil {
			for _, name := range *stopped {
				s.StoppedSites = append(s.StoppedSites, status.StoppedSite{Name: name, Why: site.WhyStopped(name)})
			}
		}
		last := c.homes.Load()
		if last != nil {
			s.WithoutCopy = last.WithoutCopy
		}
		if last != nil && (last.Mirror != nil || len(last.Homes) > 0 || last.Closed != "" || len(last.Held) > 0) {
			s.Failover = last
		}
	}
}
