package cli

import (
	"cmp"
	"context"
	"text/tabwriter"

	"cairn/server/admin"
	"cairn/storage/base/terminal"
)

type mappingCmd struct {
	Add    mappingAddCmd    `cmd:"" effect:"changes" help:"Give the members of an external group the policies of an IAM group."`
	List   mappingListCmd   `cmd:"" effect:"reads" help:"List the group mappings of all accounts."`
	Remove mappingRemoveCmd `cmd:"" effect:"removes" help:"Remove a group mapping. Sessions and share links lose its permissions."`
}

type mappingAddCmd struct {
	Flags    adminFlags `embed:""`
	External string     `arg:"" name:"external-group" help:"The group exactly as in the provider's tokens, or its name or DN in LDAP."`
	Provider string     `name:"provider" required:"" placeholder:"URL" help:"The URL of a registered identity provider, or ldap."`
	Group    string     `name:"group" required:"" placeholder:"GROUP" help:"The IAM group whose policies the members get."`
	Role     string     `name:"role" placeholder:"ROLE" help:"The name of the role with which the members sign in. Not for ldap."`
	Account  string     `name:"account" placeholder:"NAME" help:"The account of the IAM group. The default is root."`
	JSON     bool       `name:"json" help:"Print JSON, for programs."`
}

// Run is called by kong.
func (c *mappingAddCmd) Run(ctx context.Context, d Deps) error {
	client, err := c.Flags.client(d)
	if err != nil {
		return err
	}
	m, err := admin.AddGroupMapping.Call(ctx, client,
		admin.GroupMapping{Account: c.Account, Provider: c.Provider, External: c.External, Group: c.Group, Role: c.Role})
	if err != nil {
		return explain(client, err)
	}
	if c.JSON {
		return printJSON(d.Stdout, m)
	}
	text := "mapping %s: members of %s get the policies of group %s at their next sign-in\n"
	if m.Role == "" {
		text = "mapping %s: members of %s have the policies of group %s\n"
	}
	_, err = terminal.Fprintf(d.Stdout, text, m.ID, cmp.Or(m.ExternalName, m.External), m.Group)
	return err
}

type mappingListCmd struct {
	Flags adminFlags `embed:""`
	JSON  bool       `name:"json" help:"Print JSON, for programs."`
}

// Run is called by kong.
func (c *mappingListCmd) Run(ctx context.Context, d Deps) error {
	client, err := c.Flags.client(d)
	if err != nil {
		return err
	}
	out, err := admin.ListGroupMappings.Call(ctx, client, admin.None{})
	switch {
	case err != nil:
		return explain(client, err)
	case c.JSON:
		return printJSON(d.Stdout, out)
	case len(out.Mappings) == 0:
		_, err = terminal.Fprintf(d.Stdout, "there are no group mappings\n")
		return err
	}
	const row = "%s\t%s\t%s\t%s\t%s\t%s\n"
	table := tabwriter.NewWriter(d.Stdout, 0, 0, 2, ' ', 0)
	terminal.Fprintf(table, row, "ID", "ACCOUNT", "EXTERNAL GROUP", "IAM GROUP", "ROLE", "PROVIDER")
	for _, m := range out.Mappings {
		name := cmp.Or(m.ExternalName, m.External)
		if m.Missing {
			name += " (not found)"
		}
		terminal.Fprintf(table, row, m.ID, m.Account, name, m.Group, cmp.Or(m.Role, "-"), m.Provider)
	}
	return table.Flush()
}

type mappingRemoveCmd struct {
	yesFlag `embed:""`
	Flags   adminFlags `embed:""`
	ID      string     `arg:"" name:"id" help:"The ID of the mapping, as 'cairn mapping list' shows it."`

	messageFlag `embed:""`
}

// Run is called by kong.
func (c *mappingRemoveCmd) Run(ctx context.Context, d Deps) error {
	client, err := c.Flags.client(d)
	if err != nil {
		return err
	}
	if err := admin.RemoveGroupMapping.Call(ctx, client, c.ID); err != nil {
		return explain(client, err)
	}
	_, err = terminal.Fprintf(d.Stdout, "removed mapping %s\n", c.ID)
	return err
}
