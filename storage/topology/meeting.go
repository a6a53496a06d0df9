package topology

// DriveStart identifies one start of a drive.
type DriveStart struct {
	Log   uint64 // random ID of the drive's log, generated with the log; 0: not named, or not known
	Count uint64 // number of this start since the log was created
	Mark  uint64 // random, for this start
}

// Meeting is the error with which a drive rejects a Raft message because of what it knows about the sender, or because
// the message was meant for another of its starts. Transports pass it on with all fields. See package multiraft.
type Meeting struct {
	Mine       DriveStart // current start of the receiver
	Yours      DriveStart // the start that the receiver remembers of the sender; zero if it accepts the message's
	Checkpoint uint64     // the highest that the receiver has witnessed in Yours
	Twice      bool       // that start still runs
	Banned     bool       // the sender must never act again; the fields above are not set

	Err error // the same as text
}

func (m *Meeting) Error() string { return m.Err.Error() }
func (m *Meeting) Unwrap() error { return m.Err }
