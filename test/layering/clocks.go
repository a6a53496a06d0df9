package layering

// Reasons that several functions share.
const (
	shown    = "it is only shown, logged or measured"
	inMemory = "both times are this process's own: a timeout, which the wall clock cannot change"
	dated    = "it dates something, and never goes back"
	received = "a client, node or certificate is judged as long as it is connected; the next request is judged anew"
	expires  = "a right ends as soon as any clock says so; a new one can be had"
	early    = "too early is harmless here"
)

// clockDecisions lists the functions that compare a clock that may be wrong (the wall clock, or the time of a range or
// of the system group, which follows it) with something that was stored or received, and says why such a clock is right
// there. Whatever deletes, expires, signs or schedules something that cannot be undone takes a topology.Time instead.
// Timeouts need no entry. "package.*" stands for all functions of a package.
func clockDecisions() map[string]string {
	return map[string]string{
		"server/status/alarms.AddLasting": shown,
		"server/status/overview.Queues":   shown,

		"server/status/overview.isOutdated":            "as for foundAfter",
		"server/status/overview.reliesOnRestingDrives": "a wrong clock wakes the drives once more, or trusts an older test of them",

		"cluster/meta/metarpc.proposeOn": inMemory,

		// Generations.
		"cluster/controller/generation.Next": "it only orders generations, and rises whatever the clock says; no order gives up a write",

		// Times that operators type.
		"cmd/cairn/cli.readTime":  shown,
		"cmd/cairn/cli.wallClock": "today and yesterday mean the days of the operator's own clock",

		"server/admin.checkSignatureTime": received,

		// What the clocks themselves are judged by.
		"storage/topology.Ago":             "it finds times that were stored while a clock was ahead",
		"storage/topology.Reached":         "it is the store's proven time",
		"storage/topology.ReachedMS":       "it is the store's proven time",
		"cluster/raft/multiraft.*":         "it finds out which clock is right, and what is proven",
		"cluster/controller.compareClocks": "it measures clocks",
		"cluster/net/rpc.exchange":         "it measures clocks",
		"cluster/net/rpc.judge":            "it measures clocks",

		// Links and exports of keys.
		"cluster/net/links.Review":           inMemory,
		"cluster/meta/sysstate.excludeNodes": "a wrong clock only makes an excluded node wait longer or shorter for its return",
		"server/keys/escrow.Record":          "it only rejects a time in the future",

		// Off-site repositories.
		"server/recovery/offsite/repository.expiredAt":    "all times are the provider's, and the last round never expires",
		"server/recovery/offsite/repository.coveredUntil": "all times are the provider's, and what a manifest names stays",
		"server/recovery/offsite.Needed":                  "a round that misses data reads its range again",
		"server/recovery/offsite.prunes":                  "it only starts a pruning, which follows the provider's clock",
		"server/recovery/offsite.pauses":                  early,
		"server/recovery/offsite.IsCurrent":               "it is shown, and otherwise as for Needed",
		"server/recovery/offsite/tier.readVersion":        "it follows the clock by which the restore of the version ends",
		"s3api/objects.offsiteDays":                       "it follows the clock by which the restore of the version ends",
		"server/recovery/offsite.isReported":              shown,
		"server/recovery/offsite.isRecent":                shown,
		"server/recovery/offsite.isWithinRetention":       shown,
		"server/recovery/offsite.reportsFuller":           shown,
		"server/recovery/offsite.isGivenUp":               "it only lets a retrieval begin",
		"server/recovery/offsite/tier.skipsWaiting":       "the time is from this process, and only spares requests",
		"server/recovery/offsite/repository.WouldKeep":    "all times are the provider's, and it only raises an alarm",
		"server/status/overview.backupOf":                 shown,

		// The lease of cairn apply.
		"server.isHeld": "a wrong clock ends the lease early, and its holder then stops at the next renewal",

		// History of buckets.
		"cluster/meta/rangestate.hideOrFree": "it dates the end of a hidden version, which only rises; " +
			"whether an end has come follows topology.Time",
		"cluster/meta/rangestate.restoreKeys": "a command that comes too early is refused, and changes nothing",

		// Restores of buckets.
		"server/recovery/history.Changes":         shown,
		"server/recovery/history.PlanPurge":       "it only rejects a time in the future",
		"server/recovery/history.count":           shown,
		"server/recovery/history.selectPast":      received,
		"server/recovery/history.completeSinceMS": "a clock that is ahead only causes a warning, and makes a restore hide fewer versions",
		"server/recovery/history.isLocked":        "it predicts whether a version is locked, and the range decides by topology.Time",

		// Usage reports.
		"server/limits/usage.measure": "it dates sizes, only on a day that topology.Time has reached, and never before the last one",

		// Restores of buckets with other sites.
		"cluster/meta/sysstate.setHome":                     "it dates a period by the same clocks as the versions that a restore selects",
		"server/replication/failover.SitesWithUnsentWrites": "only for a bucket without a home, whose other sites may write at any time anyway",
		"server/replication/replicate.awaitArrival":         "both times are from this node's clock, and a comparison of the keys follows",

		// Periods of history.
		"s3api/objects.requestPeriod": "it only dates the period; a shorter one begins by topology.Time",
		"server/recovery/history.Get": shown,

		// Time of ranges and of the system group.
		"cluster/controller.load":         dated,
		"cluster/meta/metaclient.NowMS":   dated,
		"cluster/meta/metaclient.groupMS": "a command is issued by its group's time, and again if the group refuses it",
		"cluster/meta/metaclient.join":    "a command is issued by its group's time, and again if the group refuses it",
		"cluster/meta/metaclient.outside": "a command is issued by its group's time, and again if the group refuses it",
		"cluster/meta/rangestate.late":    "a command that may be a repeat is refused, and changes nothing",
		"cluster/meta/rangestate.expired": "outcomes of commands end when repeats are refused, by the same clock",
		"cluster/meta/rangestate.leave":   dated,
		"cluster/meta/rangestate.tooOld":  "a write that took too long is refused, and changes nothing",
		"cluster/meta/sysstate.begin":     dated,
		"cluster/meta/sysstate.late":      "a command that may be a repeat is refused, and changes nothing",
		"cluster/meta/sysstate.outcome":   "outcomes of commands end when repeats are refused, by the same clock",
		"cluster/meta/sysstate.remember":  dated,
		// Chunks are dated by the same clock. One that is behind keeps more.
		"cluster/meta/sysstate.keepUnnamed": dated,
		"server/status/overview.foundAfter": "a wrong clock keeps a finding for one more verification, " +
			"or hides it until the next daily check",
		"storage/repair.awaitsStartDelay":         "a pass of the scrub begins up to two minutes earlier or later",
		"cluster/controller.recentRollback":       "a status mentions a rollback for a little more or less than a day",
		"cluster/controller.Undecided":            "a status recommends the last resort a few minutes early or late",
		"server/recovery/backup.findOlderBackups": "a backup that is taken for interrupted fails, and the complete one there stays",

		// Object lock, restores, tiers.
		"storage.VersionNumber":                        "numbers rise whatever the clock says",
		"cluster/meta/rangestate.observe":              "a version that seems too far ahead is refused, changes nothing, and is sent again",
		"cluster/meta/rangestate.requestWalk":          shown,
		"cluster/meta/rangestate.number":               "it orders an imported version by its date, and removes nothing",
		"cluster/meta/rangestate.classify":             "it predicts the number of an imported version, and changes nothing",
		"cluster/meta/rangestate.protectOwnData":       "it compares the numbers that decide which version is current, and only refuses",
		"server/recovery/checker.Step":                 early,
		"s3api/auth/directory.setBlock":                "a block by the clock alone is provisional",
		"cluster/meta/rangestate.add":                  "as for number",
		"cluster/meta/rangestate.versionBySeq":         "as for number",
		"server/migration/importer.retainsLonger":      "only decides whether a report names a retention",
		"server/migration/importer.refresh":            "the time of the switch is from the same clock, and decides only whether new tags are copied or reported",
		"server/migration/importer.Switched":           "it waits for a few seconds at most",
		"s3api/objects.Condition":                      received,
		"cluster/meta/rangestate.putMarker":            dated,
		"cluster/meta/rangestate.mergeLocks":           "it orders two changes of a lock by their numbers; a retention ends by the proven time",
		"server/migration/importer.hasClients":         "the switch is dated by the same clock, which never goes back; afterwards, more is kept",
		"cluster/meta/rangestate.expiryNumber":         "it reads only the site from the number of a delete",
		"server/migration/importer.observeDate":        "it measures clocks",
		"server/replication/failover.catchUp":          "it only chooses when to compare again, and empty queues end a move",
		"server/replication/failover.confirm":          "it takes the latest time, so that a release is not dated before its holds",
		"server/replication/failover.holdReturned":     "it only saves writes of a hold that exists",
		"server/replication/failover.step":             "both times are by the clock of this node, and a held change keeps its queue behind",
		"server/replication/replicate.EndConsents":     "a consent that ends early makes changes fail visibly, and one that ends late covers no newer object",
		"server/replication/replicate.isReleased":      "a release is never dated before its own holds, and an operator has confirmed it",
		"server/replication/replicate.summarizeQueues": shown,
		"server/replication/s3dest.*":                  "it takes the destination's clock, by which that store itself ends a retention",
		"server/replication/replicate.testDestination": "it reports the difference, and the changes stay queued",
		"server/replication/replicate.reportLate":      "it only causes an event about a delay",
		"cluster/meta/rangestate.entryLate":            "it only causes an event about a delay",
		"cluster/meta/rangestate.sureOf": "it takes the earlier of the range's time and the proven one. " +
			"Only the replay of a command from before format 3 goes by the range's time alone",
		"cluster/meta/rangestate.endsRetentionEarly": "it only refuses a replica that the numbers of its lock would admit",
		"cluster/meta/rangestate.locked":             "it goes by sureOf",
		"cluster/meta/rangestate.retained":           "it goes by sureOf",
		"cluster/meta/rangestate.restore":            "a restore that seems to be over is begun again",
		"cluster/meta/rangestate.Readable":           "an archived object is readable again once the clock is right",
		"cluster/meta/rangestate.TierOf":             "an archived object is readable again once the clock is right",
		"cluster/meta/rangestate.accessed":           dated,
		"cluster/meta/rangestate.touchEntry":         dated,
		"cluster/meta/rangestate.EarlyMS":            shown,
		"cluster/meta/rangestate.follow":             "the event comes when the restore is ready",
		"cluster/meta/rangestate.due":                "delivery names only timers that are due by the proven time",
		"s3api/objects.RestoreObject":                early,
		"s3api/objects.expiryAfterRetrieval":         "it only extends a restore",
		"server/lifecycle.retrieveDue":               early,
		"s3api.restoreStatus":                        shown,
		"s3api.setArchiveStatus":                     shown,
		"s3api/objects.noteAccess":                   dated,
		"s3api/objects.checkRead":                    "a condition on a date in the future is ignored, and the object returned",

		// Lifecycle rules: their worker decides by the proven time, a simulation by any time.
		"s3api/rules/lifecycle.*": "the caller gives the time",
		"server/lifecycle.*":      shown,

		// Requests and credentials.
		"s3api.check":                        received,
		"s3api.lockAsked":                    received,
		"s3api.retainUntil":                  received,
		"server.account":                     received,
		"s3api.signature":                    received,
		"s3api.usedAt":                       received,
		"s3api/auth/sigv4.Check":             received,
		"s3api/auth/sigv4.CheckTime":         received,
		"s3api/minio/minioapi.parseExpiry":   received,
		"s3api/minio/minioapi.serverInfo":    shown,
		"s3api/auth/sts.check":               received,
		"s3api/auth/credentials.checkGroups": expires,
		"s3api/auth/credentials.expired": "rejects sessions of an expired service account " +
			"by the later of the clock and the store's time, and removes nothing",
		"s3api/auth/credentials.holds":   expires,
		"s3api/auth/iam.Credential":      expires,
		"s3api/auth/iam.isRecentFailure": "a wrong clock only shortens or lengthens the pause after wrong passwords",
		"s3api/auth/iam.isFresh":         dated,
		"s3api/kms.awaitCopy":            "a wrong clock only skips or causes a short wait for a second copy of a key",
		"s3api/kms.latest":               "the later time makes a deletion come later",
		"server.find":                    expires,
		"server/console.keepTicket":      expires,
		"server/console.share":           expires,
		"server/console.createLink":      expires,
		"server/console.add":             shown,

		// Nodes and their certificates.
		"cluster/controller.Join":         received,
		"cluster/net/pki.Early":           "a certificate that begins later is renewed",
		"cluster/net/pki.Issue":           "an authority that seems to be over signs nothing until the clock is right",
		"cluster/net/pki.earlier":         "a certificate begins by the proven time",
		"cluster/net/pki.later":           "a certificate begins by the proven time",
		"cluster/net/pki.verify":          "an expired certificate still lets its owner renew it",
		"cluster/net/rpc.Join":            inMemory,
		"cluster/net/rpc.Run":             "a certificate is renewed early",
		"cluster/meta/sysstate.addNode":   expires,
		"cluster/meta/sysstate.succeeds":  "a successor is refused until its date differs from its predecessor's",
		"cluster/meta/sysstate.putToken":  expires,
		"server/netutil/tlsreload.valid":  "a certificate that is refused is looked at again a moment later",
		"server/netutil/tlsreload.Reload": shown,

		// Drives and data.
		"storage/chunkio.isProgressing":          inMemory,
		"storage/chunkio.isReceiving":            inMemory,
		"storage/chunkio.waitOf":                 inMemory,
		"storage/drive.anyShard":                 "it picks a shard at random",
		"storage/drive.dropOld":                  "what a late append brings back without its tombstone is an orphan, which scrub removes",
		"storage/drive.forget":                   "what a late append brings back without its tombstone is an orphan, which scrub removes",
		"storage/drive.stageRemove":              dated,
		"storage/drive.young":                    shown,
		"storage/drive.run":                      inMemory,
		"storage/drive.set":                      inMemory,
		"storage/drive.take":                     inMemory,
		"storage/drive.work":                     inMemory,
		"server/recovery/checker.isKnownCheck":   "only tells checks apart by their start",
		"storage/repair.failed":                  "only decides when status shows a problem",
		"storage/repair.needsPass":               early,
		"storage/repair.skipNew":                 "the next pass reads what this one leaves out",
		"storage/repair.Verified":                early,
		"storage/repair.check":                   "the chunk's range is asked, and judges by its own time",
		"storage/repair.isOld":                   "the chunk's range is asked, and judges by its own time",
		"storage/repair.fill":                    "a shard that comes later is found by Sweep",
		"storage/repair.lacking":                 early,
		"storage/repair.missing":                 early,
		"storage/repair.due":                     inMemory,
		"storage/repair.pickLocked":              inMemory,
		"storage/repair.ready":                   inMemory,
		"storage/repair.search":                  "it only selects the chunks about which their ranges are asked",
		"storage/repair.take":                    inMemory,
		"storage/repair/walker.*":                "it only schedules and paces checks, and reports them as late",
		"storage/drive/vfsx.LogResourceShortage": inMemory,
		"server/recovery/verify.unreferenced":    shown,

		// Events, records, alarms and figures.
		"server/status/alarms.dueFor":                  "a message too many, or one that comes when the silence is over",
		"server/status/alarms.merge":                   "a time from the future is replaced; an alarm too many, or one that begins later",
		"server/status/alarms.end":                     "a time from the future is replaced; an alarm that ends comes again",
		"server/monitoring/audit.searchBucket":         shown,
		"server/monitoring/audit.searchDay":            shown,
		"server/monitoring/audit/journal.Search":       shown,
		"server/monitoring/audit/journal.join":         shown,
		"server/status/overview.Step":                  "a forecast, which begins again",
		"server/status/overview.usageGrowth":           "a forecast, which begins again",
		"server/status/overview.TimeToFull":            "a forecast, which begins again",
		"server/status/overview.load":                  "a forecast, which begins again",
		"server/status/overview.downsample":            "a forecast, which begins again",
		"server/status/overview.Set":                   "only keeps findings for longer",
		"server/recovery/verify.loadCheckpoint":        "only decides whether drives are read again, and the report says so",
		"server/core.changeOver":                       inMemory,
		"server/status/conditions.KeyServiceFails":     shown,
		"server/events/delivery.acquire":               inMemory,
		"server/events/delivery.await":                 inMemory,
		"server/events/delivery.begin":                 inMemory,
		"server/events/delivery.choose":                inMemory,
		"server/events/delivery.dispatch":              inMemory,
		"server/events/delivery.grow":                  inMemory,
		"server/events/delivery.pause":                 inMemory,
		"server/events/delivery.tendLane":              inMemory,
		"s3api/client.untilDeadline":                   inMemory,
		"s3api/client.retryAfter":                      "it only chooses a pause, which is limited",
		"server/migration/importer.isDue":              "it only chooses when a failed copy is tried again",
		"server/events/delivery.timers":                inMemory,
		"server/events/delivery.fire":                  "it looks again a moment later; what is due is so by the proven time",
		"server/events.addState":                       shown,
		"server/events.from":                           shown,
		"server/monitoring/metrics.*":                  shown,
		"server/monitoring/doctor.*":                   shown,
		"server/replication/replicate.isComparisonDue": early,
		"server/replication/site.testCairn":            "it measures clocks",
		"server/replication/site.testS3":               "it measures clocks",
		"server/status.*":                              shown,
		"cmd/cairn/cli/show.*":                         shown,
		"server/events/target/webhook.retryAfter":      "the pause has a limit",

		"cluster/net/netsim.set":     inMemory,
		"cluster/net/rpc.FromStatus": inMemory,
	}
}
