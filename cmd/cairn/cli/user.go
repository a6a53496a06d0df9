package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"cairn/server/admin"
	"cairn/storage/base/terminal"
)

type userCmd struct {
	Create   userCreateCmd   `cmd:"" effect:"changes" help:"Create a user with an access key for some buckets."`
	List     userListCmd     `cmd:"" effect:"reads" help:"List all users and their keys, and the further keys of accounts."`
	Show     userShowCmd     `cmd:"" effect:"reads" help:"Show a user's keys, groups and policies."`
	Rotate   userRotateCmd   `cmd:"" effect:"changes" help:"Create a second key for a user. The old key works until you remove it."`
	Password userPasswordCmd `cmd:"" effect:"changes" help:"Create a password for a user, to sign in to the console."`
	Disable  userDisableCmd  `cmd:"" effect:"changes" help:"Disable a user, or one of its keys."`
	Enable   userEnableCmd   `cmd:"" effect:"changes" help:"Enable a user, or one of its keys."`
	Revoke   userRevokeCmd   `cmd:"" effect:"removes" help:"End a leaked key, and everything that came from it."`
	Delete   userDeleteCmd   `cmd:"" effect:"removes" help:"Delete a user, or one of its keys."`
}

// Help is shown under the usage line.
func (userCmd) Help() string {
	return `Each user has its own access keys, and permissions from policies. ` +
		`'cairn user create' creates a user for a program that needs a few buckets. ` +
		`For groups, roles and other policies, use 'aws iam' with the root credentials and the S3 address. Both tools show the same users.`
}

type userCreateCmd struct {
	Flags      adminFlags `embed:""`
	Name       string     `arg:"" name:"name" help:"The user's name: letters, digits and +=,.@_- ."`
	Buckets    []string   `name:"bucket" required:"" placeholder:"BUCKET" help:"A bucket that the user is allowed to use. Repeat it for more."`
	Prefix     string     `name:"prefix" placeholder:"PREFIX" help:"Allow only object keys with this prefix, such as logs/ ."`
	ReadOnly   bool       `name:"read-only" xor:"access" required:"" help:"Allow the user to list and read."`
	ReadWrite  bool       `name:"read-write" xor:"access" required:"" help:"Allow the user to list, read, write and delete."`
	Versions   bool       `name:"delete-versions" help:"With --read-write: also allow the user to delete versions permanently. A server of rclone 1.60 needs this to rename its own uploads in a bucket with versioning."`
	AccessKey  string     `name:"access-key" and:"key" placeholder:"KEY" help:"Use this access key, which clients have from another store. By default, cairn generates one."` //nolint:lll // a tag cannot be wrapped
	SecretFile string     `name:"secret-key-file" and:"key" placeholder:"FILE" help:"A text file with the secret key for --access-key, or - for the standard input."`         //nolint:lll // a tag cannot be wrapped
	JSON       bool       `name:"json" help:"Print JSON, for programs."`
}

// Help is shown under the usage line.
func (userCreateCmd) Help() string {
	return `Prints the access key, the lines that configure aws-cli, and the user's policy. The secret key is not shown again.

  cairn user create backup --bucket photos --read-write
  cairn user create viewer --bucket photos --read-only --prefix 2027/

If the bucket has versioning, the user cannot delete old versions: you can restore everything that the user deletes or overwrites. With --delete-versions, you need the bucket's history for that: see 'cairn bucket history --help'.`
}

