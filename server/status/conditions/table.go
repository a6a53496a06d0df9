package conditions

import (
	"slices"
	"time"

	"cairn/server/status"
)

// Table returns all conditions, in the order of the manual.
func Table() []Row {
	return slices.Concat(ofData(), ofColderClasses(), ofChecks(), ofKeys(), ofNodes(), ofBuckets(), ofDisks(), ofHistories(),
		replicationConditions(), importConditions(), offsiteConditions())
}

// ofData returns the conditions of objects and metadata.
func ofData() []Row {
	return []Row{{
		Name: "lost-objects", Severity: status.Critical, Shown: true,
		When:  "objects have lost more shards than their storage class can replace",
		Title: "Objects cannot be read",
		Do:    lostObjectsAdvice,
		Rules: []Rule{{Alert: "CairnObjectsLost", Expr: `max by (job) (cairn_lost_objects) > 0`, Summary: "{{ $value }} objects cannot be read"}},
		find:  lostObjects,
	}, {
		Name: "unreadable", Severity: status.Critical, After: 10 * time.Second, Shown: true,
		When:  "so many drives are down that some data cannot be read now",
		Title: "Some data cannot be read now",
		Do:    "Too many drives are down: bring back the nodes and drives that 'cairn status' names",
		Rules: []Rule{{Alert: "CairnDataUnreadable", Expr: `max by (job) (cairn_unreadable_placement_groups) > 0`, For: "1m"}},
		find:  func(v *View) []found { return one(v.Status.Redundancy.Unreadable > 0) },
	}, {
		Name: "redundancy-low", Severity: status.Critical, After: time.Minute, Shown: true,
		When:  "the loss of one more drive would lose data",
		Title: "The loss of one more drive would lose data",
		Do:    "Bring back or replace the drives and nodes that are down: cairn cannot rebuild their shards before that. Keep all others running until 'cairn status' reports the data as healthy",
		Rules: []Rule{{Alert: "CairnOneDriveFromLoss", Expr: `max by (job) (cairn_at_risk_objects{spare="0"}) > 0`, For: "5m", Summary: "{{ $value }} objects would be lost with one more drive"}},
		find: func(v *View) []found {
			risk := v.Status.Redundancy.AtRisk
			return one(risk != nil && risk.BareObjects > 0)
		},
	}, {
		Name: "metadata", Severity: status.Critical, After: 15 * time.Second, Unready: true, Consequence: true,
		When:  "a metadata group has no leader, so it can be neither read nor changed",
		Title: "Some metadata cannot be read or changed (group %s)",
		Do:    "Bring back the nodes and drives that 'cairn status' names",
		Rules: []Rule{{Alert: "CairnMetadataUnavailable", Expr: `max by (job, group) (cairn_raft_has_leader) == 0`, For: "1m", Summary: "Group {{ $labels.group }} of the metadata has no leader"}},
		find:  leaderless,
	}, {
		Name: "metadata-copy", Severity: status.Warning, After: 10 * time.Minute, Consequence: true,
		When:  "a copy of the metadata has stopped",
		Title: "A copy of metadata group %s has stopped",
		Do:    stoppedCopyAdvice,
		find:  stoppedCopies,
	}, {
		Name: "metadata-behind", Severity: status.Warning, After: 10 * time.Minute, Consequence: true,
		When:  "a copy of the metadata lacks recent changes, so fewer nodes or drives may fail",
		Title: "The metadata on {node} is catching up",
		Do:    "Keep the other nodes and drives running until this ends. If it lasts, check the network and the disks of that node",
		find:  votersBehind,
	}, {
		Name: "metadata-damaged", Severity: status.Critical, Shown: true,
		When:  "a check found damaged metadata, keys or contents",
		Title: "Metadata is damaged",
		Do:    "Run 'cairn verify --repair': it replaces damaged copies if others are intact, and lists the data that only a backup can restore",
		find:  metadataDamaged,
	}, {
		Name: "repair-stuck", Severity: status.Warning, After: time.Hour, Consequence: true,
		When:  "cairn cannot repair some data",
		Title: "Some data cannot be repaired yet",
		Do:    "Bring back or replace drives that are down, and free space on full ones. 'cairn verify --repair' tries again, and lists the objects that you must restore from a backup or delete",
		find:  repairStuck,
	}, {
		Name: "zone-rule", Severity: status.Warning, After: 10 * time.Minute, Shown: true,
		When:  "the loss of a zone would lose some data, although the drives allow a safer placement",
		Title: "Data is not spread over the zones as it should be",
		Do:    "cairn moves it automatically. If 'cairn status' still reports it after a day, please report a bug",
		find:  zoneRule,
	}, {
		Name: "class-short", Severity: status.Notice,
		When:  "a cluster does not survive the loss of every machine, usually because it has no protection level since an upgrade",
		Title: "Some machines of the cluster must not fail",
		Do: "If one of them stops, objects may be unavailable until it is back. 'cairn protect' shows which levels would change that " +
			"(docs/guides/two-machines.md)",
		find: classesShort,
	}, {
		Name: "level-unmet", Severity: status.Warning, After: time.Minute,
		When:  "drives or nodes were removed, and the others cannot give the level that was chosen with `cairn protect`",
		Title: "The drives cannot give the chosen protection level",
		Do:    "Objects get less protection. Add drives or nodes, or choose another level: 'cairn protect' lists those that are possible",
		find:  levelUnmet,
	}, {
		Name: "layout-held", Severity: status.Warning, After: time.Minute,
		When:  "new drives, shared hardware or restored settings would shrink the store or lower its protection",
		Title: "A change of the layout waits for your confirmation",
		Do:    "cairn keeps the present layout. 'cairn status' shows the reason, and how to confirm the change",
		find:  layoutHeld,
	}, {
		Name: "medium-unmet", Severity: status.Warning, After: time.Minute,
		When:  "the medium of a storage class has too few drives for its protection level or its data, so the class uses all drives",
		Title: "The medium of %s has too few drives",
		Do:    "The class uses all drives until its medium can give its protection level and has room for its data. Add drives of its medium, correct their labels, or run 'cairn media %s=any'",
		find:  ofAssignedClasses(func(c status.ClassMedium) bool { return c.Unmet }),
	}}
}

