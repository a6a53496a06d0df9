package rangestate

import (
	"maps"
	"slices"
	"testing"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

func TestRuleOfAnEarlierFormatIsCheckedBeforeAnOlderVersionExpires(t *testing.T) {
	for _, lacksOlder := range []bool{false, true} {
		a := newSite(t, 1)
		a.configure(nil)
		old := a.written()
		a.written()
		rules := &metapb.ReplicationConfig{Rules: []*metapb.ReplicationRule{{Site: "s2", Bucket: "b"}}}
		cmd := a.command(&metapb.PutBucketOp{Row: &metapb.BucketRow{
			Id: 1, Generation: a.id(), Versioning: metapb.Versioning_VERSIONING_ENABLED, ObjectLock: true, Replication: rules,
		}})
		cmd.Version = uint32(topology.Format6)
		a.in(testGroup, cmd)
		if q := a.queues(testGroup)[0].Row; q.Walk != nil || q.Older != metapb.QueueRow_OLDER_UNKNOWN {
			t.Fatalf("got the queue %v, want no check before format 7", q)
		}

		wantRejected(t, "before the check", a.expire(a.keyed(old)), errs.ObjectLocked)
		q := a.queues(testGroup)[0]
		a.at(testGroup, &metapb.WalkedOp{Bucket: 1, Destination: q.Destination, Running: q.Row.Walk.Running, LacksOlder: lacksOlder})
		if res := a.expire(a.keyed(old)); res.Ok == lacksOlder {
			t.Errorf("got %v with lacksOlder %t, want an expiry only if the destination lacks nothing", res, lacksOlder)
		}
	}
}

// sendTo gives the bucket a rule for each site. prefixes contains their filters.
func (s *mSite) sendTo(format topology.Format, existing *bool, prefixes map[string]string) {
	s.t.Helper()
	rules := &metapb.ReplicationConfig{}
	for _, site := range slices.Sorted(maps.Keys(prefixes)) {
		filter := &metapb.LifecycleFilter{Prefix: prefixes[site]}
		rules.Rules = append(rules.Rules, &metapb.ReplicationRule{Site: site, Bucket: "b", Existing: existing, Filter: filter})
	}
	cmd := s.command(&metapb.PutBucketOp{Row: &metapb.BucketRow{
		Id: 1, Generation: s.id(), Versioning: metapb.Versioning_VERSIONING_ENABLED, ObjectLock: true, Replication: rules,
	}})
	cmd.Version = uint32(format)
	s.in(testGroup, cmd)
}

// finishQueues settles all entries, and ends the walks without finding anything.
func (s *mSite) finishQueues() {
	s.t.Helper()
	for _, q := range s.queues(testGroup) {
		s.at(testGroup, &metapb.SettleEntriesOp{Bucket: 1, Destination: q.Destination, Done: s.entries(testGroup, q.Destination, false).Seqs})
		if w := q.Row.Walk; w != nil {
			for _, pass := range []uint64{w.Running, w.Id} {
				s.at(testGroup, &metapb.WalkedOp{Bucket: 1, Destination: q.Destination, Running: pass})
			}
		}
	}
}

func TestVersionThatOnlyAnotherSiteGotAwaitsTheWalkOfAWidenedRule(t *testing.T) {
	type sites = map[string]string
	narrow, wide := sites{"s2": "other", "s3": ""}, sites{"s2": "", "s3": ""}
	for name, c := range map[string]struct {
		format   topology.Format
		existing *bool
		steps    []sites
	}{
		"widened":                         {topology.Format7, nil, []sites{wide}},
		"widened with existing objects":   {topology.Format7, new(true), []sites{wide}},
		"widened after the other is gone": {topology.Format7, nil, []sites{{"s2": "other"}, {"s2": ""}}},
		"widened before the upgrade":      {topology.Format6, nil, []sites{wide}},
	} {
		t.Run(name, func(t *testing.T) {
			a := newSite(t, 1)
			a.sendTo(c.format, c.existing, narrow)
			old := a.written()
			a.written()
			a.finishQueues()
			for _, step := range c.steps {
				a.sendTo(c.format, c.existing, step)
			}
			if q := a.queues(testGroup)[0].Row; c.format < topology.Format7 && q.SharedUntil != 0 {
				t.Fatalf("got the queue %v, want no new field before format 7", q)
			}
			wantRejected(t, "before the walk", a.expire(a.keyed(old)), errs.ObjectLocked)
			a.finishQueues()
			if c.format < topology.Format7 {
				wantRejected(t, "before the walk of the second queue", a.expire(a.keyed(old)), errs.ObjectLocked)
				a.finishQueues()
			}
			if res := a.expire(a.keyed(old)); !res.Ok {
				t.Errorf("got %v, want an expiry when the destination lacks nothing", res)
			}
		})
	}
}
