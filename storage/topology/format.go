package topology

// Format is the version of everything that a store's nodes write: rows, commands, messages between them, and files. A
// store uses the format that its system group has recorded (Topology.Format), never that of the binary. So nodes of
// several releases can work in one cluster, and the store can be rolled back until all nodes know the newer format
// and it is finalized. docs/internals/formats.md lists what each format added.
type Format uint32

// Formats. Only package upgrade and the state machines may name one before FormatOldest: test/layering checks that.
const (
	Format1 Format = 1 // the first release
	Format2 Format = 2
	Format3 Format = 3
	Format4 Format = 4
	Format5 Format = 5
	Format6 Format = 6
	Format7 Format = 7
	Format8 Format = 8
	Format9 Format = 9

	FormatOldest = Format7 // that of the oldest release with a rolling upgrade. An older store is converted to it before it serves
	FormatNewest = Format9 // the newest format that this binary can read and write
)
