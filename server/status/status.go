// Package status defines the documents in which a running cairn reports about itself. The admin API sends them as JSON,
// metrics are derived from them, and package show of the commands prints them.
package status

import (
	"time"

	"cairn/storage/topology"
)

// Unknown is the state of a node, a drive or a zone whose current state cannot be determined: the recorded state may be
// outdated, because there is no contact with the nodes that record it.
const Unknown = "unknown"

// Status is the state of a node, and of the cluster as this node sees it. Fields may be added, but none changes its
// meaning. Lists are in a stable order.
type Status struct {
	Version    string            `json:"version"`
	StoreID    string            `json:"store_id"`
	Node       string            `json:"node"`
	Started    time.Time         `json:"started"`
	Process    string            `json:"process,omitempty"` // random for each start of the node, so a copy of the store has another one
	S3         string            `json:"s3"`                // address of the S3 API, with scheme
	Ready      bool              `json:"ready"`             // serves reads and writes
	NotReady   string            `json:"why,omitempty"`     // why not, for operators
	Topology   uint64            `json:"topology"`          // version; rises with every change
	Unsure     string            `json:"unsure,omitempty"`  // why the facts about other nodes may be outdated: this node cannot reach them
	Format     Format            `json:"format"`
	Usage      Usage             `json:"usage"`             // of the whole store
	Nodes      []Node            `json:"nodes,omitempty"`   // of a cluster, by zone and name
	Zones      []Zone            `json:"zones"`             // by name
	Drives     []Drive           `json:"drives"`            // by zone, node and path
	Removals   []RemovalProgress `json:"leaving,omitempty"` // drives and nodes that are being removed
	Moves      []Move            `json:"moves,omitempty"`   // data that is being moved, the most urgent first; includes Removals
	Paused     bool              `json:"paused,omitempty"`  // only data that lacks redundancy is moved, until an operator resumes the rest
	Forecast   *CapacityForecast `json:"room,omitempty"`    // until when the free space lasts; absent if unknown
	Groups     []Group           `json:"groups"`            // by ID
	Load       Load              `json:"load"`              // on the metadata of objects
	PGs        []PGs             `json:"placement_groups"`  // per class and scheme
	Plans      []Plan            `json:"plans"`             // what each storage class survives with these drives
	Protection *Protection       `json:"protection,omitempty"`
	Level      *Level            `json:"level,omitempty"`
	Space      *Space            `json:"space,omitempty"` // absent if unknown
	Media      *Media            `json:"media,omitempty"`
	Proof      Proof             `json:"zone_proof"`
	Redundancy Redundancy        `json:"redundancy"`
	Lifecycle  *Lifecycle        `json:"lifecycle,omitempty"`  // of this node
	Encrypting []Encrypting      `json:"encrypting,omitempty"` // buckets that are to be encrypted completely, including existing objects, by name
	Events     []EventLoad       `json:"events,omitempty"`     // pending events in the ranges that are led on this node; Events contains the rest
	Audit      *AuditNode        `json:"audit,omitempty"`      // of this node
	// Retrieved is how many bytes this node has read, since its start, from versions in the storage classes where S3
	// charges for that, by class.
	Retrieved map[string]int64 `json:"retrieved,omitempty"`
	Warnings  []string         `json:"warnings,omitempty"` // one for each fault, with the next step

	Sharing    string `json:"sharing,omitempty"`    // a sentence about nodes or zones that share a machine
	Assumption string `json:"assumption,omitempty"` // sentences about hardware that Protection counts as separate without knowing

	NotReadyCause UnreadyCause `json:"-"` // of NotReady
	WrongClocks   []NodeClock  `json:"-"` // of Clocks

	MovesKnown bool `json:"-"` // a node reports Moves; if none does, their metrics are left out

	Replication         []Replication `json:"replication,omitempty"`          // of the whole store, each with only its first failure
	WithoutCopy         *BucketNames  `json:"without_copy,omitempty"`         // as in Homes
	ReplicationOutdated bool          `json:"replication_outdated,omitempty"` // some queues cannot be read now: Replication is the last known state
	Import              *Import       `json:"import,omitempty"`               // nil: none is running
	Failover            *Homes        `json:"failover,omitempty"`             // the role of the store, and only the homes that are moving

	StoppedSites []StoppedSite `json:"stopped_sites,omitempty"`

	Backup  *Backup         `json:"backup,omitempty"`  // absent if unknown
	Offsite []OffsiteBucket `json:"offsite,omitempty"` // the buckets of the backup and of tiers
	// OffsiteMoves is absent if no data has to move to or from these buckets.
	OffsiteMoves *OffsiteMoves `json:"offsite_moves,omitempty"`

	Conditions []Condition `json:"conditions,omitempty"`      // all current problems, the most severe first; the warnings contain those that the summary does not show
	Troubles   []Trouble   `json:"troubles,omitempty"`        // that nodes report about themselves
	Secrets    []Secret    `json:"-"`                         // input for the protection
	Keys       *Keys       `json:"keys,omitempty"`            // absent if the store has no encryption keys, or if that is unknown
	SetAside   []SetAside  `json:"set_aside,omitempty"`       // of all nodes that respond, by node
	Assembly   []string    `json:"crypto_assembly,omitempty"` // algorithms for which this node uses cairn's own assembly instead of the standard library

	ClearMetadata []string `json:"clear_metadata,omitempty"` // sentences about the nodes that have metadata in clear text

	Clocks       []string      `json:"clocks,omitempty"`        // nodes whose clocks are wrong, each with what to do; also among the warnings
	Certificates []Certificate `json:"certificates,omitempty"`  // by purpose and node
	NewAuthority string        `json:"new_authority,omitempty"` // progress of replacing the cluster CA, for operators; absent if it is not being replaced
}

