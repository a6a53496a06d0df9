package core

import (
	"context"

	"cairn/cluster/controller"
	"cairn/cluster/net/pki"
	"cairn/cluster/net/rpc"
	"cairn/cluster/upgrade"
	"cairn/server/config"
	"cairn/server/recovery"
	"cairn/server/recovery/backup"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// RecoverStopped runs recovery.RecoverStopped on the store of a configuration.
func RecoverStopped(
	ctx context.Context, cfg config.Config, env Env, from string, lost []string, planOnly bool,
) (first status.RecoverPlan, err error) {
	if cfg.InCluster() && !planOnly {
		return first, errs.New(errs.InvalidRequest, "recover", "", "a node of a cluster is recovered while it runs: start all nodes that are left, and ask one of them")
	}
	env.SetDefaults()
	if cfg.StandIn.Dir == "" { // otherwise, it belongs to a waiting server
		if err := cfg.UseStandIn(env.FS); err != nil {
			return first, err
		}
		defer cfg.RemoveStandIn(env.FS)
	}
	if err := upgrade.Check(env.FS, cfg.DataDir); err != nil {
		return first, err
	}
	c := &Core{cfg: cfg, env: env}
	tune, err := c.tuning()
	if err != nil {
		return first, err
	}
	tune.Controller.Drive = c.openDrives(&tune)
	if cfg.InCluster() {
		tune.Controller.Node, tune.Controller.Cluster = topology.NodeID(cfg.Node), &controller.Cluster{Zone: c.startZone()}
	}
	return recovery.RecoverStopped(ctx, tune.Controller, tune.Raft, from, lost, planOnly)
}

// RestoreMetadata runs recovery.Restorer.Restore on the store of a configuration.
func RestoreMetadata(ctx context.Context, cfg config.Config, env Env, from *backup.Backup, opts backup.RestoreOptions, progress func(backup.Progress)) (out backup.Restored, err error) {
	env.SetDefaults()
	c := &Core{cfg: cfg, env: env}
	tune, err := c.tuning()
	if err != nil {
		return backup.Restored{}, err
	}
	var drives []string
	for _, s := range tune.Controller.Slots {
		drives = append(drives, s.Path)
	}
	if err := c.unlockBackup(from, drives); err != nil {
		return backup.Restored{}, err
	}
	if env.Tune != nil {
		env.Tune(&tune)
	}
	tune.Controller.Drive = c.openDrives(&tune)
	r := recovery.Restorer{
		FS: c.env.FS, Settings: &c.cfg, Controller: tune.Controller, Raft: tune.Raft,
		Zone: c.startZone, Connect: c.offlineClient, Version: env.Version, Now: env.Now,
	}
	return r.Restore(ctx, from, opts, progress)
}

// offlineClient returns a client for the other nodes, for a process that has the identity of a node of the cluster but
// does not run as one.
func (c *Core) offlineClient(t *topology.Topology) (*rpc.Client, *pki.Identity, error) {
	n := &node{c: c, self: topology.NodeID(c.cfg.Node), storeID: t.StoreID}
	if err := n.loadIdentity(); err != nil {
		return nil, nil, err
	}
	var identity func() *pki.Identity
	if !c.cfg.ClusterPlaintext {
		identity = n.identity.Load
	}
	client := rpc.NewClient(rpc.ClientConfig{
		Self: n.self, StoreID: func() string { return t.StoreID }, Format: func() topology.Format { return t.Format }, Identity: identity,
		Dial: c.env.Dial, Software: c.env.Version, Logger: c.env.Logger, Now: c.env.Now,
		Addresses: func(id topology.NodeID) []string { return mergeAddresses(t.Nodes[id].Addresses, c.cfg.Join) },
	})
	return client, n.identity.Load(), nil
}