// Run is called by kong.
func (a *userCreateCmd) Run(ctx context.Context, d Deps) error {
	spec := &admin.UserSpec{Name: a.Name, Bucket: a.Buckets[0], MoreBuckets: a.Buckets[1:], Prefix: a.Prefix,
		Write: a.ReadWrite, DeleteVersions: a.Versions}
	if err := checkGrantedPrefix(a.Prefix); err != nil {
		return err
	}
	if a.Versions && !a.ReadWrite {
		return usage(errors.New("--delete-versions needs --read-write"))
	}
	if a.AccessKey != "" || a.SecretFile != "" {
		keys, err := (&siteAddCmd{AccessKey: a.AccessKey, SecretFile: a.SecretFile}).spec()
		if err != nil {
			return usage(err)
		}
		spec.AccessKey, spec.SecretKey = keys.AccessKey, keys.SecretKey
	}
	client, err := a.Flags.client(d)
	if err != nil {
		return err
	}
	k, err := admin.AddUser.Call(ctx, client, spec)
	if err != nil {
		return explain(client, err)
	}
	if k.Warning != "" {
		terminal.Fprintf(d.Stderr, "warning: %s\n", k.Warning)
	}
	return printKey(ctx, d, client, &k, a.JSON, fmt.Sprintf("aws s3 ls %s", quote("s3://"+spec.Bucket+"/"+a.Prefix)))
}

// printKey shows a new key. All but the lines for aws-cli is a comment, so that a shell can take in the whole.
func printKey(ctx context.Context, d Deps, c *admin.Client, k *admin.UserKey, asJSON bool, try string) error {
	w := d.Stdout
	if named := d.contextEndpoint(); named != "" {
		k.Endpoint = named
	} else {
		k.Endpoint = cmp.Or(printedPublicURL(ctx, d, c), reachable(k.Endpoint, c.Base))
	}
	if asJSON {
		return printJSON(w, k)
	}
	terminal.Fprintf(w, "# The key of user %s. The secret key is not shown again.\n#\n#     access key  %s\n#     secret key  %s\n#\n", k.User, k.AccessKey, k.SecretKey)
	terminal.Fprintf(w, "export AWS_ACCESS_KEY_ID=%s AWS_SECRET_ACCESS_KEY=%s\nexport AWS_ENDPOINT_URL=%s AWS_DEFAULT_REGION=%s\n", quote(k.AccessKey), quote(k.SecretKey), quote(k.Endpoint), k.Region)
	if k.Disabled {
		terminal.Fprintf(w, "#\n# The user is disabled. To enable it with all its keys and its password, run 'cairn user enable %s'.\n", k.User)
	}
	if try != "" {
		terminal.Fprintf(w, "#\n# Then: %s\n", try)
	}
	if k.Policy != "" {
		terminal.Fprintf(w, "#\n# Policy:\n#\n#   %s\n", terminal.Indent(k.Policy, "#   "))
	}
	return nil
}

func printJSON(w io.Writer, v any) error {
	enc := terminal.NewEncoder(w)
	enc.SetIndent("", "  ")
	return enc.Encode(v)
}

// reachable is the address of S3 as it can be used here: a server that listens on every interface is where its admin
// API was found.
func reachable(endpoint, adminBase string) string {
	u, err := url.Parse(endpoint)
	if err != nil {
		return endpoint
	}
	at, err := url.Parse(adminBase)
	if ip := net.ParseIP(u.Hostname()); err != nil || u.Hostname() != "" && (ip == nil || !ip.IsUnspecified()) {
		return endpoint
	}
	u.Host = net.JoinHostPort(at.Hostname(), u.Port())
	return u.String()
}

type userListCmd struct {
	Flags adminFlags `embed:""`
	JSON  bool       `name:"json" lines:"" help:"Print lines of JSON, for programs: one for each user."`
}

// Run is called by kong.
func (l *userListCmd) Run(ctx context.Context, d Deps) error {
	client, err := l.Flags.client(d)
	if err != nil {
		return err
	}
	enc, table := terminal.NewEncoder(d.Stdout), &userTable{w: d.Stdout, replaced: map[string]int{}}
	err = admin.ListUsers.Call(ctx, client, admin.None{}, func(u *admin.User) error {
		if l.JSON {
			return enc.Encode(u)
		}
		table.add(u)
		return nil
	})
	if err != nil {
		return explain(client, err)
	}
	if !l.JSON {
		table.end()
	}
	return nil
}

// userTable prints the list of users as it arrives.
type userTable struct {
	w        io.Writer
	begun    bool
	replaced map[string]int // working credentials, by the formerly configured key from which they came
}

