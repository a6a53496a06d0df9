# Alerts for Prometheus, generated from the table in server/status/conditions.
# They report the same as 'cairn alarms': use them if you have an Alertmanager already.
# Every node reports the whole store, so the worst report counts. If the job is not named "cairn", change it in CairnDown.
groups:
  - name: cairn
    rules:
      - alert: CairnObjectsLost
        expr: max by (job) (cairn_lost_objects) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} objects cannot be read"
          action: "'cairn status' names them. Bring back the drives that have the missing shards, or restore the objects from a backup"
      - alert: CairnDataUnreadable
        expr: max by (job) (cairn_unreadable_placement_groups) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Some data cannot be read now"
          action: "Too many drives are down: bring back the nodes and drives that 'cairn status' names"
      - alert: CairnOneDriveFromLoss
        expr: max by (job) (cairn_at_risk_objects{spare="0"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} objects would be lost with one more drive"
          action: "Bring back or replace the drives and nodes that are down: cairn cannot rebuild their shards before that. Keep all others running until 'cairn status' reports the data as healthy"
      - alert: CairnMetadataUnavailable
        expr: max by (job, group) (cairn_raft_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Group {{ $labels.group }} of the metadata has no leader"
          action: "Bring back the nodes and drives that 'cairn status' names"
      - alert: CairnMetadataCopy
        expr: max by (job, subject) (cairn_condition{condition="metadata-copy"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A copy of metadata group {{ $labels.subject }} has stopped"
          action: "cairn replaces a damaged copy automatically. If the copy needs a newer version of cairn, upgrade its node"
      - alert: CairnMetadataBehind
        expr: max by (job, subject) (cairn_condition{condition="metadata-behind"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The metadata on node {{ $labels.subject }} is catching up"
          action: "Keep the other nodes and drives running until this ends. If it lasts, check the network and the disks of that node"
      - alert: CairnMetadataDamaged
        expr: max by (job, subject) (cairn_condition{condition="metadata-damaged"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "Metadata is damaged"
          action: "Run 'cairn verify --repair': it replaces damaged copies if others are intact, and lists the data that only a backup can restore"
      - alert: CairnRepairStuck
        expr: max by (job, subject) (cairn_condition{condition="repair-stuck"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Some data cannot be repaired yet"
          action: "Bring back or replace drives that are down, and free space on full ones. 'cairn verify --repair' tries again, and lists the objects that you must restore from a backup or delete"
      - alert: CairnZoneRule
        expr: max by (job, subject) (cairn_condition{condition="zone-rule"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Data is not spread over the zones as it should be"
          action: "cairn moves it automatically. If 'cairn status' still reports it after a day, please report a bug"
      - alert: CairnLevelUnmet
        expr: max by (job, subject) (cairn_condition{condition="level-unmet"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The drives cannot give the chosen protection level"
          action: "Objects get less protection. Add drives or nodes, or choose another level: 'cairn protect' lists those that are possible"
      - alert: CairnLayoutHeld
        expr: max by (job, subject) (cairn_condition{condition="layout-held"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A change of the layout waits for your confirmation"
          action: "cairn keeps the present layout. 'cairn status' shows the reason, and how to confirm the change"
      - alert: CairnMediumUnmet
        expr: max by (job, subject) (cairn_condition{condition="medium-unmet"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The medium of {{ $labels.subject }} has too few drives"
          action: "The class uses all drives until its medium can give its protection level and has room for its data. Add drives of its medium, correct their labels, or run 'cairn media {{ $labels.subject }}=any'"
      - alert: CairnClassWeaker
        expr: max by (job, subject) (cairn_condition{condition="class-weaker"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Colder classes survive less than STANDARD"
          action: "Add drives or delete objects: 'cairn status' shows what is missing. To accept less protection, give these classes a level of their own (docs/guides/storage-classes.md)"
      - alert: CairnColdDrives
        expr: max by (job, subject) (cairn_condition{condition="cold-drives"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Archives do not fit on the cold drives"
          action: "Archives use other drives if those can protect them. Add cold drives: 'cairn status' shows the cause"
      - alert: CairnLifecycleLate
        expr: max by (job, subject) (cairn_condition{condition="lifecycle-late"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Lifecycle rules on node {{ $labels.subject }} do not keep up"
          action: "'cairn lifecycle status' shows why they wait. If nothing fails, upload directly to the colder class, or add drives or nodes"
      - alert: CairnCheckLate
        expr: max by (job, subject) (cairn_condition{condition="check-late"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "A background check is late"
          action: "Damage can stay unnoticed until the check ends. Bring back or replace drives that are down or slow. If clients keep the drives busy, add drives"
      - alert: CairnKeysMissing
        expr: max by (job, subject) (cairn_condition{condition="keys-missing"}) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.subject }} cannot open the encryption keys"
          action: "Give it the seal key (--seal-key-file), or run 'cairn keys import keys.json --passphrase @passphrase.txt' with a saved copy of the keys"
      - alert: CairnKeysUnsaved
        expr: max by (job, subject) (cairn_condition{condition="keys-unsaved"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Encryption keys would be lost with {{ $labels.subject }}"
          action: "Run 'cairn keys export keys.json', and keep the file apart from the drives"
      - alert: CairnKeyService
        expr: max by (job, subject) (cairn_condition{condition="key-service"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Key service {{ $labels.subject }} needs attention"
          action: "Objects that are encrypted with its keys cannot be read without it: check its address, token and policies ('cairn keys list')"
      - alert: CairnCredentials
        expr: max by (job, subject) (cairn_condition{condition="credentials"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.subject }} does not have the same root credentials as most nodes"
          action: "Clients that use the root credentials get InvalidAccessKeyId there. Copy credentials.json from another node's data directory, or configure the same root credentials. Then restart the node"
      - alert: CairnCredentialsRevoked
        expr: max by (job, subject) (cairn_condition{condition="credentials-revoked"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.subject }} is configured with revoked credentials"
          action: "Configure a new secret key for root, or the account that status names, on every node. Restart the nodes that do not reload it"
      - alert: CairnSettings
        expr: max by (job, subject) (cairn_condition{condition="settings"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The setting {{ $labels.subject }} differs between nodes"
          action: "Configure the same value on all nodes, and restart those that change, one at a time"
      - alert: CairnCertificateEnds
        expr: min by (job, of, node) (cairn_certificate_days_left{of!="authority"}) < 30 or min by (job, of, node) (cairn_certificate_days_left{of="authority"}) < 365
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.of }} certificate {{ $labels.node }} expires in {{ $value }} days"
          action: "'cairn status' shows how to renew it"
      - alert: CairnDown
        expr: max by (job) (up{job="cairn"}) == 0 or absent(up{job="cairn"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No node of the store responds"
          action: "Start them: 'systemctl start cairn'. 'journalctl -u cairn' shows why they stopped"
      - alert: CairnNotReady
        expr: cairn_ready == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} serves no requests"
          action: "'cairn status' on that node shows the reason"
      - alert: CairnErrors
        expr: sum by (job) (rate(cairn_s3_requests_total{status=~"5.."}[5m])) / sum by (job) (rate(cairn_s3_requests_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests fail"
          action: "'cairn status' and the logs show the reason"
      - alert: CairnNodeAway
        expr: max by (job, subject) (cairn_condition{condition="node-away"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.subject }} is unreachable"
          action: "Start it, or repair its network. If it is lost, start an empty machine with its name and a new join token, or remove it"
      - alert: CairnSecondCluster
        expr: max by (job, subject) (cairn_condition{condition="second-cluster"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "Two clusters have a node {{ $labels.subject }}"
          action: "Clients may reach two stores. Stop the node that was emptied or rolled back, and see \"A second cluster\" in docs/failures/network.md"
      - alert: CairnNodeExcluded
        expr: max by (job, subject) (cairn_condition{condition="node-excluded"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.subject }} is excluded because of its network"
          action: "'cairn status' names the links and the likely cause, and 'cairn doctor' tests them. The node returns automatically"
      - alert: CairnLinkFailing
        expr: max by (job, subject) (cairn_condition{condition="link-failing"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Not all nodes can reach node {{ $labels.subject }}"
          action: "'cairn status' names the links and the likely cause, and 'cairn doctor' tests them. Writes can fail until they work"
      - alert: CairnLeaveStuck
        expr: max by (job, subject) (cairn_condition{condition="leave-stuck"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.subject }} cannot be removed yet"
          action: "'cairn status' shows what the removal is waiting for. Bring back nodes and drives that are down, or add drives if space is short. To cancel the removal, repeat its command with --cancel"
      - alert: CairnDataDirectoryFull
        expr: max by (job, subject) (cairn_condition{condition="data-directory-full"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The data directory of node {{ $labels.subject }} has no space left"
          action: "Free space on that file system, but do not delete cairn's files"
      - alert: CairnDataDirectoryUnusable
        expr: max by (job, subject) (cairn_condition{condition="data-directory-unusable"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "The data directory of node {{ $labels.subject }} is not in use"
          action: "Mount, repair or replace its disk, let the server's user write to it, and restart the server"
      - alert: CairnClock
        expr: max by (job, subject) (cairn_condition{condition="clock"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.subject }} is wrong or unconfirmed"
          action: "Check the machine's clock, and synchronize it with NTP. 'cairn status' shows what is wrong with it"
      - alert: CairnCryptoFault
        expr: max by (job, subject) (cairn_condition{condition="crypto-fault"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.subject }} has failed a cryptographic self-test"
          action: "The node has stopped using that code. Test the machine's processor and memory, and restart the node with --standard-crypto. If the hardware is sound, please report a bug"
      - alert: CairnDirectory
        expr: max by (job, subject) (cairn_condition{condition="directory"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.subject }} cannot check the users of the directory"
          action: "Its users may keep their access, even if they are disabled there. Run 'cairn ldap test' to find the cause"
      - alert: CairnAudit
        expr: max by (job, subject) (cairn_condition{condition="audit"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Audit records of node {{ $labels.subject }} are not delivered"
          action: "'cairn audit status' shows the cause. Repair the bucket or target that receives the records: cairn then delivers those that are waiting"
      - alert: CairnEventsWait
        expr: max by (job, target) (cairn_events_oldest_seconds) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Events for {{ $labels.target }} have been waiting for {{ $value | humanizeDuration }}"
          action: "'cairn events status' shows the reason"
      - alert: CairnEventsDead
        expr: max by (job, subject) (cairn_condition{condition="events-dead"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "Target {{ $labels.subject }} has dead letters"
          action: "'cairn events dead {{ $labels.subject }}' shows their errors. Repair the receiver: cairn retries them automatically. If the receiver will never accept them, run 'cairn events discard {{ $labels.subject }}'"
      - alert: CairnEventsDropped
        expr: max by (job, subject) (cairn_condition{condition="events-dropped"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "Events for {{ $labels.subject }} were dropped"
          action: "'cairn events status' counts them for each bucket"
      - alert: CairnQuota
        expr: max by (job, subject) (cairn_condition{condition="quota"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "The quota of NAME is at least 90% full; 'cairn status' shows the name"
          action: "Uploads above the quota are rejected. Delete objects, or raise the quota: see 'cairn limits set --help'"
      - alert: CairnArchiveUnreadable
        expr: max by (job, subject) (cairn_condition{condition="archive-unreadable"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.subject }} cannot restore archived objects"
          action: "cairn keeps trying, and the status names an object. Bring back the drives that are down, or delete the version if it is lost"
      - alert: CairnQuotaUnknown
        expr: max by (job, subject) (cairn_condition{condition="quota-unknown"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.subject }} cannot read the usage for quotas"
          action: "Quotas can be exceeded, and some uploads get 503. Bring back the nodes and drives that 'cairn status' shows as down or slow"
      - alert: CairnHistoryShortened
        expr: max by (job, subject) (cairn_condition{condition="history-shortened"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "The history of bucket NAME will become shorter; 'cairn status' shows the name"
          action: "'cairn bucket history NAME' shows when the period changes. If that is not intended, set the previous period again with --days before then"
      - alert: CairnHistoryKey
        expr: max by (job, subject) (cairn_condition{condition="history-key"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "The history of bucket NAME needs a KMS key whose deletion is scheduled; 'cairn status' shows the name"
          action: "cairn keeps the key until that history has ended. 'cairn status' names the key, and the command that cancels its deletion"
      - alert: CairnBucketRestore
        expr: max by (job, subject) (cairn_condition{condition="bucket-restore"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The restore of bucket NAME is incomplete; 'cairn status' shows the name"
          action: "'cairn bucket restore NAME --status' shows the cause. Remove it, and repeat the restore if it has failed"
      - alert: CairnDriveAway
        expr: max by (job, subject) (cairn_condition{condition="drive-failing"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Drive {{ $labels.subject }} does not work"
          action: "'cairn status' shows what to do"
      - alert: CairnDriveFails
        expr: max by (job, subject) (cairn_condition{condition="drive-rotten"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "Drive {{ $labels.subject }} damages data"
          action: "cairn rebuilds the damaged shards. 'cairn drive retire {{ $labels.subject }}' moves its data to other drives. Then replace the disk"
      - alert: CairnDiskFailing
        expr: max by (job, subject) (cairn_condition{condition="disk-failing"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "A disk of drive {{ $labels.subject }} reports that it is failing"
          action: "Replace the disk soon. Unless it is part of a RAID, first add another drive if you need one, and move the data: 'cairn drive retire {{ $labels.subject }}'"
      - alert: CairnDriveSlow
        expr: max by (job, subject) (cairn_condition{condition="drive-slow"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Drive {{ $labels.subject }} is much slower than its peers"
          action: "cairn reads from other drives where it can. Check its cable, its health (smartctl -a) and what else uses it. To replace it, first move its data to other drives: 'cairn drive retire {{ $labels.subject }}'"
      - alert: CairnDriveFull
        expr: max by (job, subject) (cairn_condition{condition="drive-full"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Drive {{ $labels.subject }} is full"
          action: "It accepts no more data: add drives, or delete objects"
      - alert: CairnZoneFull
        expr: max by (job, subject) (cairn_condition{condition="zone-full"}) > 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "All drives in zone {{ $labels.subject }} are full"
          action: "Add drives there, or delete objects"
      - alert: CairnMediumFull
        expr: max by (job, subject) (cairn_condition{condition="medium-full"}) > 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "The medium of {{ $labels.subject }} is full"
          action: "Uploads and transitions to this class fail. Delete objects, move them to another class, add drives of its medium, or run 'cairn media {{ $labels.subject }}=any'"
      - alert: CairnRoomEnds
        expr: min by (job) (cairn_room_seconds) < 14 * 86400
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The drives will be full in {{ $value | humanizeDuration }}"
          action: "Add drives, or delete objects"
      - alert: CairnFileNotApplied
        expr: max by (job, subject) (cairn_condition{condition="file-not-applied"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.subject }} has not applied the file of --apply"
          action: "'cairn status' and the node's log show the cause. cairn retries temporary failures. Otherwise, correct the file and restart the node"
      - alert: CairnDriveRolledBack
        expr: max by (job, subject) (cairn_condition{condition="drive-rolled-back"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "Drive {{ $labels.subject }} was rolled back to an earlier state, or has lost recent data"
          action: "It is catching up, and any outdated metadata on it has no vote. Do not stop other drives or nodes until 'cairn status' says that the data is healthy"
      - alert: CairnMetadataSetAside
        expr: max by (job, subject) (cairn_condition{condition="metadata-set-aside"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "The metadata in {{ $labels.subject }} may have changes that the store lacks"
          action: "Check whether clients miss any writes: see \"Metadata that was set aside\" in docs/failures/recovery.md. Then run 'cairn aside delete {{ $labels.subject }}'"
      - alert: CairnNodeCloned
        expr: max by (job, subject) (cairn_condition{condition="node-cloned"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "A clone of node {{ $labels.subject }} was started"
          action: "cairn has rejected the clone, and 'cairn status' shows its address. Shut it down. If that machine is the original, its log says how to bring it back"
      - alert: CairnSiteStopped
        expr: max by (job, subject) (cairn_condition{condition="site-stopped"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "Site {{ $labels.subject }} is stopped"
          action: "Its backup, tiers and replication send nothing. If you trust its endpoint and the buckets there, add it again with --replace: see 'cairn site add --help'. Otherwise, end its uses, and remove it"
      - alert: CairnReplicationInterrupted
        expr: max by (job, subject) (cairn_condition{condition="replication-interrupted"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Replication to site {{ $labels.subject }} is interrupted"
          action: "Changes stay queued. 'cairn replication status' shows the cause. Remove it, and check the connection with 'cairn site test {{ $labels.subject }}'"
      - alert: CairnReplicationLag
        expr: max by (job, subject) (cairn_condition{condition="replication-lag"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Replication to site {{ $labels.subject }} is late"
          action: "Check the network and the site's bandwidth limit. 'cairn replication status' shows what is left"
      - alert: CairnReplicationFailed
        expr: max by (job, subject) (cairn_condition{condition="replication-failed"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Some versions cannot be replicated to site {{ $labels.subject }}"
          action: "'cairn replication status' lists them with the reasons. cairn retries them: remove the cause. This store may have their only copy"
      - alert: CairnReplicationDiffers
        expr: max by (job, subject) (cairn_condition{condition="replication-differs"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "Site {{ $labels.subject }} differs from this store"
          action: "'cairn replication verify' lists the differences and what to do. The alarm ends when a comparison no longer finds them"
      - alert: CairnReplicationStore
        expr: max by (job, subject) (cairn_condition{condition="replication-store"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The store does not replicate completely with site {{ $labels.subject }}"
          action: "Remove the cause that 'cairn status' shows. Until then, the other store can lack buckets, or accept access keys that you have deleted here"
      - alert: CairnReplicationRestored
        expr: max by (job, subject) (cairn_condition{condition="replication-restored"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The restored store waits for another site"
          action: "'cairn replication status' says why. Start the other site or, if it is lost, run 'cairn replication failover --force' here"
      - alert: CairnReplicationHeld
        expr: max by (job, subject) (cairn_condition{condition="replication-held"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Changes wait for your confirmation"
          action: "'cairn confirm' lists what waits and how to reject it, and asks before it releases anything"
      - alert: CairnReplicationMoving
        expr: max by (job, subject) (cairn_condition{condition="replication-moving"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "A failover has stopped writes"
          action: "'cairn replication home' shows what is moving. If the failover was interrupted, repeat its command, or use --cancel instead of --to"
      - alert: CairnImportWaiting
        expr: max by (job, subject) (cairn_condition{condition="import-waiting"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The import cannot continue"
          action: "Requests that need the old store fail. Restart it, or repair its network connection or the permissions of the import's key: 'cairn import status' shows the cause. Then the import continues"
      - alert: CairnImportProblems
        expr: max by (job, subject) (cairn_condition{condition="import-problems"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The import has problems"
          action: "If versions cannot be copied, check the drives and the log of the old store: cairn retries them. 'cairn import report' lists the problems of a comparison. Remove their causes, and finish the import again"
      - alert: CairnOffsiteLost
        expr: max by (job, subject) (cairn_condition{condition="offsite-lost"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "Data in {{ $labels.subject }} is lost"
          action: "cairn takes what it can from the backup. If the whole bucket is gone, first give its classes another place: see docs/guides/offsite-tier.md. If the bucket has versioning, bring back the earlier versions of its files. Otherwise, follow 'cairn verify', which lists the objects that may be affected"
      - alert: CairnOffsiteFailing
        expr: max by (job, subject) (cairn_condition{condition="offsite-failing"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Requests to {{ $labels.subject }} fail"
          action: "'cairn status' shows the cause. Remove it: cairn tries again automatically"
      - alert: CairnBackupLate
        expr: max by (job, subject) (cairn_condition{condition="backup-late"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "The backup is late"
          action: "'cairn status' shows the cause. After a restore or recovery, rounds wait for 'cairn confirm'"
      - alert: CairnBackupIncomplete
        expr: max by (job, subject) (cairn_condition{condition="backup-incomplete"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "The last backup is incomplete"
          action: "Bring back the drives that are down, or delete the objects that 'cairn verify' lists. cairn repeats the backup every hour"
      - alert: CairnBackupRoundsLost
        expr: max by (job, subject) (cairn_condition{condition="backup-rounds-lost"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "Rounds of the backup are missing in {{ $labels.subject }}"
          action: "Check that no rule or program deletes objects there. 'cairn backup list' shows the rounds that are left. This ends with the first round after you have put the files back, or when the rounds would have expired"
      - alert: CairnBackupChanged
        expr: max by (job, subject) (cairn_condition{condition="backup-changed"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "The backup to {{ $labels.subject }} protects less than before"
          action: "If this change was not intended, an access key may have leaked: see docs/failures/leaked-key.md. Earlier rounds keep their retention. This ends seven days after the change takes effect, or when the former schedule or key is back"
      - alert: CairnBackupShrunk
        expr: max by (job, subject) (cairn_condition{condition="backup-shrunk"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "The backup to {{ $labels.subject }} has shrunk to less than half"
          action: "If the store has lost data, restore the earlier round before it expires. 'cairn backup list' shows it. This ends with that round"
      - alert: CairnOffsiteExpires
        expr: max by (job, subject) (cairn_condition{condition="offsite-expires"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "The provider will delete files in {{ $labels.subject }}"
          action: "Remove that rule at the provider: cairn needs its old files, and deletes the others itself. The next round checks again"
