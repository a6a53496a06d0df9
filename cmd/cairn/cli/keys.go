package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"cairn/server/admin"
	"cairn/storage/base/terminal"
	"cairn/storage/base/textfile"
)

type keysCmd struct {
	List           keysListCmd           `cmd:"" effect:"reads" help:"List all encryption keys and the seal key that encrypts them."`
	Show           keysShowCmd           `cmd:"" effect:"reads" help:"Show a key and the buckets that use it."`
	Create         keysCreateCmd         `cmd:"" effect:"changes" help:"Create a key for SSE-KMS, in this store or in a key service."`
	Rotate         keysRotateCmd         `cmd:"" effect:"changes" help:"Rotate a key. Objects are not rewritten."`
	Disable        keysDisableCmd        `cmd:"" effect:"changes" help:"Disable a key: requests that need it fail."`
	Enable         keysEnableCmd         `cmd:"" effect:"changes" help:"Enable a disabled key."`
	Delete         keysDeleteCmd         `cmd:"" effect:"removes" help:"Schedule the deletion of a key. Everything that it encrypts becomes permanently unreadable."`
	CancelDeletion keysCancelDeletionCmd `cmd:"" effect:"changes" help:"Cancel the deletion of a key."`
	Export         keysExportCmd         `cmd:"" effect:"reads" help:"Export keys to a file that is encrypted with a passphrase."`
	Import         keysImportCmd         `cmd:"" effect:"changes" help:"Import exported keys."`
	Service        keysServiceCmd        `cmd:"" help:"Manage external key services: Vault, OpenBao, AWS KMS."`
}

// Help is shown under the usage line.
func (keysCmd) Help() string {
	return `Objects are encrypted with keys that are themselves encrypted with other keys. The last one is the seal key. By default, ` +
		`a majority of the drives can restore it; a seal key of your own is on no drive. Specify a key by its ID, ARN or alias; "store" ` +
		`is the store's own key, used for SSE-S3. Most of these commands are also available through 'aws kms', with the root ` +
		`credentials and the S3 address. See docs/guides/encryption-keys.md.` +
		"\n\nFor access keys, see 'cairn user --help'."
}

type keysListCmd struct {
	Flags adminFlags `embed:""`
	JSON  bool       `name:"json" help:"Print JSON, for programs."`
}

// Run is called by kong.
func (l *keysListCmd) Run(ctx context.Context, d Deps) error {
	client, err := l.Flags.client(d)
	if err != nil {
		return err
	}
	all, err := admin.ListKeys.Call(ctx, client, admin.None{})
	if err != nil {
		return explain(client, err)
	}
	if l.JSON {
		return printJSON(d.Stdout, all)
	}
	terminal.Fprintln(d.Stdout, sealWords(&all.Seal))
	for _, risk := range all.Seal.Risks {
		terminal.Fprintln(d.Stdout, risk)
	}
	if len(all.Keys) > 0 {
		terminal.Fprintf(d.Stdout, "\n%-36s %-12s %-17s %-10s %s\n", "KEY", "ACCOUNT", "STATE", "CREATED", "NAMES")
	}
	for _, k := range all.Keys {
		names := strings.Join(k.Aliases, " ")
		if k.Service != "" {
			names += " (" + k.Remote + " at " + k.Service + ")"
		}
		if k.Description != "" {
			names += "  " + k.Description
		}
		terminal.Fprintf(d.Stdout, "%-36s %-12s %-17s %-10s %s\n", k.ID, k.Account, k.State, k.Created.Format(time.DateOnly), strings.TrimSpace(names))
	}
	for _, s := range all.Services {
		terminal.Fprintf(d.Stdout, "\nkey service %s: %s at %s\n", s.Name, s.Kind, s.URL)
	}
	return nil
}

