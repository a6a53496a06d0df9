// Package importer migrates the objects of another S3 store into cairn while clients keep working.
//
// A pass lists the old store and adds a row without data for every version (package rangestate). The copy then fetches
// the data of these rows and verifies it. Both run on the node that leads the system group. Their progress is in the
// rows, so another node can continue at any time.
//
// Until the operator says that all clients have switched, some may still write to the old store. So every request first
// looks there for its key, or for its page of a listing (lookup.go). Data that has not been copied is read from the old
// store, and copied next. New writes wait in the queue of a replication rule, so the old store stays unchanged.
//
// The same command lets the queue send, through a guard that checks each write (writebackconsent.go, writeback.go).
// One last pass imports what was written before the cutoff. Later changes in the old store are reported,
// and merged only on request. The report comes from a comparison that changes nothing (compare.go). It does not trust
// the listing that the passes use, and checks it against other sources (crosscheck.go).
//
// The old store is never trusted with a delete: if it lacks a version that cairn has copied, the copy stays and is
// reported. Otherwise, an operator who empties the old store too early would empty cairn as well.
//
// The state of an import is in the system group (package rows):
//
//	import/job           job: what the operator has asked for, and the phase
//	import/consent       consentRow: the write-back may send
//	import/unwritable    Notes on the buckets that have rejected the write test of the last start
//	import/progress      progress, for the status
//	import/notes         Notes on users and settings
//	import/report        Report, without its buckets and problems
//	import/problems/N    a page of the report's problems
//	import/buckets/NAME  bucketRow
//
// The rows import/rehearsals/NAME (rehearsalRow) stay when the next import starts.
package importer