// ofChecks returns the conditions of the background checks.
func ofChecks() []Row {
	return []Row{{
		Name: "check-late", Severity: status.Warning, After: time.Hour,
		When:  "a pass of the scrub or the census has taken more than 14 days, or a check of the metadata more than a day",
		Title: "A background check is late",
		Do:    lateCheckAdvice,
		find:  lateChecks,
	}}
}

// ofKeys returns the conditions of encryption keys and credentials.
func ofKeys() []Row {
	return []Row{{
		Name: "keys-missing", Severity: status.Critical, After: 30 * time.Second, Unready: true,
		When:  "a node cannot open the encryption keys, so it cannot read encrypted objects",
		Title: "{Node} cannot open the encryption keys",
		Do:    "Give it the seal key (--seal-key-file), or run 'cairn keys import keys.json --passphrase @passphrase.txt' with a saved copy of the keys",
		find:  reported("keys-missing"),
	}, {
		Name: "keys-unsaved", Severity: status.Warning, After: 10 * time.Minute, Consequence: true,
		When:  "a single loss, for example of your seal key, would make all encrypted objects unreadable",
		Title: "Encryption keys would be lost with %s",
		Do:    "Run 'cairn keys export keys.json', and keep the file apart from the drives",
		find:  keysUnsaved,
	}, {
		Name: "old-key-shares", Severity: status.Notice, Consequence: true,
		When:  "drives or keys have changed while a drive is down, so the other drives keep their previous key shares",
		Title: "The drives of {node} still have previous key shares",
		Do:    "Bring back or replace the drives that are down. Until then, drives that you remove can add up to the store's key: erase them before you give them away",
		find:  reported("old-key-shares"),
	}, {
		Name: "key-service", Severity: status.Critical, After: time.Minute,
		When:  "a key service is unreachable or rejects requests, or its token expires soon",
		Title: "Key service %s needs attention",
		Do:    "Objects that are encrypted with its keys cannot be read without it: check its address, token and policies ('cairn keys list')",
		find:  reported("key-service"),
	}, {
		Name: "credentials", Severity: status.Warning, After: time.Minute,
		When:  "nodes have different root credentials",
		Title: "{Node} does not have the same root credentials as most nodes",
		Do:    "Clients that use the root credentials get InvalidAccessKeyId there. Copy credentials.json from another node's data directory, or configure the same root credentials. Then restart the node",
		find:  reported("credentials"),
	}, {
		Name: "credentials-revoked", Severity: status.Critical,
		When:  "the configuration has credentials that were revoked, as after the rollback of a deployment",
		Title: "{Node} is configured with revoked credentials",
		Do:    "Configure a new secret key for root, or the account that status names, on every node. Restart the nodes that do not reload it",
		find:  reported("credentials-revoked"),
	}, {
		Name: "settings", Severity: status.Warning, After: 15 * time.Minute,
		When:  "a setting that must be equal on all nodes differs",
		Title: "The setting %s differs between nodes",
		Do:    "Configure the same value on all nodes, and restart those that change, one at a time",
		find:  reported("settings"),
	}, {
		Name: "certificate", Severity: status.Warning,
		When:  "a certificate expires soon and was not renewed",
		Title: "A certificate expires soon",
		Do:    "For S3, write a new certificate to the files of --tls-cert and --tls-key. For a node, see its log, and check that it can reach another node at the cluster port. For the certificate authority, run 'cairn cluster rotate-ca'",
		Rules: []Rule{{Alert: "CairnCertificateEnds", Expr: `min by (job, of, node) (cairn_certificate_days_left{of!="authority"}) < 30 or min by (job, of, node) (cairn_certificate_days_left{of="authority"}) < 365`,
			Summary: "The {{ $labels.of }} certificate {{ $labels.node }} expires in {{ $value }} days", Action: "'cairn status' shows how to renew it"}},
		find: certificates,
	}}
}

