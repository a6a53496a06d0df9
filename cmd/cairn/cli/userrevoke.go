package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"cairn/server/admin"
	"cairn/storage/base/terminal"
)

type userRevokeCmd struct {
	yesFlag `embed:""`
	Flags   adminFlags `embed:""`
	Key     string     `arg:"" name:"accesskey" help:"The access key that has leaked, even if you have deleted it."`
	Keep    []string   `name:"keep" sep:"none" placeholder:"NAME" help:"Keep this access key, or this user's password. Repeatable."`
	Plan    bool       `name:"plan" help:"Only show what would end."`
	JSON    bool       `name:"json" help:"Print JSON, for programs."`

	plan admin.RevokedCredentials
}

// Help is shown under the usage line.
func (userRevokeCmd) Help() string {
	return `Deletes the key, and ends the sessions, presigned URLs, share links and replication rules that came from it. Keys and service accounts that it has created are disabled, and passwords are deleted, with everything that came from them in turn. All nodes reject these when the command returns. The user's other credentials keep working.

A site receives nothing more if one of these has added it, or has pointed a backup or tier at it.

` + "For the root credentials, or the key of another account, first replace them in the configuration of every node. " +
		`Then give this command the old access key, even if only the secret has changed.

Changes of data, policies and settings are not undone. Look for them in the audit trail.`
}

func (c *userRevokeCmd) call(ctx context.Context, d Deps, plan bool) (out admin.RevokedCredentials, err error) {
	client, err := c.Flags.client(d)
	if err != nil {
		return out, err
	}
	if out, err = admin.RevokeKey.Call(ctx, client, admin.RevokeRequest{AccessKey: c.Key, Plan: plan, Keep: c.Keep}); err != nil {
		return out, explain(client, err)
	}
	return out, nil
}

func (c *userRevokeCmd) showPlan(ctx context.Context, d Deps) (err error) {
	if c.plan, err = c.call(ctx, d, true); err == nil && !c.Plan && !c.Yes && !c.plan.InUse {
		c.print(d.Stderr, c.plan, "delete", "disable", "stop")
	}
	return err
}

func (c *userRevokeCmd) removal() string {
	if c.Plan || c.plan.InUse { // the server refuses the latter
		return ""
	}
	return fmt.Sprintf("This permanently ends the key %s, and all sessions, share links and replication rules that came from it.", c.Key)
}

// Run is called by kong.
func (c *userRevokeCmd) Run(ctx context.Context, d Deps) (err error) {
	result := c.plan
	if !c.Plan {
		if result, err = c.call(ctx, d, false); err != nil {
			return err
		}
	}
	switch {
	case c.JSON:
		err = printJSON(d.Stdout, result)
	case result.Unsent != "":
		c.print(d.Stdout, result, "deleted", "disabled", "stopped")
	case c.Plan:
		c.print(d.Stdout, result, "delete", "disable", "stop")
		_, err = terminal.Fprintf(d.Stdout, "All sessions, share links and replication rules from %s would end. Nothing was changed.\n", c.Key)
	default:
		c.print(d.Stdout, result, "deleted", "disabled", "stopped")
		_, err = terminal.Fprintf(d.Stdout, "All sessions, share links and replication rules from %s have ended.\n", c.Key)
	}
	if err == nil && result.Unsent != "" {
		return fmt.Errorf("the key is revoked here, but may still work at the secondary, because %s. cairn keeps trying: repeat the command to check", result.Unsent)
	}
	return err
}

func (c *userRevokeCmd) print(w io.Writer, r admin.RevokedCredentials, deleted, disabled, stopped string) {
	for _, one := range r.Credentials {
		switch one.AccessKey {
		case "":
			terminal.Fprintf(w, "%s the password of %s\n", deleted, one.Owner)
		case c.Key:
			terminal.Fprintf(w, "%s the key %s of %s\n", deleted, one.AccessKey, one.Owner)
		default:
			terminal.Fprintf(w, "%s the key %s of %s\n", disabled, one.AccessKey, one.Owner)
		}
	}
	for _, one := range r.Kept {
		terminal.Fprintf(w, "not affected: %s\n", describeCredential(one))
	}
	if r.Links+r.Rules > 0 {
		terminal.Fprintf(w, "%s and %s came from it.\n", count(r.Links, "share link"), count(r.Rules, "replication rule"))
	}
	for _, name := range r.Sites {
		terminal.Fprintf(w, "%s site %s, with its backup, tiers and replication\n", stopped, name)
	}
	if len(r.Sites) > 0 {
		terminal.Fprintln(w, "A stopped site receives nothing. If you trust its endpoint and the buckets there, "+
			"add it again with --replace: see 'cairn site add --help'.")
	}
	if len(r.UntracedSites) > 0 {
		terminal.Fprintf(w, "These sites keep receiving data, because cairn has no record of their creator: %s. "+
			"Check them with 'cairn site list'.\n", strings.Join(r.UntracedSites, ", "))
	}
	if r.Configured {
		c.printConfigured(w, r)
	}
	if r.Incomplete {
		terminal.Fprintln(w, "cairn has no record of what this key did in earlier releases. So all of its user's sessions, links and rules "+
			"from that time count as its own. Check 'cairn user list' for keys and passwords that you do not know.")
	}
}

// printConfigured prints what a revocation cannot do for a key of the configuration.
func (c *userRevokeCmd) printConfigured(w io.Writer, r admin.RevokedCredentials) {
	if len(r.Untraced) > 0 {
		terminal.Fprintln(w, "These stay valid, because cairn has no record of their creator. Revoke those that you do not know:")
	}
	for _, one := range r.Untraced {
		terminal.Fprintf(w, "  %s\n", describeCredential(one))
	}
	switch {
	case r.InUse:
		terminal.Fprintf(w, "The key %s is still in the configuration. You can revoke it after you have replaced it on every node.\n", c.Key)
	case r.OnlyFormer:
		terminal.Fprintf(w, "This concerns only former secrets of %s. If the present one has leaked, replace it, and run this again.\n", c.Key)
	}
	terminal.Fprintln(w, "Its changes of settings stay. Check the backup, replication rules, event targets, roles and bucket policies.")
}

func describeCredential(c admin.RevokedCredential) string {
	if c.AccessKey == "" {
		return "the password of " + c.Owner
	}
	return fmt.Sprintf("the key %s of %s", c.AccessKey, c.Owner)
}
