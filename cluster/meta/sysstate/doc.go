// Package sysstate is the state machine of the system group: the store's identity, its nodes,
// drives, placement groups, Raft groups, buckets and event targets. It imports neither raft nor
// time nor rand, starts no goroutine and keeps nothing in memory. So two replicas that apply the
// same entries have the same bytes, however the entries were divided into batches.
//
// # Rows
//
// All rows begin with the byte 'S', and integers are big endian:
//
//	S s                      SysStore: identity, topology version, id counters, merged ranges
//	S c                      GroupClock: the group's time, which only rises
//	S m [name]               SysNode
//	S k [token]              SysToken: lets one node join
//	S a                      SysCA: the cluster's certificate authority, sealed
//	S d [drive 16]           SysDrive, with its start counter
//	S p [pg 4]               SysPG
//	S g [group 8]            SysGroup
//	S v [version mod 512, 4] the keys of the rows that this version of the topology has changed; from format 5 on
//	S b [bucket 8]           SysBucket
//	S n [name]               bucket id by name
//	S o [len 1][owner][name] bucket id by owner and name
//	S u [bucket 8]           marks a bucket that is being created or deleted, or whose configuration has not reached all ranges
//	S l [bucket 8]           marks a bucket that has lifecycle rules
//	S e [name]               SysTarget: an event target
//	S f [len 1][target][bucket 8] marks a bucket whose notification configuration names a target
//	S i [key]                SysIdentity: a row of packages s3api/auth/iam and s3api/kms, which define its key and value
//	S h name                 SysGone: the events that must come before those of the next bucket with this name
//	S r [command 16]         OutcomeRow: the SysResult for a repeated command
//	S t [time 8][command 16] outcomes by age, swept as time passes
//
// # Commands
//
// A command is a metapb.SysCommand. Its effect depends on its version alone. Every command, even a
// rejected one, leaves an outcome for storage.OutcomeRetention after it was applied or issued,
// whichever was later. If the same command ID arrives again, the outcome is the response, and
// nothing changes (design rule 10). A command that was issued longer ago, or further ahead of the
// group's time, is rejected with TooLate. To try a rejected command again, generate a new ID.
//
// # Nodes
//
// A node is active, down or removed. Its sessions are not recorded, only their consequences:
// NodeStarted when a process begins to act under the name, and NodesDown. NodesDown names the
// incarnation that became silent, so it never affects a later one. A node goes down together with
// its drives, and a drive of a node that is down cannot become active before the node is.
//
// # Targets
//
// A bucket's notification configuration can be set only while its targets exist, and such a target
// can be removed only by force. After that, the bucket's events for it are dropped until a target
// with this name is added again. Gateways do not read targets under a lease: a delivery with
// outdated settings is one that happened earlier.
//
// # Configuration
//
// SysStore.config counts the changes of everything that gateways read from their own copy under a
// lease (design rule 9). Before such a change is acknowledged, the proposer waits until no gateway
// can act on an older count.
//
// # Certificate authority
//
// RotateCA replaces the authority that signs certificates, and marks all nodes as waiting. StepCA
// removes the mark from nodes that have a certificate of the new authority. Then it restricts what
// certificates of the previous one are valid for, and finally removes that one.
//
// Every command that changes nodes, drives, placement groups or groups raises SysStore.version by
// one. Buckets and start counters do not. Readers with a TopologyCache decode only the rows that
// have changed since their version.
//
// # Settings of buckets
//
// A change of a bucket's configuration is a decision, like its creation and its deletion. The
// system group checks it against the present state and counts it as the bucket's next generation.
// Then every range that can hold keys of the bucket gets the row of that generation, and only then
// is the change acknowledged. Until then, the bucket is pending, so that another node can complete
// the change if the gateway fails.
//
// Ranges ignore some settings, such as tags, the public access block and ownership controls. These
// do not raise the generation. The system group stores them by name and does not interpret them, so
// a new setting is one entry in a table of package s3api.
//
// # Users, keys and alarms
//
// The system group does not interpret the rows of packages iam and kms. It compares generations,
// changes several rows at once or none, and acknowledges a change when every gateway knows it. So
// these packages can do anything that a transaction can, and a new kind of row needs no new
// command.
package sysstate
