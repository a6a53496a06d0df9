package rangestate

import (
	"testing"

	"cairn/proto/metapb"
	"cairn/storage/topology"
)

// The deletion of a bucket reports the sequence above which the events of a new bucket with its name must begin. That
// must also hold if the range that had the events was merged away.
func TestDroppedBucketRemembersSequencersOfAMergedRange(t *testing.T) {
	for name, merge := range map[string]bool{"split": false, "split and merged": true} {
		t.Run(name, func(t *testing.T) {
			f := newFamily(t)
			f.notified(1, metapb.Versioning_VERSIONING_NEVER, everything())
			right := f.split(testGroup, 1, "m")
			f.must(right, f.put(1, "n", 10))
			f.must(right, f.delete(1, "n"))
			state := got(f.viewOf(right).EventState())
			f.must(right, &metapb.AckEventsOp{Target: "q", From: state.Targets[0].Row.Cursor, To: state.Log.Newest})
			f.must(right, &metapb.TrimEventsOp{To: state.Log.Newest})
			groups := []topology.GroupID{testGroup, right}
			if merge {
				f.merge(testGroup, right)
				groups = groups[:1]
			}
			generation, above := f.id(), uint64(0)
			for _, g := range groups {
				f.must(g, &metapb.FenceBucketOp{Bucket: 1, Generation: generation})
				drop := f.command(&metapb.DropBucketOp{Bucket: 1, Generation: generation})
				drop.Version = CommandVersion
				for _, w := range f.in(g, drop).Waits {
					above = max(above, w.Seq)
				}
			}
			if above < state.Log.Newest {
				t.Errorf("receivers have seen the sequencer %d, and the next bucket may begin after %d", state.Log.Newest, above)
			}
		})
	}
}
