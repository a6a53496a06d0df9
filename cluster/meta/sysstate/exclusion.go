package sysstate

import (
	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// exclusionMemoryMS is how long after its return a node's next exclusion counts as a repetition.
const exclusionMemoryMS = 10 * 60 * 1000

// excludeNodes replaces the set of excluded nodes. A readmitted node stays down until its next session.
func (t *tx) excludeNodes(op *metapb.ExcludeNodesOp) error {
	wanted, err := t.checkExclusions(op)
	if err != nil {
		return err
	}
	nodes, err := Nodes(t.b)
	if err != nil {
		return err
	}
	var down []*metapb.NodeRef
	for _, n := range nodes {
		switch faults := wanted[n.Id]; {
		case len(faults) > 0 && len(n.ExcludedFor) == 0:
			if t.now-n.ReadmittedMs > exclusionMemoryMS {
				n.Exclusions = 0
			}
			n.ExcludedFor, n.Exclusions = faults, n.Exclusions+1
			down = append(down, &metapb.NodeRef{Node: n.Id, Incarnation: n.Incarnation})
		case len(faults) == 0 && len(n.ExcludedFor) > 0:
			n.ExcludedFor, n.ReadmittedMs = nil, t.now
		default:
			continue
		}
		t.moved = true
		if err := put(t.b, nodeKey(n.Id), n); err != nil {
			return err
		}
	}
	return t.nodesDown(down)
}

// checkExclusions returns the faults of a valid command by node.
func (t *tx) checkExclusions(op *metapb.ExcludeNodesOp) (map[string][]*metapb.SysLinkFault, error) {
	if t.cmd.Version < uint32(topology.Format5) {
		return nil, refuse(errs.InvalidRequest, "the command names no operation") // as earlier releases respond
	}
	if op.GetIfVersion() != t.store.Version {
		return nil, refuse(errs.Conflict, "the topology has changed since the exclusion was decided")
	}
	wanted, zone := map[string][]*metapb.SysLinkFault{}, ""
	for _, e := range op.GetNodes() {
		n, err := t.member(e.GetNode())
		if err != nil {
			return nil, err
		}
		if len(e.Faults) == 0 || len(e.Faults) > topology.ExclusionFaultsMax || (zone != "" && n.Zone != zone) {
			return nil, refuse(errs.InvalidArgument, "excluded nodes must be in one zone, and have 1 to %d faults each", topology.ExclusionFaultsMax)
		}
		wanted[n.Id], zone = e.Faults, n.Zone
	}
	return wanted, nil
}

func exclusionFromRow(n *metapb.SysNode) *topology.Exclusion {
	if len(n.ExcludedFor) == 0 {
		return nil
	}
	e := &topology.Exclusion{Count: int(n.Exclusions)}
	for _, f := range n.ExcludedFor {
		e.Faults = append(e.Faults,
			topology.LinkFault{From: topology.NodeID(f.From), To: topology.NodeID(f.To), State: topology.LinkState(f.State)})
	}
	return e
}
