package topology

import "cairn/storage"

// Era counts how often a store has continued with older metadata than it had before: restored from a backup, or
// recovered from a copy that lacked the last commands. Drives, other nodes and clients remember counts and IDs from the
// lost time, but the metadata does not. So each era has its own section of every counter, and a new era begins after
// all eras that any drive or node remembers. No clock is involved.
type Era uint64

// Size of an era's section of each counter: more than a store can use up in one era.
const (
	eraCounts = 1 << 32 // epochs of placement groups, versions of the topology, generations, IDs of buckets and groups
	eraSeqs   = 1 << 40 // sequences of ranges
	eraPGs    = 1 << 16 // IDs of placement groups, which have 32 bits

	// A range that is recovered individually stays in its era. Its counters skip this fraction of the era's section, which
	// is far more than its newest copy can lack.
	eraPart = 256
)

// EraOf returns the era to which a count belongs.
func EraOf(count uint64) Era { return Era(count / eraCounts) }

// Count returns the value with which a counter at n continues in this era. It is always greater than n.
func (e Era) Count(n uint64) uint64 { return max(n+eraCounts/eraPart, uint64(e)*eraCounts) }

// Seq is Count for the sequence of a range.
func (e Era) Seq(n uint64) uint64 { return max(n+eraSeqs/eraPart, uint64(e)*eraSeqs) }

// NextPG is Count for the ID of the next placement group.
func (e Era) NextPG(n storage.PGID) storage.PGID {
	return max(n+eraPGs/eraPart, storage.PGID(uint64(e)*eraPGs))
}

// Memory is what drives and nodes remember of a store outside of its metadata.
type Memory struct {
	Era    Era   // the latest era
	BornMS int64 // the latest birth of a chunk, range time in unix ms
}

// Join returns the combination of two memories.
func (m Memory) Join(o Memory) Memory { return Memory{max(m.Era, o.Era), max(m.BornMS, o.BornMS)} }

// MemoryOf returns the memory of a drive, from the epochs that the drive was given and the latest birth of a chunk on
// it.
func MemoryOf(epochs map[storage.PGID]storage.Epoch, bornMS int64) Memory {
	m := Memory{BornMS: bornMS}
	for pg, epoch := range epochs {
		m.Era = max(m.Era, EraOf(uint64(epoch)), Era(pg/eraPGs))
	}
	return m
}
