// Package integration tests whole stores in one process, mostly with simulated time, disks and network. All its tests are
// one program, because linking a store takes longer than most of them.
//
// A suite consists of the files that begin with its name, and has a step in .ci/steps. The files shared_* have the stores
// and clusters that several suites use.
//
//	backup       backups of metadata, their restores, and salvage
//	clocks       clusters whose clocks are wrong or jump
//	conditions   each state that can be wrong, with everything that reports it, and the advice that ends it
//	crash        power cuts, and the accidents of real servers in random order
//	drives       drives that are bad, full, late or hanging
//	events       delivery of events to targets that fail
//	failover     homes and standby stores, as operators and clients see them
//	generations  two histories of the metadata after a recovery: failovers of machines, rejoins and returning nodes
//	imports      imports from a second cairn behind a faulty link, and with the tag "stores" from a real MinIO
//	lifecycle    lifecycle rules, storage classes, archives and their usage
//	manual       the commands of the manual
//	membership   nodes that join, leave, move or are replaced
//	network      nodes that are cut off, slow or flapping
//	offsite      whole stores that are restored from a backup elsewhere, and tiers
//	placement    where data goes when drives, zones, media and protection change
//	ranges       splits and merges of the metadata, and quotas across ranges
//	recovery     recovery from a lost majority or data directory
//	repair       garbage, scrubs, rebuilds and the other workers that keep data whole
//	resting      drives that spin down
//	routes       every route, for callers without permission, with too much input, and with a client that stalls
//	secrets      keys and certificates, and a search of all files for what must be encrypted
//	sites        replication between whole clusters
//	twodrives    stores with two drives
//	verify       damaged metadata, and what finds it
package integration
