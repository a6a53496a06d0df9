package model

// Check names an invariant or a claim. known_failures.txt refers to these names.
type Check string

// Invariants. A run ends when one of them is broken.
const (
	Lost            Check = "lost"             // an acknowledged version is not listed
	Unreadable      Check = "unreadable"       // it is listed, but cannot be read although all faults are over
	WrongData       Check = "wrong-data"       // a read returns other bytes, tags or versions than were written
	Returned        Check = "returned"         // something that was deleted, or that must not arrive, is there
	Hidden          Check = "hidden"           // a delete marker that no client made hides a version that is not due
	WrongOrder      Check = "wrong-order"      // an older version is listed as newer
	WrongCondition  Check = "wrong-condition"  // a conditional write has the wrong result
	LockBroken      Check = "lock-broken"      // a lock has ended early, or has not prevented a delete
	AccessReturned  Check = "access-returned"  // revoked access works
	AccessLost      Check = "access-lost"      // granted access does not work
	NoService       Check = "no-service"       // a store does not serve although its operator has followed the manual
	CopyRemoved     Check = "copy-removed"     // another store has removed or hidden a version that no client has deleted
	CopyDestroyed   Check = "copy-destroyed"   // a restore has deleted metadata instead of setting it aside
	NotFreed        Check = "not-freed"        // what was set aside remains after the command that frees it
	NotLinearizable Check = "not-linearizable" // no order of concurrent requests explains their responses
	Forked          Check = "forked"           // a node does not see what another one has acknowledged
	Crash           Check = "crash"            // the process has ended
	Stalled         Check = "stalled"          // a goroutine waits for a mutex whose holder sleeps, which stops simulated time, or is deadlocked
)

