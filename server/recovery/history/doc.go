// Package history shows the past of buckets and restores it. A Keeper manages how long removed versions are kept, and a
// Restorer uses them. Package rangestate stores them, as hidden rows.
//
// A plan and a restore read the same rows (scan.go) and make the same decision for each key (decide.go). With history,
// a restore hides and shows rows. Without it, or if locks or replication forbid that, it copies the old version or adds
// a delete marker. Each change is conditional on the newest version that was read, and a restored key needs no further
// change. So a batch can be repeated after a crash, and two nodes that both run a restore do no harm.
//
// A site does not guess about times whose writes it may have missed (coverage.go), and a restore ends with a
// comparison at the other sites (sites.go). A KeyGuard keeps the KMS keys that history needs.
//
// The leader of the system group runs the restores. They are rows of this group (see package rows):
//
//	restore/running/BUCKET   job
//	restore/ended/BUCKET     job, the latest one
package history
