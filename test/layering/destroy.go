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
		// The cache of chunks.
		"storage/chunkio/crypt.countRead": {"an entry in memory", derived, ""},
		"storage/chunkio/crypt.insert":    {"an entry in memory", derived, ""},
		"storage/chunkio/crypt.remove":    {"an entry in memory", derived, ""},

		// Restores of buckets.
		"server/recovery/history.update": {"the row of a running restore", "the same command stores it as the bucket's latest result",
			"server/recovery/history TestBucketHasOneRestoreWhichCanBeCanceled"},
		"server/recovery/history.pruneResults": {"the result of a restore", "topology.Time shows that it ended 90 days ago",
			"server/recovery/history TestResultIsKeptFor90Days"},

		// The hold of restored permissions.
		"server/replication/failover.BeginAsNewStore": {"the original's role in a pair",
			"only a restore calls it, for a store with a new ID that has never served", "test/integration TestRehearsalBesideAPairHasNoEffectOnIt"},
		"server/replication/failover.releaseSettings": {"the mark of a restore or recovery",
			"an operator has confirmed the plan of this era, or no old setting grants or deletes anything",
			"test/integration TestRestoredStoreWithoutSitesHoldsItsPermissions"},

		// Restores of whole stores.
		"server/recovery/offsite/restore.Begin": {"the marks of an unfinished restore or drill", scratch, ""},
		"server/recovery/offsite/restore.removeFrom": {"the store that a restore has created",
			"its mark says that the directories were empty, and that no server has started there since",
			"test/integration TestRestoreOfASingleNode"},
		"server/core.writeAccounts": {"restored-accounts.yaml", "the data directory has no other store, and the round has the accounts",
			"test/integration TestRestoreOfASingleNode"},
		"server/config.WriteCredentials": {"the root credentials of the empty store that a restore has created",
			"the data directory has no other store, and a restored one must not have the original's",
			"test/integration TestRestoreOfASingleNode"},
		"cmd/cairn/cli.drill": {"the temporary directory of a drill", scratch, ""},

		// The public URL.
		"server.setPublicURL": {"the row of the public URL", "an operator has asked for it, and can set it again",
			"cmd/cairn/cli TestKeysLinksAndCommandsUseThePublicURL"},

		// Calls that wait for their bodies.
		"s3api.remove":   {"an entry in memory", derived, ""},
		"s3api.displace": {"an entry in memory", derived, ""},

		// Usage reports.
		"server/limits/usage.expire": {"the usage of a month", "topology.Time shows that 13 further months have ended",
			"server/limits/usage TestWrongClockChangesNoSizesAndRemovesNothing"},

		// Small files and records that have a second source.
		"storage/drive/mirrored.Write": {"drive.json, drives.json, and the files that name the node or say what is under way",
			"they contain no keys and no rows, the caller holds the directory's lock, and the new one is durable beside the old one",
			"storage/drive/mirrored TestCrashLeavesTheOldOrTheNewContent, storage/drive TestFormatIsDurable"},
		"storage/drive/mirrored.writeMirror": {"the mirror of such a file", "the file itself is intact and durable",
			"storage/drive/mirrored TestMirrorWithoutSpaceStopsNoWriteAndIsNeverOutdated"},
		"storage/drive/mirrored.Repair": {"such a file", "it is unreadable or does not match its checksum, and its mirror does",
			"storage/drive/mirrored TestFileOfAnEarlierReleaseWinsOverItsMirror"},
		"storage/drive/mirrored.Remove": {
			"files that say what is under way, copies.json, drives.json after a restore, and a wiped drive's mirror",
			"it is done; only 0.3.0 reads copies.json; the next start derives drives.json from the restored metadata",
			"server/core TestInterruptedInit",
		},
		"cluster/raft/multiraft.removeVoucher": {"a drive's voucher for the other one", "without it, a start only waits for an operator",
			"test/integration TestOneOfTwoDrivesWaitsForADamagedOneThatHasContinuedAlone"},
		"storage/drive/vfsx.keepUnreadable": {"nothing: an unreadable file gets another name", "that name is free",
			"storage/drive/vfsx TestUnreadableFileIsKeptWhenItIsReplaced"},
		"storage/drive.replaceBad": {"the record of a skipped range",
			"its frames are in the index, or its file is gone and the store was told",
			"storage/drive TestSkippedRangeIsReadAgainWhileTheDriveRuns"},
		"cluster/controller.RemoveStandIn": {"a stand-in for the data directory",
			"it is this user's, this process has locked it, and it has only keys from the drives and no audit records",
			"cluster/controller TestStandInIsRemovedOnlyIfItIsOwnAndUnused"},
		"server/keys/escrow.repairSecretFile": {"a secret file", "that very file is unreadable, or a remnant of the one that replaces it",
			"server/keys/escrow TestStartRepairsDamagedSecretFilesButKeepsReplacedOnes"},

		// Files of drives and data directories.
		"storage/drive/vfsx.replace": {
			"the file that has the name", "the new one is durable beside it; whoever may hold the only copy of a key uses ReplaceSeen",
			"storage/drive/vfsx TestReplaceFile, TestReplaceSeen",
		},
		"storage/drive/vfsx.rewrite": {
			"a file of metadata that is encrypted with another key",
			"its new form is durable beside it, nobody writes the old one, and it still exists", "storage/drive/vfsx TestEncryptedCrash",
		},
		"storage/drive/aside.rename": {
			"nothing: files are moved into a directory beside them", "their new name was free",
			"storage/drive/aside TestMoveNeverOverwrites, TestMoveKeepsItsOrderInAPowerCut",
		},
		"server/recovery.freeLocal": {
			"what was set aside",
			"an operator names it, and all replicas of the metadata were just read and are alike; for a replaced drive, all data is healthy",
			"server/recovery TestFreeingNeedsAllReplicasAlike, test/integration TestSetAsideIsListedAndFreed",
		},
		"storage/drive/aside.removeTree": {
			"what was set aside", "Free has found it with List, and whoever calls Free is in this table",
			"storage/drive/aside TestOnlyEntriesAreListedAndFreed, TestFreeFollowsNoLink",
		},
		"storage/drive.begin": {"an extent that could not be begun", scratch, ""},
		"storage/drive.unknown": {
			"an extent without a whole header", "no frame is written before the header is durable", "storage/drive TestTornBatch",
		},
		"storage/drive.removeBallastFile": {"the ballast, which has no contents", scratch, ""},
		"storage/drive.Try":               {"the file by which a drive is tried", scratch, ""},
		"storage/drive.open":              {"the file of the speed probe", scratch, ""},
		"storage/drive.Measure":           {"the file of the speed probe", scratch, ""},
		"storage/drive.noteIndexCorrupt":  {"a marker that the index is to be rebuilt", scratch, ""},
		"storage/drive.openIndex": {
			"the index of a drive", "extents have all of it: " + derived, "storage/drive TestIndexRottenAnywhere",
		},
		"cluster/controller.handleRejection": {
			"rejected.txt", "a node that has this file does not start, so there is no earlier one", "cluster/controller TestRejectedCloneStaysOut",
		},
		"cluster/controller.probe":              {"the file by which a directory was tried", scratch, ""},
		"cluster/raft/multiraft.receive":        {"a stream of a snapshot", scratch, ""},
		"cluster/raft/multiraft.spool":          {"a stream of a snapshot", scratch, ""},
		"cluster/raft/multiraft.removeSpool":    {"a stream that no install needs any more", scratch, ""},
		"cluster/raft/raftlog.noteLocked":       {"an entry in memory", derived, ""},
		"server/monitoring/audit/journal.begin": {"a segment that could not be begun", scratch, ""},
		"server/monitoring/audit/journal.dropOldest": {
			"the oldest audit records", "all of them were delivered", "server/monitoring/audit/journal TestShipped",
		},
		"server/monitoring/audit/journal.Settle": {"the position up to which records were delivered", derived, ""},
		"server/monitoring/audit.toFile":         {"nothing: it makes an empty file where there is none", scratch, ""},
		"server/recovery/verify.close":           {"files of a running check", scratch, ""},
		"server/recovery/verify.Cleanup":         {"files of a check that has crashed", scratch, ""},
		"server/recovery/verify.removeRuns":      {"files of a running check", scratch, ""},
		"server/recovery/backup.Put": {
			"the manifest of an older backup", "all files of the new one are durable, and that of the older one is the one read at the beginning",
			"server/recovery/backup TestReplace, test/integration TestPowerCutsWhileBackingUp",
		},
		"server/recovery/backup.Remove": {
			"a file of an older or abandoned backup",
			"the manifest that is there does not name it, " +
				"and it is of the backup that was replaced, of this failed one, or too old for one in progress",
			"server/recovery/backup TestReplace",
		},
		"server/recovery/history.Token": {"a truncated purge token", "it encrypts nothing, and the command reads the new one", ""},
		"server/core.Save":              {"the progress of a worker", derived, ""},
		"server/config.createUnderLock": {
			"a lock file", "it is empty", "server/config TestCredentialsAreCreatedAfterCrashWithoutHardLinks",
		},
		"server/config.createCredentials": {"root credentials that could not be saved", scratch, ""},
		"cmd/cairn/cli.dropUnlessJoined":  {"root credentials", "this start has generated them, and no store has used them", ""},
		"cmd/cairn/cli.saveObject":        {"the file that salvage has just created", scratch, ""},
		"cmd/cairn-minio/mc.writeAliases": {"the file of aliases", "the user asked for it", ""},
		"cmd/cairn-minio/mc.removeExtra": {
			"a file in the target of a mirror", "the user asked for it, and the whole source was read without it",
			"cmd/cairn-minio TestImageCommandsWorkAsProcesses",
		},
		"cmd/cairn/cli.save": {
			"a context", "the user asked for it with --replace, and the new one works", "cmd/cairn/cli TestContextsNeverMixStores",
		},
		"cmd/cairn/cli.removeContext": {
			"a context", "the user named it, and a name cannot be a path", "cmd/cairn/cli TestContextsNeverMixStores",
		},
		"server/config.PermitFounding": {"the permission to create a cluster", "it is empty", ""},
		"server/config.EndFounding":    {"the permission to create a cluster", "it is empty", ""},
		"server/config.Save":           {"the addresses of an earlier start", derived, ""},
		"cmd/cairn/cli.writeNew":       {"a file that could not be written", scratch, ""},
		"cmd/cairn/cli.writeWhole":     {"the file that the user named", "the user asked for it", ""},
		"cmd/cairn/cli.tokenFile":      {"the file that the user named for a join token", "it is empty", ""},

		// Share links.
		"server/console/links.add":    {"links that have ended", "the store's own time has reached their expiration date, or their creator was deleted or disabled", "server/console/links TestLinksAreLimited"},
		"server/console/links.Revoke": {"a link", "its creator or an administrator asks for it", "server/console/links TestManagingLinksNeedsOwnershipOrPermission"},
		"server/console/links.RevokeBucket": {"the links to a bucket", "its owner or an administrator asks for it",
			"server TestOwnerOfABucketEndsTheLinksOfAllUsers"},

		// Restored metadata.
		"cluster/controller.swapDrive": {"the directory in which the restored stores were built",
			"they have left it, for names that aside.Move has just vacated",
			"test/integration TestPowerCutsWhileRestoring, TestRestoreDeletesNoMetadata"},
		"cluster/controller.clear": {"what a try to restore left", scratch, ""},

		// Replicas of the metadata.
		"cluster/raft/multiraft.RemoveReplica": {
			"a replica of a group", "the group's leader has committed a configuration without it",
			"cluster/raft/multiraft TestRemovalThatIsNotCommitted",
		},
		"cluster/raft/multiraft.copyAside": {
			"a copy of the stores that was not completed", "no replica is destroyed before its copy is set aside",
			"cluster/raft/multiraft TestLastOtherReplicaIsSetAside",
		},
		"cluster/raft/multiraft.destroy": {
			"the rows of a replica",
			"a Removal, which only a committed configuration gives, or a ban; " +
				"it is set aside if it is banned, one of the last two, or replaced because its rows differ. " +
				"Or it never acted, or its range was merged into another one. No merge on the drive needs its rows",
			"cluster/raft/multiraft TestProofOfARemoval, TestLastOtherReplicaIsSetAside, TestLateNewerReplicaIsSetAside, " +
				"test/integration TestDifferingReplicaIsSetAside, test/integration TestFrozenRowsAreKept",
		},
		"cluster/controller.sweepStrays": {
			"a replica that no topology records", "a Removal: its group has a majority without it", "cluster/controller TestLastCopyIsNoStray",
		},
		"cluster/raft/multiraft.bear": {
			"rows of a range that was split off",
			"the split gives this drive no replica of the child, or that replica was removed before the split is replayed",
			"cluster/raft/multiraft TestNoRowsWithoutAChild",
		},
		"cluster/raft/multiraft.clearAbsorbed": {
			"the frozen rows of a range", "the same batch begins to install a durable snapshot from after their merge",
			"test/integration TestSnapshotAfterAMergeReplacesFrozenRows",
		},
		"cluster/raft/multiraft.replaceRows": {
			"the rows of a replica that gets a snapshot", "the whole snapshot is on this drive, durable, and newer than what is applied",
			"cluster/raft/multiraft TestCrashInInstall, TestLateSnapshotIsIgnored",
		},
		"cluster/raft/multiraft.runInstall": {
			"entries that the snapshot contains", "the snapshot's rows are there", "cluster/raft/multiraft TestCrashInInstall",
		},
		"cluster/raft/multiraft.DeleteRange": {
			"entries of the Raft log", "Raft asks for it: see cluster/raft/raftlog.encode", "cluster/raft/multiraft TestCrashInInstall",
		},
		"cluster/raft/multiraft.truncate": {
			"the oldest entries of the Raft log", "Raft has asked for it earlier, and a durable marker covers them",
			"cluster/raft/multiraft TestLogIsTruncated",
		},
		"cluster/raft/raftlog.encode": {
			"entries of the Raft log, and the rows of a replica in it",
			"Raft replaces entries that were never committed, or drops those whose changes the state has flushed; for a whole replica, see destroy",
			"cluster/raft/multiraft TestLogIsTruncated",
		},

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
		"cluster/meta/rangestate.flush": {"counters that are zero", derived, ""},
		"cluster/meta/sysstate.remember": {
			"outcomes of commands", "they are older than a repeat can be", "cluster/meta/sysstate TestOutcomesExpire",
		},
		"cluster/meta/sysstate.sweep": {
			"outcomes of commands", "they are older than a repeat can be", "cluster/meta/sysstate TestOutcomesExpire",
		},
		"cluster/meta/sysstate.setLifecycle": {"a mark that a bucket has rules", derived, ""},
		"cluster/meta/sysstate.unname":       {"a mark that a bucket names a target", derived, ""},
		"cluster/meta/sysstate.takeWaits": {
			"what the next bucket of a name waits for", "that bucket has it", "server/events/delivery TestBucketIsCreatedAgain",
		},
		"cluster/meta/sysstate.roomForGone": {
			"what the next bucket of another name waits for", "1000 later deletions: its events may arrive early",
			"cluster/meta/sysstate TestForgottenNames",
		},
		"cluster/meta/sysstate.setBucketState": {"a mark that a bucket is being changed", derived, ""},
		"cluster/meta/sysstate.bucketRowsDone": {
			"a mark that a bucket is being changed", "the generation that was carried out is the newest",
			"cluster/meta/sysstate TestBucketConfiguration",
		},

		// File systems.
		"storage/drive/vfsx.Remove":        {"a file", fileSystem, ""},
		"storage/drive/vfsx.PunchHole":     {"a part of a file", fileSystem, ""},
		"storage/drive/vfsx.RemoveAll":     {"files", fileSystem, ""},
		"storage/drive/vfsx.Rename":        {"a file", fileSystem, ""},
		"storage/drive/vfsx.ReuseForWrite": {"a file", fileSystem, ""},
		"storage/drive.Remove":             {"a file", fileSystem, ""},
		"storage/drive.RemoveAll":          {"files", fileSystem, ""},
		"storage/drive.Rename":             {"a file", fileSystem, ""},
		"storage/drive.ReuseForWrite":      {"a file", fileSystem, ""},
		"cluster/raft/raftlog.repairManifest": {
			"a damaged manifest", "its mirror is intact, and has every record that Pebble has acted on",
			"cluster/raft/raftlog TestStoreSurvivesDamageOfItsManifestOrMirror",
		},
		"storage/drive/vfsx.ReplaceVia": {"the file that has the name", "the new one is durable beside it: whoever calls it is in this table",
			"storage/drive/vfsx TestReplaceFile"},
		"cluster/raft/raftlog.replace": {"a damaged copy of a table", "the other copy was just read and is intact, and the new file is durable",
			"cluster/raft/raftlog TestDamageOfBothCopiesIsReported, cluster/raft/raftlog TestDuplicatedLogSurvivesAnyLostSector"},
		"cluster/raft/raftlog.removeCopy": {"the second copy of a table", "the table itself was just read and is intact",
			"cluster/raft/raftlog TestCopiesOfIntactTablesYieldToACompaction"},
		"cluster/raft/raftlog.RemoveLeftovers": {"tables of a closed store", "its manifest is intact and durable, and does not name them",
			"cluster/raft/raftlog TestLeftoversLeaveAFullDriveUnlessTheManifestIsDamaged"},
		"cluster/raft/raftlog.activate":      {"an incomplete copy of a table", scratch, ""},
		"cluster/raft/raftlog.remove":        {"a file", fileSystem, ""},
		"cluster/raft/raftlog.Remove":        {"a file", fileSystem, ""},
		"cluster/raft/raftlog.RemoveAll":     {"files", fileSystem, ""},
		"cluster/raft/raftlog.Rename":        {"a file", fileSystem, ""},
		"cluster/raft/raftlog.ReuseForWrite": {"a file", fileSystem, ""},

		// Keys and certificates.
		"storage/drive/vfsx.replaceSeen": {"a file that may hold the only copy of a key", "the caller has read that very file",
			"storage/drive/vfsx TestReplaceSeen"},
		"storage/drive/vfsx.renameSeen": {"a file that may hold the only copy of a key",
			"the caller has read that very file, and the directory is still the same", "storage/drive/vfsx TestReplaceSeen"},
		"storage/drive/vfsx.removeLeftovers": {"what an interrupted ReplaceSeen left", scratch, ""},
		"storage/drive/vfsx.folder":          {"what an interrupted rewrite left", scratch, ""},
		"server/keys/escrow.CreateKeyFile": {"nothing: it makes a file only where there is none", "the directory was read",
			"test/integration TestNoNewKeyWithoutProof"},
		"server/keys/escrow.replaceKeyFile": {"a node.pem of a retired CA, or a damaged key",
			"the drives have a later or intact one, and the previous file was saved under another name",
			"test/integration TestDataDirectoriesFromBeforeANewCAGetTheirKeysBack"},
		"server/keys/escrow.UpdateDriveFile": {"the keys that a drive keeps, and its copy of the clock",
			"that very file was read. The new one has all keys that can be read in it, except deleted master keys and shares that newer ones " +
				"replace", "test/integration TestKeysSinceTheBackup, server/keys/escrow TestOnlyAMajorityOfDrivesRestoresKeys"},
		"server/core.removeSoleKey": {"a key file of a single-node store that became a cluster",
			"what it encrypted is encrypted with the cluster's key, and all drives of the node have a copy of that very key",
			"server/core TestUsersOfAnAdoptedStore"},
		"server/core.made": {"the sealed certificate authority of a store that was being created",
			"the store exists, and has it in its metadata", "server/core TestInterruptedInit"},
		"server/core.makeAuthority": {"the certificate authority of a store that is being created",
			"there is no certificate with its key, or that is of a store that was never completed",
			"server/core TestInterruptedInit, TestInterruptedAdoptionKeepsItsKey, TestNewClusterOverwritesNoCertificate"},
		"server/keys/escrow.WriteIdentity": {"the certificate of a node, with the cluster's key",
			"the new one was signed by the cluster for this node; or the node belongs to no cluster, and an operator has it join one; or as " +
				"for makeAuthority", "test/integration TestTheAuthorityIsReplaced"},
		"server/config.putCredentials": {"the root credentials of a node",
			"the node joins a cluster, cairn dev starts one, or the store has opened with others; they encrypt nothing",
			"server TestGeneratedRootCredentialsEndWhenOthersAreConfigured"},
		"s3api/kms.remove": {"a master key",
			"its deletion is still scheduled and due by the store's time, in the same transaction", "s3api/kms TestCancelledWhileItIsDeleted"},
		"s3api/auth/iam.*": {"users, groups, roles, policies and records of sign-outs and join tokens",
			"a caller with the permission named it, the primary site has removed it, or the record has expired or is damaged; the " +
				"transaction fails if the row has changed", "cluster/meta/sysstate TestIdentities"},
		"cluster/meta/sysstate.changeIdentities": {"a row of users, keys or the audit trail",
			"it has the generation that the caller read, unless the command waives that", "cluster/meta/sysstate TestIdentities"},
		"cluster/meta/sysstate.rotateCA": {"unused join tokens, and the private key of the old authority",
			"the caller has read that very authority, no earlier replacement is under way, and the new row has its certificate",
			"cluster/meta/sysstate TestRotateCA"},
		"cluster/meta/sysstate.firstNode": {"the node and the certificate authority of an interrupted attempt",
			"no process has acted as that node, and the same command records the new one", "cluster/meta/sysstate TestFirstNode"},
		"cluster/meta/sysstate.putToken": {"join tokens", "they have expired", "cluster/meta/sysstate TestJoin"},

		// Buckets, objects and events.
		"cluster/meta/rangestate.delNull": {"the row that leads to a noncurrent null version",
			"the same command removes that version, makes it the current one, gives it an ID, or puts another one in its place",
			"cluster/meta/rangestate TestLockedNullVersion"},
		"cluster/meta/sysstate.removeBucket": {
			"a bucket", "it is being deleted, and the proposer has dropped it in every range, each of which was empty and fenced",
			"test/store TestDeleteBucketAgainstWriters",
		},
		"cluster/meta/sysstate.removeMerged": {
			"the record of a range", "another range has committed the merge with it", "cluster/meta/sysstate TestRangesOfMerges",
		},
		"cluster/meta/rangestate.takeOver": {
			"the group rows of a frozen range",
			"the same command adds counters, garbage, children and queues to the range that takes over its keys; " +
				"the others describe events that are all gone, or the range itself",
			"cluster/meta/rangestate TestMergeTakesRowsOver",
		},
		"cluster/meta/sysstate.removePGs": {
			"placement groups", "they are closed, at the epoch at which all their drives were found empty",
			"cluster/meta/sysstate TestClosedGroups",
		},
		"cluster/meta/sysstate.removeTarget": {
			"an event target", "no bucket names it, unless the operator forces it", "test/store TestTargetWithEventsToCome",
		},
		"cluster/meta/rangestate.del": {"a row", "whoever calls it is in this table", ""},
		"cluster/meta/rangestate.remove": {
			"a version's data, and the row of a noncurrent one",
			"as for erase; or a write replaces it in a bucket whose versioning is off or suspended; " +
				"or it still is as the rule that expires it requires. No lock protects it",
			"cluster/meta/rangestate TestExpireNoncurrent, test/integration TestVersionsThatARuleKeeps",
		},
		"cluster/meta/rangestate.removeNewest": {
			"the row of the current version", "the same command makes it a noncurrent version, or as for remove",
			"cluster/meta/rangestate TestExpireCurrent",
		},
		"cluster/meta/rangestate.erase": {
			"a version",
			"a client or the tombstone of another site named it, a later null version replaces it, or an operator discards its import; " +
				"no lock protects it. Or an import forgets a version that never had data here, whatever its lock",
			"cluster/meta/rangestate TestRetention, TestDefaultRetentionProtectsReplicas, TestReplicaSparesAnUndescribedNullVersion, " +
				"test/integration TestEmptiedOldStoreDeletesNoCopy",
		},
		"cluster/meta/rangestate.takeHidden": {
			"the row of a hidden version", "the same command shows it; or its end has come by topology.Time, or an operator purges it",
			"cluster/meta/rangestate TestClockThatJumpsFreesNoHistory, TestFirstOfExpiryAndRestoreWins",
		},
		"cluster/meta/rangestate.moveHidden": {
			"the row of a hidden version", "the same command stores it under a free number",
			"cluster/meta/rangestate TestReplicaWithTheNumberOfAHiddenVersionChangesNoPast",
		},
		"cluster/meta/rangestate.placeAmong": {
			"the row of the current version", "the same command makes it a noncurrent version", "cluster/meta/rangestate TestSitesConverge",
		},
		"cluster/meta/rangestate.detach": {
			"the row of a version or tombstone", "the same command stores it under the number of its date, which is free",
			"cluster/meta/rangestate TestOldVersionsAreOrderedByDate, TestManyOldVersionsAreOrderedInSteps",
		},
		"cluster/meta/rangestate.moveTimer": {
			"a timer", "the same command stores it under the new number of its version",
			"cluster/meta/rangestate TestTimerFollowsItsVersionToItsDate",
		},
		"cluster/meta/rangestate.revive": {
			"the tombstone of an expiry", "the same command stores its version, which a site has kept after that expiry. No client has deleted it",
			"cluster/meta/rangestate TestExpiryKeepsItsCondition",
		},
		"cluster/meta/rangestate.entryDone": {
			"an entry of a replication queue",
			"the destination has acknowledged a state that was read after the entry was written, and no later entry has its sequence",
			"cluster/meta/rangestate TestSitesConverge, TestWalkKeepsTheStatusForOtherDestinations",
		},
		"cluster/meta/rangestate.dropRequeued": {
			"the index row of an entry of a replication queue", "the same command removes the entry",
			"cluster/meta/rangestate TestWalkKeepsTheStatusForOtherDestinations",
		},
		"cluster/meta/rangestate.entryFailed": {
			"a waiting entry of a replication queue", "the same command makes it a failed one", "test/integration TestFailuresStayAlone",
		},
		"cluster/meta/rangestate.dropQueue": {
			"a replication queue",
			"no rule names its destination, its bucket is dropped and had sent all its changes, or the child of a split has a walk for it",
			"cluster/meta/rangestate TestRemovedRuleDropsItsQueue, TestQueueFollowsItsBucket",
		},
		"cluster/meta/rangestate.dropRows": {
			"tombstones, aliases and what an import remembers", "the bucket is dropped and had sent all its changes, or its import has ended",
			"cluster/meta/rangestate TestBucketWaitsForReplication",
		},
		"cluster/meta/rangestate.delAlias": {
			"the alias of a version ID", "the same command removes its version", "test/integration TestCancelLeavesNoVersionWithoutData",
		},
		"server/migration/importer.deferWriteBack":      {"the consent to the write-back", "'cairn import switched' gives it again", ""},
		"server/migration/importer.putRow":              {"the progress or report of an import", "a later import or comparison replaces it", ""},
		"server/replication/failover.recordHomeTimes":   {"what is known about the home of a bucket that is gone", derived, ""},
		"server/replication/replicate.ResetDestination": {"the result of a comparison whose site has another endpoint", derived, ""},
		"server/replication/replicate.EndConsents": {"the consent to a loss at a site", "without it, the sender destroys nothing",
			"test/integration TestSenderDestroysNoForeignObjectWithoutConsent"},
		"server/replication/replicate.compareDue": {"the result of a comparison whose destination is gone", derived, ""},
		"server/replication/site.Remove":          {"the settings of a site", "an operator asked for it", ""},
		"cluster/meta/rangestate.promote": {
			"a noncurrent row", "the same command makes it the current version", "cluster/meta/rangestate TestRandom",
		},
		"cluster/meta/rangestate.finishComplete": {
			"an upload in progress", "the same command makes an object of its parts", "cluster/meta/rangestate TestBigMultipart",
		},
		"cluster/meta/rangestate.abort": {
			"an upload in progress",
			"a client or a rule that is still due named it, its bucket is fenced, " +
				"or it was to bring the data of a replica or an import that does not need it",
			"cluster/meta/rangestate TestExpireUpload, test/store TestDeletionThatFailsKeepsUploads",
		},
		"cluster/meta/rangestate.dropGarbage": {
			"rows of removed chunks", "every drive has acknowledged their removal", "storage/repair/garbage TestDriveDown",
		},
		"cluster/meta/rangestate.dropRepair": {
			"rows of shards to repair",
			"the proposer has repaired them, or their version no longer has that data; a scrub finds missing shards without them",
			"cluster/meta/rangestate TestRewriteConflictKeeps",
		},
		"cluster/meta/rangestate.run": {
			"rows of a doomed write", "the write was removed by a committed command; its chunks become garbage rows first",
			"cluster/meta/rangestate TestBigMultipart",
		},
		"cluster/meta/rangestate.part": {"a part of a doomed upload", "as for run", "cluster/meta/rangestate TestBigMultipart"},
		"cluster/meta/rangestate.pages": {
			"a page of a doomed manifest", "as for run", "cluster/meta/rangestate TestBigMultipart",
		},
		"cluster/meta/rangestate.sweep": {"the position of a walk", derived, ""},
		"cluster/meta/rangestate.sweepRow": {
			"outcomes of commands", "they are older than a repeat can be", "cluster/meta/rangestate TestOutcomeTimes",
		},
		"cluster/meta/rangestate.forget":             {"an event", "no target waits for it", "cluster/meta/rangestate TestTrimAroundWaiting"},
		"cluster/meta/rangestate.limitDeadOfFormat6": {"old dead letters", "format 6 did so", "cluster/meta/rangestate TestDeadLetterLimit"},
		"cluster/meta/rangestate.dropDeadEvents":     {"dead letters", "they were delivered or given up", "server/core TestDeadLetters"},
		"cluster/meta/rangestate.endTimer": {
			"a timer", "its version was removed or changed by the same command", "cluster/meta/rangestate TestTimerFollows",
		},
		"cluster/meta/rangestate.fireTimer": {
			"a timer", "the same command writes its event", "cluster/meta/rangestate TestTimersOfARestore",
		},
		"cluster/meta/rangestate.flushTold": {"counters that are zero", derived, ""},
	}
}