// Usage is what the store contains for its users.
type Usage struct {
	Buckets int64 `json:"buckets"`
	Objects int64 `json:"objects"` // current versions
	Bytes   int64 `json:"bytes"`   // of them, as users count them

	HistoryBytes int64 `json:"history_bytes,omitempty"` // in addition to Bytes

	Holder  *Holder      `json:"holder,omitempty"` // absent if current objects take almost all space
	Classes []ClassUsage `json:"classes,omitempty"`
	Partial bool         `json:"partial,omitempty"` // some ranges could not be read: the sums are too low
	Unknown []string     `json:"unknown,omitempty"` // "buckets", "objects": what could not be read at all, so that 0 means nothing
}

// Kinds of Holder.
const (
	HeldByVersions = "versions" // noncurrent ones
	HeldByUploads  = "uploads"  // unfinished multipart uploads
	HeldByHistory  = "history"
)

// Holder is what takes the most space among the things that a listing of objects does not show.
type Holder struct {
	Kind      string `json:"kind"`
	Bucket    string `json:"bucket"`
	Count     int64  `json:"count"`
	Bytes     int64  `json:"bytes"`               // as users count them
	Estimated bool   `json:"estimated,omitempty"` // Bytes assumes that old versions are as large as current ones
}

// Node is one node of a cluster.
type Node struct {
	Name      string     `json:"name"`
	Zone      string     `json:"zone"`
	State     string     `json:"state"`               // "active" or "down", as the system group recorded it, or Unknown
	Trouble   string     `json:"trouble,omitempty"`   // why it is unreachable or does not serve clients, as this node sees it now; for a node that is being removed, what it still has
	Silent    bool       `json:"silent,omitempty"`    // it does not respond to the node that got the request
	NotReady  string     `json:"not_ready,omitempty"` // why it responds, but serves no clients
	Leaving   bool       `json:"leaving,omitempty"`
	MayStop   bool       `json:"may_stop,omitempty"` // the other nodes would serve everything without it now
	DownSince *time.Time `json:"down_since,omitempty"`
	Addresses []string   `json:"addresses"`
	Version   string     `json:"version,omitempty"`
	Process   string     `json:"process,omitempty"`         // see Status; missing if it does not respond
	Format    uint32     `json:"format,omitempty"`          // the newest that its software version can read and write; missing if it does not respond
	Assembly  []string   `json:"crypto_assembly,omitempty"` // see Status; also missing if it does not respond

	// MayStopIfAwake replaces MayStop while drives of other nodes have rested for so long that they may have failed.
	MayStopIfAwake bool `json:"may_stop_if_awake,omitempty"`

	// A running node of a cluster that has neither mark has one of these sentences instead.
	StopWait   string `json:"stop_wait,omitempty"`   // what must be repaired before it stops
	StopEffect string `json:"stop_effect,omitempty"` // what its stop interrupts, although no repair would change that

	NotReadyCause UnreadyCause `json:"-"` // of NotReady
}

// Format is the format that the store's nodes write; releases raise it. docs/start/upgrade.md describes how an upgrade is
// finalized.
type Format struct {
	Store  uint32 `json:"store"`
	Newest uint32 `json:"newest"`          // that this node's software version can read and write
	Waits  string `json:"waits,omitempty"` // why the store does not use the newest yet, for operators
}