// ofNodes returns the conditions of nodes.
func ofNodes() []Row {
	return []Row{{
		Name: "down", Severity: status.Critical, After: 2 * time.Minute, Unready: true,
		When:  "no node of the store responds: only Prometheus can report it",
		Title: "No node of the store responds",
		Do:    "Start them: 'systemctl start cairn'. 'journalctl -u cairn' shows why they stopped",
		Rules: []Rule{{Alert: "CairnDown", Expr: `max by (job) (up{job="cairn"}) == 0 or absent(up{job="cairn"})`}},
	}, {
		Name: "not-ready", Severity: status.Critical, After: time.Minute, Unready: true, Consequence: true,
		When:  "a node is running, but responds to all requests with 503",
		Title: "{Node} serves no requests",
		Do:    "Run 'cairn status' on that node for the reason. If it cannot record requests for the audit trail, free space in its data directory, and see 'cairn audit status'",
		Rules: []Rule{{Alert: "CairnNotReady", Expr: `cairn_ready == 0`, For: "2m", Summary: "{{ $labels.instance }} serves no requests", Action: "'cairn status' on that node shows the reason"}},
		find:  notReady,
	}, {
		Name: "errors", Severity: status.Warning, After: 10 * time.Minute,
		When:  "more than 5 % of the requests fail: only Prometheus can report it",
		Title: "Requests fail",
		Do:    "'cairn status' and the logs show the reason",
		Rules: []Rule{{Alert: "CairnErrors", Expr: `sum by (job) (rate(cairn_s3_requests_total{status=~"5.."}[5m])) / sum by (job) (rate(cairn_s3_requests_total[5m])) > 0.05`, Summary: "{{ $value | humanizePercentage }} of the requests fail"}},
	}, {
		Name: "node-away", Severity: status.Warning, After: time.Minute, Dated: true,
		When:  "a node is unreachable",
		Title: "{Node} is unreachable",
		Do:    nodeAwayAdvice,
		Rules: []Rule{{Alert: "CairnNodeAway", For: "2m"}},
		find:  nodesAway,
	}, {
		Name: "second-cluster", Severity: status.Critical,
		When:  "two clusters with the same node name meet, usually because an emptied first node has kept `--cluster-init`",
		Title: "Two clusters have a node %s",
		Do: "Clients may reach two stores. Stop the node that was emptied or rolled back, and see " +
			"\"A second cluster\" in docs/failures/network.md",
		find: reported("second-cluster"),
	}, {
		Name: "node-excluded", Severity: status.Warning, After: time.Minute,
		When:  "a node runs, but counts as down because its links to other nodes fail",
		Title: "{Node} is excluded because of its network",
		Do:    "'cairn status' names the links and the likely cause, and 'cairn doctor' tests them. The node returns automatically",
		find:  linksFailing("node-excluded"),
	}, {
		Name: "link-failing", Severity: status.Warning, After: time.Minute,
		When:  "a link between two nodes fails, and neither is excluded",
		Title: "Not all nodes can reach {node}",
		Do:    "'cairn status' names the links and the likely cause, and 'cairn doctor' tests them. Writes can fail until they work",
		find:  linksFailing("link-failing"),
	}, {
		Name: "leave-stuck", Severity: status.Warning, After: 10 * time.Minute,
		When:  "the removal of a node or drive needs an operator",
		Title: "%s cannot be removed yet",
		Do:    "'cairn status' shows what the removal is waiting for. Bring back nodes and drives that are down, or add drives if space is short. To cancel the removal, repeat its command with --cancel",
		find:  leavesStuck,
	}, {
		Name: "data-directory-full", Severity: status.Warning, After: time.Minute,
		When:  "the file system of a node's data directory is almost full",
		Title: "The data directory of {node} has no space left",
		Do:    "Free space on that file system, but do not delete cairn's files",
		find:  dataDirsFull,
	}, {
		Name: "data-directory-unusable", Severity: status.Warning,
		When: "the data directory of a single-node store was read-only, broken or not mounted at the start, so a directory in memory " +
			"stands in for it",
		Title: "The data directory of {node} is not in use",
		Do:    "Mount, repair or replace its disk, let the server's user write to it, and restart the server",
		find:  reported("data-directory-unusable"),
	}, {
		Name: "clock", Severity: status.Warning, After: time.Minute,
		When:  "a node's clock is wrong, or nothing confirms it",
		Title: "The clock of %s is wrong or unconfirmed",
		Do:    "Check the machine's clock, and synchronize it with NTP. 'cairn status' shows what is wrong with it",
		find:  clocks,
	}, {
		Name: "crypto-fault", Severity: status.Critical,
		When:  "cairn's own AES-GCM has failed a self-test, so the processor, the memory or the build is faulty",
		Title: "{Node} has failed a cryptographic self-test",
		Do:    "The node has stopped using that code. Test the machine's processor and memory, and restart the node with --standard-crypto. If the hardware is sound, please report a bug",
		find:  reported("crypto-fault"),
	}, {
		Name: "directory", Severity: status.Warning, After: 2 * time.Minute,
		When:  "the LDAP directory is unreachable, or returns incomplete results",
		Title: "{Node} cannot check the users of the directory",
		Do:    "Its users may keep their access, even if they are disabled there. Run 'cairn ldap test' to find the cause",
		find:  reported("directory"),
	}, {
		Name: "users-partly-disabled", Severity: status.Notice,
		When:  "a release before 0.4.0 has disabled all keys of a user who has a password",
		Title: "Users with disabled keys can still sign in",
		Do:    "Disable each of these users again. To keep its password and links, disable only one of its keys",
		find:  reported("users-partly-disabled"),
	}, {
		Name: "audit", Severity: status.Warning, After: 10 * time.Minute,
		When:  "audit records cannot be delivered, or were dropped",
		Title: "Audit records of {node} are not delivered",
		Do:    "'cairn audit status' shows the cause. Repair the bucket or target that receives the records: cairn then delivers those that are waiting",
		find:  reported("audit"),
	}, {
		Name: "events", Severity: status.Warning,
		When:  "events for a target have been queued for 5 minutes, or its queue is full and writes fail",
		Title: "Events for %s are not delivered",
		Do:    "'cairn events status' shows the reason",
		Rules: []Rule{{Alert: "CairnEventsWait", Expr: `max by (job, target) (cairn_events_oldest_seconds) > 300`, For: "5m", Summary: "Events for {{ $labels.target }} have been waiting for {{ $value | humanizeDuration }}", Action: "'cairn events status' shows the reason"}},
		find:  events,
	}, {
		Name: "events-dead", Severity: status.Warning,
		When:  "events kept failing while their target accepted others, and are stored as dead letters",
		Title: "Target %s has dead letters",
		Do: "'cairn events dead %s' shows their errors. Repair the receiver: cairn retries them automatically. " +
			"If the receiver will never accept them, run 'cairn events discard %s'",
		find: deadLetters,
	}, {
		Name: "events-dropped", Severity: status.Warning, Lasts: 24 * time.Hour,
		When:  "events were dropped within the last day, because their queue was full or too old, or their target was removed",
		Title: "Events for %s were dropped",
		Do:    "'cairn events status' counts them for each bucket",
		find:  droppedEvents,
	}}
}

