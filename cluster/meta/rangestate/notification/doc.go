// Package notification implements the semantics of S3's event notifications: the kinds of events, valid configurations,
// which rule selects an event, and the message. It has no side effects: its callers provide everything that it needs,
// including IDs and times.
//
// # Events
//
// Configurations can select all events of S3, except for those that can never occur in cairn. These are rejected by
// name instead of being accepted and never sent: s3:ReducedRedundancyLostObject (objects of that class are stored like
// all others) and s3:Replication:OperationNotTracked (every change is tracked until it has arrived).
//
// # Overlap
//
// As in S3, two rules that select a common event must not both match a key. So an event goes to at most one target, and
// to EventBridge. An event that appears twice in one rule, even through a *, is rejected as well.
//
// # Filters
//
// As in S3, the value of a filter is compared with keys as they are written in records: year%3D2026/ matches keys that
// begin with year=2026/, a plus is a space, and a star is a star. In S3, a special character that is not escaped never
// matches. In cairn, it matches itself.
//
// # Rules of MinIO
//
// A rule with an ARN of MinIO is stored as it was written, and has MinIO's meaning. Its filter has wildcards and no
// escapes. s3:ObjectCreated:* includes changes of tags and locks, and s3:ObjectRemoved:* includes expirations. It may
// overlap with other rules for the same target. The format of the messages depends on the target, not on the rule.
//
// # Messages
//
// Records are the same as in S3: version 2.1, 2.2 for replication, and 2.3 for newer events (lifecycle, tiering, tags,
// ACLs, the expiry of a restored copy). Deletions have neither size nor ETag, delete markers have the ETag of an empty
// object, and changes of tags and ACLs have no size. Unlike in S3, all events have a sequencer, because it alone
// distinguishes a repetition from another event. For events that the store causes itself, the requester and its address
// are s3.amazonaws.com, as in S3. As in S3, EventBridge gets no events of replication.
package notification
