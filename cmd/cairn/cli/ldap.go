package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"cairn/s3api/auth/directory"
	"cairn/server/admin"
	"cairn/storage/base/terminal"
	"cairn/storage/base/textfile"
)

type ldapCmd struct {
	Set    ldapSetCmd    `cmd:"" effect:"changes" help:"Test the settings of a directory, and save them if they work."`
	Show   ldapShowCmd   `cmd:"" effect:"reads" help:"Show the settings of the directory."`
	Test   ldapTestCmd   `cmd:"" effect:"changes" help:"Test the directory or a user's sign-in, and show which step fails."`
	Sync   ldapSyncCmd   `cmd:"" effect:"changes" help:"Compare the known users with the directory now."`
	Remove ldapRemoveCmd `cmd:"" effect:"removes" help:"Disconnect the directory, and block its users."`
}

type ldapSetCmd struct {
	Flags    adminFlags `embed:""`
	URLs     []string   `arg:"" name:"url" help:"ldaps://HOST, or ldap://HOST for StartTLS. Further servers are used if the first is down."`
	BindDN   string     `name:"bind-dn" required:"" placeholder:"DN" help:"The service account that reads users and groups."`
	Password string     `name:"password-file" required:"" placeholder:"FILE" help:"A file with its password, or - for the standard input."`
	CA       string     `name:"ca" placeholder:"FILE" help:"The authority of the server's certificate, if the system does not trust it."`
	Users    string     `name:"user-base" required:"" placeholder:"DN" help:"Where cairn searches for users."`
	Groups   string     `name:"group-base" placeholder:"DN" help:"Where cairn searches for groups. Default: the user base."`
	Filter   string     `name:"user-filter" placeholder:"FILTER" help:"An LDAP filter for users. Default: the saved one, or all persons."`
	Name     string     `name:"name-attribute" placeholder:"NAME" help:"The attribute for signing in. Default: uid or sAMAccountName."`
	ID       string     `name:"id-attribute" placeholder:"NAME" help:"The attribute with the UUIDs of users and groups. Default: the one in use, or the server's usual one."`
	Expiry   *string    `name:"expiry-attribute" allowempty:"" placeholder:"NAME" help:"A further attribute with the time at which an account ends. An empty name means none. Default: the saved one."` //nolint:lll // a tag cannot be wrapped
	Inactive *int       `name:"inactive-days" placeholder:"DAYS" help:"Block users this long after their lastLoginTime, or 0 for never. Default: the saved value."`
	Failures int        `name:"max-failures" default:"4" help:"Pause a user's sign-in after this many wrong passwords."`
	Pause    int        `name:"pause-minutes" default:"30" help:"The length of that pause."`
	Force    bool       `name:"force" help:"Save the settings even if they exclude known users or mapped groups."`
	JSON     bool       `name:"json" help:"Print JSON, for programs."`
}

// Run is called by kong.
func (c *ldapSetCmd) Run(ctx context.Context, d Deps) (err error) {
	spec := &admin.LDAPSpec{URLs: c.URLs, BindDN: c.BindDN, UserBase: c.Users, GroupBase: c.Groups,
		UserFilter: c.Filter, NameAttribute: c.Name, MaxFailures: c.Failures, PauseMinutes: c.Pause,
		IDAttribute: c.ID, ExpiryAttribute: c.Expiry, InactiveDays: c.Inactive, Force: c.Force}
	if spec.CA, err = readCA(c.CA); err != nil {
		return usage(err)
	}
	if spec.Password, err = readPasswordFile(c.Password); err != nil {
		return usage(err)
	}
	client, err := c.Flags.client(d)
	if err != nil {
		return err
	}
	report, err := admin.SetLDAP.Call(ctx, client, spec)
	if err != nil {
		return explain(client, err)
	}
	return printLDAPReport(d.Stdout, report, c.JSON, "The settings are saved.", "a step has failed, so the settings were not saved")
}

func readPasswordFile(path string) (password string, err error) {
	if path != "-" {
		path = "@" + path
	}
	if password, err = readSecret(path, os.Stdin); errors.Is(err, fs.ErrNotExist) { // the flag's value may be the password itself
		return "", errors.New("--password-file: the file does not exist. Specify a file that contains the password, or - for the standard input")
	}
	if err == nil {
		password, err = textfile.Line(password)
	}
	if err != nil {
		return "", fmt.Errorf("--password-file: %w", err)
	}
	return password, nil
}

func printLDAPReport(w io.Writer, r directory.Report, asJSON bool, success, failure string) (err error) {
	if r.Failed {
		err = errors.New(failure)
	}
	if asJSON {
		return errors.Join(printJSON(w, r), err)
	}
	for _, step := range r.Steps {
		if step.Failed {
			terminal.Fprintf(w, "FAILED  %-10s %s\n%19s%s.\n", step.Name, step.Detail, "", step.Advice)
		} else {
			terminal.Fprintf(w, "ok      %-10s %s\n", step.Name, step.Detail)
		}
	}
	if !r.Failed {
		terminal.Fprintf(w, "%s\n", success)
	}
	return err
}