// ofBuckets returns the conditions of quotas and history.
func ofBuckets() []Row {
	return []Row{{
		Name: "quota", Severity: status.Warning, OfBucket: true,
		When:  "a bucket or an account has used 90% of its quota",
		Title: "The quota of %s is at least 90% full",
		Do:    "Uploads above the quota are rejected. Delete objects, or raise the quota: see 'cairn limits set --help'",
		find:  reported("quota"),
	}, {
		Name: "archive-unreadable", Severity: status.Warning, After: 2 * time.Minute, Consequence: true,
		When:  "RestoreObject cannot read the data of an archived version",
		Title: "{Node} cannot restore archived objects",
		Do:    "cairn keeps trying, and the status names an object. Bring back the drives that are down, or delete the version if it is lost",
		find:  reported("archive-unreadable"),
	}, {
		Name: "quota-unknown", Severity: status.Warning, Consequence: true,
		When:  "a node cannot read the usage of buckets with quotas in time",
		Title: "{Node} cannot read the usage for quotas",
		Do:    "Quotas can be exceeded, and some uploads get 503. Bring back the nodes and drives that 'cairn status' shows as down or slow",
		find:  reported("quota-unknown"),
	}, {
		Name: "history-shortened", Severity: status.Warning, OfBucket: true,
		When:  "a shorter period of a bucket's history is waiting to begin",
		Title: "The history of bucket %s will become shorter",
		Do:    "'cairn bucket history %s' shows when the period changes. If that is not intended, set the previous period again with --days before then",
		find:  reported("history-shortened"),
	}, {
		Name: "history-key", Severity: status.Warning, OfBucket: true,
		When:  "the deletion of a KMS key is scheduled, and a bucket's history needs the key",
		Title: "The history of bucket %s needs a KMS key whose deletion is scheduled",
		Do:    "cairn keeps the key until that history has ended. 'cairn status' names the key, and the command that cancels its deletion",
		find:  reported("history-key"),
	}, {
		Name: "bucket-restore", Severity: status.Warning, After: 2 * time.Minute, OfBucket: true,
		When:  "a bucket's latest restore is stuck, has failed in the last 24 hours, or may be undone by unsent writes of another site",
		Title: "The restore of bucket %s is incomplete",
		Do:    "'cairn bucket restore %s --status' shows the cause. Remove it, and repeat the restore if it has failed",
		find:  reported("bucket-restore"),
	}}
}

