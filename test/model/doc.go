// Package model runs random histories on whole stores, and compares what clients and operators see with a small
// reference. docs/internals/testing.md explains how to run it and how to add an operation.
//
// The stores are real servers with simulated time (testing/synctest), disks (memfs.Mem) and network (netsim). The model
// uses them as people do: through the S3 API and the command line.
//
//	script.go, generate.go   a history as data, and the history of a seed
//	generaterestores.go      histories with many restores of a bucket; restorecounts.go counts them
//	generaterounds.go        histories with one fault at a time, after which nothing may be missing
//	exact*.go                a bucket whose every response, listing, count, event and lifecycle action is predicted
//	operations.go            the table of everything that can happen; most other files implement its rows
//	reference.go, grants.go  what each site must and must not have; they import nothing of cairn
//	audit.go, claims.go      the checks of invariants and of claims; checks.go names them
//	copies.go                no store removes a version from another one on its own
//	responses.go, events.go  predicted responses and events; forms.go varies the requests
//	bursts.go, races.go      concurrent clients; interleavings.go holds one activity while another one runs
//	interruptions.go         faults inside a step; outages.go checks what clusters promise during faults
//	returns.go               a primary that starts alone, and a node that starts without its voters
//	durability.go            a power failure at the moment of a response
//	setups.go                generated hardware with shared disks and hosts, and each loss that status allows
//	years.go                 years of use, after which an emptied store must be as small as a new one
//	generateoffsite.go       histories with backups, tiers, and stores that are restored or cloned; offsite.go has their table
//	cloud.go, cloudrules.go  their provider, which checks each write and delete; ledger.go is their reference
//	salvage.go               the drives alone must return every object whole
//	limits.go                small internal limits
//	damage.go                keeps permanent faults within what status has promised
//	settle.go                the operator who ends all faults, after which everything must work
//	progress.go, orphans.go  at the end, writes must succeed, queues must be empty, and space must have returned
//	world.go, site.go, ...   sites, machines and disks
//
// # Limits
//
// A seed defines the script, but not the order in which goroutines run, so a failure may need more than one run.
//
// The histories for CI never reach Intelligent-Tiering, the shares of --max-requests, repairs by the
// scrub, a slow recovery or a crash during one, --from with single drives, ranges that a recovery misses, or
// --lost for a node or during a move. Run the suites of these features too.
//
// Steps run one after the other, while background work runs concurrently. Only bursts and races have concurrent
// clients, in buckets of their own. They and the check of events need a history with one site.
//
// Reads and listings are predicted exactly only while no rule, other site or unanswered write can change the bucket.
//
// Shards without a row are a failure only if no fault can have interrupted a write.
//
// A wrong clock turns off drills and the checks of health and expiry at all sites, for the rest of the history.
//
// The old store of an import is another cairn, and the format of the previous release is written by the present code.
// Older formats do not occur. test/integration uses MinIO, and test/e2e the released binaries.
//
// Buckets are not restored after wrong clocks, and rules that expire versions are removed first. Only GenerateRestores
// combines restores with a second site, and its link has no faults.
//
// Off-site histories use none of the other operations. Their stores are off while days pass, have no faults of drives or
// clocks, and are restored onto single machines. A round is too short for a checkpoint by time, or for the removal of garbage.
//
// A drive that is plugged in again is reached by its path, as on systems other than Linux (see vfsx.Hold).
//
// Simulated time stands still while a goroutine waits for a mutex. So only reads of data can be slow, and a run ends
// as "stalled" if cairn sleeps while it or Pebble holds one.
package model