func sealWords(s *admin.SealState) string {
	switch {
	case !s.Made:
		return "There are no keys yet. cairn creates them for the first encrypted object."
	case !s.Opens:
		return "This node does not have the seal key that encrypts all other keys, so it cannot read encrypted data. Configure that seal key, or run 'cairn keys import keys.json --passphrase @passphrase.txt'."
	case s.Operators && s.Current:
		return fmt.Sprintf("All keys are encrypted with your seal key %s.", s.Fingerprint)
	case s.Operators:
		return fmt.Sprintf("All keys are encrypted with one of your older seal keys, %s. To switch to the first one, run 'cairn keys rotate seal'.", s.Fingerprint)
	case !s.Current:
		return fmt.Sprintf("All keys are encrypted with the store's own seal key, %s. To switch to yours, run 'cairn keys rotate seal'.", s.Fingerprint)
	}
	return fmt.Sprintf("All keys are encrypted with the store's own seal key, %s, which is in the data directory. The drives have a copy of it.", s.Fingerprint)
}

type keysShowCmd struct {
	Flags adminFlags `embed:""`
	Key   string     `arg:"" name:"key" help:"The key."`
	JSON  bool       `name:"json" help:"Print JSON, for programs."`
}

// Run is called by kong.
func (s *keysShowCmd) Run(ctx context.Context, d Deps) error {
	client, err := s.Flags.client(d)
	if err != nil {
		return err
	}
	k, err := admin.GetKey.Call(ctx, client, s.Key)
	if err != nil {
		return explain(client, err)
	}
	if s.JSON {
		return printJSON(d.Stdout, k)
	}
	line := func(name, value string) {
		if value != "" {
			terminal.Fprintf(d.Stdout, "%-10s %s\n", name, value)
		}
	}
	line("key", k.ID)
	line("arn", k.ARN)
	line("account", k.Account)
	line("aliases", strings.Join(k.Aliases, " "))
	line("about", k.Description)
	state := k.State
	if k.DeleteAt != nil {
		state = fmt.Sprintf("%s, will be deleted at %s", k.State, k.DeleteAt.Format(time.RFC3339))
	}
	line("state", state)
	line("created", k.Created.Format(time.RFC3339))
	if k.Rotated != nil {
		line("rotated", k.Rotated.Format(time.RFC3339))
	}
	if k.Next != nil {
		line("rotates", k.Next.Format(time.RFC3339))
	}
	if k.Service != "" {
		line("service", k.Service+" as "+k.Remote)
	}
	if len(k.Buckets) == 0 {
		fmt.Fprintln(d.Stdout, "\nNo bucket key is encrypted with this key. Objects without a bucket key may still need it.")
		return nil
	}
	fmt.Fprintln(d.Stdout, "\nBuckets with objects that cannot be read without this key:")
	for _, b := range k.Buckets {
		terminal.Fprintln(d.Stdout, "  "+b)
	}
	return nil
}

type keysCreateCmd struct {
	Flags       adminFlags `embed:""`
	Alias       string     `name:"alias" placeholder:"NAME" help:"An alias for the key: alias/NAME."`
	Description string     `name:"description" allowempty:"" placeholder:"TEXT" help:"A description of the key."`
	Account     string     `name:"account" placeholder:"NAME" help:"The account that owns the key (default: root)."`
	Service     string     `name:"service" placeholder:"NAME" help:"The key service that has the key (default: this store)."`
	Remote      string     `name:"remote" placeholder:"KEY" help:"The name of an existing key in that service."`

	messageFlag `embed:""`
}

// Run is called by kong.
func (c *keysCreateCmd) Run(ctx context.Context, d Deps) error {
	if (c.Service == "") != (c.Remote == "") {
		return usage(errors.New("give --service and --remote together"))
	}
	client, err := c.Flags.client(d)
	if err != nil {
		return err
	}
	spec := &admin.KeySpec{Account: c.Account, Alias: c.Alias, Description: c.Description, Service: c.Service, Remote: c.Remote}
	k, err := admin.CreateKey.Call(ctx, client, spec)
	if err != nil {
		return explain(client, err)
	}
	d.setResult(k)
	_, err = terminal.Fprintf(d.Stdout, "%s\nBack it up with 'cairn keys export keys.json': without the key, everything that it encrypts is unreadable.\n", k.ARN)
	return err
}

// oneKey is a command about one key.
type oneKey struct {
	Flags adminFlags `embed:""`
	Key   string     `arg:"" name:"key" help:"The key."`
}