type ldapShowCmd struct {
	Flags adminFlags `embed:""`
	JSON  bool       `name:"json" help:"Print JSON, for programs."`
}

// Run is called by kong.
func (c *ldapShowCmd) Run(ctx context.Context, d Deps) error {
	client, err := c.Flags.client(d)
	if err != nil {
		return err
	}
	switch l, err := admin.GetLDAP.Call(ctx, client, admin.None{}); {
	case err != nil:
		return explain(client, err)
	case c.JSON:
		return printJSON(d.Stdout, l)
	case len(l.URLs) == 0:
		terminal.Fprintf(d.Stdout, "No directory is configured. To connect one, see 'cairn ldap set --help'.\n")
	default:
		terminal.Fprintf(d.Stdout, "servers         %s\nbind DN         %s\nuser base       %s\ngroup base      %s\n",
			strings.Join(l.URLs, " "), l.BindDN, l.UserBase, l.GroupBase)
		terminal.Fprintf(d.Stdout, "user filter     %s\nname attribute  %s\nmax failures    %d\npause           %d min\n",
			l.UserFilter, l.NameAttribute, l.MaxFailures, l.PauseMinutes)
		if l.IDAttribute != "" {
			terminal.Fprintf(d.Stdout, "ID attribute    %s\n", l.IDAttribute)
		}
		if l.ExpiryAttribute != nil {
			terminal.Fprintf(d.Stdout, "expiry          %s\n", *l.ExpiryAttribute)
		}
		if l.InactiveDays != nil {
			terminal.Fprintf(d.Stdout, "inactive days   %d\n", *l.InactiveDays)
		}
	}
	return nil
}

type ldapTestCmd struct {
	Flags    adminFlags `embed:""`
	User     string     `arg:"" optional:"" name:"user" help:"Also find this user and its groups."`
	Password string     `name:"password-file" placeholder:"FILE" help:"Also verify the user's password in this file. That ends a pause."`
	JSON     bool       `name:"json" help:"Print JSON, for programs."`
}

// Run is called by kong.
func (c *ldapTestCmd) Run(ctx context.Context, d Deps) (err error) {
	login := &admin.LDAPLogin{User: c.User}
	if c.Password != "" {
		if c.User == "" {
			return usage(errors.New("--password-file needs the name of a user"))
		}
		if login.Password, err = readPasswordFile(c.Password); err != nil {
			return usage(err)
		}
	}
	client, err := c.Flags.client(d)
	if err != nil {
		return err
	}
	report, err := admin.TestLDAP.Call(ctx, client, login)
	if err != nil {
		return explain(client, err)
	}
	return printLDAPReport(d.Stdout, report, c.JSON, "All steps have succeeded.", "a step has failed")
}

type ldapSyncCmd struct {
	Flags adminFlags `embed:""`
	JSON  bool       `name:"json" help:"Print JSON, for programs."`
}

// Run is called by kong.
func (c *ldapSyncCmd) Run(ctx context.Context, d Deps) error {
	client, err := c.Flags.client(d)
	if err != nil {
		return err
	}
	r, err := admin.SyncLDAP.Call(ctx, client, admin.None{})
	if err != nil {
		return explain(client, err)
	}
	if c.JSON {
		return printJSON(d.Stdout, r)
	}
	terminal.Fprintf(d.Stdout, "Users checked: %d. Blocked by the directory: %d.\n", r.Users, r.Blocked)
	if r.Warning != "" {
		terminal.Fprintf(d.Stdout, "Warning: %s.\n", r.Warning)
	}
	if r.GroupsPending {
		terminal.Fprintf(d.Stdout, "cairn has checked the groups of only some users, and continues in the background.\n")
	}
	return nil
}

type ldapRemoveCmd struct {
	Flags   adminFlags `embed:""`
	Confirm yesFlag    `embed:""`

	messageFlag `embed:""`
}

func (*ldapRemoveCmd) removal() string {
	return "This blocks all directory users until you connect the directory again. Their sessions and share links end permanently."
}

// Run is called by kong.
func (c *ldapRemoveCmd) Run(ctx context.Context, d Deps) error {
	client, err := c.Flags.client(d)
	if err != nil {
		return err
	}
	if err := admin.RemoveLDAP.Call(ctx, client, admin.None{}); err != nil {
		return explain(client, err)
	}
	terminal.Fprintf(d.Stdout, "The directory is disconnected, and its users are blocked.\n")
	return nil
}
