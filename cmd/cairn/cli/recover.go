package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"syscall"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/storage/base/terminal"
	"cairn/storage/topology"
)

type recoverCmd struct {
	yesFlag `embed:""`
	Server  ownSettings `embed:""`
	Lost    []string    `name:"lost" sep:"," placeholder:"NAME,..." help:"All permanently lost nodes and drives, as listed in the plan. This starts the recovery."`
	From    string      `name:"from" placeholder:"GENERATION" help:"Recover this generation, even if it is superseded."`
	Plan    bool        `name:"plan" help:"Only show what is left and what may be lost. This is the default without --lost and --from."`
	JSON    bool        `name:"json" help:"Print the plan as JSON, for programs."`
}

// Help is shown under the usage line.
func (recoverCmd) Help() string {
	return `Use this command if so many nodes or drives are permanently lost that a metadata group has no quorum. Clients cannot read or write the data of such a group, and it cannot recover without help. Start all remaining nodes, and run the command on one of them:

  cairn recover                        shows what is left and what may be lost; nothing is changed
  cairn recover --lost b1,b2,c1        continues with the newest remaining replicas
  cairn recover --from 00000000        continues with a generation that an earlier recovery has superseded

The last writes before the loss may then be missing, but no older ones. ` +
		`If any of the lost nodes or drives may come back, bring them back instead: then no data is lost. ` +
		`Never restart a lost majority where it cannot reach the others.

Afterwards, whatever could delete or expose data waits for 'cairn confirm'. With two drives or two machines, this command ` +
		`confirms the permissions of the remaining one, unless that is known to be outdated.

The primary of two machines waits at its start for the other one. With --lost, it continues alone.

A single-node store accepts the command while its start waits for drives, and then starts. ` +
		`If its server is stopped, give the command the server's own flags or configuration file, so that it finds the drives.`
}

// Run is called by kong.
func (r *recoverCmd) Run(ctx context.Context, d Deps) error {
	cfg := r.Server.Config
	if err := cfg.Complete(); err != nil {
		return usage(err)
	}
	r.Lost = config.Entries(r.Lost)
	planned := r.Plan || (len(r.Lost) == 0 && r.From == "")
	client, err := newClient(d, &cfg, r.Server.Admin)
	var plan status.RecoverPlan
	switch {
	case errors.Is(err, fs.ErrNotExist): // without credentials, no server can be asked
		plan, err = d.RecoverOffline(ctx, cfg, r.From, r.Lost, planned)
	case err != nil:
		return err
	default:
		request := admin.RecoverRequest{Plan: planned, From: r.From}
		if !planned {
			request.Lost = r.Lost
		}
		plan, err = admin.Recover.Call(ctx, client, request)
		if errors.Is(err, syscall.ECONNREFUSED) {
			terminal.Fprintf(d.Stderr, "no server at %s: opening the drive directories\n", client.Base)
			plan, err = d.RecoverOffline(ctx, cfg, r.From, r.Lost, planned)
		} else if err != nil {
			var refused *admin.RefusedError
			if errors.As(err, &refused) && refused.Status == http.StatusServiceUnavailable && !cfg.InCluster() {
				return fmt.Errorf("%w. Repeat the command when the server waits for drives, or stop the server first", explain(client, err))
			}
			if _, interrupted := errors.AsType[*admin.NoResponseError](err); !planned && (interrupted || ctx.Err() != nil) {
				return fmt.Errorf("%s has not reported the result, so the recovery may be running, done or partly done. Repeat this command", client.Base)
			}
			return explain(client, err)
		}
	}
	if err != nil {
		return err
	}
	if r.JSON {
		enc := terminal.NewEncoder(d.Stdout)
		enc.SetIndent("", "  ")
		return enc.Encode(plan)
	}
	show.RecoverPlan(d.Stdout, &plan)
	told := fmt.Sprintf("nothing was changed. To start the recovery: %s", plan.Command())
	switch {
	case plan.Stopped:
		return nil
	case plan.Waits && planned:
		told = fmt.Sprintf("nothing was changed. To continue alone: %s", plan.Command())
	case plan.Waits:
		told = "done: the store serves without the other machine, and later starts do not wait for it until it has returned"
	case plan.Outdated:
		if !planned {
			told = "done: drives.json is corrected. Start the server"
		}
	case len(plan.Groups) == 0 && len(plan.Images) > 0:
		if !planned {
			told = "done: the store continues with the old images. Start the server, then run 'cairn confirm' and 'cairn verify'"
		}
	case len(plan.Groups) > 0 && plan.Groups[0].ID == uint64(topology.SystemGroup) && len(plan.Groups[0].Left) == 0:
		if len(plan.GivenUp) > 0 { // the plan has the advice
			return errors.New("no copy of the store's metadata is in use")
		}
		return errors.New("no copy of the store's metadata was found: bring back its drives or nodes, or restore a backup")
	case len(plan.Groups) == 0 && plan.From == "" && !planned:
		told = "If an earlier command has recovered the metadata, run 'cairn verify' and 'cairn confirm'."
	case (len(plan.Groups) == 0 && plan.From == "") || (planned && len(plan.Groups) > 0 && plan.Next() == nil):
		return nil
	case planned && len(plan.Obstacles) > 0:
		told = "nothing was changed. Correct that, and run 'cairn recover' again"
	case !planned:
		told = "done: the metadata continues from the newest replicas, and cairn creates new replicas automatically. " +
			"Run 'cairn confirm' to see and release what waits, and 'cairn verify' to check for lost data"
	}
	_, err = terminal.Fprintln(d.Stdout, told)
	return err
}
