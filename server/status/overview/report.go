package overview

import (
	"time"

	"cairn/server/recovery/verify"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/drive/vfsx"
	"cairn/storage/repair"
	"cairn/storage/topology"
)

// ReportTimeout is how long another node may take to report its state.
const ReportTimeout = time.Second

// NodeReport is what one node knows about itself. It is sent to other nodes as JSON: fields may be added, but none may
// change its meaning.
type NodeReport struct {
	Drives    []status.Drive    `json:"drives"`
	Groups    []GroupReport     `json:"groups"`
	Repaired  int64             `json:"repaired"`
	Stuck     *StuckReport      `json:"stuck,omitempty"`
	Leftover  int64             `json:"leftover,omitempty"` // bytes, see status.Redundancy
	Version   string            `json:"version"`
	Format    topology.Format   `json:"format"` // the newest that the node can read and write
	NotReady  string            `json:"not_ready,omitempty"`
	Clock     string            `json:"clock,omitempty"` // what is wrong with its clock, and what to do
	Lifecycle *status.Lifecycle `json:"lifecycle,omitempty"`
	Process   string            `json:"process,omitempty"` // see status.Status

	// The causes behind NotReady and Clock.
	NotReadyCause status.UnreadyCause `json:"not_ready_cause,omitempty"`
	ClockFault    topology.ClockFault `json:"clock_fault,omitzero"`

	Events   []status.EventWorker `json:"events,omitempty"`
	Damage   *DamageReport        `json:"damage,omitempty"`
	Found    *FindingsReport      `json:"found,omitempty"` // by the latest check that ran there
	Keys     string               `json:"keys,omitempty"`  // why the node cannot decrypt anything, and what to do
	Root     string               `json:"root,omitempty"`  // see core.Env.Root
	Reencode *ReencodeReport      `json:"lift,omitempty"`
	Moves    *MovesReport         `json:"moves,omitempty"` // of the node that leads the system group

	Problems     []status.Trouble     `json:"troubles,omitempty"`
	Links        []topology.LinkFault `json:"links,omitempty"`
	Certificates []status.Certificate `json:"certificates,omitempty"`
	Encrypting   []status.Encrypting  `json:"encrypting,omitempty"`
	SetAside     []status.SetAside    `json:"set_aside,omitempty"`
	Assembly     []string             `json:"assembly,omitempty"` // see status.Status
	Audit        *status.AuditNode    `json:"audit,omitempty"`
	Workers      []status.Worker      `json:"workers,omitempty"`
	Shares       string               `json:"shares,omitempty"` // identifies the split of the default key that the drives of the node have
	Secrets      []status.Secret      `json:"secrets,omitempty"`
	Traffic      *status.Traffic      `json:"traffic,omitempty"` // only if requested, and then alone

	DamagedMetadata []status.Problem `json:"damaged_metadata,omitempty"` // found by the latest scrub of its drives

	Checked *verify.NodeFiles `json:"checked,omitempty"` // for a verification

	Settings map[string]string `json:"settings,omitempty"` // see config.Config.Shared

	ClearMetadata vfsx.Clear `json:"clear_metadata,omitempty"` // or ClearAll

	Missed repair.Missed `json:"missed,omitzero"`

	UploadRepairs int64 `json:"upload_repairs,omitempty"` // chunks of its open uploads that wait for shards

	Interrupted map[storage.PGID]int64 `json:"interrupted,omitempty"` // see repair.Interrupted.Bytes

	Lost string `json:"-"` // why the node did not report
}

// GroupReport is a Raft group as seen by one node, with the replicas on that node.
type GroupReport struct {
	ID       topology.GroupID   `json:"id"`
	Leader   topology.ReplicaID `json:"leader,omitempty"`
	Leads    bool               `json:"leads,omitempty"` // the leader is on that node
	Term     uint64             `json:"term"`
	Replicas []ReplicaReport    `json:"replicas"`
	Writes   float64            `json:"writes,omitempty"` // per second, if it leads a range
	Reads    float64            `json:"reads,omitempty"`  // likewise
}

// ReplicaReport is a replica as seen by one node.
type ReplicaReport struct {
	ID      topology.ReplicaID `json:"id"`
	Drive   string             `json:"drive"` // zero if it is on another node
	Voter   bool               `json:"voter,omitempty"`
	State   string             `json:"state"` // multiraft.ReplicaState
	Applied uint64             `json:"applied"`
	Err     string             `json:"err,omitempty"`

	CatchingUp bool `json:"catching_up,omitempty"` // only the leader's node knows
}

// TimeOf returns t in UTC, or nil if it is zero.
func TimeOf(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	t = t.UTC()
	return &t
}
