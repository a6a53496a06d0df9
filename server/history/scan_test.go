package history

import (
	"encoding/json"
	"fmt"
	"testing"

	"cairn/cluster/rangestate"
	"cairn/cluster/sysstate"
	"cairn/proto/metapb"
	"cairn/storage"
)

func TestReplicatedDamageIsCoveredAfterTheRuleIsRemoved(t *testing.T) {
	const enabled = metapb.Versioning_VERSIONING_ENABLED
	for replicated, want := range map[bool]method{false: noChange, true: copyVersion} {
		s := &selection{bucket: &metapb.SysBucket{Versioning: enabled}, atMS: 15, startedMS: never}
		k, b := &keyState{}, &metapb.BucketRow{Versioning: enabled}
		k.add(s, b, &metapb.ObjectRow{Seq: 2, ModifiedMs: 20, History: &metapb.VersionHistory{HiddenMs: 30, CopyOnly: replicated}})
		k.add(s, b, &metapb.ObjectRow{Seq: 1, ModifiedMs: 10})
		if got := s.chooseMethod(k); got != want {
			t.Errorf("replicated %v: got method %d, want %d", replicated, got, want)
		}
	}
}

func TestCustomerKeyVersionThatDiffersOnlyAtAnotherSiteIsNamed(t *testing.T) {
	const enabled = metapb.Versioning_VERSIONING_ENABLED
	s := &selection{bucket: &metapb.SysBucket{Versioning: enabled}, atMS: 15, startedMS: never}
	k, b := &keyState{}, &metapb.BucketRow{Versioning: enabled, Replication: &metapb.ReplicationConfig{}}
	k.add(s, b, &metapb.ObjectRow{Seq: 2, ModifiedMs: 20, History: &metapb.VersionHistory{HiddenMs: 30}})
	k.add(s, b, &metapb.ObjectRow{Seq: 1, ModifiedMs: 10, Attributes: &metapb.Attributes{Encryption: &metapb.Encryption{Mode: metapb.Encryption_SSE_C}}})
	if s.decide(k); k.method != noChange || k.notes != noteOtherSite {
		t.Errorf("got method %d and notes %b, want no change and only noteOtherSite", k.method, k.notes)
	}
}

func TestStartNumbersOfManyRangesFitIntoAJob(t *testing.T) {
	op, ahead := &metapb.RestoreKeysOp{AfterMs: 10}, storage.VersionNumber(0, 20, 1)
	key := func(i int) string { return fmt.Sprintf("%01000d", i) }
	var clocks []*metapb.RangeResult
	for i := range 1000 {
		op.Entries = append(op.Entries, rangestate.ClockProbe(key(i)))
		clocks = append(clocks, &metapb.RangeResult{VersionSeq: uint64(ahead) + uint64(i)})
	}
	s := &selection{startedMS: op.AfterMs, ahead: numbersAhead(op, clocks)}
	if stored, err := json.Marshal(s.ahead); err != nil || len(stored) > sysstate.IdentityValueBytes/3 {
		t.Errorf("got %d bytes, %v; want at most a third of a row", len(stored), err)
	}
	if s.afterStart(key(0), ahead) || !s.afterStart(key(999), ahead) {
		t.Error("want a change to count as later only in the ranges that do not fit")
	}
}