func (o *oneKey) change(ctx context.Context, d Deps, what string, days int) (admin.KeyChanged, error) {
	client, err := o.Flags.client(d)
	if err != nil {
		return admin.KeyChanged{}, err
	}
	done, err := admin.ChangeKey.Call(ctx, client, admin.KeyChange{Name: o.Key, Change: what, Days: days})
	if err != nil {
		return *done, explain(client, err)
	}
	d.setResult(done)
	return *done, nil
}

type keysRotateCmd struct {
	Which oneKey `embed:""`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (keysRotateCmd) Help() string {
	return `Only the keys of buckets are encrypted again, not the objects. "store" is the key for SSE-S3. "seal" switches to the first of the configured seal keys; afterwards, you can remove the others. "metadata" is the key that encrypts the metadata of the node at --admin-listen.`
}

// Run is called by kong.
func (r *keysRotateCmd) Run(ctx context.Context, d Deps) error {
	done, err := r.Which.change(ctx, d, admin.KeyRotate, 0)
	if err != nil {
		return err
	}
	if r.Which.Key == admin.SealName {
		_, err = fmt.Fprintln(d.Stdout, "the store's keys are encrypted with the first seal key. Keep the others until all nodes and drives are up and 'cairn verify' passes")
		return err
	}
	if r.Which.Key == admin.MetadataName {
		_, err = fmt.Fprintln(d.Stdout, "new metadata files of this node are encrypted with new keys; existing files will be re-encrypted")
		return err
	}
	_, err = terminal.Fprintf(d.Stdout, "rotated %s and re-encrypted %d bucket keys\n", r.Which.Key, done.Rewrapped)
	return err
}

type keysDisableCmd struct {
	Which oneKey `embed:""`

	messageFlag `embed:""`
}

// Run is called by kong.
func (c *keysDisableCmd) Run(ctx context.Context, d Deps) error {
	return c.Which.say(ctx, d, admin.KeyDisable, fmt.Sprintf("%s is disabled: all nodes reject requests that need it", c.Which.Key))
}

type keysEnableCmd struct {
	Which oneKey `embed:""`

	messageFlag `embed:""`
}

// Run is called by kong.
func (c *keysEnableCmd) Run(ctx context.Context, d Deps) error {
	return c.Which.say(ctx, d, admin.KeyEnable, fmt.Sprintf("%s is enabled", c.Which.Key))
}

type keysCancelDeletionCmd struct {
	Which oneKey `embed:""`

	messageFlag `embed:""`
}

// Run is called by kong.
func (c *keysCancelDeletionCmd) Run(ctx context.Context, d Deps) error {
	return c.Which.say(ctx, d, admin.KeyKeep, fmt.Sprintf("%s will not be deleted, but is disabled: to use it again, run 'cairn keys enable %s'", c.Which.Key, c.Which.Key))
}

// say changes the key and prints done, the sentence about the result.
func (o *oneKey) say(ctx context.Context, d Deps, what, done string) error {
	if _, err := o.change(ctx, d, what, 0); err != nil {
		return err
	}
	_, err := terminal.Fprintln(d.Stdout, done)
	return err
}

type keysDeleteCmd struct {
	yesFlag `embed:""`
	Which   oneKey `embed:""`
	Days    int    `name:"days" default:"30" placeholder:"N" help:"Days until the deletion, 7 to 30 (default 30). Until then, 'cairn keys cancel-deletion' cancels it."`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (keysDeleteCmd) Help() string {
	return `The key is disabled immediately, so that you notice what depends on it. After the deletion, everything that it encrypts is permanently unreadable. The deletion waits while the history of a bucket needs the key. 'cairn keys show' lists the buckets that use it.`
}

// Run is called by kong.
func (c *keysDeleteCmd) Run(ctx context.Context, d Deps) error {
	done, err := c.Which.change(ctx, d, admin.KeyDelete, c.Days)
	if err != nil {
		return err
	}
	_, err = terminal.Fprintf(d.Stdout, "%s is disabled now and will be deleted at %s, or later if history needs it. To cancel until then, run 'cairn keys cancel-deletion %s'\n", c.Which.Key, done.DeleteAt.Format(time.RFC3339), c.Which.Key)
	return err
}

type keysServiceCmd struct {
	Add    keysServiceAddCmd    `cmd:"" effect:"changes" help:"Add a key service, or replace its settings."`
	Remove keysServiceRemoveCmd `cmd:"" effect:"removes" help:"Remove a key service that no key uses."`
}

type keysServiceAddCmd struct {
	Flags     adminFlags `embed:""`
	Name      string     `arg:"" name:"name" help:"The name of the service in this store."`
	Kind      string     `arg:"" name:"kind" enum:"vault,aws" help:"vault: the transit engine of a Vault or OpenBao. aws: AWS's KMS API."`
	URL       string     `arg:"" name:"url" help:"The URL of the service, such as https://vault.example.com:8200 ."`
	Mount     string     `name:"mount" placeholder:"PATH" help:"Mount path of the transit engine (default transit)."`
	Namespace string     `name:"namespace" placeholder:"NAME" help:"The namespace in Vault or OpenBao."`
	Region    string     `name:"region" placeholder:"NAME" help:"The region for signing requests to the AWS KMS API (default: the region in the URL, or us-east-1)."` //nolint:lll // a tag cannot be wrapped
	CA        string     `name:"ca" placeholder:"FILE" help:"File with the CA that signed the service's certificate (PEM), if the system does not trust it."`         //nolint:lll // a tag cannot be wrapped
	NoTLS     bool       `name:"no-tls" help:"Allow an http:// URL. Anyone on the network can then read the credentials and the keys."`
	Secret    []string   `name:"secret" sep:"none" placeholder:"NAME=@FILE|-|env:VAR" help:"Credentials for the service. vault: token, or role-id and secret-id. aws: access-key and secret-key, with session-token if they are temporary. Repeat it for more."`
	Try       string     `name:"try" placeholder:"KEY" help:"A key in the service, to test encryption and decryption before the service is added."` //nolint:lll // a tag cannot be wrapped

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (keysServiceAddCmd) Help() string {
	return `The service encrypts only keys that cairn generated. cairn calls it once every few minutes, not for every object.

  cairn keys service add vault vault https://vault.example.com:8200 --secret token=@vault.token --try payments
  cairn keys create --service vault --remote payments --alias payments`
}

// Run is called by kong.
func (a *keysServiceAddCmd) Run(ctx context.Context, d Deps) error {
	if strings.HasPrefix(strings.ToLower(a.URL), "http:") && !a.NoTLS {
		return usage(errors.New("without TLS, anyone on the network can read the service's credentials and the keys that it protects: " +
			"use an https URL, or allow that with --no-tls"))
	}
	spec := &admin.KeyServiceSpec{
		Name: a.Name, Kind: a.Kind, URL: a.URL, Mount: a.Mount, Namespace: a.Namespace, Region: a.Region, Probe: a.Try,
	}
	if a.CA != "" {
		pem, err := textfile.ReadPEM(a.CA)
		if err != nil {
			return err
		}
		spec.CA = string(pem)
	}
	secrets := targetAddCmd{Secret: a.Secret}
	read := admin.TargetSpec{Secrets: map[string]string{}}
	if err := secrets.secrets(&read, os.Stdin); err != nil {
		return err
	}
	spec.Secrets = read.Secrets
	client, err := a.Flags.client(d)
	if err != nil {
		return err
	}
	if err := admin.PutKeyService.Call(ctx, client, spec); err != nil {
		return explain(client, err)
	}
	_, err = terminal.Fprintf(d.Stdout, "added key service %s: to use one of its keys, run 'cairn keys create --service %s --remote KEY'\n", a.Name, a.Name)
	return err
}

type keysServiceRemoveCmd struct {
	yesFlag `embed:""`
	Flags   adminFlags `embed:""`
	Name    string     `arg:"" name:"name" help:"The key service."`

	messageFlag `embed:""`
}

// Run is called by kong.
func (r *keysServiceRemoveCmd) Run(ctx context.Context, d Deps) error {
	client, err := r.Flags.client(d)
	if err != nil {
		return err
	}
	if err := admin.RemoveKeyService.Call(ctx, client, r.Name); err != nil {
		return explain(client, err)
	}
	_, err = terminal.Fprintf(d.Stdout, "removed key service %s\n", r.Name)
	return err
}
