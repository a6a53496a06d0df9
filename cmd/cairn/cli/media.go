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

type mediaCmd struct {
	yesFlag `embed:""`
	Flags   adminFlags `embed:""`
	Assign  []string   `arg:"" optional:"" name:"medium" help:"CLASS=MEDIUM, or only MEDIUM for all other classes. The media are ssd, hdd and any. Without arguments, show the media and their space."`
	Plan    bool       `name:"plan" help:"Only show what would happen: schemes, usable space, and data to rewrite."`
	JSON    bool       `name:"json" help:"Print JSON, for programs."`

	lowered []string // the classes that the plan has shown to survive less
}

// Help is shown under the usage line.
func (mediaCmd) Help() string {
	return `Assigns storage classes to SSDs or hard disks. cairn moves the existing data in the background. Lifecycle rules and INTELLIGENT_TIERING then move objects between the media.

    cairn media
    cairn media hdd STANDARD=ssd --plan
    cairn media STANDARD=any`
}

// showPlan runs first. It prints JSON only if there will be no second response.
func (m *mediaCmd) showPlan(ctx context.Context, d Deps) error {
	plan, err := m.request(ctx, d, true)
	if err != nil {
		return err
	}
	m.lowered = plan.Lowered
	if !m.JSON {
		show.MediaPlan(d.Stdout, &plan)
	} else if m.showsOnly() || plan.Refused != "" {
		err = terminal.NewEncoder(d.Stdout).Encode(plan)
	}
	if plan.Refused != "" {
		return fmt.Errorf("nothing was changed: %s", plan.Refused)
	}
	if m.Plan && !m.JSON && len(m.Assign) > 0 {
		fmt.Fprintln(d.Stdout, "\nnothing was changed: to start, run the same command without --plan")
	}
	return err
}

func (m *mediaCmd) showsOnly() bool { return m.Plan || len(m.Assign) == 0 }

func (m *mediaCmd) removal() string {
	if m.showsOnly() || len(m.lowered) == 0 {
		return ""
	}
	return fmt.Sprintf("This lowers the protection: on these drives, objects in %s will survive fewer failures than now.", strings.Join(m.lowered, ", "))
}

// Run is called by kong, after showPlan and the confirmation.
func (m *mediaCmd) Run(ctx context.Context, d Deps) error {
	if m.showsOnly() {
		return nil
	}
	plan, err := m.request(ctx, d, false)
	switch {
	case err != nil:
	case m.JSON:
		err = terminal.NewEncoder(d.Stdout).Encode(plan)
	case plan.Changed:
		_, err = fmt.Fprintln(d.Stdout, "\nthe media are assigned; 'cairn status' shows the progress")
	default:
		_, err = fmt.Fprintln(d.Stdout, "\nnothing was changed: these media were assigned already")
	}
	return err
}

func (m *mediaCmd) request(ctx context.Context, d Deps, onlyPlan bool) (plan status.MediaPlan, err error) {
	q := status.MediaRequest{Assign: strings.Join(m.Assign, ","), Plan: onlyPlan, Lower: len(m.lowered) > 0}
	if _, err := overview.ParseAssignment(q.Assign); err != nil {
		return plan, usage(err)
	}
	client, err := m.Flags.client(d)
	if err != nil {
		return plan, err
	}
	if plan, err = admin.AssignMedia.Call(ctx, client, q); err != nil {
		return plan, explain(client, err)
	}
	return plan, nil
}
