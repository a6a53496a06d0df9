package sysstate

import (
	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// firstNode makes a single-node store the first node of a cluster. Placement does not change: the drives stay where
// they are, and the former single process is now one node. So the command may be repeated until a process has acted as
// that node, and thereby knows its name.
func (t *tx) firstNode(op *metapb.FirstNodeOp) error {
	n := op.GetNode()
	if err := checkBirthNodes(&metapb.InitStoreOp{Nodes: []*metapb.SysNode{n}, SealedCa: op.GetSealedCa()}); err != nil {
		return err
	}
	if t.store.StoreFormat < uint32(topology.Format2) {
		return refuse(
			errs.Conflict,
			"the store has format %d still, and becomes a cluster from format %d on: "+
				"start it as before, run 'cairn cluster finalize', then try again",
			max(t.store.StoreFormat, 1),
			topology.Format2,
		)
	}
	for _, g := range op.Targets {
		if detail := checkTarget(g); detail != "" {
			return refuse(errs.InvalidArgument, "target %s: %s", g.GetName(), detail)
		}
	}
	var old []*metapb.SysNode
	err := rows(t.b, kindNode, newNode, func(o *metapb.SysNode) error {
		if len(o.Incarnation) > 0 || o.State == uint32(topology.NodeRemoved) {
			return refuse(errs.Conflict, "the store is a cluster already, and node %s, in zone %s, is of it", o.Id, o.Zone)
		}
		old = append(old, o)
		return nil
	})
	if err != nil {
		return err
	}
	t.moved = true
	for _, o := range old {
		if err := t.b.Delete(nodeKey(o.Id), nil); err != nil {
			return err
		}
	}
	if err := t.birthNodes(&metapb.InitStoreOp{Nodes: []*metapb.SysNode{n}, SealedCa: op.SealedCa}); err != nil {
		return err
	}
	if len(op.SealedCa) == 0 { // left by an earlier attempt
		if err := t.b.Delete(key(kindCA), nil); err != nil {
			return err
		}
	}
	var drives []*metapb.SysDrive
	err = rows(t.b, kindDrive, func() *metapb.SysDrive { return &metapb.SysDrive{} }, func(d *metapb.SysDrive) error {
		drives = append(drives, d)
		return nil
	})
	if err != nil {
		return err
	}
	for _, d := range drives { // removed ones, too, because they may return
		d.Node, d.Zone = n.Id, n.Zone
		if err := put(t.b, driveKey(d.Id), d); err != nil {
			return err
		}
	}
	return t.sealAnew(op.Targets)
}

// sealAnew replaces the sealed secrets of targets with the same secrets, sealed with another key.
func (t *tx) sealAnew(targets []*metapb.SysTarget) error {
	for _, want := range targets {
		cur := &metapb.SysTarget{}
		there, err := get(t.b, targetKey(want.Name), cur)
		if err != nil {
			return err
		}
		if !there || cur.Generation != want.Generation {
			continue // the change that came in between has sealed them
		}
		cur.Secrets = want.Secrets
		cur.Generation++
		if err := put(t.b, targetKey(cur.Name), cur); err != nil {
			return err
		}
	}
	return nil
}
