// Package delivery sends events from the outboxes of the ranges that are led here to their targets.
//
// # Guarantees
//
// Every event reaches its target at least once, unless the target does not exist or a limit drops
// it. The range counts drops, and they are logged. Except for dead letters, the events of a key
// arrive in order: when one arrives for the first time, all earlier ones have arrived. An event is
// repeated if its response was lost, the range got another leader, or it was a probe. Such a
// repetition may come after later events. Its ID and its sequencer are always the same.
//
// # Loops and target queues
//
// Each range that is led here has one loop (outbox), which checks the progress of each target: ten
// times a second while something happens, once a second otherwise, and immediately when it is
// poked. Each target with queued events or dead letters has a target queue, which alone moves its
// cursor in this range. A target queue reads events into its window, sends those of different keys
// concurrently, and moves the cursor through Raft up to the oldest one that is left. Only the cursor
// is durable, so another leader repeats the events that have overtaken that one.
//
// An event after a pause is sent immediately. Then, incomplete pages are sent at most ten times a
// second, because each costs a request and a command however many events it has. A cursor moves
// only from the position at which it was read. So of two leaders, one starts again from what the
// other one recorded.
//
// # Targets that fail
//
// An event that fails is retried alone, and holds back only its key. If others succeed, it becomes a
// dead letter (deadletter.go), which the cursor passes and slowlane.go retries. If events fail in a
// row at their first attempt for 10 s, the target counts as down. It then gets one call at a time
// from all ranges here, with pauses that grow to 2 s while some events are untried, and to 60 s
// afterwards. A target can ask for up to 10 minutes. flow.go adapts the number and the size of
// calls. Targets share no capacity, so that none can delay another.
//
// # Ranges that were split off
//
// A child sends a target no event of a key for which its parent still has one from before the split.
// If the parent has more than a page of such events, all keys wait. The same applies to the parent's
// own parent, as long as the parent waits for it. These ancestors are asked once a second, or less
// often if that takes long. Their last response stays valid until the next one, because they get no
// further events from before the split. When they have none for any target, the range is told to
// forget them (EventsReady).
//
// # Buckets that are created again
//
// A bucket can be deleted and created again under its name while events of the old one are queued
// in another range. The new bucket's events wait for these (EventLogRow.waits), as for a parent's:
// those beyond the sequence at which a wait began follow the events that the other range had when
// the old bucket was deleted. Every wait leads to events that were written earlier, so ranges never
// wait for each other in a circle.
//
// # Limits
//
// Queued events and dead letters share the limits of a queue. Above them, DROP_OLDEST drops the
// oldest ones, and HOLD_WRITES rejects commands that would write another event, until nine tenths
// are left. DROP_OLDEST also drops events that are older than the target allows, but only after
// failures, so that a store that was off for long tries first.
//
// The windows of a target share Config.WindowBytes, in addition to windowReserve events for each range
// and the pages that are being read. Events after a full window wait, whatever their keys. If the
// target accepts nothing from such a window, it gets copies of some of them (probe.go).
//
// # Other work on the outbox
//
// Events without a waiting target are kept for a time and up to a size, so that they can be read
// and replayed. Then they are trimmed, except for those that a target still waits for. Timers write
// events that depend on time. They are checked when the next one is due, by the clock here, and the
// range decides by its own time.
package delivery
