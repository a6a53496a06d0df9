// Package topology is the vocabulary of cairn's topology: nodes, zones, drives, Raft groups, ranges
// and placement groups. It imports only the standard library and package storage.
package topology

import (
	"fmt"
	"slices"
	"sort"
	"strings"

	"cairn/storage"
)

// NodeID is a node's name, unique in the cluster.
type NodeID string

// Zone is the name of a failure domain.
type Zone string

// GroupID identifies a Raft group.
type GroupID uint64

// Well-known groups.
const (
	SystemGroup GroupID = 1 // everything that is not per object
	FirstRange  GroupID = 2 // the first range of every store; the system group assigns the IDs of later ones
)

// ReplicaID identifies one replica of one group on one drive incarnation. It is also the replica's Raft server ID and
// address (design rules 1 and 4). It is never used again once the replica has lost any part of its term, vote, log or
// state.
type ReplicaID string

// MakeReplicaID returns an ID made from 8 random bytes.
func MakeReplicaID(g GroupID, random uint64) ReplicaID {
	return ReplicaID(fmt.Sprintf("g%d-%016x", g, random))
}

// DriveState is what the system group has recorded about a drive.
type DriveState uint8

// Drive states.
const (
	DriveActive  DriveState = 1 // reads and writes
	DriveDown    DriveState = 2 // recorded as failed, missing or unreachable; its shards count as lost until it returns
	DriveRemoved DriveState = 3 // replaced or retired; a replaced drive can return under the same ID
)

func (s DriveState) String() string {
	switch s {
	case DriveActive:
		return "active"
	case DriveDown:
		return "down"
	case DriveRemoved:
		return "removed"
	}
	return fmt.Sprintf("state %d", uint8(s))
}

// NodeState is what the system group has recorded about a node.
type NodeState uint8

// Node states.
const (
	NodeActive  NodeState = 1
	NodeDown    NodeState = 2 // silent for longer than its session lasts; becomes active again automatically
	NodeRemoved NodeState = 3 // removed permanently; a new node can use its name
)

func (s NodeState) String() string {
	switch s {
	case NodeActive:
		return "active"
	case NodeDown:
		return "down"
	case NodeRemoved:
		return "removed"
	}
	return fmt.Sprintf("state %d", uint8(s))
}

// Node is one process of the cluster.
type Node struct {
	ID          NodeID
	Zone        Zone
	Addresses   []string // host:port at which other nodes reach it, best first; empty in a single-node store
	State       NodeState
	DownSinceMS int64  // group time of the system group, unix ms; 0 unless down
	Version     string // of its software, for display only
	Leaving     bool   // being removed: gets no new data, and is dropped from the store once it is empty

	Incarnation string     // identifies the process that last had a session; empty if there was none
	Exclusion   *Exclusion // nil unless the node is kept down
	JoinedMS    int64      // group time of the system group, unix ms
}

// Drive is one directory on one file system, the unit that fails.
type Drive struct {
	ID          storage.DriveID
	Node        NodeID
	Zone        Zone
	Path        string // the directory on its node, the slot a replacement drive takes over
	State       DriveState
	DownSinceMS int64 // range time of the system group, unix ms; 0 unless down
	Label       Label
	Leaving     bool // being removed: gets no new data. Stays set on the removed drive, to distinguish it from a replaced one

	RolledBackMS int64 // when an old image of it was last readmitted, unix ms; 0: never

	Hardware Hardware // zero until its node has recorded it
}

// HoldsShards reports whether placement groups may use the drive.
func (d Drive) HoldsShards() bool { return d.Label != MetaLabel }

// PG is a placement group. Shard i of each of its chunks is on Drives[i].
type PG struct {
	ID     storage.PGID
	Scheme storage.Scheme
	Class  storage.StorageClass // the class whose fault tolerance target it was planned for
	Epoch  storage.Epoch
	Drives []storage.DriveID // len = Scheme.Shards()
	// Previous[i] is the drive that held shard i before the current move, or zero. Readers also try it until the move is
	// finished (design rule 16).
	Previous []storage.DriveID
	// DirtySince[i] is the epoch since which Drives[i] has lacked shards, so that it must be resynchronised from the
	// others; 0 means in sync. During a move, 1 means that the previous drive had all shards when the move began. A larger
	// value is the epoch since which the previous drive lacked shards itself.
	DirtySince []storage.Epoch
	// Closed groups get no new chunks. Their data is moved to other groups, and then they are removed.
	Closed bool
	// Temporary groups take the writes while a drive of the usual groups is down. They are closed when it is back.
	Temporary bool
}

