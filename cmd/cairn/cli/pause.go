package cli

import (
	"context"

	"cairn/server/admin"
	"cairn/storage/base/terminal"
)

type pauseCmd struct {
	Flags adminFlags `embed:""`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (pauseCmd) Help() string {
	return `Stops removals of nodes and drives, balancing, and rewriting for new drives, until you run 'cairn cluster resume'. The pause continues after a restart. Missing shards are still repaired. This also works for single-node stores.`
}

// Run is called by kong.
func (p *pauseCmd) Run(ctx context.Context, d Deps) error {
	return setPaused(ctx, d, &p.Flags, true, "data movement is paused; to resume it, run 'cairn cluster resume'")
}

type resumeCmd struct {
	Flags adminFlags `embed:""`

	messageFlag `embed:""`
}

// Run is called by kong.
func (r *resumeCmd) Run(ctx context.Context, d Deps) error {
	return setPaused(ctx, d, &r.Flags, false, "data movement resumed; 'cairn status' shows the progress")
}

func setPaused(ctx context.Context, d Deps, f *adminFlags, paused bool, told string) error {
	client, err := f.client(d)
	if err != nil {
		return err
	}
	if err := admin.PauseMoves.Call(ctx, client, paused); err != nil {
		return explain(client, err)
	}
	_, err = terminal.Fprintln(d.Stdout, told)
	return err
}
