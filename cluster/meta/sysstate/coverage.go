package sysstate

import (
	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
)

// A store records the times for which it may not know all writes, so that the restore of a bucket does not guess.

// formerHomesMax limits the periods in a bucket's row. Beyond it, the oldest two become one.
const formerHomesMax = 32

// setHome replaces the home of a bucket, dates the new one, and records the period of the old one if it was elsewhere.
func (t *tx) setHome(bk *metapb.SysBucket, home *metapb.BucketHome) {
	old := bk.Home
	if bk.Home = home; t.cmd.Version < uint32(topology.Format5) {
		return
	}
	home = proto.CloneOf(home)
	if bk.Home = home; home.Store == old.GetStore() {
		home.SinceMs = old.GetSinceMs()
		return
	}
	handedOver := old.GetClosed() && old.Name == "" && home.Number == old.Number+1
	if home.Name == "" || handedOver {
		home.SinceMs = t.now
	} else { // the other site has taken over at some time during the old home
		home.SinceMs = min(max(home.SinceMs, old.GetSinceMs()), t.now)
	}
	if old.GetName() == "" {
		return
	}
	all := append(bk.FormerHomes, &metapb.FormerHome{Name: old.Name, FromMs: old.SinceMs, UntilMs: t.now})
	if len(all) > formerHomesMax {
		all[1].FromMs = all[0].FromMs
		all = all[1:]
	}
	bk.FormerHomes = all
}

// RecoveredMS returns when the store's metadata was last restored or recovered, or 0.
func RecoveredMS(store *metapb.SysStore) int64 {
	return max(store.GetRecoveredMs(), store.GetKeepBeforeMs()-storage.OrphanAge.Milliseconds())
}
