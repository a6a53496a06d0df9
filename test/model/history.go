package model

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"cairn/server/recovery/history"
	"cairn/server/status"
	"cairn/storage"
)

// setHistory chooses the period of a bucket's history. The short one ends within a run.
func setHistory(c *call) error {
	run, args := c.do, []string{c.Bucket, "--days", oneOf(c, "3650", "30", "90", "3", "0")}
	if c.choose(4) == 3 {
		run, args = c.doWithPurgeToken, append(args, "--now", "--yes")
	}
	if err := run("bucket history", args...); err != nil {
		return err
	}
	_, _ = c.site.recordMoment(c.Bucket, shortMoment) // the period is set even if the bucket's state is not certain
	return nil
}

// doWithPurgeToken runs a command that releases the history of the step's bucket from its promises. The moments stay,
// so a later restore that needs a freed version must not claim to be exact.
func (c *call) doWithPurgeToken(command string, args ...string) error {
	m, ok := pick(c, c.site.running())
	if !ok {
		return errSkip
	}
	token, err := history.ReadToken(m.system.mem, m.dataDir())
	if err != nil {
		return err
	}
	// The command reads the token from the real file system.
	must(os.MkdirAll(m.dataDir(), 0o700))
	defer os.RemoveAll(m.dataDir())
	must(os.WriteFile(filepath.Join(m.dataDir(), history.TokenFile), []byte(token), 0o600))
	for _, past := range c.moments() {
		past.keptUntil = time.Time{}
	}
	_, err = m.run(command, args...)
	return err
}

// purgeHistory purges the history of a bucket or a key. Nothing that clients see may change.
func purgeHistory(c *call) error {
	selection := oneOf(c, "--all", "--key="+c.Key)
	var plan status.Purge
	count := func() error { return c.site.runJSON(&plan, "bucket purge", c.Bucket, selection, "--plan") }
	if err := count(); err != nil {
		return err
	} else if plan.Versions == 0 {
		return errSkip
	}
	if err := c.doWithPurgeToken("bucket purge", c.Bucket, selection); err != nil {
		return err
	}
	if _, err := c.site.auditBucket(c.Bucket); err != nil {
		return err
	}
	if count() == nil && plan.Versions > 0 && !c.ref.clocksWrong && c.ref.quiet(c.site.name, c.Bucket) {
		c.refute(FalsePurge, "%s remain after 'cairn bucket purge %s %s'", plan.Amount(), c.Bucket, selection)
	}
	return c.site.audit()
}

// stayOff stops all sites for a while, which costs no simulated heartbeats.
func (w *world) stayOff(d time.Duration) {
	for _, s := range w.sites {
		for _, m := range s.machines {
			m.stop()
		}
	}
	time.Sleep(d)
	for _, s := range w.sites {
		s.startAndWait()
		_ = s.audit() // its requests confirm the time
	}
}

// ageChunks makes all chunks so old that the scrub removes them unless it finds their rows. For the next hours,
// the stores do not trust the time, so neither rules nor the end of a history free anything.
func ageChunks(c *call) error {
	c.stayOff(storage.OrphanAge + time.Minute)
	c.ref.moments = nil // no period is that long
	return nil
}

// endHistory checks that every hidden version has its data, lets a period of 90 days pass, and checks that none of
// these shards remains. Interrupted writes leave shards too, so it only requires that no more shards lack a row.
func endHistory(c *call) error {
	c.world.settle()
	for _, bucket := range c.buckets() {
		if err := c.site.removeLifecycleRule(bucket); err != nil { // it would add to the history
			return err
		}
	}
	before := map[*site]shardCounts{}
	for _, s := range c.stores() {
		var err error
		if !eventually(repairTimeout, func() bool { before[s], err = s.countShards(); return err == nil }) {
			c.violate(HistoryLost, "%s has settled, but %v", s.name, err)
		}
	}
	const period = 91 * lifecycleDay
	c.stayOff(period)
	time.Sleep(period / 10) // until the stores trust the time
	for _, s := range c.stores() {
		var after shardCounts
		var err error
		if !eventually(5*time.Minute, func() bool {
			after, err = s.countShards()
			return err == nil && after.hiddenVersions == 0 && after.unnamed <= before[s].unnamed
		}) {
			c.violate(HistoryNotFreed, "%s has %+v after the end of its history (error: %v), and had %+v before", s.name, after, err, before[s])
		}
		c.logf("%s had %+v, and has %+v", s.name, before[s], after)
		if after.named < before[s].named {
			c.report(Event{Checked: []string{freedHistory}})
		}
	}
	return nil
}

// shardCounts divides the shards on the drives of a site by whether a row names them.
type shardCounts struct{ named, unnamed, hiddenVersions int64 }

// countShards returns an error while a named shard is missing, or a freed one is waiting for its removal.
func (s *site) countShards() (shardCounts, error) {
	var report status.Report
	verifyErr := s.runJSON(&report, "verify")
	st, err := s.status()
	if err := errors.Join(verifyErr, err); err != nil {
		return shardCounts{}, err
	}
	counts := map[string]int64{}
	for _, c := range report.Counts {
		counts[c.What] = c.N
	}
	n := shardCounts{named: counts["shards"], unnamed: -counts["shards"], hiddenVersions: counts["versions in history"]}
	for _, d := range filter(st.Drives, func(d status.Drive) bool { return d.State == "active" }) {
		n.unnamed += d.Shards
	}
	problems := filter(report.Problems, func(p status.Problem) bool { return p.Kind != "unreferenced" })
	if len(problems) > 0 || counts["shards awaiting removal"] > 0 || n.unnamed < 0 {
		return n, fmt.Errorf("its shards are %+v, and verify reports %v %v", n, report.Counts, problems)
	}
	return n, nil
}
