// Package controller keeps a node's drives and the recorded topology consistent. It creates a new
// store or opens an existing one, watches the drives, records their state in the system group,
// replaces lost drives and voters, and publishes the topology to the rest of the process. Package
// plan decides where data and metadata go. This package carries that out.
//
// # Parts
//
// Controller only assembles, starts and stops the parts. Each part refers only to those above it.
//
//	Shared
//	  env             env.go               configuration, log and the common mutex
//	  clusterView     view*.go             topology, peers, drive usage; commands to the system group
//	  lease           lease*.go            what this node's session allows, and until when
//	Drives of this node
//	  speedMonitor    drives_speed.go      finds slow drives
//	  generations     generations*.go      the generation of this node and its drives
//	  prover          prover.go            proves that the store serves without superseded drives, and admits them
//	  localDrives     drives*.go           opens and closes drives, keeps drives.json, publishes topologies
//	  restManager     drives_rest.go       lets hard disks rest, and wakes them
//	  slotWatcher     drives_watch.go      decides what to do with the contents of each slot
//	                  drives_inherit.go    gives the drives of a predecessor to the slots of its successor
//	  hardwareReporter drives_hardware.go  records their disks, and the machine
//	  reconciler      drives_reconcile.go  follows the system group, and records the drives in it
//	Sessions
//	  linkWatcher     links.go             watches and probes the links to other nodes
//	  excluder        exclusion*.go        excludes nodes with faulty links, hands over unreachable groups
//	  histories       histories*.go        compares generations with other nodes, holds writes, and rejoins
//	  sessions        sessions*.go         renews and grants sessions, rejects impostors, converts and raises the format
//	  witnesses       witnesses.go         sends checkpoints to other nodes
//	Cluster decisions
//	  placer          placer*.go           placement groups: growth, balancing, reencoding and removals
//	  replicaManager  replicas*.go         replicas and leaders of the metadata groups
//	  membership      membership*.go       requests to join, succeed, leave or replace; the certificate authority
//
// There is one call in the other direction: Start passes placer.growPGs to the reconciler, so that
// new drives get placement groups as soon as they are recorded.
//
// # Slots
//
// A slot is a configured directory in a zone. The drive in it is identified by its identity file.
// The system group records the slot of every drive: a path relative to the data directory for
// drives below it, so that the data directory can be moved, and an absolute path for others.
//
// # Starting a store
//
//   - No drives anywhere: it creates a new store. Directories are created below the data directory
//     and, for drives elsewhere, if their parent exists.
//   - Drives of one store: it opens that store if each drive is in its zone. A drive that moved
//     within its zone is recorded in its new place.
//   - A slot whose drive is missing: the store starts without it if every metadata group has a
//     majority, and records the drive as down.
//   - An empty directory in place of a recorded drive: it creates a new drive there and rebuilds
//     its data. This requires that no disk can be missing there (mounts.go) and that the others
//     have all of its data. Otherwise, an operator must replace the drive (drives_replace.go).
//   - A new disk in place of a recorded drive: it creates the drive's directory there (drives_newdisk.go).
//   - A drive that was replaced: it takes its slot and its positions again (drives_replace.go).
//   - A directory with other files, or a drive of another store: the store starts without it and
//     reports that.
//   - An outdated image of a drive: the store starts without it, then lets it catch up (drives_rollback.go).
//   - More slots than drives: new drives join. Fewer: the others stay in use until they are retired
//     (unlisted.go).
//   - Anything else is rejected before anything is written, and the error names the directory, the
//     reason and the next step: drives moved to another zone, copies of a drive, a second process.
//
// # Files in the data directory
//
//	cairn.lock, cairn.pid   held while a process runs; its process id. Every drive has the same pair.
//	drives.json             the last records about drives and voters of this node, to judge a
//	                        situation before the metadata plane is up: start counters above all
//	                        (design rule 1), and checkpoints while the drives that would witness them
//	                        rest. Written again if it is lost.
//	bootstrap.json          exists only while a new store is being created: all IDs that were
//	                        generated, so that a start after a crash continues and creates no second store.
//	alone.json              the outages of the other machine in which a primary starts without it (primary.go).
//	rejected.txt            why this machine must never act as its node again (sessions_clones.go).
//
// The JSON files have a checksum and a mirror (package mirrored).
//
// # While running
//
// Every slot has a goroutine for all input and output in its directory, so a drive that hangs
// affects no other one. A drive that fails, or whose directory disappears, is immediately dropped
// and recorded as down. If the directory returns with the same identity, the drive is opened again.
// causes.go lists when that happens. An empty directory in the slot of a drive that is down becomes
// a new drive if it is seen twice, unless a disk may not be mounted there.
//
// # Nodes of a cluster
//
// With Config.Cluster, the process is one node of several. node.json in the data directory contains
// its name, its store, and the last addresses of the others. These are the differences:
//
//   - A start waits for no other node. It opens the drives and publishes the topology from its own
//     copy of the system group. Then it finds the others: at recorded addresses, at those that
//     nodes announce to each other without a quorum, and at configured ones.
//   - Every node has a session with the node that leads the system group, which keeps the sessions
//     in memory. A node that is silent for SessionTimeout is recorded as down together with its
//     drives. A node that stops reports that. A new leader gives all nodes LeaderGrace to appear.
//     The name of a node belongs to the process with the live session: a second process gets none,
//     and stays out if it proves to be a clone (sessions_clones.go).
//   - The topology comes from the node's own copy of the system group, as a voter or a follower.
//     Without a copy, or if it lags, the node asks the leader.
//   - Each node records the states of its own drives, and which of its replicas are lost. The
//     leader of the system group creates placement groups for new drives, and moves data off nodes
//     that are being removed. The leader of a group places its voters, and the system group's
//     followers, in as many zones and on as many nodes as possible. It records each replica before
//     it creates it, and transfers its leadership so that leaders are spread.
//   - A node removes replicas that are no longer recorded.
//   - The renewal of a session also grants a lease on the configuration (ConfigRead). A change of
//     the configuration waits until every node has confirmed that it acts on nothing older, or has
//     lost its lease (AwaitConfig, design rule 9).
//
// # Why sessions are not recorded
//
// An idle cluster writes nothing, because sessions are in memory. Only their consequences are
// recorded. Nodes that have become silent are recorded as down in one command together with their
// drives, so that placement groups change only once.
//
// An address that a node announces never replaces a recorded one. Otherwise, a second process under
// the same name could take its place. Recorded replicas change only if their count is the one that
// was read, and only through a leader that has confirmed its leadership since then. So a leader
// that was cut off undoes nothing.
//
// # Slow drives
//
// Requests of clients differ too much in size and cache hits to compare drives by them. So each
// drive in use makes the same small read and write every two seconds. Its node compares the
// second-best of the last four with those of other drives, which nodes exchange in their sessions.
// A drive becomes slow when it takes five times as long as three of four peers. It is normal again
// after a minute below twice as long. At most a quarter of the drives can be slow: beyond that,
// this is the speed of such drives.
//
// A busy machine delays single probes of all its drives, and times that were measured a moment
// earlier say nothing about that. So after a slow probe, the node probes all its drives together,
// four times a second. A drive that loses two thirds of these direct comparisons is slow after four
// seconds. Without such evidence, it must remain slower than its peers for longer.
//
// Writers choose placement groups without the slow drive while that drive is at most five
// percentage points emptier than the average. If every group contains it, it still gets its shards,
// but no write waits for them. The row names them as missing, and repair finds most of them in
// place.
//
// # Balancing drives
//
// The leader of the system group plans once a minute. It starts to move data when the usage of drives differs by more
// than five percentage points, and aims for three. Whole positions of placement groups move, not single shards: small
// moves would run one after the other with a pause before each, and their end could not be predicted. Stores with few
// drives therefore have more placement groups than there are sets of drives.
//
// # Restoring a cluster
//
// A cluster is restored on one node, which begins with the only replicas. The danger is a second
// cluster next to one that works: this node may never have had a replica. So it first asks all
// other nodes, at the addresses in the backup, whether they have a majority of any group.
package controller
