package controller

import (
	"context"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/metaclient"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// A store of one process becomes the first node of a cluster when it is started as one with Cluster.Init. The steps, of
// which each start finds the first that is missing:
//
//  1. It is opened as before, without any other node, and one command (FirstNodeOp) has the system group record the
//  node, that all
//     drives are its, and what the cluster's keys seal. Until then it is a store of one process.
//  2. node.json names the node. From here on the start is that of a node.
//  3. drive.json and drives.json follow as drives are opened and the topology is published. Whoever reads them before
//  goes by the
//     node's names (inspect, inspectSlot).

// singleNodeID is the name of the node of a single-node store.
const singleNodeID topology.NodeID = "node-1"

// SingleNodeStoreID returns the ID of the single-node store that a data directory belongs to, or "" if it belongs to
// none.
func SingleNodeStoreID(fsys vfsx.FS, dir string) (string, error) {
	reg, err := readSingleNodeRegistry(fsys, dir)
	if err != nil || reg == nil {
		return "", err
	}
	return reg.StoreID, nil
}

// readSingleNodeRegistry is the registry of a store of one process; nil if there is none, or if it was not complete
// yet.
func readSingleNodeRegistry(fsys vfsx.FS, dir string) (*registry, error) {
	id, err := readNode(fsys, dir)
	if err != nil || id != nil {
		return nil, err
	}
	in, err := readIntent(fsys, dir)
	if err != nil {
		return nil, errs.Wrap(errs.KindOf(err), "start", filepath.Join(dir, intentName), err)
	}
	if in != nil && in.Node != singleNodeID {
		return nil, nil // a cluster's first node, which was being made
	}
	reg, err := readRegistry(fsys, dir)
	if errs.Is(err, errs.Corrupt) {
		return nil, errs.Newf(errs.Corrupt, "start", filepath.Join(dir, registryName), "it cannot be read (%v): start the store once without cluster settings to write it again", err)
	}
	return reg, errs.Wrap(errs.KindOf(err), "start", filepath.Join(dir, registryName), err)
}

// checkAdoptable returns an error if the single-node store in the data directory cannot become the first node of a
// cluster with this configuration.
func checkAdoptable(cfg *Config, reg *registry) error {
	refuse := func(format string, args ...any) error {
		return errs.Newf(errs.InvalidArgument, "start", cfg.DataDir, format, args...)
	}
	if !cfg.Cluster.Init {
		return refuse("this directory contains a single-node store. With --cluster-init, it becomes the first node of a cluster and keeps its data. If the store has already become a cluster and this machine was put back from an older snapshot, do not use --cluster-init, because that would create a second cluster. To join an existing cluster, keep these drives, and choose an empty data directory and empty drives for node %s", cfg.Node)
	}
	configured := map[string]bool{}
	for _, s := range cfg.Slots {
		configured[cfg.slotName(s.Path)] = true
		st, ident, err := drive.Inspect(cfg.FS, s.Path)
		if err == nil && st == drive.Formatted && ident.StoreID == reg.StoreID && ident.Node != string(singleNodeID) {
			return refuse("the directory belongs to node %s (zone %s) of the cluster %s, but has no %s: restore that from a backup, or write store_id, node and zone into it again, with format 1", ident.Node, ident.Zone, ident.StoreID, nodeName)
		}
		if err == nil && st == drive.Empty && !reg.hasSlot(cfg.slotName(s.Path)) {
			if why := unmountedByFstab(cfg.FS, s.Path); why != "" { // the disk may contain the store that this machine should continue with
				return errs.Newf(errs.Unavailable, "start", s.Path, "%s: mount the disk before this node creates a cluster", why)
			}
		}
	}
	var flags []string
	all := true
	for _, r := range reg.Drives {
		if r.State != topology.DriveRemoved && !r.Unrecorded {
			flags = append(flags, "--drive path="+cfg.slotPath(r.Path))
			all = all && configured[r.Path]
		}
	}
	if !all {
		slices.Sort(flags)
		return refuse("this directory contains a single-node store, and not all of its drives are configured: to make it the first node of a cluster, configure all of them (%s)", strings.Join(flags, " "))
	}
	return nil
}

// Adopt converts the single-node store in the data directory to the first node of a cluster, which Start then starts.
// cfg is the node's configuration, except that its Groups know no other node; Adopt closes them. reseal returns the
// targets whose secrets must be sealed again for the cluster, with the new secrets. Adopt may be repeated until it
// succeeds. It returns the same errors as Start.
func Adopt(ctx context.Context, cfg Config, reseal func([]*metapb.SysTarget) ([]*metapb.SysTarget, error)) (err error) {
	node := metapb.SysNode{Id: string(cfg.Node), Zone: string(cfg.Cluster.Zone)}
	sealed := cfg.Cluster.SealedCA
	cfg.Cluster, cfg.Node, cfg.KeepFormat = nil, singleNodeID, true
	if err := cfg.complete(); err != nil {
		cfg.Groups.Close()
		return err
	}
	reg, err := readSingleNodeRegistry(cfg.FS, cfg.DataDir)
	if err != nil || reg == nil {
		cfg.Groups.Close()
		return errors.Join(err, errs.New(errs.InvalidArgument, "start", cfg.DataDir, "there is no single-node store"))
	}
	cfg.Slots = slotsInRecordedZones(&cfg, reg)
	c, err := New(cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if c.lock, err = lockDir(cfg.FS, c.cfg.DataDir); err != nil {
		return err
	}
	state, err := inspect(&c.cfg)
	if err != nil {
		return err
	}
	if err := state.canStart(); err != nil {
		return err
	}
	if err := c.openFound(state); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.StartTimeout)
	defer cancel()
	if err := c.waitLeaders(ctx, false); err != nil {
		return err
	}
	if err := c.recordFirstNode(ctx, &node, sealed, reseal); err != nil {
		return err
	}
	return WriteNode(cfg.FS, c.cfg.DataDir, NodeIdentity{StoreID: reg.StoreID, Node: topology.NodeID(node.Id), Zone: topology.Zone(node.Zone)})
}

// slotsInRecordedZones are the slots in the zones that the store of one process has for them: they may have other names
// than the node's, and be several.
func slotsInRecordedZones(cfg *Config, reg *registry) []Slot {
	slots := slices.Clone(cfg.Slots)
	for i := range slots {
		s := &slots[i]
		if r := slices.IndexFunc(reg.Drives, func(r driveRecord) bool {
			return r.Path == cfg.slotName(s.Path) && r.State != topology.DriveRemoved && !r.Unrecorded
		}); r >= 0 {
			s.Zone = reg.Drives[r].Zone
		}
		if st, ident, err := drive.Inspect(cfg.FS, s.Path); err == nil && st == drive.Formatted && ident.StoreID == reg.StoreID {
			s.Zone = topology.Zone(ident.Zone)
		}
	}
	return slots
}

// secretsMax bounds the sealed secrets in one command: a target's have 64 KiB at most, a command 4 MiB.
const secretsMax = 32

// recordFirstNode records the first node in the system group. Secrets that do not fit into one command follow in
// further commands: they are not used before the start has finished, and an interrupted start is repeated.
func (c *Controller) recordFirstNode(ctx context.Context, node *metapb.SysNode, sealed []byte, reseal func([]*metapb.SysTarget) ([]*metapb.SysTarget, error)) error {
	var t *topology.Topology
	var targets []*metapb.SysTarget
	err := metaclient.SysRead(ctx, c.clusterView.meta, func(r pebble.Reader) (err error) {
		if t, err = sysstate.Topology(r); err == nil {
			targets, err = sysstate.Targets(r)
		}
		return err
	})
	if err != nil {
		return err
	}
	if err := c.clusterView.convert(ctx, t); err != nil {
		return err
	}
	if targets, err = reseal(targets); err != nil {
		return err
	}
	for first := true; first || len(targets) > 0; first = false {
		n := min(len(targets), secretsMax)
		op := &metapb.FirstNodeOp{Node: node, SealedCa: sealed}
		for _, t := range targets[:n] {
			op.Targets = append(op.Targets, &metapb.SysTarget{Name: t.Name, Kind: t.Kind, Generation: t.Generation, Secrets: t.Secrets})
		}
		command := &metapb.SysCommand{Version: uint32(t.Format), Op: &metapb.SysCommand_FirstNode{FirstNode: op}}
		if _, err := c.clusterView.propose(ctx, command); err != nil {
			return errs.Wrap(errs.KindOf(err), "start", c.cfg.DataDir, err)
		}
		targets = targets[n:]
	}
	c.log.Info("converted single-node store to cluster", "node", node.Id, "zone", node.Zone, "drives", len(c.localDrives.slots))
	zones := map[topology.Zone]bool{}
	for _, d := range t.SortedDrives() {
		zones[d.Zone] = true
	}
	if len(zones) > 1 {
		c.log.Warn("drives moved from several zones to the zone of their node: no data survives the loss of a zone until nodes in other zones join", "zones", slices.Sorted(maps.Keys(zones)), "zone", node.Zone)
	}
	return nil
}

// checkNotAdopted refuses to run a store as a single-node store after it was converted to the first node of a cluster.
func checkNotAdopted(t *topology.Topology) error {
	for _, n := range t.SortedNodes() {
		return errs.Newf(errs.InvalidArgument, "start", "", "an interrupted start was converting the store to node %s of a cluster: continue that (--node %s --zone %s --cluster-init)", n.ID, n.ID, n.Zone)
	}
	return nil
}
