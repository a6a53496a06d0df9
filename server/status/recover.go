package status

import (
	"strings"
	"time"

	"cairn/storage/topology"
)

// RecoverPlan lists the metadata groups that have no quorum, and what happens if they continue without it. It is valid
// only now: a recovery calculates it again.
type RecoverPlan struct {
	Groups []RecoverGroup `json:"groups"`
	Lost   []string       `json:"lost"` // what is unreachable: nodes, and drives as NODE:DIRECTORY
	// Outdated means that all groups have a quorum, but the data directory has older voters, on the drives in Lost.
	Outdated bool `json:"outdated,omitempty"`
	// Waits means that all groups have a quorum, but this node is a primary whose start waits for the nodes in Lost.
	Waits bool `json:"waits,omitempty"`
	// Rejected are drives that are present, but were rejected as old images. They may have served clients since they were
	// put back, and the recovery gives up those writes.
	Rejected []string `json:"rejected,omitempty"`
	// Images are old images with which the store continues, because nothing newer is left. They are in Lost, too.
	Images []string `json:"images,omitempty"`
	// GivenUp are running nodes of other generations, which do not take part.
	GivenUp []string `json:"given_up,omitempty"`
	// Second means that the recovery continues with a superseded generation.
	Second bool `json:"second,omitempty"`
	// Interrupted means that an earlier command has stopped the drives, and has not let them continue.
	Interrupted bool `json:"interrupted,omitempty"`
	// ConfirmsAccess means that the recovery continues with the second of two copies, whose permissions need no other confirmation.
	ConfirmsAccess bool `json:"confirms_access,omitempty"`
	// From is the generation to continue with, if the command must name it.
	From string `json:"from,omitempty"`
	// Generations are those on the drives that could be read, the latest first.
	Generations []Generation `json:"generations,omitempty"`
	// Stopped means that this is a node of a cluster that does not run, so the plan has only its Generations.
	Stopped bool `json:"stopped,omitempty"`
	// Obstacles are the reasons why a recovery would be refused now, each with its solution.
	Obstacles []string `json:"obstacles,omitempty"`
	// Unreadable is the data that a recovery does not bring back.
	Unreadable []UnreadableData `json:"unreadable,omitempty"`
}

// UnreadableData counts the placement groups of a class and scheme that have too few complete shards left.
type UnreadableData struct {
	Class  string `json:"class"`
	Scheme string `json:"scheme"`
	Groups int    `json:"groups"`
	Of     int    `json:"of"`
}

// RecoverGroup is a metadata group that has no quorum.
type RecoverGroup struct {
	ID     uint64 `json:"id"`
	Holds  string `json:"holds"`  // for operators
	Voters int    `json:"voters"` // that it had
	// VotersLeft are too few for a majority. The newest replica may not be a voter.
	VotersLeft int           `json:"voters_left"`
	Refused    string        `json:"refused,omitempty"` // why it cannot continue, with a solution
	Left       []RecoverCopy `json:"left"`              // the newest first, with which it continues
}

// Next returns the first group that can continue, or nil.
func (p *RecoverPlan) Next() *RecoverGroup {
	for i := range p.Groups {
		if p.Groups[i].Refused == "" {
			return &p.Groups[i]
		}
		if p.Groups[i].ID == uint64(topology.SystemGroup) { // no range serves without it
			break
		}
	}
	return nil
}

// RecoverCopy is a remaining replica of a metadata group.
type RecoverCopy struct {
	Drive   string     `json:"drive"`           // NODE:DIRECTORY
	Replica string     `json:"replica"`         // its ID
	Term    uint64     `json:"term"`            // of the last entry of its log
	Index   uint64     `json:"index"`           // of the same entry
	Until   *time.Time `json:"until,omitempty"` // time of its last change
}

// Command returns the command that carries out the plan.
func (p *RecoverPlan) Command() string {
	command := "cairn recover"
	if p.From != "" {
		command += " --from " + p.From
	}
	if len(p.Lost) > 0 {
		command += " --lost " + topology.ShellArgument(strings.Join(p.Lost, ","))
	}
	return command
}
