#!/usr/bin/env bash
# Shows that the tests of replication can fail. It removes one rule at a time from a copy of the code, and expects the named
# test to fail. See test/scripts/without.sh for the arguments.
set -euo pipefail
cd "$(dirname "$0")/../.."
source test/scripts/without.sh

r=cluster/meta/rangestate
without 'the higher number is current' $r TestSitesConverge $r/replica.go 'newest.GetSeq() > row.Seq' 'newest.GetSeq() > row.Seq && false'
without 'a new number is above all received ones' $r TestSitesConverge $r/number.go 'm.clock.Version, m.clockDirty = n, true' ''
without 'of two null versions, the later one stays null' $r TestEarlierNullVersionGetsTheSameIDAtBothSites $r/nullversions.go 'y.Seq)) > 0' 'y.Seq)) > 1'
without 'a tombstone rejects its version' $r TestSitesConverge $r/replica.go 'have, isCurrent, err := m.versionOrTombstone(' 'have, isCurrent, err := m.versionBySeq('
without 'a repeated version changes nothing' $r TestSitesConverge $r/replica.go 'case have == nil:' 'case have == nil || have.RemovedMs == 0 && row.RemovedMs == 0:'
without 'the later change of a property wins' $r TestSitesConverge $r/replica.go 'at.GetTagsAt() > s.TagsAt' 'at.GetTagsAt() != 0'
without 'COMPLIANCE retention is only extended' $r TestComplianceOutranksALaterGovernance $r/replicalocks.go 'return max(ms, a.LockUntilMs)' 'return ms'
without 'no site bypasses a lock' $r TestSitesConverge $r/replicalocks.go 'case !m.locked(have, bypassed && rights.GetBypassGovernance()):' 'case true:'
without 'a weaker lock needs its right' $r TestWeakerLockNeedsItsRight $r/replicalocks.go 'checks := m.format >= topology.Format4' 'checks := false'
without 'an expiry keeps its condition' $r TestExpiryKeepsItsCondition $r/replica.go '} else if !holds {' '} else if !holds && false {'
without 'an expiry hides no later write' $r TestExpiryMarkerStaysBelowALaterWrite $r/expire.go 'newMarker{seq, ' 'newMarker{seq * 0, '
without 'a time is complete only if all before it has arrived' $r TestSitesConverge $r/queueread.go 'behind != 0 {' 'behind != 0 && false {'
without 'a full queue starts a walk' $r TestSitesConverge $r/queue.go 'm.requestWalk(q, &metapb.ReplicationWalk{From: *seq}, m.now())' ''
without 'the child of a split inherits the walk' $r TestSitesConverge $r/queue.go 'm.requestWalk(its, q.Walk, s.OldestMs)' ''
without 'the child of a split knows what has not arrived' $r TestSitesConverge $r/queue.go 'if first != 0 {' 'if first != 0 && false {'
without 'numbers that are too far ahead wait' $r TestSitesConverge $r/number.go 'Seq(n)) > latest {' 'Seq(n)) > latest && false {'
without 'a restored site issues no number twice' $r TestRestoredSiteIssuesNoNumberTwice $r/backup.go 'if clock.Version != 0 {' 'if false {'
without 'only the home site accepts writes' $r TestClosedHomeAcceptsReplicasButNoClientWrites $r/home.go 'if !b.GetHome().GetClosed() {' 'if true {'
without 'a later rule sends no earlier delete' test/integration TestResyncSendsOldDeletesOnlyOnRequest $r/queuedeletes.go 'return slices.Contains(' 'return s.GetRemovedAt() != 0 || slices.Contains('
without 'a removed rule sends nothing more' test/integration TestRemovalAtANodeThatIsCutOff server/replication/replicate/sender.go 'site.WithGuard(d.ctx, d.holdLease)' 'site.WithGuard(d.ctx, func(context.Context) error { return nil })'
exit $status
