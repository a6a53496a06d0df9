package cli

import (
	"context"
	"fmt"
	"strings"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/admin"
	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage/base/terminal"
)

type protectCmd struct {
	yesFlag `embed:""`
	Flags   adminFlags `embed:""`
	Level   string     `arg:"" optional:"" name:"level" help:"auto, none, redundant-disks, drives=N, node, node+drive, zone or zone+drive. Without a level, show what each one would give."`
	Class   string     `name:"class" placeholder:"CLASS" help:"Make an exception for this storage class. The level auto removes the exception."`
	Plan    bool       `name:"plan" help:"Only show what would happen: schemes, usable space, what may fail, and data to rewrite."`
	JSON    bool       `name:"json" help:"Print JSON, for programs."`

	lowered []string // the classes that the plan has shown to survive less
}

// Help is shown under the usage line.
func (protectCmd) Help() string {
	return `Chooses the failures that stored objects must survive. cairn then rewrites the existing data in the background, while clients continue to work. Lowering the protection needs confirmation.

    auto             zones if there are several, otherwise machines, otherwise drives
    none             one copy
    redundant-disks  for RAID, ZFS and cloud volumes: one copy on one machine, otherwise any one machine
    drives=N         any N drives, up to 4
    node, zone       any one machine, or zone; with +drive, one more drive at the same time

    cairn protect
    cairn protect drives=2 --plan
    cairn protect none --class ONEZONE_IA`
}

// showPlan runs first. It prints JSON only if there will be no second response.
func (p *protectCmd) showPlan(ctx context.Context, d Deps) error {
	q := status.ProtectRequest{Level: p.Level, Class: p.Class, Plan: true}
	if _, err := overview.ParseLevelChange(q); err != nil {
		return usage(err)
	}
	plan, err := p.request(ctx, d, q)
	if err != nil {
		return err
	}
	p.lowered = plan.Lowered
	if !p.JSON {
		show.ProtectPlan(d.Stdout, &plan)
	} else if p.showsOnly() || plan.Refused != "" {
		if err := terminal.NewEncoder(d.Stdout).Encode(plan); err != nil {
			return err
		}
	}
	switch {
	case plan.Refused != "" && p.Level != "":
		return fmt.Errorf("nothing was changed: %s", plan.Refused)
	case p.JSON:
	case plan.Refused != "":
		terminal.Fprintf(d.Stdout, "\nThe level cannot be changed now: %s.\n", plan.Refused)
	case p.Plan && p.Level != "":
		fmt.Fprintln(d.Stdout, "\nnothing was changed: to start, run the same command without --plan")
	}
	return nil
}

func (p *protectCmd) showsOnly() bool { return p.Plan || p.Level == "" }

func (p *protectCmd) removal() string {
	if p.showsOnly() || len(p.lowered) == 0 {
		return ""
	}
	return fmt.Sprintf("This lowers the protection: objects in %s will survive fewer failures than now.", strings.Join(p.lowered, ", "))
}

// Run is called by kong, after showPlan and the confirmation.
func (p *protectCmd) Run(ctx context.Context, d Deps) error {
	if p.showsOnly() {
		return nil
	}
	plan, err := p.request(ctx, d, status.ProtectRequest{Level: p.Level, Class: p.Class, Lower: len(p.lowered) > 0})
	switch {
	case err != nil:
	case p.JSON:
		err = terminal.NewEncoder(d.Stdout).Encode(plan)
	case plan.Changed:
		_, err = fmt.Fprintln(d.Stdout, "\nthe level is set; 'cairn status' shows the progress, and what may fail meanwhile")
	default:
		_, err = fmt.Fprintln(d.Stdout, "\nnothing was changed: this level was set already")
	}
	return err
}

func (p *protectCmd) request(ctx context.Context, d Deps, q status.ProtectRequest) (status.ProtectPlan, error) {
	client, err := p.Flags.client(d)
	if err != nil {
		return status.ProtectPlan{}, err
	}
	plan, err := admin.Protect.Call(ctx, client, q)
	if err != nil {
		return plan, explain(client, err)
	}
	return plan, nil
}
