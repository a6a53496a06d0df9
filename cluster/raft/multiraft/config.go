package multiraft

import (
	"log/slog"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// StateMachine applies a group's committed commands to the rows in a state store. Each instance serves one replica. It
// must be deterministic: it uses no clock, no randomness and no goroutines.
type StateMachine interface {
	// Apply applies entries in order to b, an indexed batch that reads through to the state, and returns one result per
	// entry. It must not retain b or the entries' data. An error means that the state is corrupt: b is discarded and the
	// replica stops. Calls are not concurrent with each other or with Reset.
	Apply(b *pebble.Batch, entries []topology.Entry) ([][]byte, error)

	// Spans returns the raw key spans that contain this group's rows in r, or nothing if the group has no rows yet. It may
	// be called concurrently with Apply.
	Spans(r pebble.Reader) ([]topology.KeySpan, error)

	// Reset is called after the state was replaced. The state machine must discard what it keeps in memory.
	Reset()
}

// Grower is a StateMachine that reports how a command grows its state. Growth may be called concurrently with all other
// methods. Commands of other state machines are accepted until the drives are full.
type Grower interface {
	Growth(r pebble.Reader, command []byte) topology.Growth // r shows the group's state
}

// WriteClassifier is a StateMachine that tells the writes of clients from background work, which a recovery may undo
// without harm. IsClientWrite may be called concurrently with all other methods.
type WriteClassifier interface {
	IsClientWrite(command []byte) bool
}

// Timed is a StateMachine that reports its group's time in unix ms. The time only increases; 0 means that there is none
// yet. TimeMS may be called concurrently with all other methods.
type Timed interface {
	TimeMS(r pebble.Reader) (int64, error)
}

// Drive is a drive that can contain replicas.
type Drive struct {
	ID  storage.DriveID
	FS  vfs.FS
	Dir string // the drive's directory; Dir/raftlog and Dir/state are used
	// Rotating means that the drive is a hard disk. Its log then writes more bytes to save seeks.
	Rotating bool
	// Duplicate keeps the log and the state twice on the drive, because no other drive could replace a lost sector.
	Duplicate bool
	// Check returns an error if the drive is no longer the one that was opened. It must be cheap: it runs after every
	// synced commit and before the log is truncated. nil: no check.
	Check func() error
	// CheckIdentity returns an error if the file that identifies the drive stays damaged. Scrubs call it. nil: no check.
	CheckIdentity func() error
	// Space returns how many bytes are free on the drive and how many of them are its reserve; see Grower. It is called
	// every second. nil: no reserve.
	Space func() (free, reserve int64, err error)
	// SnapshotCapacity returns how many bytes snapshots may still take, which includes most of the reserve.
	// nil: they use none of it.
	SnapshotCapacity func() (int64, error)
	// Fail is called once if the drive fails while it is used for metadata. The error is DriveFailed, or Corrupt if only
	// one of the two stores is damaged. After Corrupt, DropDrive and AddDrive let the drive continue without that store.
	// nil: no callback.
	Fail func(error)
	// SetBack is called, once after an AddDrive, if the drive is not the one that others remember: an old image of it was
	// restored, or another copy of it is running. The error's kind is Foreign, and its text says which. From then on, no
	// replica on the drive votes, leads, accepts entries or serves reads. The drive must be added again with empty stores.
	// nil: no callback.
	SetBack func(error)
	// RolledBack is called instead of SetBack if an old image keeps its replicas: in a pair, and if it had the only
	// replicas of its groups, whose later changes are then lost. It must not wait. The owner then calls AcceptRollback.
	// nil: no callback.
	RolledBack func(why error, lost bool)
	// Replaceable is set if all groups of the drive have a majority without it now. A store with a file that stays
	// unreadable is then set aside like a corrupt one (unreadable.go).
	Replaceable bool
	// Pair is set if the store has no more than two drives. Only their logs decide between them (history.go).
	Pair bool
	// Writes returns a number that grows when the drive stores data beside the metadata; see Checkpoint. nil: it has none.
	Writes func() uint64
	// DefersWrites reports whether the checkpoints of other drives should stay in memory for now, so that the disk can
	// stop. nil: never.
	DefersWrites func() bool
	// Witnessed is a checkpoint of this drive that the owner has stored elsewhere; see Host.Checkpoint. Zero: none.
	Witnessed Checkpoint
	// IgnoreRefusal lets the drive act although an earlier start was rejected permanently. It is for the recovery of a
	// stopped store. The refusal stays on the drive until AcceptRollback or Recover, and other drives can repeat it.
	IgnoreRefusal bool
	// KeepOnly, unless it is empty, names the groups whose replicas start on a drive that rejoins. The others are banned.
	KeepOnly []topology.GroupID
}

// Config configures a Host; the zero value of a field is its default.
type Config struct {
	Node            topology.NodeID
	Now             func() time.Time                    // stamps commands; default time.Now
	Logger          *slog.Logger                        // default: discard
	NewStateMachine func(topology.GroupID) StateMachine // required
	TableBounds     [][]byte                            // raw keys at which state stores end their tables, in ascending order; default: none
	Cache           *pebble.Cache                       // shared block cache; default: one of 32 MiB
	Remote          Transport                           // to replicas on other nodes; nil: all replicas are in this process
	// Heard reports whether any data has recently arrived from the node of a replica; see congestion.go. nil: never.
	Heard func(g topology.GroupID, from topology.ReplicaID, within time.Duration) bool

	// HeartbeatTimeout is how long a follower hears nothing before it starts an election, plus a random time of up to
	// twice as long. A leader sends about 7 heartbeats in this time. It must be the same in all processes. Default: 4 s
	// without a Remote, because events that can be noticed inside the process do not wait for it (a drive failed, hangs or
	// was removed, or a start); 600 ms with a Remote, so that a new leader serves within 2 s.
	HeartbeatTimeout time.Duration
	ElectionTimeout  time.Duration // of one attempt, with a random extension as above; default HeartbeatTimeout
	LeaderLease      time.Duration // a leader without a quorum for this long steps down; default HeartbeatTimeout
	// CommitTimeout limits how late an idle follower learns of the last commit. With a Remote, followers learn of it with
	// a heartbeat, and CommitTimeout only applies to raft's own messages. Default 1 s, with a Remote 3 s.
	CommitTimeout time.Duration
	// StallTimeout is how long an append to the leader's log may take before another voter is made the leader. Default 1
	// s.
	StallTimeout time.Duration
	// VoteHold is how long a replica grants no vote after its start, so that no leader is elected while the lease of
	// another one is valid. It does not apply where no such lease can exist: without a Remote, and to new groups. Default
	// ElectionTimeout. It never delays an election noticeably, because no replica starts one before HeartbeatTimeout has
	// passed.
	VoteHold time.Duration

	// ReadLease is how long after contact with a quorum of voters a leader may serve reads without asking them (see
	// lease.go). It must be less than HeartbeatTimeout, ElectionTimeout and VoteHold of every process. Default 3/4 of
	// HeartbeatTimeout; negative: no leases. Only used with a Remote.
	ReadLease time.Duration
	// ClockOffsetMax is how much this node's wall clock may differ from the median of all clocks (NoteClock). Default 5 s.
	ClockOffsetMax time.Duration
	// Kept is what KeptClock returned in the previous process.
	Kept KeptClock

	AppendEntriesMax int    // entries in one message and one applied batch; default 512, at most 1024
	AppendBytesMax   int    // bytes of the entries in one message, if it has more than one; default 4 MiB
	CommandBytesMax  int    // of one command; default 4 MiB
	ProposalsMax     int    // commands in flight per group; default 2048
	ProposalBytesMax int64  // their total size in bytes; default 32 MiB
	ProposalBytesAll int64  // total size of the commands in flight of all groups in this process; default 256 MiB
	SnapshotEntries  uint64 // entries applied between two markers, which is about the most that a restart replays; default 16384
	SnapshotBytes    int64  // likewise, in bytes of commands; default 16 MiB
	// TrailingLogs is how many entries before the marker are kept for followers
	// that lag. At least ProposalsMax (see install.go); default 8192.
	TrailingLogs uint64

	// Pebble keeps two write buffers of this size for each store, the current one and a flushed one, and takes the memory
	// for both from Cache.
	LogMemTableBytes   uint64 // default 4 MiB per drive
	StateMemTableBytes uint64 // default 8 MiB per drive
	RecentLogBytes     int    // log entries that stay in memory; default 32 MiB per drive
	OpenTablesMax      int    // table files of all drives that stay open; default 1024
	CompactionsMax     int    // concurrent compactions of all drives; default 2
}

func (c *Config) setDefaults() error {
	if c.NewStateMachine == nil {
		return errs.New(errs.InvalidArgument, "multiraft.new", "", "NewStateMachine is missing")
	}
	def(&c.Logger, slog.New(slog.DiscardHandler))
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Remote != nil {
		def(&c.HeartbeatTimeout, 600*time.Millisecond)
	}
	def(&c.HeartbeatTimeout, 4*time.Second)
	def(&c.ElectionTimeout, c.HeartbeatTimeout)
	def(&c.LeaderLease, c.HeartbeatTimeout)
	if c.Remote != nil {
		def(&c.CommitTimeout, 3*time.Second)
	}
	def(&c.CommitTimeout, time.Second)
	def(&c.VoteHold, c.ElectionTimeout)
	def(&c.StallTimeout, time.Second)
	def(&c.ReadLease, c.HeartbeatTimeout*3/4)
	def(&c.ClockOffsetMax, 5*time.Second)
	def(&c.AppendEntriesMax, 512)
	def(&c.AppendBytesMax, 4<<20)
	def(&c.CommandBytesMax, 4<<20)
	def(&c.ProposalsMax, 2048)
	def(&c.ProposalBytesMax, 32<<20)
	def(&c.ProposalBytesAll, 256<<20)
	def(&c.SnapshotEntries, 16384)
	def(&c.SnapshotBytes, 16<<20)
	def(&c.TrailingLogs, max(8192, writeLook, uint64(c.ProposalsMax))) // describeLog needs writeLook entries
	def(&c.LogMemTableBytes, 4<<20)
	def(&c.StateMemTableBytes, 8<<20)
	def(&c.OpenTablesMax, 1024)
	def(&c.CompactionsMax, 2)
	if c.TrailingLogs < uint64(c.ProposalsMax) {
		return errs.Newf(errs.InvalidArgument, "multiraft.new", "", "TrailingLogs %d is below ProposalsMax %d", c.TrailingLogs, c.ProposalsMax)
	}
	if least := min(c.HeartbeatTimeout, c.ElectionTimeout, c.VoteHold); c.Remote != nil && c.ReadLease >= least {
		return errs.Newf(errs.InvalidArgument, "multiraft.new", "", "ReadLease %v is not below HeartbeatTimeout, ElectionTimeout and VoteHold (%v)", c.ReadLease, least)
	}
	return nil
}

func def[T comparable](p *T, v T) {
	var zero T
	if *p == zero {
		*p = v
	}
}
