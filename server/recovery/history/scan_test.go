package history

import (
	"testing"

	"cairn/proto/metapb"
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
