package cluster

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

// Rotating reports whether the drive is a hard disk, on which seeks and syncs are slow.
func (l Label) Rotating() bool { return l == HDDLabel || l == ColdLabel }
