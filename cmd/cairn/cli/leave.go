package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/admin"
	"cairn/server/status"
	"cairn/storage/base/terminal"
)

// leaveFlags are the flags of all commands that remove drives or nodes.
type leaveFlags struct {
	yesFlag `embed:""`
	Flags   adminFlags `embed:""`
	Plan    bool       `name:"plan" xor:"plan" help:"Only show what would happen: bytes to move, duration, free space and fault tolerance."`
	Stay    bool       `name:"cancel" xor:"plan,lost" help:"Cancel the removal."`
	Lost    bool       `name:"lost" xor:"lost" help:"The node or drive is permanently lost: give up data that existed only there."`
	Force   bool       `name:"force" help:"Start even if the data would fill over 95% of the other drives. It must still fit."`
}

type leaveCmd struct {
	leaveFlags `embed:""`
	Node       string `arg:"" optional:"" name:"node" help:"The name of the node, as shown by 'cairn status --all'."`
	Zone       string `name:"zone" placeholder:"ZONE" help:"Remove all nodes of this zone together."`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (leaveCmd) Help() string {
	return `Moves all data off a node, running or lost, and then removes it from the cluster. Run the command on any other node.

  cairn cluster leave b1 --plan           shows what would happen; nothing is changed
  cairn cluster leave b1
  cairn cluster leave b1 --lost --plan    shows what --lost would give up
  cairn cluster leave --zone b            removes all nodes of a zone together

To replace a lost node under a new name, let the new node join its zone first.

cairn moves the data to other drives of the same zone, or rebuilds it there from the remaining shards. If the zone has no other drives, cairn rewrites the data on the remaining drives. The command is rejected, with the reason, if they do not have enough space.

'cairn status' on any node shows the progress. When it no longer lists the node, stop the node; you can then delete its data directory. If the node is lost and may have had the last copies of some data, because other drives are also down, cairn waits for these drives until you use --lost.`
}

// Run is called by kong.
func (l *leaveCmd) Run(ctx context.Context, d Deps) error {
	who := status.RemovalTarget{Node: l.Node, Zone: l.Zone}
	switch {
	case l.Node == "" && l.Zone == "":
		return usage(errors.New("specify the node to remove, as shown by 'cairn status --all', or a zone with --zone"))
	case l.Node != "" && l.Zone != "":
		return usage(errors.New("name a node or a --zone, not both"))
	case l.Zone != "":
		return l.run(ctx, d, who, "zone "+l.Zone)
	}
	return l.run(ctx, d, who, "node "+l.Node)
}

type driveRetireCmd struct {
	leaveFlags `embed:""`
	Drive      string `arg:"" name:"node:path" help:"The drive's directory, as shown by 'cairn status --all'. Without NODE: a drive of the node at --admin-listen."`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (driveRetireCmd) Help() string {
	return `Moves all data off a drive, working or lost, and then removes it from the store. The data moves as it does for 'cairn cluster leave'.

  cairn drive retire b1:/mnt/disk1 --plan     shows what would happen; nothing is changed
  cairn drive retire b1:/mnt/disk1

To retire several drives, run the command for each of them without a pause. Data movement starts after a few seconds, so no data moves to a drive that you retire next. When 'cairn status' reports the drive as retired, remove it from the node's configuration. You can then unmount the disk.`
}

// Run is called by kong.
func (r *driveRetireCmd) Run(ctx context.Context, d Deps) error {
	node, path := nodeAndPath(r.Drive)
	return r.run(ctx, d, status.RemovalTarget{Node: node, Drive: path}, "drive "+r.Drive)
}

func (l *leaveFlags) run(ctx context.Context, d Deps, who status.RemovalTarget, name string) error {
	client, err := l.Flags.client(d)
	if err != nil {
		return err
	}
	var plan status.RemovalPlan
	var told string
	switch {
	case l.Plan:
		plan, err = client.Remove(ctx, admin.RemovalRequest{Target: who, Plan: true, Lost: l.Lost})
		told = "nothing was changed: to start, run the same command without --plan"
		if len(plan.Refused) > 0 {
			told = "nothing was changed, and the removal cannot start while it is blocked"
		}
	case l.Lost:
		_, err = client.Remove(ctx, admin.RemovalRequest{Target: who, Lost: true})
		told = fmt.Sprintf("gave up any data that existed only on %s; 'cairn status' shows what is left", name)
	default:
		plan, err = client.Remove(ctx, admin.RemovalRequest{Target: who, Leaving: !l.Stay, Force: l.Force})
		told = fmt.Sprintf("removing %s; 'cairn status' shows the progress", name)
		if l.Stay {
			told = fmt.Sprintf("canceled the removal of %s", name)
		}
	}
	if err != nil {
		return explain(client, err)
	}
	if plan.Done {
		d.setResult(plan)
		told = fmt.Sprintf("%s has already been removed", name)
	}
	out := &strings.Builder{}
	if len(plan.Who) > 0 {
		d.setResult(plan)
		show.RemovalPlan(out, &plan)
	}
	_, err = terminal.Fprintf(d.Stdout, "%s%s\n", terminal.Formatted(out.String()), told)
	return err
}