// ofDisks returns the conditions of drives and their space.
func ofDisks() []Row {
	return []Row{{
		Name: "drive-failing", Severity: status.Warning, After: 10 * time.Second, Dated: true,
		When:  "a drive does not work",
		Title: "Drive %s does not work",
		Do:    "'cairn status' shows the cause and the next step. cairn uses the drive again when it works, and rebuilds it on an empty disk",
		Rules: []Rule{{Alert: "CairnDriveAway", For: "2m", Action: "'cairn status' shows what to do"}},
		find:  drivesFailing,
	}, {
		Name: "drive-rotten", Severity: status.Warning,
		When:  "8 different shards on a drive were found damaged",
		Title: "Drive %s damages data",
		Do:    "cairn rebuilds the damaged shards. 'cairn drive retire %s' moves its data to other drives. Then replace the disk",
		Rules: []Rule{{Alert: "CairnDriveFails"}},
		find:  drivesCorrupt,
	}, {
		Name: "disk-failing", Severity: status.Warning,
		When:  "a disk reports that it is failing (SMART)",
		Title: "A disk of drive %s reports that it is failing",
		Do:    "Replace the disk soon. Unless it is part of a RAID, first add another drive if you need one, and move the data: 'cairn drive retire %s'",
		find:  disksFailing,
	}, {
		Name: "drive-slow", Severity: status.Warning, After: time.Hour, Dated: true,
		When:  "a drive is much slower than its peers for the whole time",
		Title: "Drive %s is much slower than its peers",
		Do:    "cairn reads from other drives where it can. Check its cable, its health (smartctl -a) and what else uses it. To replace it, first move its data to other drives: 'cairn drive retire %s'",
		find:  drivesSlow,
	}, {
		Name: "drive-full", Severity: status.Warning, After: 10 * time.Second,
		When:  "a drive is full",
		Title: "Drive %s is full",
		Do:    "It accepts no more data: add drives, or delete objects",
		Rules: []Rule{{Alert: "CairnDriveFull", For: "1m"}},
		find:  drivesFull,
	}, {
		Name: "zone-full", Severity: status.Critical, After: 10 * time.Second,
		When:  "the store rejects uploads for lack of space, or all drives of a zone are full",
		Title: "All drives in zone %s are full",
		Do:    "Add drives there, or delete objects",
		find:  zonesFull,
	}, {
		Name: "medium-full", Severity: status.Critical, After: 10 * time.Second,
		When:  "the drives of the medium to which a storage class is assigned are full",
		Title: "The medium of %s is full",
		Do:    "Uploads and transitions to this class fail. Delete objects, move them to another class, add drives of its medium, or run 'cairn media %s=any'",
		find:  ofAssignedClasses(func(c status.ClassMedium) bool { return c.Full && !c.Unmet }),
	}, {
		Name: "room", Severity: status.Warning, After: time.Minute,
		When:  "at the present rate, the drives will be full within 14 days (`cairn alarms tell ops --room-days 30`)",
		Title: "The drives will soon be full",
		Do:    "Add drives to the zone that 'cairn status' names, or delete objects",
		Rules: []Rule{{Alert: "CairnRoomEnds", Expr: `min by (job) (cairn_room_seconds) < 14 * 86400`, For: "30m", Summary: "The drives will be full in {{ $value | humanizeDuration }}", Action: "Add drives, or delete objects"}},
		find:  room,
	}, {
		Name: "file-not-applied", Severity: status.Warning,
		When:  "a server could not apply the file of --apply",
		Title: "{Node} has not applied the file of --apply",
		Do:    "'cairn status' and the node's log show the cause. cairn retries temporary failures. Otherwise, correct the file and restart the node",
		find:  reported("file-not-applied"),
	}, {
		Name: "proxy-untrusted", Severity: status.Notice,
		When:  "a request of the last hour had forwarding headers from an address that is not in --trusted-proxies",
		Title: "{Node} gets requests through a proxy that it does not trust",
		Do:    "If the address in 'cairn status' is your proxy, add it to --trusted-proxies and restart the node",
		find:  reported("proxy-untrusted"),
	}, {
		Name: "drive-retired", Severity: status.Notice,
		When:  "the configuration still names a drive that was retired",
		Title: "Drive %s was retired",
		Do:    "Remove the drive from the node's configuration",
		find:  drivesRetired,
	}, {
		Name: "paused", Severity: status.Notice,
		When:  "an operator or the conversion of an old store has paused data movement",
		Title: "Data movement is paused",
		Do: "cairn rebuilds missing shards, but moves nothing else: 'cairn cluster resume'. After an upgrade from 0.4.0 or earlier, " +
			"first read about colder classes in the changelog",
		find: func(v *View) []found { return one(v.Status.Paused) },
	}}
}