func (t *userTable) row(user, account, key, state, used, creator string) {
	line := fmt.Sprintf("%-24s %-12s %-20s %-9s %-26s %s", user, account, key, state, used, creator)
	terminal.Fprintf(t.w, "%s\n", strings.TrimRight(line, " "))
}

func (t *userTable) add(u *admin.User) {
	if !t.begun {
		t.begun = true
		t.row("USER", "ACCOUNT", "KEY", "", "LAST USED (UP TO 1 H LATE)", "CREATED BY")
	}
	switch {
	case u.Password:
		t.row(u.Name, u.Account, "(password)", credentialState(u, !u.Disabled), "", t.creator(u.PasswordCreator, !u.Disabled))
	case u.DN != "":
		t.row(u.Name, u.Account, "(directory)", credentialState(u, !u.Disabled), "", "")
	case u.KeysHidden:
		t.row(u.Name, u.Account, "a policy hides its keys from you", "", "", "")
	case len(u.Keys) == 0:
		t.row(u.Name, u.Account, "no key", "", "", "")
	}
	for _, k := range u.Keys {
		t.row(u.Name, u.Account, k.AccessKey, credentialState(u, k.Enabled), used(&k), t.creator(k.Creator, k.Enabled))
	}
}

func (t *userTable) creator(c admin.Creator, works bool) string {
	if works && c.ReplacedSource != "" {
		t.replaced[c.ReplacedSource]++
	}
	name := c.AccessKey
	if c.Password {
		name = "(a password)"
	}
	switch {
	case c.Revoked:
		return name + " (revoked)"
	case c.Replaced:
		return name + " (replaced)"
	case c.ReplacedSource != "":
		return fmt.Sprintf("%s (from the replaced %s)", name, c.ReplacedSource)
	}
	return name
}

func (t *userTable) end() {
	if !t.begun {
		fmt.Fprintln(t.w, "there are no users: to create one, run 'cairn user create NAME --bucket BUCKET --read-write'")
	}
	for _, key := range slices.Sorted(maps.Keys(t.replaced)) {
		terminal.Fprintf(t.w, "\nKeys and passwords from the replaced key %s that still work: %d. "+
			"If it has leaked, run 'cairn user revoke %s'.\n", key, t.replaced[key], quote(key))
	}
}

// credentialState returns the word for a key or the password of a user.
func credentialState(u *admin.User, on bool) string {
	switch {
	case !on:
		return "disabled"
	case u.Blocked != "":
		return "blocked"
	case u.Suspended:
		return "suspended"
	}
	return "enabled"
}

func used(k *admin.UserKeyState) string {
	if k.Used == nil {
		return "never"
	}
	return k.Used.UTC().Format(time.RFC3339)
}

const blockedByDirectory = "The user has no access, because it is %s.\n"

type userShowCmd struct {
	Flags adminFlags `embed:""`
	Name  string     `arg:"" name:"name" help:"The user."`
	JSON  bool       `name:"json" help:"Print JSON, for programs."`
}

