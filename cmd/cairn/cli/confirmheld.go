package cli

import (
	"context"
	"fmt"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/admin"
	"cairn/storage/base/terminal"
)

type confirmCmd struct {
	yesFlag `embed:""`
	Flags   adminFlags `embed:""`
	Plan    bool       `name:"plan" help:"Only list what waits."`

	messageFlag `embed:""`

	token string // of the plan that was shown; "": nothing waits
}

// Help is shown under the usage line.
func (confirmCmd) Help() string {
	return `Old rules, permissions and unsent changes come back with a recovery or restore of the metadata, or with a former primary. ` +
		`cairn holds what could delete or expose data until you confirm it. Run the command on the store that has come back. ` +
		`See docs/reference/replication.md.`
}

func (c *confirmCmd) removal() string {
	if c.Plan || c.token == "" {
		return ""
	}
	return "This releases everything in the list, and nothing else. Deletes at other sites are permanent."
}

func (c *confirmCmd) showPlan(ctx context.Context, d Deps) error {
	client, err := c.Flags.client(d)
	if err != nil {
		return err
	}
	plan, err := admin.GetReplicationHold.Call(ctx, client, admin.None{})
	if err != nil {
		return explain(client, err)
	}
	d.setResult(plan)
	show.HoldPlan(d.Stdout, &plan)
	switch c.token = plan.Token; {
	case c.token != "":
	case len(plan.Reasons) > 0:
		_, err = terminal.Fprintln(d.Stdout, "Nothing can be confirmed yet, because cairn lists a change only after it has reached its site. "+
			"Repeat the command when 'cairn replication status' says HELD.")
	default:
		_, err = fmt.Fprintln(d.Stdout, "Nothing waits for a confirmation.")
	}
	return err
}

// Run is called by kong.
func (c *confirmCmd) Run(ctx context.Context, d Deps) error {
	if c.Plan || c.token == "" {
		return nil
	}
	client, err := c.Flags.client(d)
	if err != nil {
		return err
	}
	if err := admin.ConfirmReplicationHold.Call(ctx, client, c.token); err != nil {
		return explain(client, err)
	}
	_, err = fmt.Fprintln(d.Stdout, "confirmed: everything in the list is released")
	return err
}
