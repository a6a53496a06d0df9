#!/usr/bin/env bash
# Shows that the tests of the safeguards against data loss can fail. The numbers are those of "Safeguards" in
# docs/internals/design-rules.md. See test/scripts/without.sh for the arguments: test/scripts/safeguards.sh '^S7 ' tries one number.
set -euo pipefail
cd "$(dirname "$0")/../.."
source test/scripts/without.sh

c=cluster/controller k=s3api/kms m=cluster/raft/multiraft j=server/monitoring/audit/journal

without 'S1 a key file is replaced only if it was read' storage/drive/vfsx TestReplaceSeen storage/drive/vfsx/seen.go \
  'seen.check(fs, name); err != nil {' 'seen.check(fs, name); err != nil && false {'
without 'S1 a restore keeps newer keys' test/integration TestKeysSinceTheBackup server/keys/escrow/recoverykeys.go \
  'file, err := next(old)' 'file, err := next(nil)'

without 'S2 lifecycle counts versions when it deletes' test/integration TestVersionsThatARuleKeeps cluster/meta/rangestate/expire.go \
  'kept.keeps(e.Key, e.Judged, row); keeps ||' 'kept.keeps(e.Key, e.Judged, row); keeps && false ||'
without 'S2 a replica stays until its removal is committed' $m TestRemovalThatIsNotCommitted $m/members.go \
  'leave = func() raft.Future { return lead.raft.Barrier(0) }' 'return h.DestroyReplica(Removal{id, rid, 1})'
without 'S2 the last copy of a range stays' $c TestLastCopyIsNoStray $m/members.go \
  'before, err := leaderWithout(' 'if true { return Removal{id, rid, 1}, nil }; before, err := leaderWithout('

without 'S3 lifecycle and locks follow the trusted time' test/integration TestServerIsNoWitnessOfItsClock $m/sure.go \
  'topology.TimeOf(v.sure + time.Since(h.clocks.start).Milliseconds())' 'topology.TimeOf(h.cfg.Now().UnixMilli())'
without 'S3 key deletion follows the trusted time' $k TestDeletionGoesByTheStoresTime $k/kms.go \
  'if cfg.Time == nil {' 'if cfg.Time = func() topology.Time { return topology.TimeOf(cfg.Now().UnixMilli()) }; false {'
without 'S3 the server does not confirm its own clock' s3api TestOnlyClientsConfirmTheTime s3api/authenticate.go \
  ' && !IsSignedHere(q.r.Context()) {' ' {'
without 'S3 a presigned URL does not confirm the clock' s3api TestOnlyClientsConfirmTheTime s3api/authenticate.go \
  'q.h.cfg.Proven != nil && !a.Presigned' 'q.h.cfg.Proven != nil'

without 'S4 the drives restore lost key files' test/integration TestDataDirectoryIsLost server/keys/escrow/restore.go \
  'found := openCopies(files, more,' 'found := openCopies(nil, more,'
without 'S4 one drive reveals nothing' test/integration TestStolenDrive server/keys/escrow/shares.go \
  'return n/2 + 1' 'return 1'

without 'S5 restored rows are linked to rewritten data' test/integration TestBackupBeforeGrowing server/core/core.go \
  '{c.Repair.Relink, worker.Options{Interval: 2 * time.Second, BackoffMax: time.Minute}},' ''
without 'S5 an import restores key versions' $k TestImportRestoresVersions $k/backup.go \
  'if versions == nil || now.Service != "" {' 'if true {'
without 'S5 a second restore issues no number twice' storage/topology TestErasNeverMeet storage/topology/era.go \
  'max(n+eraCounts/eraPart, uint64(e)*eraCounts)' 'n + eraCounts'

without 'S6 a drive returns when it has space again' test/integration TestOthersFillTheDisk $c/causes.go \
  'vfsx.IsNoSpace, 1, 60,' 'vfsx.IsNoSpace, 1e6, 1e6,'
without 'S6 a drive returns after I/O errors' $c TestDrivesReturnWhenTheCauseEnds $c/causes.go \
  '{ return true }, 10, 600,' '{ return true }, 1e6, 1e6,'

without 'S7 an upgrade does not wait for a lost node' test/integration TestNodeIsLostDuringAnUpgrade $c/sessions_format.go \
  'if ss.isPresumedLost(&n) {' 'if false {'
without 'S7 a rejected finalize has no later effect' $c TestRejectedFinalizeHasNoEffect $c/sessions_format.go \
  'r.requestedAt = time.Time{}' 'r.requestedAt = time.Now().Add(24 * time.Hour)'
without 'S7 rows have the format of the store' s3api/objects/rows TestFormats s3api/objects/rows/codec.go \
  'if hasLater(reflect.TypeOf(v), store) {' 'if false {'

without 'S8 a key policy means users, not names' $k TestKeyPolicyMeansTheUser s3api/auth/iam/principals.go \
  'if now != arn {' 'if false {'
