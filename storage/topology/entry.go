package topology

// Entry is one committed Raft command as a state machine sees it.
type Entry struct {
	Index  uint64
	Term   uint64
	TimeMS int64  // set by the leader when it proposes the entry, unix ms; the state machine clamps it to its own time, which only increases
	Data   []byte // the command; not retained after Apply returns
	Config uint64 // index of the entry that set the group's configuration, as of this entry
	Birth  bool   // proposed as a command that can create a group; no other command can
}

// KeySpan is a half-open span [Start, End) of raw keys in a state store.
type KeySpan struct{ Start, End []byte }