// Zone is one failure domain.
type Zone struct {
	Name       string `json:"name"`
	State      string `json:"state"` // "up", "degraded" (some drives down), "down" (all) or Unknown
	Drives     int    `json:"drives"`
	Active     int    `json:"active"`
	BytesTotal int64  `json:"bytes_total"` // each file system counts once, regardless of the number of drives on it
	BytesFree  int64  `json:"bytes_free"`
}

// Drive is one directory on one file system.
type Drive struct {
	ID            string     `json:"id"`
	Node          string     `json:"node"`
	Zone          string     `json:"zone"`
	Path          string     `json:"path"`
	Label         string     `json:"label,omitempty"`       // given or detected
	Detected      string     `json:"detected,omitempty"`    // "ssd" or "hdd", if the system reports the medium
	State         string     `json:"state"`                 // "active", "down", "removed", "none" (no drive), Joining or Unknown
	Trouble       string     `json:"trouble,omitempty"`     // what is wrong and what to do next
	OldImage      bool       `json:"old_image,omitempty"`   // it is present, but was rejected as an old image or a copy
	Fault         string     `json:"fault,omitempty"`       // the same with the whole error; empty if it works, however badly
	Situation     string     `json:"situation,omitempty"`   // of a drive that does not work: a topology.SituationKind, such as "failed"
	Reason        string     `json:"reason,omitempty"`      // a few words on the Situation, such as "input/output error"
	Replaceable   bool       `json:"replaceable,omitempty"` // 'cairn drive replace' leads out of the Situation, and would be accepted
	Retirable     bool       `json:"retirable,omitempty"`   // it should be retired, and 'cairn drive retire' would be accepted
	Retired       bool       `json:"retired,omitempty"`     // the drive in this directory was retired: nothing is wrong
	DownSince     *time.Time `json:"down_since,omitempty"`
	Seen          *time.Time `json:"seen,omitempty"`        // time of the following figures, if the drive does not report them now
	Unknown       bool       `json:"unknown,omitempty"`     // the figures are unknown, so 0 has no meaning
	FileSystem    string     `json:"file_system,omitempty"` // drives of one node with the same one share its space
	BytesTotal    int64      `json:"bytes_total"`           // of the file system
	BytesFree     int64      `json:"bytes_free"`
	BytesLive     int64      `json:"bytes_live"`               // of shards
	BytesDead     int64      `json:"bytes_dead"`               // removed, but not reclaimed yet
	BytesMetadata int64      `json:"bytes_metadata,omitempty"` // measured only on a drive that is BelowReserve
	Shards        int64      `json:"shards"`
	LostShards    int64      `json:"lost_shards,omitempty"` // of Shards; their files are gone
	Extents       int64      `json:"extents"`
	BelowReserve  bool       `json:"below_reserve"`           // accepts no more data, only removals
	Slow          bool       `json:"slow,omitempty"`          // much slower than its peers: other drives are used first
	SlowSince     *time.Time `json:"slow_since,omitempty"`    // absent if it is as fast as its peers now
	ReadSeconds   float64    `json:"read_seconds,omitempty"`  // duration of a small read; 0 if nothing was read recently
	WriteSeconds  float64    `json:"write_seconds,omitempty"` // duration of a small write with its sync; 0 if nothing was written recently
	CorruptShards int64      `json:"rotten,omitempty"`        // different shards found damaged on it, including repaired ones; counted up to 64
	Disks         []Disk     `json:"disks,omitempty"`         // the disks of the file system, as far as the system reports them
	RolledBack    *time.Time `json:"rolled_back,omitempty"`   // when an old image of it was readmitted, within the last day
	CatchingUp    bool       `json:"catching_up,omitempty"`   // since then, it lacks shards, or the metadata lacks replicas
	Rest          *DriveRest `json:"rest,omitempty"`          // only for a hard disk that works

	Slowness []topology.Slowness `json:"slowness,omitempty"` // the measurements behind SlowSince

	AtQuota bool `json:"at_quota,omitempty"` // its file system shows free space, but rejects writes; BytesFree does not count that space

	// LacksMetadataCopy means that a store's only drive cannot write the second copy of some of its metadata.
	LacksMetadataCopy bool `json:"lacks_metadata_copy,omitempty"`
}

// Values of Disk.Health.
const (
	DiskPassed  = "passed"
	DiskFailing = "failing"
)

