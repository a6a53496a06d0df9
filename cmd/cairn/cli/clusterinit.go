package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"cairn/server/config"
	"cairn/storage/base/terminal"
)

// nodeFile is in the data directory of every node of a cluster.
const nodeFile = "node.json"

type clusterInitCmd struct {
	Server      ownSettings `embed:""`
	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (clusterInitCmd) Help() string {
	return `Run this once, on the first machine, with the server's data directory or configuration file. Then start or restart the server with --node. A single-node store in the directory keeps its data.

The permission ends with that start. So a node that later loses its data creates no second cluster.`
}

// Run is called by kong.
func (c *clusterInitCmd) Run(d Deps) error {
	cfg := c.Server.Config
	if err := cfg.Complete(); err != nil {
		return usage(err)
	}
	if cfg.JoinToken != "" || len(cfg.Peers) > 0 {
		return usage(errors.New("a node with join-token or peers finds its cluster without this command: start the server, or remove that setting"))
	}
	if d.BecomeOwner != nil {
		if err := d.BecomeOwner(&cfg); err != nil {
			return err
		}
	}
	if _, err := os.Stat(filepath.Join(cfg.DataDir, nodeFile)); err == nil {
		return fmt.Errorf("%s already belongs to a cluster: start its server, or choose an empty data directory", cfg.DataDir)
	}
	if err := config.PermitFounding(cfg.DataDir); err != nil {
		return err
	}
	_, err := terminal.Fprintf(d.Stdout, "the next start of a server with --node in %s creates a cluster\n", cfg.DataDir)
	return err
}
