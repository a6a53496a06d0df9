// Package rangestate is the deterministic state machine of a range, and the reads of its state. A
// range contains everything about the objects in a contiguous part of the ordered key space (bucket
// ID, key), and is replicated by one Raft group. The package imports neither raft nor time nor rand
// and starts no goroutine: the effect of a command depends only on the state and the log entries.
//
// A [Machine] applies entries to a Pebble batch. A [View] reads any consistent pebble.Reader: the
// store itself during a linearizable read, or a snapshot.
//
// # Rows
//
// All integers are big endian. B is a bucket ID of 8 bytes. E is an escaped key: the order of the
// bytes is the order of the keys, and no escaped key is a prefix of another one. 0x00 becomes 0x00
// 0xff, and the end is 0x00 0x01.
//
// Rows within the bounds of a range do not name the group, so a split hands them to the child as
// they are:
//
//	'a' B E id               AliasRow: a version ID of another store (see Import).
//	'b' B start              BucketRow. One for each bucket whose keys can fall in the range;
//	                         start is the raw key at which the range begins inside the bucket, or empty.
//	                         The rows of deleted buckets stay (see Buckets).
//	'c' B rawkey             ObjectRow, the current version: a plain listing reads nothing else.
//	'd' B E seq(8)           DoomedRow: parts of an upload to expand into garbage.
//	'e' B E seq(8)           EventTimerRow, of a version whose restore causes another event later.
//	'h' B E ^seq(8)          ObjectRow with removed_ms: the tombstone of a version (see Replication).
//	'i' B E                  ImportKeyRow, while the bucket is imported.
//	'k' B E upload(8)        CompletedUploadRow: the response to a repeated CompleteMultipartUpload.
//	'm' B E upload(8) pg(4)  ManifestRow: page pg (from 0) of a multipart object, 1000 parts each.
//	'n' B E                  8 bytes: sequence of the null version while that is in 'v'.
//	'o' B E command(16)      OutcomeRow: what the command did to the key.
//	'p' B E upload(8) nr(4)  PartRow, of an upload in progress or of a multipart object.
//	'r' B E seq(8)           RepairRow.
//	'u' B E seq(8)           UploadRow, an upload in progress.
//	'v' B E ^seq(8)          ObjectRow, a noncurrent version or a delete marker; newest first.
//	'x' B E ^seq(8)          ObjectRow, a hidden version or delete marker (see History).
//
// Other rows stay with the group in a split. G is the group ID of 8 bytes:
//
//	'G' G 'b' B rawkey       ChildRow: the child that a split at this key created.
//	'G' G 'c' B class        CounterRow; class is S3's name of the storage class.
//	'G' G 'd'                RangeDescriptor.
//	'G' G 'f' B to 0 seq(8)  QueueEntry that has failed; to is the destination of replication.
//	'G' G 'g' seq(8) n(4)    GarbageRow.
//	'G' G 'h'                CheckRow: the hash of the bounds at the last CheckBounds.
//	'G' G 'i' B to 0 change(8) version(8) rawkey
//	                         8 bytes: sequence of the QueueEntry that a walk has added for this change of a version.
//	'G' G 'l'                EventLogRow: the outbox as a whole. None before the first event of the range's keys.
//	'G' G 'm' group(8)       the range has taken over this group in a merge. Empty, unless that wrote the next row.
//	'G' G 'n'                MergedOutboxes: the newest events of such groups.
//	'G' G 'p' target         EventTargetRow: the progress of the range with a target.
//	'G' G 'q' B target       EventCounterRow.
//	'G' G 'r' B to 0         QueueRow: a replication queue as a whole.
//	'G' G 's'                the raw key at which the next Sweep continues.
//	'G' G 't'                GroupClock.
//	'G' G 'w' B to 0 seq(8)  QueueEntry that waits.
//	'G' G 'x' target 0 seq(8) DeadEventRow: a dead letter, under the sequence of its event.
//	'z' G seq(8)             EventRow: the outbox, in tables of its own ([TableBounds]).
//
// # Versions of a key
//
// If there is a 'c' row, it is the newest version of its key and never a delete marker. When a
// newer version is written to a versioned bucket, the row moves to 'v' and gets noncurrent_ms.
// Delete markers are always in 'v', and the newest one has a noncurrent_ms of zero. At most one
// version of a key is the null version. Every get and put of a key accesses a fixed number of rows,
// however many versions the key has.
//
// UpdateVersion changes the tags, retention, legal hold or restore in the version's row.
// RewriteData changes only the data, which has a generation of its own, so the two never conflict.
// A transition is a RewriteData that also changes the storage class, in the row and in the
// counters. The chunks that it releases become garbage of the class for which they were written.
// The parts of a multipart object are rewritten one by one. The version's class changes last, and
// its data stays as it is. Data that is stored in its row stays there.
//
// The restore of an archived version is a part of its row: the times between which clients can read
// it ([Readable]). No data moves, and nothing happens at these times. Requests during a restore are
// judged by range time.
//
// INTELLIGENT_TIERING is a class whose versions are in tiers. Touch updates the last access of
// versions. RewriteData changes a tier like a class, unless the version was read after the
// decision. A restore from an archive tier has no end: when it is ready, the version counts as
// FREQUENT ([TierOf]), and moving it to that tier ends the restore.
//
// # Lifecycle
//
// Workers outside of this package decide what is due by a bucket's lifecycle rules
// ([View.Lifecycle]). Expire and RewriteData carry that out if it is still valid. Each names the
// generation of the bucket's configuration. Ranges do not know the rules, but a change of the rules
// raises the generation, and the range then rejects older decisions with Conflict.
//
// An entry of an Expire names a version, delete marker or upload by sequence and nonce, and its
// expected state (current, noncurrent, the only one). If the state or the tags have changed, the
// entry is a Conflict and changes nothing. A lock protects its version: nothing here can bypass it.
//
// # Events
//
// A command that changes an object writes its event in the same batch, if the notification
// configuration in the bucket's row selects it. The event is a row of the outbox. Its sequence
// number is its sequencer. A child continues its parent's sequence, so the sequencers of a key also
// rise over splits. Repeated and rejected commands cause no event. There are events for:
//
//   - PutObject and CompleteUpload, and each entry of a DeleteObjects or Expire that removed
//     something or left a delete marker
//   - a RewriteData that changes the storage class, or moves a version of INTELLIGENT_TIERING to
//     another archive tier
//   - an UpdateVersion that replaces or deletes tags, or begins a restore. The end of a restore and
//     of its availability depend on time, so a timer row next to the version contains these times.
//     FireTimers, which the range's leader proposes, writes their events. It also confirms that a
//     restore's data was found. After that, only a notification configuration keeps a timer. The
//     timer is removed with its version, after the events that were due.
//
// An event goes to the target in the matching rule, and to [DefaultBus] if the bucket has an
// EventBridge configuration. If both are the same target, it goes there once. A rule whose ARN
// names no target has no effect.
//
// Each target has a cursor. All events for it up to the cursor are delivered, dead or dropped, and
// all later ones wait in order of their sequence. AckEvents moves the cursor of one target and
// names its previous position, so that acknowledgements of two leaders cannot overtake each other.
// A leader that believes that its last acknowledgement was lost delivers again: at least once, in
// order for each key. An event that keeps failing becomes a dead letter, so that the cursor can pass
// it. It stays until DropDeadEvents counts it as delivered or dropped. Before format 7, only the
// newest 10,000 stayed.
//
// TrimEvents removes events up to a position (EventLogRow.trimmed), except those that a target
// waits for. Such an event is removed with the AckEvents of its last target. So a target that is
// down costs only its own queue.
//
// A target in the state held gets no further events. A command that would write one is rejected
// with Busy before it changes anything. There are two exceptions: timers, because time does not
// wait, and RewriteData, because a single target must not stop data movement in other buckets. A
// rejected entry of an Expire stays due.
//
// A split moves no events. The child knows its parent's sequence at the time of the split
// (EventLogRow.wait_seq). Its leader delivers nothing to a target before the parent has delivered
// its events up to there. EventsReady ends that. If the parent never had an event and does not wait
// for its own parent, there is nothing to wait for. Counters stay with the events, and timers move
// with their keys.
//
// Events outlive their bucket. When none of a deleted bucket's events is queued, its event counters
// are added to bucket 0.
//
// # Replication
//
// A command that creates, changes or removes a version adds an entry to the queue of each destination whose rules
// select it. The entry's sequence is also in the version's row (VersionSync.change). So the replication status of a
// version follows from the queue, and sending never rewrites the version. The queues are separate from the outbox of
// events, which drops old rows and is delivered in order: entries must never be dropped, and need no order.
//
// A full queue takes no entry, but records from which sequence a walk has to look for changes. The child of a split
// gets such a walk for all that its parent has not sent yet. Lifecycle rules do not remove a version that a destination
// still waits for, and a bucket is not deleted before its queues are empty. A walk queues versions under new
// sequences, because those of their changes are not unique after a merge (see requeued.go).
//
// PutReplica merges a version from another site. Sites converge because the result does not depend on the order or the
// number of these commands:
//
//   - A version is inserted at the position of its number, unless it or its tombstone exists.
//   - Tags, ACL, legal hold and retention each have the number of their last change, and the higher one wins. A
//     COMPLIANCE retention counts as if it had been set at its end. A change weakens a lock only with the sender's
//     rights, and a retention only if its client has asked for a bypass. Otherwise, the longer one gets a new number.
//   - A tombstone removes its version, unless a lock protects that here: then the command is rejected, and the sender
//     repeats it. Tombstones stay as long as their bucket, so no absence of a site is too long.
//   - The marker of a lifecycle rule is directly above the version that it expires. The tombstone of a rule has its
//     condition. A site at which that is false keeps the version, and sends it back with a number that overrules the
//     tombstone. Nothing overrules the tombstone of a client. Senders pass both on only to sites that share a home.
//   - If the counters of earlier formats contradict the dates, the versions get new numbers (see bydate.go).
//   - Of two null versions, the earlier one gets an ID (see nullversions.go). Before format 7, it gets a tombstone.
//
// Replicas are not queued again, except by a walk. Removals always are, which ends at the first site that knows them.
//
// # Import
//
// Import adds the versions of another store as rows without data ([Remote]), and AmendImport later gives them their
// attributes and data. Neither causes events. A version keeps its foreign ID, and gets the number of its date. So it
// takes its place among the versions that clients write here, whenever it is found.
//
// Nothing is added twice, even after a client has deleted it: the alias stays until the import ends. Null versions have
// no ID, so the key's ImportKeyRow names the last one that was seen. A newer one replaces it, unless a client has
// written or deleted the key here since its date.
//
// New writes are replicated to the old store, where a later listing finds them. Such an echo has a later date than its
// original, and could hide a newer write. An echo of an object has cairn's mark in its metadata. A delete marker has no
// metadata, so none is imported that is dated after the key's first delete marker here. From format 5 on, each echo
// gets an alias, and that doubt remains only for keys with a write-back whose result is unknown.
//
// # History
//
// In a bucket with history, a version that is removed moves to an 'x' row instead of releasing its data. Its parts stay
// where they are. Tombstones, events and outcomes are the same as without history. Reads for clients and other sites
// never look at these rows, and work on stored data does ([View.StoredVersion], [View.FindChunk], [SurveyQuery]).
//
// A row records when it was hidden, so [VisibleAt] tells for each version whether a restore needs it. RestoreKeys moves
// the rows that its proposer names back, and hides others, even if history is off. No version ever borrows the data of
// another one. Versions that other sites may have are not hidden by it ([Movable]), and return under a new number.
//
// A number is never both hidden and visible. If a replica brings the number of a hidden version, that one gets the next
// free number, and can then only be copied.
//
// FreeHistory releases the data of hidden versions after their end, by the proven time, or in a purge. There is no
// index by time: it would cost every delete another row, and would not follow its keys in a split. A scan finds the
// versions that have ended, and the time before which the next scan cannot find any.
//
// # Accounting
//
// Counters change in the same batch as the data. They count what exists, and also charges for what
// is gone: a version that is removed, overwritten or moved before the end of its storage class's
// minimum duration adds its bytes times the remaining time, and a restore adds its bytes. The
// command contains the length of a day. The charges of a deleted bucket are added to bucket 0, so
// that none of its rows remain.
//
// From format 6 on, they also count the space that new and rewritten versions take (footprint.go).
//
// # Buckets
//
// The system group decides about buckets and counts its decisions as the bucket's generation. Any
// gateway can carry out a decision, also several at the same time, and the commands of a delayed
// gateway arrive late. So every command on a bucket's row names its generation, and the row keeps
// it: the row of a creation does not replace what a deletion left, and a fence does not replace a
// row that lifted it.
//
// A deletion visits the bucket's ranges twice, in order. It fences all, and then either drops all
// or lifts all fences with a put of the next generation. If one gateway drops while another one
// lifts, the range with the bucket's first key decides: a drop is rejected if the fence is gone,
// and a dropped bucket cannot be lifted. The gateway that was rejected follows the other one.
//
// The row of a dropped bucket stays, without its configuration. Otherwise, a delayed creation would
// restore the bucket. Nothing ever proves that no such command can arrive: its gateway has read the
// system group before, but not within any particular time. IDs are never used twice, so this is one
// row of about 20 bytes for each deleted bucket in each of its ranges. A split copies the row of
// the bucket that it divides, dropped or not.
//
// # Chunks
//
// From the moment when a command introduces it, a chunk is in exactly one place. Either an object
// or part row names it (the parts of a multipart object and of a doomed upload are its part rows),
// or a garbage row does until DropGarbage. Nothing else removes data. If a command is definitely
// rejected (a failed condition, a lock, a missing bucket), its chunks become garbage in the same
// command, and RangeResult.freed says so. These rejections free nothing:
//
//   - TooLate, because an earlier attempt may have succeeded and be forgotten.
//   - WrongRange, because the proposer repeats the same command in the right range. An attempt from
//     before a split may also arrive after its repetition succeeded in the child: freeing its
//     chunks here would free those of a live object there.
//   - Malformed commands and those of an unknown version, because their chunks are not known.
//   - A write ID that the row to be replaced already has: the chunks belong to that row.
//
// Chunks that such a command brought and that no row names are found as orphans.
//
// # Outcomes
//
// Every command that names a key or a bucket leaves an outcome row next to it, within the bounds,
// even if it was rejected. If the command is repeated, the outcome is the response, and nothing
// changes. The row is valid until OutcomeRetention has passed in range time since the command was
// applied or issued, whichever was later. A command with an older issued_ms and without such a row
// is rejected with TooLate. So is one that was issued more than OutcomeRetention ahead of range
// time, because its outcome could not be kept for long enough. So no command is ever applied twice,
// whatever issued_ms says.
//
// A successful PutObject whose ID is its write ID needs no outcome row while its version is the current one: see
// outcome.go. Gateways use such IDs from format 3 on.
//
// The outcome of a bucket command is stored under the key of the bucket's row. A bulk delete or an
// Expire has one outcome for each of its keys, so that a split keeps them with the keys.
// RestoreKeys and FreeHistory have one outcome, under their first key, and are repeated at that key.
//
// Some commands need no outcomes. DropGarbage and DropRepair name rows by sequence numbers that are
// never used twice. ExpandDoomed and Sweep continue from progress that is part of the state. Touch
// only raises a time, and Tick does nothing. AckEvents names the cursor that it moves, events of
// FireTimers are no longer due afterwards, and the other commands on the outbox set a state.
//
// # Time and sequence
//
// Range time is max(previous, the entry's stamp). The clock also counts changes of the descriptor
// and of bucket rows, so that [Views] need not read these every time. The sequence rises by one for
// every upload, garbage row, doomed row, repair row, event and queued change. Before format 3 it also numbered
// versions. Since then, they get a [storage.VersionNumber].
//
// # Splits
//
// A split narrows the parent's descriptor. It writes the child's descriptor and clock, the events
// for which the child waits, and a ChildRow, and copies the row of the bucket that it divides.
// Nothing else changes: the rows within the child's bounds now belong to the child. The machine
// reports the birth to its host ([Machine.Born]), which creates the child's replica in the same
// batch, or deletes the child's rows if this drive gets no replica.
//
// The start of a range never changes. So a caller that does not know of a split reaches a range
// before the right one. Its WrongRange names the child that was born with the key.
//
// # Merges
//
// A range (left) can take over the one that begins at its end (right), if each of its drives has
// both. Every step raises the generation of the range that takes it:
//
//   - Freeze stops the right range for one generation of the left one. It then rejects commands and
//     reads ([Views]) with Unavailable, so that they are repeated, and none of its rows changes.
//   - Merge, in the left range at that generation, widens its descriptor. It reads the right range's
//     rows from the same state. The rows within the bounds stay where they are, including outcomes.
//     Sequence, time and version number become the higher of both. Counters are added up, garbage
//     gets new sequences, and ChildRows and idle queues move. The sequence of the newest event is
//     remembered. The right range's own rows are deleted.
//   - SettleMerge, in the left range, reports whether that has happened, and otherwise ends the
//     generation. Only then may Thaw let the right range continue.
//
// A range does not freeze while it keeps events or dead letters, waits for events, has changes to
// replicate, or has more than [RowsMax] rows to move. If the ranges share a bucket, their rows of it
// must be the same, and their queues of it must be idle and have begun at the same sequence.
//
// # Determinism and versions
//
// RangeCommand.version is 1. The effect of version 1 must not change in a later release, and
// neither may the constants of package storage that it uses (OutcomeRetention, ChunkCommitMax,
// CompletedUploadTTL). A change is a new version. Results depend only on the state and the entries,
// not on how the entries are divided into batches.
//
// # Options of the state store
//
// The host sets the options of the store. The machine and [View.Object] read by exact key (Get), so
// bloom filters over whole keys are useful at every level: with Pebble's default comparer, that is
// FilterPolicy bloom.FilterPolicy(10). Most lookups of a new key's current row and outcome find
// nothing, and the filter saves a block read for each. The default comparer's order is required.
// Value separation is useless below a few KiB, and rows are smaller.
//
// # Why rows look like this
//
// Rows of keys do not name their group, so a split moves none of them. The current version of a key
// is in a row of its own kind and nowhere else. A plain listing therefore reads exactly the rows
// that it returns, an unversioned PUT writes one object row, and a key with many versions costs
// nothing extra.
//
// Whether a write creates a version, replaces the null version or violates a retention follows from
// the bucket's row and the key's rows in log order. It never depends on what a gateway remembers of
// the bucket. While it lasts, a COMPLIANCE retention can only be extended. Any other change to a
// GOVERNANCE retention needs permission to bypass it.
//
// The restore of an archived version is a state, not a copy, because archived versions are on the
// same drives as all others. Nothing needs to be copied, counted, collected or repaired. Restores
// take as long as they do at S3, or less, only because clients and bills are written for these
// times.
//
// Counters change in the command that changes the data. So neither crashes nor repeated commands
// nor splits can make them wrong, and a report is a sum over ranges instead of a scan. Charges are
// counted in byte-milliseconds with 128 bits: deleting a petabyte of DEEP_ARCHIVE early exceeds 64.
// Bytes that are read are too frequent for commands, so each node counts its own.
//
// A read costs no write either. The row of a version of INTELLIGENT_TIERING keeps the day of the
// last access, which is all that the rules need. Gateways collect accesses and write them about
// once a minute. A gateway that fails forgets up to a minute of reads. At worst, a version then
// moves to a colder tier although it was read.
//
// # Why the outbox is in order of sequence
//
// Events could be stored next to their keys, and a split would then move them. But to deliver the
// next thousand events of one target, its leader would have to skip those that wait for others:
// next to a million of these, a page takes 0.3 ms in order of sequence and 270 ms in order of keys
// (go test ./cluster/meta/rangestate -run '^$' -bench OutboxOrder). Events would also have no positions
// from which clients can follow or replay them.
//
// The rows of the outbox come after all others, and tables end where they begin. Otherwise, each
// compaction of objects would rewrite the whole outbox.
package rangestate