// Disk is a physical disk, as it reports about itself (SMART). Fields that it does not report are absent.
type Disk struct {
	Device      string `json:"device"` // sda, nvme0n1
	Model       string `json:"model,omitempty"`
	Serial      string `json:"serial,omitempty"`
	Health      string `json:"health,omitempty"` // according to the disk itself: DiskPassed or DiskFailing
	Celsius     int    `json:"celsius,omitempty"`
	Hours       int64  `json:"hours,omitempty"`               // powered on
	Worn        int    `json:"worn_percent,omitempty"`        // percentage of the writes that a flash disk is designed for
	Reallocated int64  `json:"reallocated_sectors,omitempty"` // replaced by spare ones
	Errors      int64  `json:"media_errors,omitempty"`        // sectors, or requests, that could not be read
	Unchecked   string `json:"unchecked,omitempty"`           // why Health is absent, for operators
}

// FailingDisk returns the name of a disk of the drive that expects to fail soon, or "" if none does.
func (d *Drive) FailingDisk() string {
	for i := range d.Disks {
		if d.Disks[i].Health == DiskFailing {
			return d.Disks[i].Device
		}
	}
	return ""
}

// Joining is the state of a new drive while cairn creates it and the system group records it.
const Joining = "joining"

// Fails reports whether the drive does not work.
func (d *Drive) Fails() bool {
	return d.Fault != "" || d.State == "down" || d.State == "none"
}

// Group is one Raft group.
type Group struct {
	ID       uint64    `json:"id"`
	Role     string    `json:"role"`             // "system" or "range"
	Leader   string    `json:"leader,omitempty"` // replica ID; empty if there is none
	Term     uint64    `json:"term"`
	Voters   int       `json:"voters"`
	Survives string    `json:"survives"` // which failures the metadata survives, for operators
	Trouble  string    `json:"trouble,omitempty"`
	Replicas []Replica `json:"replicas"`

	StoppedOn string `json:"-"` // the node or drive of a replica that has stopped with an error
}

// Values of Replica.State, besides "leader" and "follower".
const (
	ReplicaCatchingUp = "catching up"
	ReplicaStopped    = "stopped"
	ReplicaNotReached = "not reached"
)

// Replica is one metadata replica of a group.
type Replica struct {
	ID      string `json:"id"`
	Drive   string `json:"drive"` // drive ID
	Node    string `json:"node,omitempty"`
	Zone    string `json:"zone"`
	Voter   bool   `json:"voter"`
	State   string `json:"state"` // "leader", "follower", "catching up", "stopped", "not reached" (its node is unreachable)
	Applied uint64 `json:"applied"`
}

// PGs sums up the placement groups of one class and scheme.
type PGs struct {
	Class    string `json:"class"`
	Scheme   string `json:"scheme"` // "3+3"
	Count    int    `json:"count"`
	Healthy  int    `json:"healthy"`  // every drive active and in sync
	Degraded int    `json:"degraded"` // some are not, but writes continue
	Refused  int    `json:"refused"`  // cannot accept a durable write now
}

// Plan is what a storage class achieves with the available drives.
type Plan struct {
	Class    string  `json:"class"`
	Target   string  `json:"target"`            // the failures that the class should survive
	Survives string  `json:"survives"`          // the failures that all data in the class survives while no shard is missing, including the smallest objects, which are in the metadata
	Scheme   string  `json:"scheme"`            // of large data
	Small    string  `json:"small"`             // of small data
	Overhead float64 `json:"overhead"`          // bytes on drives per byte of large data
	Met      bool    `json:"met"`               // ShardsSurvive includes all of Target, and all stored data meets it
	Matters  bool    `json:"matters,omitempty"` // it is the default class, or something is stored in it
	Why      string  `json:"why,omitempty"`     // what the drives lack for Target

	// Offsite is the bucket elsewhere in which the data of the class belongs. The other fields do not cover its provider.
	Offsite string `json:"offsite,omitempty"`

	SurvivesNow   string `json:"survives_now,omitempty"`   // Survives, in addition to what has failed already
	ShardsSurvive string `json:"shards_survive,omitempty"` // the failures that its shards and copies on drives survive here, if the metadata does

	// Data in the class, or in one that shares its placement groups, that was stored with other drives and is not
	// rewritten yet: see Redundancy.
	ReencodeObjects int64 `json:"lift_objects,omitempty"`
	ReencodeBytes   int64 `json:"lift_bytes,omitempty"`
}

