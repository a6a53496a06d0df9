package model

import (
	"maps"
	"slices"
	"strings"

	"cairn/server/status"
)

// Values of Event.Checked. Those that begin with "after" have happened between the selected time and the restore.
const (
	exactRestore     = "restores that changed a bucket to the state of a random time"
	otherRestore     = "other restores: no change, canceled, or a version was gone without history"
	afterSplit       = "after a split"
	afterMerge       = "after a merge"
	afterTransition  = "after a transition"
	afterExpiration  = "after an expiration"
	afterLostDrive   = "after a lost drive"
	afterReplication = "after replication"
	afterFailover    = "after a failover"
	afterRestart     = "after a restart"
	afterScrub       = "after the start of a scrub"
	withoutHistory   = "with versioning only"
	duringPowerCut   = "with a power cut"
	duringWrite      = "with a concurrent write"
	duringCancel     = "with a --cancel that came too late"
	skippedKey       = "restores that left a client's write alone"
	canceledRestore  = "restores that were canceled"
	freedHistory     = "ends of a history that freed all its chunks"
)

// circumstances returns what the restore is evidence for. The reference must not include its result yet.
func (b *bucketRestore) circumstances() []string {
	here, met := b.site.name, map[string]bool{}
	met[skippedKey], met[canceledRestore] = b.job.Skipped > 0, b.job.State == status.RestoreCanceled
	all := func() []string { return filter(sortedKeys(met), func(name string) bool { return met[name] }) }
	if met[otherRestore] = met[canceledRestore] || !b.changedToTarget(); met[otherRestore] {
		return all()
	}
	met[exactRestore], met[withoutHistory], met[b.disturbance] = true, !b.complete(), b.disturbance != ""
	for op, name := range map[string]string{
		"split": afterSplit, "merge": afterMerge, "destroy-drive": afterLostDrive, "restart": afterRestart, "scrub": afterScrub,
	} {
		met[name] = b.site.succeeded[op].After(b.at)
	}
	met[afterFailover] = b.target.secondary
	for v, then := range b.target.versions {
		if !strings.HasPrefix(v.key, b.prefix) {
			continue
		}
		moved := func(e entry) bool { return e.sameVersion(then) && e.StorageClass != then.StorageClass }
		met[afterTransition] = met[afterTransition] || slices.ContainsFunc(b.after[v.key], moved)
		met[afterExpiration] = met[afterExpiration] || !b.before.versions.has(v) && v.on(here).mayBeDeleted.IsZero() && !v.on(here).deleteSent
	}
	for v := range b.before.versions {
		for name, p := range v.sites {
			met[afterReplication] = met[afterReplication] || v.at.After(b.at) && name != v.origin && !p.seen.IsZero()
		}
	}
	return all()
}

// changedToTarget reports whether the restore has changed something, and its keys have the content of the target.
func (b *bucketRestore) changedToTarget() bool {
	changed, keys := false, maps.Clone(b.before.state)
	maps.Copy(keys, b.target.state)
	for key := range keys {
		if !strings.HasPrefix(key, b.prefix) || b.written != nil && key == b.Key {
			continue
		}
		if !sameContent(b.after[key], b.target.state[key]) {
			return false
		}
		changed = changed || !sameEntries(b.after[key], b.before.state[key])
	}
	return changed
}
