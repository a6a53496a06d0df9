package core

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"cairn/cluster/controller"
	"cairn/server/config"
	"cairn/server/keys/escrow"
	"cairn/server/status/conditions"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// joinWithKeptDrives lets a machine that has lost only its data directory succeed its node. It receives the cluster's
// key, which opens the copies of the other keys on its drives. So this must come before anything reads their metadata.
func (c *Core) joinWithKeptDrives(ctx context.Context) error {
	c.zone = topology.Zone(c.cfg.NodeZone())
	cfg, kept := c.findKeptDrives()
	if kept == nil {
		return nil
	}
	if err := escrow.RestoreAtStart(cfg.FS, &c.cfg, c.env.Logger); err != nil {
		return err
	}
	if cfg, kept = c.findKeptDrives(); kept == nil {
		return nil // the drives have restored the data directory without the cluster
	}
	token, err := c.cfg.Token()
	if err != nil {
		return fmt.Errorf("%w. The configured token cannot be used: %w", kept, err)
	}
	if find := c.env.FindCluster; find != nil {
		if token, _, err = find(ctx, kept); err != nil {
			return err
		}
	}
	if token == "" {
		return kept
	}
	advertise, err := c.cfg.Advertise()
	if err != nil {
		return err
	}
	n := &node{c: c, self: cfg.Node, dial: c.env.Dial}
	if err := n.listen(ctx); err != nil { // a port that is in use should not cost a token
		return err
	}
	defer n.close()
	return n.join(ctx, &cfg, advertise, token, kept)
}

// findKeptDrives returns the drives of this node if its data directory is lost. It leaves all other obstacles to the
// later steps of the start.
func (c *Core) findKeptDrives() (controller.Config, *controller.KeptDrivesError) {
	dir, dirErr := filepath.Abs(c.cfg.DataDir)
	drives, err := config.ResolveDrives(c.env.FS, c.cfg)
	if err != nil || dirErr != nil {
		return controller.Config{}, nil
	}
	var dirs []string
	for _, d := range drives {
		dirs = append(dirs, d.Path)
	}
	cfg := controller.Config{
		DataDir: dir, FS: vfsx.WithTimeouts(c.env.FS, dirs), Node: topology.NodeID(c.cfg.Node), Slots: c.slots(drives),
		Cluster: &controller.Cluster{Zone: c.startZone(), Init: c.cfg.ClusterInit}, Describer: conditions.DriveWords{},
	}
	_, err = controller.InspectNode(cfg)
	kept, _ := errors.AsType[*controller.KeptDrivesError](err)
	return cfg, kept
}