// Claims of commands and of the manual.
const (
	FalseHealthy      Check = "false-healthy"     // "healthy" or "clean", but data is missing after a tolerated failure
	FalseTolerance    Check = "false-tolerance"   // "survives X" after everything has settled, but it does not
	FalseUpToDate     Check = "false-up-to-date"  // "up to date", but the destination lacks a version
	NeverCaughtUp     Check = "never-caught-up"   // the same after everything has settled
	WrongHeader       Check = "wrong-header"      // a harmless header is rejected, or one that asks for a guarantee is ignored
	WrongRate         Check = "wrong-rate"        // a rate limit admits too many requests, or none
	WrongBucketAccess Check = "bucket-access"     // a bucket is not as public or private as a command has made it
	FalseEncrypted    Check = "false-encrypted"   // the encryption of a bucket is "complete", but a disk has its clear text
	FalseEqual        Check = "false-equal"       // "equal", but clients see a difference
	FalseUndelete     Check = "false-undelete"    // a resync with --undelete has succeeded, but the destination lacks a version
	FalseFailover     Check = "false-failover"    // a planned failover has succeeded, but clients see a difference
	FalseImport       Check = "false-import"      // an import has finished without problems, but a version is missing
	FalseRelease      Check = "false-release"     // data without objects is released without --force despite a loss, or a version without data
	FalseSalvage      Check = "false-salvage"     // salvage does not return a version whole, or takes a fragment for an object
	FalseRestore      Check = "false-restore"     // the restore of a bucket claims to be exact, but the state is not that of its time
	HistoryLost       Check = "history-lost"      // a bucket's history does not cover a time within its period
	HistoryNotFreed   Check = "history-remains"   // versions or shards remain after the end of their history
	FalsePurge        Check = "false-purge"       // a purge has succeeded, but the history still has its versions
	FalseSpace        Check = "false-space"       // writes get 507, but status does not say that the store is full
	FalseUsage        Check = "false-usage"       // a usage report lacks requests, or has more than clients have sent
	SlowMetadata      Check = "slow-metadata"     // everything has settled, but metadata is on a hard disk that an SSD could replace
	UnseenUnmount     Check = "unseen-unmount"    // status counts a resting drive that is no longer mounted
	UnheldRule        Check = "unheld-rule"       // a recovered lifecycle rule does not wait for a confirmation
	UnlistedRelease   Check = "unlisted-release"  // a confirmation releases a delete that it has not listed
	FailedSpinUp      Check = "failed-spin-up"    // a request or a drive has failed only because disks had stopped
	WrongQuota        Check = "wrong-quota"       // a quota rejects a write that fits, or admits one that does not
	UpgradeOutage     Check = "upgrade-outage"    // clients notice a rolling restart
	RemovalOutage     Check = "removal-outage"    // an accepted removal stops a store that served
	WrongGiveUp       Check = "wrong-give-up"     // --lost gives up a drive that works or stays, or refuses a dead one that retires
	RepeatRejected    Check = "repeat-rejected"   // the command of a removal fails because that has ended
	HeldDriveUsed     Check = "held-drive-used"   // a drive that waits for a confirmation has metadata
	ZoneOutage        Check = "zone-outage"       // the fault of one zone stops requests in another one
	SecondCluster     Check = "second-cluster"    // two clusters with one node name meet without an alarm, or the empty one serves
	WrongSuccessor    Check = "wrong-successor"   // an empty machine succeeds its node too early or never, or the predecessor still acts
	WrongReplacement  Check = "wrong-replacement" // a machine under a new name does not simply receive the shards of a lost one
	FarLeader         Check = "far-leader"        // a range stays with a leader that is far from its clients and its majority
	FalseReady        Check = "false-ready"       // a node that returns is ready before it has caught up, or never
	NeedlessRecovery  Check = "needless-recovery" // a store that has lost nothing does not serve without 'cairn recover'
	NoProgress        Check = "no-progress"       // a request fails although there is no fault
	StuckQueue        Check = "stuck-queue"       // events or replication wait without a reason
	StuckWalk         Check = "stuck-walk"        // a pass of the scrub or the census does not end
	SlowLinkFails     Check = "slow-link-fails"   // a request fails although links are only slow or full
	NotExpired        Check = "not-expired"       // a version stays although a lifecycle rule is due
	SpaceKept         Check = "space-kept"        // shards stay that belong to no version and no upload
	NotDurable        Check = "not-durable"       // data cannot be read after a power failure at the moment of a response
	WrongRace         Check = "wrong-race"        // the results of conflicting requests contradict each other
	WrongResponse     Check = "wrong-response"    // a status, an ETag, a range or a listing is not the predicted one
	WrongEvent        Check = "wrong-event"       // an event is missing or out of order, or no change or filter explains it
	RefusedStep       Check = "refused-step"      // status offers a command that cairn refuses
	TooCautious       Check = "too-cautious"      // everything has settled, but a claim says less than is true
)

// Claims about backups and tiers at a provider.
const (
	FalseRound        Check = "false-round"         // a listed round does not restore the objects of its time
	LastRoundRemoved  Check = "last-round-removed"  // the last round of a store is deleted, or a round within its retention is not listed
	EarlyRemoteDelete Check = "early-remote-delete" // a file at the provider is overwritten, or deleted before its time
	EarlyLocalDelete  Check = "early-local-delete"  // a local copy is removed before a round names the remote one
	ClearTextOffsite  Check = "clear-text-off-site" // the provider can read data or a name
	DrillWrites       Check = "drill-writes"        // a drill accepts a write, or changes the bucket
	UnconfirmedChange Check = "unconfirmed-change"  // a restored store deletes there, or writes more than a lease, before its confirmation
	RestoreEffect     Check = "restore-effect"      // a restored store affects another store, or uses a target before its confirmation
	LeftBucketWritten Check = "left-bucket-written" // a bucket without the backup or a class gets a round
	BucketGrows       Check = "bucket-grows"        // the bucket of a backup keeps growing although the store does not
	FalseRetrieval    Check = "false-retrieval"     // RestoreObject is complete, but the object cannot be read
)