// Run is called by kong.
func (s *userShowCmd) Run(ctx context.Context, d Deps) error {
	client, err := s.Flags.client(d)
	if err != nil {
		return err
	}
	u, err := admin.GetUser.Call(ctx, client, s.Name)
	if err != nil {
		return explain(client, err)
	}
	if s.JSON {
		return printJSON(d.Stdout, u)
	}
	terminal.Fprintf(d.Stdout, "%s of account %s, created %s\n%s\n\n", u.Name, u.Account, u.Created.UTC().Format(time.RFC3339), u.ARN)
	if u.Disabled {
		terminal.Fprintf(d.Stdout, "The user is disabled. To change that, run 'cairn user enable %s'.\n\n", u.Name)
	}
	if u.Suspended {
		terminal.Fprintf(d.Stdout, suspendedByParent+"\n", u.Parent)
	}
	if u.Blocked != "" {
		terminal.Fprintf(d.Stdout, blockedByDirectory+"\n", u.Blocked)
	}
	if u.DN != "" {
		terminal.Fprintf(d.Stdout, "directory %s\n", u.DN)
	}
	if u.Password {
		terminal.Fprintf(d.Stdout, "password  set, for the console\n")
	}
	for _, k := range u.Keys {
		terminal.Fprintf(d.Stdout, "key       %s  %s, last used: %s\n", k.AccessKey, credentialState(u, k.Enabled), used(&k))
		if !k.Expires.IsZero() {
			terminal.Fprintf(d.Stdout, "          valid until %s\n", k.Expires.UTC().Format(time.RFC3339))
		}
	}
	if u.Parent != "" {
		terminal.Fprintf(d.Stdout, "service account with the permissions of %s\n", u.Parent)
	}
	if u.Limit != "" {
		terminal.Fprintf(d.Stdout, "limit     %s\n", terminal.Indent(u.Limit, "          "))
	}
	for _, g := range u.Groups {
		terminal.Fprintf(d.Stdout, "group     %s\n", g)
	}
	for _, g := range u.MappedGroups {
		terminal.Fprintf(d.Stdout, "group     %s, mapped from the directory\n", g)
	}
	for _, arn := range u.Attached {
		terminal.Fprintf(d.Stdout, "attached  %s\n", arn)
	}
	for _, name := range slices.Sorted(maps.Keys(u.Policies)) {
		terminal.Fprintf(d.Stdout, "policy    %s\n\n  %s\n\n", name, terminal.Indent(u.Policies[name], "  "))
	}
	return nil
}

type userRotateCmd struct {
	Flags adminFlags `embed:""`
	Name  string     `arg:"" name:"name" help:"The user."`
	JSON  bool       `name:"json" help:"Print JSON, for programs."`
}

// Help is shown under the usage line.
func (userRotateCmd) Help() string {
	return `Both keys are valid, so that you can update one program after the other. 'cairn user show' shows when the old key was last used, to the hour. Then remove it:

  cairn user rotate backup
  cairn user delete backup --key OLDKEY`
}

// Run is called by kong.
func (r *userRotateCmd) Run(ctx context.Context, d Deps) error {
	client, err := r.Flags.client(d)
	if err != nil {
		return err
	}
	k, err := admin.CreateUserKey.Call(ctx, client, r.Name)
	if err != nil {
		return explain(client, err)
	}
	return printKey(ctx, d, client, &k, r.JSON, "")
}

type userPasswordCmd struct {
	Flags adminFlags `embed:""`
	Name  string     `arg:"" name:"name" help:"The user."`
	JSON  bool       `name:"json" help:"Print JSON, for programs."`
}

// Help is shown under the usage line.
func (userPasswordCmd) Help() string {
	return `Prints a password for one sign-in, where the user must choose a new one. It replaces an existing password. To remove it, run 'aws iam delete-login-profile'.`
}

// Run is called by kong.
func (c *userPasswordCmd) Run(ctx context.Context, d Deps) error {
	client, err := c.Flags.client(d)
	if err != nil {
		return err
	}
	p, err := admin.ResetUserPassword.Call(ctx, client, c.Name)
	if err != nil {
		return explain(client, err)
	}
	if c.JSON {
		return printJSON(d.Stdout, p)
	}
	_, err = terminal.Fprintf(d.Stdout, "user      %s\npassword  %s\n\nIt is valid for one sign-in, where the user must choose a new password. It is not shown again.\n", p.User, p.Password)
	if u, unknown := admin.GetUser.Call(ctx, client, c.Name); unknown == nil && u.Disabled {
		terminal.Fprintf(d.Stdout, "The user is disabled, so the password works only after 'cairn user enable %s'.\n", u.Name)
	}
	return err
}

// keyFlags say which of a user's keys are meant.
type keyFlags struct {
	Flags adminFlags `embed:""`
	Name  string     `arg:"" name:"name" help:"The user, or '(account)' for a further key of root or another account."`
	Key   string     `name:"key" placeholder:"ACCESSKEY" help:"Only this access key of the user."`
}

// what names the key or the user.
func (f *keyFlags) what() string { return cmp.Or(f.Key, f.Name) }

