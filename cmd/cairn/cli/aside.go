package cli

import (
	"context"
	"fmt"

	"cairn/server/admin"
	"cairn/storage/base/terminal"
)

type asideCmd struct {
	Delete asideDeleteCmd `cmd:"" effect:"removes" help:"Delete a directory that cairn has set aside."`
}

type asideDeleteCmd struct {
	yesFlag   `embed:""`
	Flags     adminFlags `embed:""`
	Directory string     `arg:"" name:"node:path" help:"The directory, as shown by 'cairn status'. Without NODE: a directory of the node at --admin-listen."`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (asideDeleteCmd) Help() string {
	return `cairn keeps corrupt, outdated and replaced metadata, and 'cairn status' lists it. This command first reads and compares all replicas of the current metadata. It deletes nothing unless they are healthy and complete.

  cairn aside delete b1:/mnt/disk1/replaced-20260304T120000Z`
}

func (f *asideDeleteCmd) removal() string {
	return fmt.Sprintf("This permanently deletes %s. After a restore or a recovery, it may have the only copy of the changes that were lost.", f.Directory)
}

// Run is called by kong.
func (f *asideDeleteCmd) Run(ctx context.Context, d Deps) error {
	client, err := f.Flags.client(d)
	if err != nil {
		return err
	}
	node, path := nodeAndPath(f.Directory)
	if err := admin.FreeAside.Call(ctx, client, admin.AsideRequest{Node: node, Path: path}); err != nil {
		return explain(client, err)
	}
	_, err = terminal.Fprintf(d.Stdout, "deleted %s\n", f.Directory)
	return err
}
