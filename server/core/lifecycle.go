package core

import (
	"context"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	rules "cairn/s3api/rules/lifecycle"
	"cairn/server/lifecycle"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/worker"
)

// lifecycleIntervalMax is the longest interval at which the lifecycle worker checks whether there is work.
const lifecycleIntervalMax = 5 * time.Second

// lifecycleRulesMax is the maximum number of rules that nodes report to each other one by one, each time that a node is
// asked for its status.
const lifecycleRulesMax = 1000

// makeLifecycle creates the lifecycle worker.
func (c *Core) makeLifecycle(pageRows int) (*lifecycle.Worker, worker.Options) {
	day := c.LifecycleDay()
	lc := lifecycle.Config{
		Meta: lifecycle.StoreMeta{RangeRows: c.rangeRows(), Audit: c.Audit}, Plane: c.Bodies, Shards: c.Chunks, Pins: c.Pins,
		Cluster: c.Controller, Clock: c.Groups, Keys: c.Objects, Expiry: c.Failover, Homes: c.Failover.Confirmer(), Remote: c.Mover,
		BirthMS: c.Meta.NowMS, Day: day, Rand: c.Meta.Random64, Logger: c.env.Logger,
		RoundEvery: min(time.Minute, max(day/10, 100*time.Millisecond)), RulesMax: lifecycleRulesMax, PageRows: pageRows,
		MoveBytes: c.Memory.Transfers / 8, // half of the buffers of background work, which repairs need too
	}
	interval := min(lifecycleIntervalMax, max(day/20, 100*time.Millisecond))
	return lifecycle.New(lc), worker.Options{Interval: interval, BackoffMax: 10 * time.Second}
}

func (c *Core) rangeRows() lifecycle.RangeRows {
	return lifecycle.RangeRows{Client: c.Meta, Groups: c.Groups, InCluster: c.node != nil}
}

// LifecycleDay returns the length of a day for lifecycle rules.
func (c *Core) LifecycleDay() time.Duration {
	if c.cfg.LifecycleDay <= 0 {
		return 24 * time.Hour
	}
	return c.cfg.LifecycleDay
}

// restoreTime returns how long a restore takes in this store: as long as S3 documents, in days of this length, or
// shorter if the configuration limits it.
func (c *Core) restoreTime(class storage.StorageClass, tier string) time.Duration {
	days := float64(objects.RestoreTime(class, tier)) / float64(24*time.Hour)
	took := time.Duration(days * float64(c.LifecycleDay()))
	if c.cfg.RestoreTimeMax > 0 {
		took = min(took, c.cfg.RestoreTimeMax)
	}
	return max(took, time.Millisecond)
}

// Expiry returns when an object expires by the rules of its bucket, and by which rule; ok is false if it does not.
func (c *Core) Expiry(cfg *metapb.LifecycleConfig, o rules.Object) (at time.Time, ruleID string, ok bool) {
	return rules.Expires(cfg, o, c.LifecycleDay())
}

// LifecycleStatus returns what the lifecycle workers of all nodes report, sorted by the nodes' names. For a node that
// does not respond, it returns the reason.
func (c *Core) LifecycleStatus(ctx context.Context) []status.Lifecycle {
	var out []status.Lifecycle
	for id, l := range c.looks(ctx, c.Controller.Topology()) {
		switch {
		case l.Lifecycle != nil:
			out = append(out, *l.Lifecycle)
		case l.Lost != "":
			out = append(out, status.Lifecycle{Node: string(id), Error: "no answer: " + l.Lost})
		default:
			out = append(out, status.Lifecycle{Node: string(id), Error: "it does not report on lifecycle rules yet"})
		}
	}
	status.SortLifecycle(out)
	return out
}

// accessEvery returns how often accesses are recorded.
func (c *Core) accessEvery() time.Duration {
	return min(time.Minute, max(c.LifecycleDay()/20, 100*time.Millisecond))
}