type userDisableCmd struct {
	Which keyFlags `embed:""`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (userDisableCmd) Help() string {
	return `When this command returns, all nodes reject the user's keys, password, service accounts, sessions and share links, and the user's replication rules send nothing more. 'cairn user enable' restores everything except the sessions and links.

With --key, only that key is disabled.`
}

// Run is called by kong.
func (c *userDisableCmd) Run(ctx context.Context, d Deps) error {
	return c.Which.set(ctx, d, false, "disabled")
}

type userEnableCmd struct {
	Which keyFlags `embed:""`

	messageFlag `embed:""`
}

// Run is called by kong.
func (c *userEnableCmd) Run(ctx context.Context, d Deps) error {
	return c.Which.set(ctx, d, true, "enabled")
}

func (f *keyFlags) set(ctx context.Context, d Deps, enabled bool, done string) error {
	client, err := f.Flags.client(d)
	if err != nil {
		return err
	}
	change := admin.DisableUser
	if enabled {
		change = admin.EnableUser
	}
	if err := change.Call(ctx, client, admin.UserSelector{Name: f.Name, AccessKey: f.Key, KeyOnly: f.Key != ""}); err != nil {
		return explain(client, err)
	}
	_, err = terminal.Fprintf(d.Stdout, "%s is %s\n", f.what(), done)
	if f.Name == admin.AccountName {
		f.printEffects(d, &admin.User{}, enabled)
	} else if u, unknown := admin.GetUser.Call(ctx, client, f.Name); unknown == nil { // the caller may lack the permission
		f.printEffects(d, u, enabled)
	}
	return err
}

// printEffects prints what the change has done, or has not done, in addition to what it names.
func (f *keyFlags) printEffects(d Deps, u *admin.User, enabled bool) {
	if u.DirectoryName != "" && u.DirectoryName != f.Name {
		terminal.Fprintf(d.Stdout, "In the directory, this user is %s (%s).\n", u.DirectoryName, u.DN)
	}
	if enabled && u.Blocked != "" {
		terminal.Fprintf(d.Stdout, blockedByDirectory, u.Blocked)
	}
	if enabled && u.Suspended {
		terminal.Fprintf(d.Stdout, suspendedByParent, u.Parent)
	}
	switch {
	case f.Key != "" && !enabled && !u.Disabled:
		terminal.Fprintf(d.Stdout, keyEnded, quote(f.Key))
	case f.Key != "" && enabled && u.Disabled:
		terminal.Fprintf(d.Stdout, "The user is disabled, so the key works only after 'cairn user enable %s'.\n", f.Name)
	case f.Key == "" && !enabled:
		terminal.Fprintln(d.Stdout, rulesStop)
	case f.Key == "":
		for _, k := range u.Keys {
			if !k.Enabled {
				terminal.Fprintf(d.Stdout, "The key %s stays disabled. Unless it has leaked, you can enable it with --key.\n", k.AccessKey)
			}
		}
	}
}

const suspendedByParent = "The service account is suspended, because its user %s is deleted, is disabled or has only inactive keys.\n"

const keyEnded = "The key's sessions and share links stop with it. " +
	"If it has leaked, end the keys that it has created too with 'cairn user revoke %s'.\n"

const rulesStop = "If the user has written replication rules, they send nothing more. To take them over, put them again unchanged."

type userDeleteCmd struct {
	yesFlag `embed:""`
	Which   keyFlags `embed:""`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (userDeleteCmd) Help() string {
	return `Without --key, this removes the user with all its keys, group memberships and policies. Objects that the user stored are not deleted: they belong to the account.`
}

// Run is called by kong.
func (c *userDeleteCmd) Run(ctx context.Context, d Deps) error {
	client, err := c.Which.Flags.client(d)
	if err != nil {
		return err
	}
	if err := admin.RemoveUser.Call(ctx, client, admin.UserSelector{Name: c.Which.Name, AccessKey: c.Which.Key}); err != nil {
		return explain(client, err)
	}
	_, err = terminal.Fprintf(d.Stdout, "removed %s\n", c.Which.what())
	if c.Which.Key == "" {
		terminal.Fprintln(d.Stdout, rulesStop)
	} else {
		terminal.Fprintf(d.Stdout, keyEnded, quote(c.Which.Key))
	}
	return err
}
