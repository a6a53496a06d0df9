package layering

// proof says what a function destroys that may be the only copy of something, what proves at that moment that it may,
// and which test fails without the proof: "folder TestName".
type proof struct{ destroys, because, test string }

// Reasons that need no test of their own.
const (
	scratch    = "the same function made it, or one of its earlier runs that was interrupted, and nothing refers to it"
	fileSystem = "it is a file system: whoever calls it is in this table"
	derived    = "it is derived from other rows or files, and is rebuilt from them"
)

// destroyers lists every function that removes or overwrites files, rows, replicas or shards. A decision may be old by
// the time it is carried out, so each of them checks its proof itself: a new one has to be entered here, with the test
// that shows it.
func destroyers() map[string]proof {
	return map[string]proof{
		// Restores of buckets.
		"server/history.update": {"the row of a running restore", "the same command stores it as the bucket's latest result",
			"server/history TestBucketHasOneRestoreWhichCanBeCanceled"},
		"server/history.pruneResults": {"the result of a restore", "cluster.Time shows that it ended 90 days ago",
			"server/history TestResultIsKeptFor90Days"},

		// The hold of restored permissions.
		"server/replication/failover.ConfirmHold": {"the mark of a restore", "an operator has confirmed the plan of this era",
			"test/integration/failover TestRestoredStoreWithoutSitesHoldsItsPermissions"},
		"server/replication/failover.removeNeedlessMark": {"the mark of a restore or recovery", "no old setting grants or deletes anything",
			"test/integration/failover TestRestoredStoreWithoutSitesHoldsItsPermissions"},

		// Usage reports.
		"server/limits/usage.expire": {"the usage of a month", "cluster.Time shows that 13 further months have ended",
			"server/limits/usage TestWrongClockChangesNoSizesAndRemovesNothing"},

		// Small files that have a second source.
		"storage/mirrored.Write": {"drive.json, drives.json, and the files that name the node or say what is under way",
			"they contain no keys and no rows, the caller holds the directory's lock, and the new one is durable beside the old one",
			"storage/mirrored TestCrashLeavesTheOldOrTheNewContent, storage/drive TestFormatIsDurable"},
		"storage/mirrored.writeMirror": {"the mirror of such a file", "the file itself is intact and durable",
			"storage/mirrored TestMirrorWithoutSpaceStopsNoWriteAndIsNeverOutdated"},
		"storage/mirrored.Repair": {"such a file", "it is unreadable or does not match its checksum, and its mirror does",
			"storage/mirrored TestFileOfAnEarlierReleaseWinsOverItsMirror"},
		"storage/mirrored.Remove": {"files that say what is under way, copies.json, drives.json after a restore, and a wiped drive's mirror",
			"it is done; only earlier releases read copies.json; the next start derives drives.json from the restored metadata",
			"server/core TestInterruptedInit"},
		"server/keys/escrow.repairSecretFile": {"a secret file", "that very file is unreadable, or a remnant of the one that replaces it",
			"server/keys/escrow TestStartRepairsDamagedSecretFilesButKeepsReplacedOnes"},

		// Files of drives and data directories.
		"storage/vfsx.replace":               {"the file that has the name", "the new one is durable beside it; whoever may hold the only copy of a key uses ReplaceSeen", "storage/vfsx TestReplaceFile, TestReplaceSeen"},
		"storage/vfsx.rewrite":               {"a file of metadata that is encrypted with another key", "its new form is durable beside it, nobody writes the old one, and it still exists", "storage/vfsx TestEncryptedCrash"},
		"storage/aside.rename":               {"nothing: files are moved into a directory beside them", "their new name was free", "storage/aside TestMoveNeverOverwrites, TestMoveKeepsItsOrderInAPowerCut"},
		"server/recovery.freeLocal":          {"what was set aside", "an operator names it, and all replicas of the metadata were just read and are alike; for a replaced drive, all data is healthy", "server/recovery TestFreeingNeedsAllReplicasAlike, test/integration/backup TestSetAsideIsListedAndFreed"},
		"storage/aside.removeTree":           {"what was set aside", "Free has found it with List, and whoever calls Free is in this table", "storage/aside TestOnlyEntriesAreListedAndFreed, TestFreeFollowsNoLink"},
		"storage/drive.begin":                {"an extent that could not be begun", scratch, ""},
		"storage/drive.replaceBad":           {"the record of a skipped range", "its frames are in the index, or its file is gone and the store was told", "storage/drive TestSkippedRangeIsReadAgainWhileTheDriveRuns"},
		"storage/drive.unknown":              {"an extent without a whole header", "no frame is written before the header is durable", "storage/drive TestTornBatch"},
		"storage/drive.removeBallastFile":    {"the ballast, which has no contents", scratch, ""},
		"storage/drive.Try":                  {"the file by which a drive is tried", scratch, ""},
		"storage/drive.open":                 {"the file of the speed probe", scratch, ""},
		"storage/drive.Measure":              {"the file of the speed probe", scratch, ""},
		"storage/drive.noteIndexCorrupt":     {"a marker that the index is to be rebuilt", scratch, ""},
		"storage/drive.openIndex":            {"the index of a drive", "extents have all of it: " + derived, "storage/drive TestIndexRottenAnywhere"},
		"cluster/controller.handleRejection": {"rejected.txt", "a node that has this file does not start, so there is no earlier one", "cluster/controller TestRejectedCloneStaysOut"},
		"cluster/controller.probe":           {"the file by which a directory was tried", scratch, ""},
		"cluster/multiraft.receive":          {"a stream of a snapshot", scratch, ""},
		"cluster/multiraft.spool":            {"a stream of a snapshot", scratch, ""},
		"cluster/multiraft.removeSpool":      {"a stream that no install needs any more", scratch, ""},
		"cluster/raftlog.noteLocked":         {"an entry in memory", derived, ""},
		"server/audit/journal.begin":         {"a segment that could not be begun", scratch, ""},
		"server/audit/journal.dropOldest":    {"the oldest audit records", "all of them were delivered", "server/audit/journal TestShipped"},
		"server/audit/journal.Settle":        {"the position up to which records were delivered", derived, ""},
		"server/audit.toFile":                {"nothing: it makes an empty file where there is none", scratch, ""},
		"server/recovery/verify.close":       {"files of a running check", scratch, ""},
		"server/recovery/verify.removeRuns":  {"files of a running check", scratch, ""},
		"server/recovery/backup.Put":         {"the manifest of an older backup", "all files of the new one are durable, and that of the older one is the one read at the beginning", "server/recovery/backup TestReplace, test/integration/backup TestPowerCutsWhileBackingUp"},
		"server/recovery/backup.Remove":      {"a file of an older or abandoned backup", "the manifest that is there does not name it, and it is of the backup that was replaced, of this failed one, or too old for one in progress", "server/recovery/backup TestReplace"},
		"server/history.Token":               {"a truncated purge token", "it encrypts nothing, and the command reads the new one", ""},
		"server/core.Save":                   {"the progress of a worker", derived, ""},
		"server/config.createUnderLock":      {"a lock file", "it is empty", "server/config TestCredentialsAreCreatedAfterCrashWithoutHardLinks"},
		"server/config.createCredentials":    {"root credentials that could not be saved", scratch, ""},
		"cmd/cairn/cli.file":                 {"a part of a salvaged object that could not be written", scratch, ""},
		"cmd/cairn-minio/mc.saveAliases":     {"the file of aliases", "the user asked for it", ""},
		"cmd/cairn-minio/mc.removeExtra":     {"a file in the target of a mirror", "the user asked for it, and the whole source was read without it", "cmd/cairn-minio TestImageCommandsWorkAsProcesses"},
		"cmd/cairn/cli.save":                 {"a context", "the user asked for it with --replace, and the new one works", "cmd/cairn/cli TestContextsNeverMixStores"},
		"cmd/cairn/cli.removeContext":        {"a context", "the user named it, and a name cannot be a path", "cmd/cairn/cli TestContextsNeverMixStores"},
		"server/config.PermitFounding":       {"the permission to create a cluster", "it is empty", ""},
		"server/config.EndFounding":          {"the permission to create a cluster", "it is empty", ""},
		"server/config.Save":                 {"the addresses of an earlier start", derived, ""},
		"cmd/cairn/cli.checkWritable":        {"the file by which a path is tried", scratch, ""},
		"cmd/cairn/cli.writeNew":             {"a file that could not be written", scratch, ""},
		"cmd/cairn/cli.writeWhole":           {"the file that the user named", "the user asked for it", ""},
		"cmd/cairn/cli.tokenFile":            {"the file that the user named for a join token", "it is empty", ""},

		// Share links.
		"server/console/links.add":    {"links that have ended", "the store's own time has reached their expiration date, or their creator was deleted or disabled", "server/console/links TestLinksAreLimited"},
		"server/console/links.Revoke": {"a link", "its creator or an administrator asks for it", "server/console/links TestManagingLinksNeedsOwnershipOrPermission"},

		// Restored metadata.
		"cluster/controller.swapDrive": {"the directory in which the restored stores were built", "they have left it, for names that aside.Move has just vacated", "test/integration/backup TestPowerCutsWhileRestoring, TestRestoreDeletesNoMetadata"},
		"cluster/controller.clear":     {"what a try to restore left", scratch, ""},

		// Replicas of the metadata.
		"cluster/multiraft.RemoveReplica": {"a replica of a group", "the group's leader has committed a configuration without it", "cluster/multiraft TestRemovalThatIsNotCommitted"},
		"cluster/multiraft.copyAside":     {"a copy of the stores that was not completed", "no replica is destroyed before its copy is set aside", "cluster/multiraft TestLastOtherReplicaIsSetAside"},
		"cluster/multiraft.destroy":       {"the rows of a replica", "a Removal, which only a committed configuration gives, or a ban; it is set aside if it is banned, one of the last two, or replaced because its rows differ. Or it never acted, or its range was merged into another one. No merge on the drive needs its rows", "cluster/multiraft TestProofOfARemoval, TestLastOtherReplicaIsSetAside, TestLateNewerReplicaIsSetAside, test/integration/conditions TestDifferingReplicaIsSetAside, test/integration/splits TestFrozenRowsAreKept"},
		"cluster/controller.sweepStrays":  {"a replica that no topology records", "a Removal: its group has a majority without it", "cluster/controller TestLastCopyIsNoStray"},
		"cluster/multiraft.bear":          {"rows of a range that was split off", "the split gives this drive no replica of the child, or that replica was removed before the split is replayed", "cluster/multiraft TestNoRowsWithoutAChild"},
		"cluster/multiraft.clearAbsorbed": {"the frozen rows of a range", "the same batch begins to install a durable snapshot from after their merge", "test/integration/splits TestSnapshotAfterAMergeReplacesFrozenRows"},
		"cluster/multiraft.replaceRows":   {"the rows of a replica that gets a snapshot", "the whole snapshot is on this drive, durable, and newer than what is applied", "cluster/multiraft TestCrashInInstall, TestLateSnapshotIsIgnored"},
		"cluster/multiraft.runInstall":    {"entries that the snapshot contains", "the snapshot's rows are there", "cluster/multiraft TestCrashInInstall"},
		"cluster/multiraft.DeleteRange":   {"entries of the Raft log", "Raft asks for it: see cluster/raftlog.encode", "cluster/multiraft TestCrashInInstall"},
		"cluster/multiraft.truncate":      {"the oldest entries of the Raft log", "Raft has asked for it earlier, and a durable marker covers them", "cluster/multiraft TestLogIsTruncated"},
		"cluster/raftlog.encode":          {"entries of the Raft log, and the rows of a replica in it", "Raft replaces entries that were never committed, or drops those whose changes the state has flushed; for a whole replica, see destroy", "cluster/multiraft TestLogIsTruncated"},

		// Shards.
		"storage/drive.putTombstone":  {"shards of a chunk", "a tombstone that names the chunk is durable; a garbage row names it, no reader holds it, and Relink links no such chunk; or it is an orphan; or no row names it and another drive has its tombstone; or Sweep has found it on the drive that took over", "storage/drive TestTombstoneOutlivesFrames"},
		"storage/drive.clearRange":    {"frames of removed shards, and what a rejected write left", "their removal is durable in the extents, and in the index or the hole log; the range was read as zeros; a rejected write was never acknowledged", "storage/drive TestTombstoneOutlivesFrames"},
		"storage/drive.freePrefill":   {"zeros after the last frame of an extent", "the writer has put no frame there, or recovery has read the range and found only zeros", "storage/drive TestCrashesLoseNothingInPrefilledExtents"},
		"storage/drive.writeHoleLog":  {"the previous hole log", "its holes are synced, or in the new log", "storage/drive TestPartlyPunchedHoleIsNoDamage"},
		"storage/drive.cleanSome":     {"rows that say what is to be cleared", "it is cleared and synced", "storage/drive TestModel"},
		"storage/drive.forget":        {"tombstones", "no frame that they cover waits to be cleared, and they are older than TombstoneTTL", "storage/drive TestTombstonesAge"},
		"storage/drive.unlink":        {"an extent", "nothing in it is alive, and that is durable", "storage/drive TestModel"},
		"storage/drive.forgetExtents": {"rows of an extent", "its file is gone", "storage/drive TestLostExtent"},
		"storage/drive.lost":          {"rows of an extent without a file", "nothing in it was alive", "storage/drive TestLostExtent"},

		// Rows of state machines. What their commands destroy is in commands.
		"cluster/rangestate.flush":        {"counters that are zero", derived, ""},
		"cluster/sysstate.remember":       {"outcomes of commands", "they are older than a repeat can be", "cluster/sysstate TestOutcomesExpire"},
		"cluster/sysstate.sweep":          {"outcomes of commands", "they are older than a repeat can be", "cluster/sysstate TestOutcomesExpire"},
		"cluster/sysstate.setLifecycle":   {"a mark that a bucket has rules", derived, ""},
		"cluster/sysstate.unname":         {"a mark that a bucket names a target", derived, ""},
		"cluster/sysstate.takeWaits":      {"what the next bucket of a name waits for", "that bucket has it", "server/events/delivery TestBucketIsCreatedAgain"},
		"cluster/sysstate.roomForGone":    {"what the next bucket of another name waits for", "1000 later deletions: its events may arrive early", "cluster/sysstate TestForgottenNames"},
		"cluster/sysstate.setBucketState": {"a mark that a bucket is being changed", derived, ""},
		"cluster/sysstate.bucketRowsDone": {"a mark that a bucket is being changed", "the generation that was carried out is the newest", "cluster/sysstate TestBucketConfiguration"},

		// File systems.
		"storage/vfsx.Remove":            {"a file", fileSystem, ""},
		"storage/vfsx.PunchHole":         {"a part of a file", fileSystem, ""},
		"storage/vfsx.RemoveAll":         {"files", fileSystem, ""},
		"storage/vfsx.Rename":            {"a file", fileSystem, ""},
		"storage/vfsx.ReuseForWrite":     {"a file", fileSystem, ""},
		"storage/drive.Remove":           {"a file", fileSystem, ""},
		"storage/drive.RemoveAll":        {"files", fileSystem, ""},
		"storage/drive.Rename":           {"a file", fileSystem, ""},
		"storage/drive.ReuseForWrite":    {"a file", fileSystem, ""},
		"cluster/raftlog.repairManifest": {"a damaged manifest", "its mirror is intact, and has every record that Pebble has acted on", "cluster/raftlog TestStoreSurvivesDamageOfItsManifestOrMirror"},
		"cluster/raftlog.Remove":         {"a file", fileSystem, ""},
		"cluster/raftlog.RemoveAll":      {"files", fileSystem, ""},
		"cluster/raftlog.Rename":         {"a file", fileSystem, ""},
		"cluster/raftlog.ReuseForWrite":  {"a file", fileSystem, ""},

		// Keys and certificates.
		"storage/vfsx.replaceSeen":         {"a file that may hold the only copy of a key", "the caller has read that very file", "storage/vfsx TestReplaceSeen"},
		"storage/vfsx.renameSeen":          {"a file that may hold the only copy of a key", "the caller has read that very file, and the directory is still the same", "storage/vfsx TestReplaceSeen"},
		"storage/vfsx.removeLeftovers":     {"what an interrupted ReplaceSeen left", scratch, ""},
		"storage/vfsx.folder":              {"what an interrupted rewrite left", scratch, ""},
		"server/keys/escrow.CreateKeyFile": {"nothing: it makes a file only where there is none", "the directory was read", "test/integration/secrets TestNoNewKeyWithoutProof"},
		"server/keys/escrow.replaceKeyFile": {"a node.pem of a retired CA, or a damaged key",
			"the drives have a later or intact one, and the previous file was saved under another name",
			"test/integration/cores TestDataDirectoriesFromBeforeANewCAGetTheirKeysBack"},
		"server/keys/escrow.UpdateDriveFile": {"the keys that a drive keeps, and its copy of the clock", "that very file was read. The new one has all keys that can be read in it, except deleted master keys and shares that newer ones replace", "test/integration/backup TestKeysSinceTheBackup, server/keys/escrow TestOnlyAMajorityOfDrivesRestoresKeys"},
		"server/core.removeSoleKey":          {"a key file of a single-node store that became a cluster", "what it encrypted is encrypted with the cluster's key, and all drives of the node have a copy of that very key", "server/core TestUsersOfAnAdoptedStore"},
		"server/core.made":                   {"the sealed certificate authority of a store that was being created", "the store exists, and has it in its metadata", "server/core TestInterruptedInit"},
		"server/core.makeAuthority":          {"the certificate authority of a store that is being created", "there is no certificate with its key, or that is of a store that was never completed", "server/core TestInterruptedInit, TestInterruptedAdoptionKeepsItsKey, TestNewClusterOverwritesNoCertificate"},
		"server/keys/escrow.WriteIdentity":   {"the certificate of a node, with the cluster's key", "the new one was signed by the cluster for this node; or the node belongs to no cluster, and an operator has it join one; or as for makeAuthority", "test/integration/cores TestTheAuthorityIsReplaced"},
		"server/config.PutCredentials":       {"the root credentials of a node", "they are those of the cluster that the node joins, or that cairn dev starts; they encrypt nothing", ""},
		"s3api/kms.remove":                   {"a master key", "its deletion is still scheduled and due by the store's time, in the same transaction", "s3api/kms TestCancelledWhileItIsDeleted"},
		"s3api/iam.*":                        {"users, groups, roles, policies and records of sign-outs and join tokens", "a caller with the permission named it, the primary site has removed it, or the record has expired or is damaged; the transaction fails if the row has changed", "cluster/sysstate TestIdentities"},
		"cluster/sysstate.changeIdentities":  {"a row of users, keys or the audit trail", "it has the generation that the caller read, unless the command waives that", "cluster/sysstate TestIdentities"},
		"cluster/sysstate.rotateCA":          {"unused join tokens, and the private key of the old authority", "the caller has read that very authority, no earlier replacement is under way, and the new row has its certificate", "cluster/sysstate TestRotateCA"},
		"cluster/sysstate.firstNode":         {"the node and the certificate authority of an interrupted attempt", "no process has acted as that node, and the same command records the new one", "cluster/sysstate TestFirstNode"},
		"cluster/sysstate.putToken":          {"join tokens", "they have expired", "cluster/sysstate TestJoin"},

		// Buckets, objects and events.
		"cluster/sysstate.removeBucket":                 {"a bucket", "it is being deleted, and the proposer has dropped it in every range, each of which was empty and fenced", "test/store TestDeleteBucketAgainstWriters"},
		"cluster/sysstate.removeMerged":                 {"the record of a range", "another range has committed the merge with it", "cluster/sysstate TestRangesOfMerges"},
		"cluster/rangestate.takeOver":                   {"the group rows of a frozen range", "the same command adds counters, garbage, children and queues to the range that takes over its keys; the others describe events that are all gone, or the range itself", "cluster/rangestate TestMergeTakesRowsOver"},
		"cluster/sysstate.removePGs":                    {"placement groups", "they are closed, at the epoch at which all their drives were found empty", "cluster/sysstate TestClosedGroups"},
		"cluster/sysstate.removeTarget":                 {"an event target", "no bucket names it, unless the operator forces it", "test/store TestTargetWithEventsToCome"},
		"cluster/rangestate.del":                        {"a row", "whoever calls it is in this table", ""},
		"cluster/rangestate.delNull":                    {"the row that leads to a noncurrent null version", "the same command removes that version, makes it the current one, or puts another one in its place", "cluster/rangestate TestLockedNullVersion"},
		"cluster/rangestate.remove":                     {"a version's data, and the row of a noncurrent one", "as for erase; or a write replaces it in a bucket whose versioning is off or suspended; or it still is as the rule that expires it requires. No lock protects it", "cluster/rangestate TestExpireNoncurrent, test/integration/background TestVersionsThatARuleKeeps"},
		"cluster/rangestate.removeNewest":               {"the row of the current version", "the same command makes it a noncurrent version, or as for remove", "cluster/rangestate TestExpireCurrent"},
		"cluster/rangestate.erase":                      {"a version", "a client or the tombstone of another site named it, a later null version replaces it, or an operator discards its import; no lock protects it. Or an import forgets a version that never had data here, whatever its lock", "cluster/rangestate TestRetention, TestDefaultRetentionProtectsReplicas, TestReplicaSparesAnUndescribedNullVersion, test/integration/imports TestEmptiedOldStoreDeletesNoCopy"},
		"cluster/rangestate.takeHidden":                 {"the row of a hidden version", "the same command shows it; or its end has come by cluster.Time, or an operator purges it", "cluster/rangestate TestClockThatJumpsFreesNoHistory, TestFirstOfExpiryAndRestoreWins"},
		"cluster/rangestate.moveHidden":                 {"the row of a hidden version", "the same command stores it under a free number", "cluster/rangestate TestReplicaWithTheNumberOfAHiddenVersionChangesNoPast"},
		"cluster/rangestate.placeAmong":                 {"the row of the current version", "the same command makes it a noncurrent version", "cluster/rangestate TestSitesConverge"},
		"cluster/rangestate.detach":                     {"the row of a version or tombstone", "the same command stores it under the number of its date, which is free", "cluster/rangestate TestOldVersionsAreOrderedByDate, TestManyOldVersionsAreOrderedInSteps"},
		"cluster/rangestate.moveTimer":                  {"a timer", "the same command stores it under the new number of its version", "cluster/rangestate TestTimerFollowsItsVersionToItsDate"},
		"cluster/rangestate.revive":                     {"the tombstone of an expiry", "the same command stores its version, which a site has kept after that expiry. No client has deleted it", "cluster/rangestate TestExpiryKeepsItsCondition"},
		"cluster/rangestate.entryDone":                  {"an entry of a replication queue", "the destination has acknowledged a state that was read after the entry was written, and no later entry has its sequence", "cluster/rangestate TestSitesConverge, TestWalkKeepsTheStatusForOtherDestinations"},
		"cluster/rangestate.dropRequeued":               {"the index row of an entry of a replication queue", "the same command removes the entry", "cluster/rangestate TestWalkKeepsTheStatusForOtherDestinations"},
		"cluster/rangestate.entryFailed":                {"a waiting entry of a replication queue", "the same command makes it a failed one", "test/integration/sites TestFailuresStayAlone"},
		"cluster/rangestate.dropQueue":                  {"a replication queue", "no rule names its destination, its bucket is dropped and had sent all its changes, or the child of a split has a walk for it", "cluster/rangestate TestRemovedRuleDropsItsQueue, TestQueueFollowsItsBucket"},
		"cluster/rangestate.dropRows":                   {"tombstones, aliases and what an import remembers", "the bucket is dropped and had sent all its changes, or its import has ended", "cluster/rangestate TestBucketWaitsForReplication"},
		"cluster/rangestate.delAlias":                   {"the alias of a version ID", "the same command removes its version", "test/integration/imports TestCancelLeavesNoVersionWithoutData"},
		"server/migration/importer.putRow":              {"the progress or report of an import", "a later import or comparison replaces it", ""},
		"server/replication/failover.recordHomeTimes":   {"what is known about the home of a bucket that is gone", derived, ""},
		"server/replication/replicate.ResetDestination": {"the result of a comparison whose site has another endpoint", derived, ""},
		"server/replication/replicate.EndConsents":      {"the consent to a loss at a site", "without it, the sender destroys nothing", "test/integration/failover TestSenderDestroysNoForeignObjectWithoutConsent"},
		"server/replication/replicate.compareDue":       {"the result of a comparison whose destination is gone", derived, ""},
		"server/replication/site.Remove":                {"the settings of a site", "an operator asked for it", ""},
		"cluster/rangestate.promote":                    {"a noncurrent row", "the same command makes it the current version", "cluster/rangestate TestRandom"},
		"cluster/rangestate.finishComplete":             {"an upload in progress", "the same command makes an object of its parts", "cluster/rangestate TestBigMultipart"},
		"cluster/rangestate.abort":                      {"an upload in progress", "a client or a rule that is still due named it, its bucket is fenced, or it was to bring the data of a replica or an import that does not need it", "cluster/rangestate TestExpireUpload, test/store TestDeletionThatFailsKeepsUploads"},
		"cluster/rangestate.dropGarbage":                {"rows of removed chunks", "every drive has acknowledged their removal", "storage/garbage TestDriveDown"},
		"cluster/rangestate.dropRepair":                 {"rows of shards to repair", "the proposer has repaired them, or their version no longer has that data; a scrub finds missing shards without them", "cluster/rangestate TestRewriteConflictKeeps"},
		"cluster/rangestate.run":                        {"rows of a doomed write", "the write was removed by a committed command; its chunks become garbage rows first", "cluster/rangestate TestBigMultipart"},
		"cluster/rangestate.part":                       {"a part of a doomed upload", "as for run", "cluster/rangestate TestBigMultipart"},
		"cluster/rangestate.pages":                      {"a page of a doomed manifest", "as for run", "cluster/rangestate TestBigMultipart"},
		"cluster/rangestate.sweep":                      {"the position of a walk", derived, ""},
		"cluster/rangestate.sweepRow":                   {"outcomes of commands", "they are older than a repeat can be", "cluster/rangestate TestOutcomeTimes"},
		"cluster/rangestate.forget":                     {"an event", "no target waits for it", "cluster/rangestate TestTrimAroundWaiting"},
		"cluster/rangestate.buryOldest":                 {"the oldest dead letters of a target", "there are more than the documented limit", "cluster/rangestate TestAckBounds"},
		"cluster/rangestate.dropDeadEvents":             {"dead letters", "an operator asked for it", "server/core TestDeadLetters"},
		"cluster/rangestate.endTimer":                   {"a timer", "its version was removed or changed by the same command", "cluster/rangestate TestTimerFollows"},
		"cluster/rangestate.fireTimer":                  {"a timer", "the same command writes its event", "cluster/rangestate TestTimersOfARestore"},
		"cluster/rangestate.flushTold":                  {"counters that are zero", derived, ""},
	}
}
