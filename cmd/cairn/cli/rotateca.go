package cli

import (
	"context"
	"fmt"

	"cairn/server/admin"
)

type rotateCACmd struct {
	Flags adminFlags `embed:""`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (rotateCACmd) Help() string {
	return `Replaces the certificate authority that signs the nodes' certificates. Do this before it expires after ten years, or if someone may have copied a node.pem. Each node receives a new certificate automatically, without an interruption for clients. When all nodes have one, the cluster rejects certificates of the old authority. A node that is down receives its certificate when it returns; until then, the old authority stays valid. Existing join tokens become invalid.`
}

// Run is called by kong.
func (r *rotateCACmd) Run(ctx context.Context, d Deps) error {
	client, err := r.Flags.client(d)
	if err != nil {
		return err
	}
	if err := admin.RotateCA.Call(ctx, client, admin.None{}); err != nil {
		return explain(client, err)
	}
	_, err = fmt.Fprintln(d.Stdout, "the cluster has a new certificate authority, and the nodes are switching to it; 'cairn status' shows the progress")
	return err
}