// Topology is an immutable snapshot of what the system group has recorded. Share it freely, but never change it.
type Topology struct {
	Version uint64 // increases with every change
	Format  Format // what nodes may write: they use commands, rows and messages of a later format only after it is finalized
	StoreID string
	Nodes   map[NodeID]Node // empty in a store that was created as a single-node store and that no node has joined
	Drives  map[storage.DriveID]Drive
	PGs     map[storage.PGID]PG
	NextPG  storage.PGID // the ID of the next placement group. Lower IDs that are not in PGs belong to removed groups, which were empty
	Groups  map[GroupID]Group

	Absorbed   GroupSet // see Merged
	Protection Protection

	Authority *Authority // nil: the cluster's first CA, or none
	Paused    bool       // data movement is paused, except for data that lacks redundancy
	KeepMS    int64      // set after the metadata was restored from a backup or recovered: chunks born before this time (unix ms) are kept even if no row names them; 0: not set
	Relink    int64      // likewise: rows may lack chunks born since this time (unix ms), and a search for these chunks is running; 0: finished

	RestByDefault bool // hard disks rest without the operator's consent, because the store was created that way
}

// Younger reports whether a placement group was created after this topology. A newer topology contains it.
func (t *Topology) Younger(pg storage.PGID) bool {
	_, ok := t.PGs[pg]
	return !ok && pg >= t.NextPG
}

// Gone reports whether a placement group was removed.
func (t *Topology) Gone(pg storage.PGID) bool {
	_, ok := t.PGs[pg]
	return !ok && pg < t.NextPG
}

// Zones returns the sorted names of the zones that have at least one drive that is not removed.
func (t *Topology) Zones() []Zone {
	var zs []Zone
	for _, d := range t.Drives {
		if d.State != DriveRemoved && !slices.Contains(zs, d.Zone) {
			zs = append(zs, d.Zone)
		}
	}
	slices.Sort(zs)
	return zs
}

// ZoneDown reports whether every drive of the zone that is not removed is recorded as down.
func (t *Topology) ZoneDown(z Zone) bool {
	any := false
	for _, d := range t.Drives {
		if d.Zone != z || d.State == DriveRemoved {
			continue
		}
		if d.State == DriveActive {
			return false
		}
		any = true
	}
	return any
}

// SortedNodes returns the nodes that are not removed, sorted by name.
func (t *Topology) SortedNodes() []Node {
	var ns []Node
	for _, n := range t.Nodes {
		if n.State != NodeRemoved {
			ns = append(ns, n)
		}
	}
	sort.Slice(ns, func(i, j int) bool { return ns[i].ID < ns[j].ID })
	return ns
}

// SortedDrives returns the drives that are not removed, sorted by zone, node and path.
func (t *Topology) SortedDrives() []Drive {
	var ds []Drive
	for _, d := range t.Drives {
		if d.State != DriveRemoved {
			ds = append(ds, d)
		}
	}
	sort.Slice(ds, func(i, j int) bool {
		a, b := ds[i], ds[j]
		if a.Zone != b.Zone {
			return a.Zone < b.Zone
		}
		if a.Node != b.Node {
			return a.Node < b.Node
		}
		return a.Path < b.Path
	})
	return ds
}

// Pos is a position in the ordered object key space: (bucket, key).
type Pos struct {
	Bucket storage.BucketID
	Key    storage.Key
}

// Compare orders positions by bucket, then by the key's bytes.
func (p Pos) Compare(o Pos) int {
	if p.Bucket != o.Bucket {
		if p.Bucket < o.Bucket {
			return -1
		}
		return 1
	}
	return strings.Compare(string(p.Key), string(o.Key))
}

// Bounds is the half-open interval [Start, End). A zero End is the end of the key space.
type Bounds struct{ Start, End Pos }

// Contains reports whether p is within the bounds.
func (b Bounds) Contains(p Pos) bool {
	return p.Compare(b.Start) >= 0 && (b.End == Pos{} || p.Compare(b.End) < 0)
}

// Group is what the system group has recorded about a Raft group.
type Group struct {
	ID       GroupID
	Bounds   Bounds // of a range; zero for the system group
	Replicas []Replica
	// Generation counts the changes of a range's bounds. Bounds of a lower generation never replace those of a higher one.
	Generation uint64
	Members    uint64 // counts the changes of Replicas
	// Out lists replicas that must never act again, because the group lost its majority and was recovered without them.
	Out []ReplicaID
}

// Replica is one member of a group.
type Replica struct {
	ID    ReplicaID
	Drive storage.DriveID
	Voter bool
	Lost  bool // its node reports that it never acts again under its ID (design rule 1)
}

// AllDrivesUp reports whether no drive is recorded as down.
func (t *Topology) AllDrivesUp() bool {
	return !slices.ContainsFunc(t.SortedDrives(), func(d Drive) bool { return d.State == DriveDown })
}
