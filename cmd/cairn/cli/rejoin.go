package cli

import (
	"context"
	"fmt"
	"strings"

	"cairn/server/admin"
	"cairn/storage/base/terminal"
)

type rejoinCmd struct {
	yesFlag `embed:""`
	Flags   adminFlags `embed:""`
	Name    string     `arg:"" name:"name" help:"The node, or the drive as NODE:DIRECTORY or DIRECTORY, as 'cairn recover' shows it."`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (rejoinCmd) Help() string {
	return `A node or drive that returns after a recovery or restore waits if it has changes that the store lacks. ` +
		`This command sets its metadata aside, and keeps its shards. To keep those changes instead, see 'cairn recover'.

  cairn rejoin a1`
}

func (r *rejoinCmd) removal() string {
	return fmt.Sprintf("This gives up the changes that only %s has, including acknowledged writes. No command brings them back.", r.Name)
}

// Run is called by kong.
func (r *rejoinCmd) Run(ctx context.Context, d Deps) error {
	client, err := r.Flags.client(d)
	if err != nil {
		return err
	}
	request := admin.RejoinRequest{Node: r.Name}
	if strings.ContainsAny(r.Name, ":/") {
		request.Node, request.Path = nodeAndPath(r.Name)
	}
	if err := admin.Rejoin.Call(ctx, client, request); err != nil {
		return explain(client, err)
	}
	_, err = terminal.Fprintf(d.Stdout, "%s rejoins the store: 'cairn status' shows the progress\n", r.Name)
	return err
}