// Proof is the audit of the placement groups: no zone has more shards than the code can lose.
type Proof struct {
	OK         bool     `json:"ok"`
	Line       string   `json:"line"` // the result in one line, for operators
	Violations []string `json:"violations,omitempty"`
}

// Redundancy is the remaining work until everything has all its shards and nothing else uses space.
type Redundancy struct {
	DirtySlots    int        `json:"dirty_slots"`            // positions in placement groups that lack shards
	LeftoverBytes int64      `json:"leftover_bytes"`         // on drives from which data was moved away, not reclaimed yet
	RepairQueue   int64      `json:"repair_queue"`           // chunks that are known to lack a shard
	RepairMore    bool       `json:"repair_more,omitempty"`  // there are more, which are not counted
	Repaired      int64      `json:"repaired"`               // shards rebuilt since the start
	Repairing     string     `json:"repairing,omitempty"`    // what repair could not do yet, and why
	GarbageQueue  int64      `json:"garbage_queue"`          // removed writes whose chunks still use space
	GarbageMore   bool       `json:"garbage_more,omitempty"` // as RepairMore
	GarbageOldest *time.Time `json:"garbage_oldest,omitempty"`

	// InterruptedBytes is the least space on the drives that writes take which a crash has interrupted.
	InterruptedBytes int64 `json:"interrupted_bytes,omitempty"`

	AtRisk *Risk `json:"at_risk,omitempty"` // absent if unknown

	// Data that was stored with fewer or more drives or zones. It may survive fewer failures than its class should, until
	// cairn automatically rewrites it.
	ReencodeObjects int64   `json:"lift_objects"` // a large object counts once for each of its parts, or of 64 MiB
	ReencodeBytes   int64   `json:"lift_bytes"`
	ReencodeSeconds float64 `json:"lift_seconds,omitempty"` // estimated time left; absent if unknown

	Whole         bool         `json:"whole"`                 // everything was checked, and nothing is known to be missing or damaged
	Checked       *time.Time   `json:"checked,omitempty"`     // every byte that was stored by then has been checked since
	NotKnown      []string     `json:"not_known,omitempty"`   // what has not been checked, or cannot be determined now
	LostObjects   int64        `json:"lost_objects"`          // objects with fewer shards left than a read needs
	Lost          []LostObject `json:"lost,omitempty"`        // some of them
	Faults        []Problem    `json:"faults,omitempty"`      // problems of metadata, keys and contents, found by the latest check or by the nodes themselves
	MoreFaults    int64        `json:"more_faults,omitempty"` // not listed
	DamagedShards int64        `json:"damaged_shards"`        // found missing or corrupt, and not repaired yet
	Unreadable    int          `json:"unreadable_groups"`     // placement groups in use with fewer drives up than a read needs
	Scrub         []Scrub      `json:"scrub,omitempty"`       // by node
	Walks         []Walk       `json:"walks,omitempty"`       // passes in progress

	// DoubtOfLoss replaces the advice for LostObjects while a bucket elsewhere may have their data. It has no last period.
	DoubtOfLoss string `json:"doubt_of_loss,omitempty"`

	// Unconfirmed names the alarms about damage that were open when a node stopped responding. Only that node may have the details.
	Unconfirmed []string `json:"unconfirmed,omitempty"`

	LostGroups []uint32 `json:"-"` // the placement groups of lost objects; 0: a node has not said which
}

// LostObject is an object with a version that cannot be read completely.
type LostObject struct {
	Bucket string    `json:"bucket"`
	Key    string    `json:"key"`
	Since  time.Time `json:"since"` // when it was found
	Why    string    `json:"why"`

	InHistory bool `json:"in_history,omitempty"` // only a hidden version is lost
}

// Scrub is the progress of a node's scrub, which reads all data on its drives, and its findings.
type Scrub struct {
	Node        string     `json:"node"`
	Began       *time.Time `json:"began,omitempty"` // the current pass; absent between passes
	GroupsDone  int        `json:"groups_done"`     // the progress of this pass, as a part of Groups
	Groups      int        `json:"groups"`
	BadNow      int64      `json:"bad_now"` // shards that this pass found missing or corrupt
	RepairedNow int64      `json:"mended_now"`
	Ended       *time.Time `json:"ended,omitempty"` // end of the latest pass; absent if there was none
	Shards      int64      `json:"shards"`          // read by the latest pass
	Bad         int64      `json:"bad"`             // found missing or corrupt by the latest pass
	Repaired    int64      `json:"mended"`          // repaired ones of these
}
