package cli

import (
	"context"
	"time"

	"cairn/server/admin"
	"cairn/storage/base/terminal"
)

type finalizeCmd struct {
	yesFlag `embed:""`
	Flags   adminFlags    `embed:""`
	Wait    time.Duration `name:"timeout" default:"1m" placeholder:"DURATION" help:"Maximum time to wait (1m)."`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (finalizeCmd) Help() string {
	return `Finalizes an upgrade now: the store changes to the newest format, which all its nodes must support. Afterwards, the previous ` +
		`version can no longer be started on this store. Without this command, the upgrade is finalized automatically one day after the ` +
		`last node was upgraded (--finalize-after of the server). This also applies to single-node stores.`
}

// Run is called by kong.
func (f *finalizeCmd) Run(ctx context.Context, d Deps) error {
	client, err := f.Flags.client(d)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, f.Wait)
	defer cancel()
	out, err := admin.Finalize.Call(ctx, client, admin.None{})
	if err != nil {
		return explain(client, err)
	}
	d.setResult(out)
	_, err = terminal.Fprintf(d.Stdout, "upgrade finalized: the store has format %d\n", out.Format)
	return err
}