// ofHistories returns the conditions of copies that were put back, left behind or started twice.
func ofHistories() []Row {
	return []Row{{
		Name: "drive-rolled-back", Severity: status.Warning,
		When:  "an old snapshot or a copy took the place of a drive, or its start after a crash has skipped damaged data. After it has caught up, a notice remains for a day",
		Title: "Drive %s was rolled back to an earlier state, or has lost recent data",
		Do:    "It is catching up, and any outdated metadata on it has no vote. Do not stop other drives or nodes until 'cairn status' says that the data is healthy",
		find:  drivesRolledBack,
	}, {
		Name: "metadata-set-aside", Severity: status.Warning,
		When:  "a drive has returned after a recovery, restore or rollback, or its metadata differed from the other copies",
		Title: "The metadata in %s may have changes that the store lacks",
		Do: "Check whether clients miss any writes: see \"Metadata that was set aside\" in docs/failures/recovery.md. Then run " +
			"'cairn aside delete %s'",
		find: metadataSetAside,
	}, {
		Name: "node-cloned", Severity: status.Warning,
		When:  "a copy of a running node was started within the last hour",
		Title: "A clone of {node} was started",
		Do:    "cairn has rejected the clone, and 'cairn status' shows its address. Shut it down. If that machine is the original, its log says how to bring it back",
		find:  reported("node-cloned"),
	}}
}