without 'S8 a key service that hangs delays no other' $k TestHungServiceCostsNoOthers $k/external.go \
  'turns(service string) chan struct{} {' 'turns(service string) chan struct{} { service = ""'

without 'S9 every deletion has its record' $j TestManyRecordsAtOnce $j/journal.go \
  'for len(text) > recordBytesMax {' 'for false {'
without 'S9 a journal error ends with its cause' $j TestTroubleEnds $j/journal.go \
  'case j.retrying:' 'case j.trouble != "":'

without 'S10 verify names a damaged row' test/integration TestDamagedRows server/recovery/verify/rows.go \
  'r.problem(r.about(KindMetadata, it.Bucket,' '_ = (r.about(KindMetadata, it.Bucket,'
without 'S10 a store without its keys is not healthy' test/integration TestNotHealthyWithoutKeys server/status/overview/damage.go \
  'len(r.Faults) == 0 && ' ''

without 'S11 two drives have two copies of the metadata' test/integration TestTwoDrivesLoseOne $c/replicas_pair.go \
  'if rm.paired {' 'if true {'

without 'S12 an object gets the encryption of the new bucket' test/store TestRequestBelongsToOneBucket s3api/objects/put.go \
  's.encrypt(ctx, acct, &b, in.Key, in.Encryption)' 's.encrypt(ctx, acct, &b, in.Key, in.Encryption); if small != nil { enc, seal = nil, nil }'
without 'S12 events of a new bucket wait for those of the old one' server/events/delivery TestBucketIsCreatedAgain cluster/meta/rangestate/eventwait.go \
  'after := row.GetEvents().GetAfter()' 'after := row.GetEvents().GetAfter()[:0]'
without 'S12 a new bucket learns which events to wait for' cluster/meta/sysstate TestForgottenNames cluster/meta/sysstate/gone.go \
  'bk.EventsAfter = row.EventsAfter' ''

without 'S13 a lease ends while its machine sleeps' $c TestLeasesEndWhileAMachineSleeps $c/lease.go \
  ' && now.Round(0).Before(end.Round(0))' ''

without 'S14 the scrub finds the rows of hidden versions' test/model TestRestoresGiveTheStateOfTheirTimes cluster/meta/rangestate/find.go \
  '{kindVersion, kindPart, kindHidden}' '{kindVersion, kindPart}'
without 'S14 the end of a history frees its chunks' test/model TestRestoresGiveTheStateOfTheirTimes cluster/meta/rangestate/history.go \
  'm.free(op.Bucket, at.Key, row)' 'error(nil)'

without 'S15 a response waits for the last sync' test/model TestSavedHistoriesPass storage/chunkio/sync.go \
  'durable := p.syncShards(ctx, &now)' 'durable := now.unsynced'

without 'S16 a restored store contacts no target before its confirmation' test/model TestOffsiteRehearsalHasNoEffect \
  server/replication/failover/newstore.go 'err == nil && st.isolated' 'err == nil && st.isolated && false'

o=server/recovery/offsite
without 'S16 a round stays for its retention' test/model TestOffsiteHistoriesPass $o/repository/prune.go \
  'now.Add(-r.keep())' 'now'
without 'S16 a tier round keeps its packs' test/model TestOffsiteHistoriesPass $o/repository/prune.go \
  'for use := range piece.Packs.All() {' 'for use := range piece.Packs.All() { if round.Kind == Tier { break }'
without 'S16 a complete round needs no other bucket' test/model TestOffsiteHistoriesPass $o/snapshot/piece.go \
  'return r.Copies && id != r.Repository.Key.ID &&' 'return r.Copies && id == 0 &&'
without 'S16 the bucket of a backup levels off' test/model TestOffsiteHistoriesPass $o/repository/prune.go \
  'delete(removable, successor.RoundName)' '_ = successor; clear(removable)'
without 'S16 a lease keeps its packs' $o TestLeaseOfARestoredStoreExpiresAndDoesNotConcernTheOriginal $o/repository/prune.go \
  'for use := range m.Pinned.All() {' 'for use := range m.Pinned.All() { if true { break }'
without 'S16 a local copy stays until a round names the remote one' test/model TestOffsiteHistoriesPass $o/garbage.go \
  'id != 0 && (' 'id != 0 && false && ('
without 'S16 a restored store writes no round before its confirmation' test/model TestOffsiteHistoriesPass $o/schedule.go \
  's.cfg.Confirmed(ctx) != nil' 'false'
without 'S16 a bucket that the store has left gets no round' test/model TestOffsiteHistoriesPass $o/attachment.go \
  'a.Backup != nil || len(a.Classes) > 0' 'true'
without 'S16 restored metadata finds data that has moved to a tier' test/model TestOffsiteHistoriesPass $o/relink.go \
  'return !mayHaveMore(round.RoundName, st.Last)' 'return true'
exit $status
