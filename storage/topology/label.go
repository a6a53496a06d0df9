package topology

// Label is the kind of a drive: the one that an operator has given, or else the detected one. It is empty if neither is
// known.
type Label string

// Labels of drives. They are untyped, because configuration and status contain them as text.
const (
	SSDLabel  = "ssd"
	HDDLabel  = "hdd"
	ColdLabel = "cold" // a hard disk that archives prefer and the other classes avoid
	MetaLabel = "meta" // holds metadata, but no shards. A node with only such drives is a witness
)

// Valid reports whether the label is one of these, or empty.
func (l Label) Valid() bool { return l == "" || l.Fast() || l.Rotating() }

// Rotating reports whether the drive is a hard disk, on which seeks and syncs are slow.
func (l Label) Rotating() bool { return l == HDDLabel || l == ColdLabel }

// Fast reports whether the drive is known to suit metadata.
func (l Label) Fast() bool { return l == SSDLabel || l == MetaLabel }

// Medium returns the label without the difference between the two kinds of hard disks.
func (l Label) Medium() Label {
	if l.Rotating() {
		return HDDLabel
	}
	return l
}

// MetadataRank orders drives for metadata, from 0 for the best to MetadataRankMax.
func (l Label) MetadataRank() int {
	switch {
	case l == MetaLabel:
		return 0
	case l == SSDLabel:
		return 1
	case l.Rotating():
		return MetadataRankMax
	}
	return 2
}

// MetadataRankMax is the MetadataRank of hard disks.
const MetadataRankMax = 3
