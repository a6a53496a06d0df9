package core

import (
	"testing"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/events"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// A reader that continues from a position learns that it has missed events, even if their range is gone.
func TestTailReportsEventsLostInAMerge(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := openEvents(t, memfs.New(), true)
		defer s.Close()
		_, err := s.Meta.Sys(t.Context(), &metapb.SysCommand{Op: &metapb.SysCommand_PutTarget{PutTarget: &metapb.PutTargetOp{Target: webhook("mine")}}})
		s.must(err)
		s.bucket("bucket", "mine", false)
		right := s.splitAt(topology.FirstRange, 1, "m")
		s.put("bucket", "seen")
		_, position, _ := s.tail(events.TailQuery{From: "begin"})
		s.put("bucket", "unseen")
		time.Sleep(time.Minute)
		var state rangestate.EventState
		s.must(s.Meta.ReadGroup(t.Context(), right, func(r rangestate.Reader) (err error) {
			state, err = r.EventState()
			return err
		}))
		trim := &metapb.TrimEventsOp{To: state.Log.Newest} // as when they have expired
		_, err = s.Meta.DoGroup(t.Context(), right, &metapb.RangeCommand{Op: &metapb.RangeCommand_TrimEvents{TrimEvents: trim}})
		s.must(err)
		if _, _, lost := s.tail(events.TailQuery{From: position}); !lost {
			t.Fatal("nothing is lost before the merge")
		}
		s.mergeFirst()
		if keys, _, lost := s.tail(events.TailQuery{From: position}); !lost {
			t.Errorf("after the merge, the reader gets %q, and is not told that it has missed an event", keys)
		}
	})
}
