package cli

import (
	"context"
	"path/filepath"
	"strings"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/admin"
	"cairn/storage/base/terminal"
)

type driveCmd struct {
	List    driveListCmd    `cmd:"" effect:"reads" help:"List the drives of all nodes."`
	Replace driveReplaceCmd `cmd:"" effect:"removes" help:"Create a new, empty drive in the directory of a lost one, and rebuild its data."`
	Retire  driveRetireCmd  `cmd:"" effect:"removes" help:"Remove a drive from the store after moving its data to other drives."`
	SetZone driveZoneCmd    `cmd:"" effect:"removes" name:"set-zone" help:"Change the zone of a drive in a single-node store."`
}

// Help is shown under the usage line.
func (driveCmd) Help() string {
	return "To add a drive, list it in the server's configuration or with --drive, and restart the server."
}

type driveListCmd struct {
	Flags adminFlags `embed:""`
	JSON  bool       `name:"json" help:"Print JSON, for programs."`
}

// Run is called by kong.
func (l *driveListCmd) Run(ctx context.Context, d Deps) error {
	return l.Flags.withClient(ctx, d, func(ctx context.Context, client *admin.Client) error {
		st, err := admin.GetStatus.Call(ctx, client, 0)
		switch {
		case err != nil:
			return err
		case l.JSON:
			return printJSON(d.Stdout, st.Drives)
		}
		show.Drives(d.Stdout, &st)
		return nil
	})
}

type driveReplaceCmd struct {
	yesFlag `embed:""`
	Flags   adminFlags `embed:""`
	Drive   string     `arg:"" name:"node:path" help:"The drive's directory, as shown by 'cairn status --all'. Without NODE: a drive of the node at --admin-listen."`
	Plan    bool       `name:"plan" xor:"how" help:"Only show what would happen, and what prevents it."`
	Force   bool       `name:"force" xor:"how" help:"Replace the drive even if stored data may be lost."`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (driveReplaceCmd) Help() string {
	return `For a lost drive, or one that cairn cannot use because it holds an outdated image or belongs elsewhere. First mount the new disk in the same place. cairn moves existing files to a subdirectory and rebuilds the drive's data from the other drives. The command is rejected, with the reason, while the drive may have the last copies of some data.

  cairn drive replace b1:/mnt/disk1 --plan     shows what would happen; nothing is changed
  cairn drive replace b1:/mnt/disk1`
}

// Run is called by kong.
func (r *driveReplaceCmd) Run(ctx context.Context, d Deps) error {
	client, err := r.Flags.client(d)
	if err != nil {
		return err
	}
	node, path := nodeAndPath(r.Drive)
	result, err := admin.ReplaceDrive.Call(ctx, client, admin.ReplaceRequest{Node: node, Path: path, Force: r.Force, Plan: r.Plan})
	if err != nil {
		return explain(client, err)
	}
	if r.Plan {
		result.Done += "\nnothing was changed: to start, run the same command without --plan"
	}
	_, err = terminal.Fprintln(d.Stdout, terminal.Formatted(result.Done))
	return err
}

// nodeAndPath takes NODE:PATH apart; the node is empty if none is named.
func nodeAndPath(drive string) (node, path string) {
	if before, after, ok := strings.Cut(drive, ":"); ok && !strings.Contains(before, "/") {
		return before, filepath.Clean(after)
	}
	return "", filepath.Clean(drive)
}
