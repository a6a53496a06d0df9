package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/status"
	"cairn/storage/base/terminal"
)

// zoneFlags are the flags of the commands that change a zone.
type zoneFlags struct {
	yesFlag `embed:""`
	Flags   adminFlags `embed:""`
	Plan    bool       `name:"plan" help:"Only show what would happen: which failures are survived, and how much data is rewritten."`

	shown status.ZonePlan
}

type nodeZoneCmd struct {
	zoneFlags `embed:""`
	Node      string `arg:"" name:"node" help:"The node whose zone changes, as shown by 'cairn status --all'."`
	Zone      string `arg:"" name:"zone" help:"Its new zone, which need not exist yet."`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (nodeZoneCmd) Help() string {
	return `Changes the zone of a node and its drives while the cluster serves clients. Run the command on any node.

  cairn cluster set-zone b1 cellar --plan     shows what would happen; nothing is changed
  cairn cluster set-zone b1 cellar

cairn then moves the metadata and rewrites the objects that no longer fit the zones. The rewrite starts a minute after the last change. The command asks for confirmation if the protection gets lower, even for a while.

It is rejected, with the reason, if the data would not fit, if a node or drive is down or being removed, and during a repair.`
}

func (n *nodeZoneCmd) change() status.ZoneChange {
	return status.ZoneChange{Node: n.Node, Zone: n.Zone}
}

func (n *nodeZoneCmd) showPlan(ctx context.Context, d Deps) error { return n.show(ctx, d, n.change()) }

// Run is called by kong.
func (n *nodeZoneCmd) Run(ctx context.Context, d Deps) error {
	return n.run(ctx, d, n.change(), "If the configuration of the node names the old zone, update it. No restart is needed.")
}

type driveZoneCmd struct {
	zoneFlags `embed:""`
	Drive     string `arg:"" name:"drive" help:"The drive's directory, as shown by 'cairn status --all'."`
	Zone      string `arg:"" name:"zone" help:"Its new zone, which need not exist yet."`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (driveZoneCmd) Help() string {
	return `Changes the zone of a drive while a single-node store serves clients. It works like 'cairn cluster set-zone', which changes zones in a cluster.

  cairn drive set-zone /mnt/disk1 b --plan     shows what would happen; nothing is changed
  cairn drive set-zone /mnt/disk1 b`
}

func (z *driveZoneCmd) change() status.ZoneChange {
	_, path := nodeAndPath(z.Drive) // the store has one node
	return status.ZoneChange{Drive: path, Zone: z.Zone}
}

func (z *driveZoneCmd) showPlan(ctx context.Context, d Deps) error { return z.show(ctx, d, z.change()) }

// Run is called by kong.
func (z *driveZoneCmd) Run(ctx context.Context, d Deps) error {
	return z.run(ctx, d, z.change(), "If the configuration of the drive names the old zone, update it. No restart is needed.")
}

func (z *zoneFlags) show(ctx context.Context, d Deps, change status.ZoneChange) error {
	client, err := z.Flags.client(d)
	if err != nil {
		return err
	}
	change.Plan = true
	if z.shown, err = client.SetZone(ctx, change); err != nil {
		return explain(client, err)
	}
	d.setResult(z.shown)
	out := &strings.Builder{}
	show.ZonePlan(out, &z.shown)
	if _, err := terminal.Fprintf(d.Stdout, "%s", terminal.Formatted(out.String())); err != nil {
		return err
	}
	if z.shown.Refused != "" {
		return errors.New("the data would not fit, so nothing was changed")
	}
	return nil
}

func (z *zoneFlags) removal() string {
	if z.Plan || !z.shown.Lowers {
		return ""
	}
	return "This lowers the protection: the store no longer survives some failures that it survives now."
}

func (z *zoneFlags) run(ctx context.Context, d Deps, change status.ZoneChange, advice string) error {
	if z.Plan {
		_, err := fmt.Fprintln(d.Stdout, "nothing was changed: to start, run the same command without --plan")
		return err
	}
	client, err := z.Flags.client(d)
	if err != nil {
		return err
	}
	change.Lower = z.shown.Lowers // only what the operator has seen is confirmed
	done, err := client.SetZone(ctx, change)
	if err != nil {
		return explain(client, err)
	}
	if done.From != done.To {
		_, err = terminal.Fprintf(d.Stdout, "%s is now in zone %s; 'cairn status' shows the progress.\n%s\n", done.Who, done.To, advice)
	}
	return err
}
