package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"strings"
	"text/tabwriter"

	"cairn/s3api/client"
	"cairn/server/admin"
	"cairn/storage/base/terminal"
)

// contextCmd changes only the user's files, so the effect of its commands on a store is reads.
type contextCmd struct {
	Add    contextAddCmd    `cmd:"" effect:"reads" help:"Test the addresses and credentials of a store, and save them under a name."`
	List   contextListCmd   `cmd:"" effect:"reads" help:"List the contexts, without their secret keys."`
	Remove contextRemoveCmd `cmd:"" effect:"reads" help:"Remove a context from this machine. Its access key stays valid."`
}

// Help is shown under the usage line.
func (contextCmd) Help() string {
	return `A context is a name for a remote store, with its addresses and your credentials:

  cairn context add prod --admin https://admin.example.com --endpoint https://s3.example.com --access-key KEY --secret-key-file secret.txt
  cairn status --context prod        for one command
  export CAIRN_CONTEXT=prod          for all commands in this shell

Without the flag and the variable, commands always use the local server.`
}

type contextAddCmd struct {
	Name        string       `arg:"" name:"name" help:"A name for the store, such as prod."`
	Admin       adminAddress `name:"admin" placeholder:"HOST:PORT|URL" help:"The store's admin address. Most commands need it."`
	Endpoint    string       `name:"endpoint" placeholder:"URL" help:"The store's S3 URL. By default, commands ask the admin address for the public URL."` //nolint:lll // a tag cannot be wrapped
	AccessKey   string       `name:"access-key" required:"" placeholder:"KEY" help:"The access key of root or of a user."`
	SecretFile  string       `name:"secret-key-file" required:"" placeholder:"FILE" help:"A text file with the secret key, or - for the standard input. The context stores a copy."`
	CA          string       `name:"ca" placeholder:"FILE" help:"The certificate (PEM) of the authority that signed the store's certificates. By default, the system's authorities."`
	NoTLS       bool         `name:"no-tls" help:"Allow http:// to another machine. Anyone on the network can then read objects and names."`
	Replace     bool         `name:"replace" help:"Replace a context with the same name."`
	messageFlag `embed:""`
}

// Run is called by kong.
func (a *contextAddCmd) Run(ctx context.Context, d Deps) error {
	path, err := contextPath(d, a.Name)
	if err != nil {
		return err
	}
	if _, err := os.Stat(path); err == nil && !a.Replace {
		return fmt.Errorf("context %s already exists: choose another name, or add --replace", a.Name)
	}
	c, err := a.read()
	if err != nil {
		return usage(err)
	}
	if err := c.test(ctx, d); err != nil {
		return fmt.Errorf("the context was not saved: %w", err)
	}
	if err := c.save(path); err != nil {
		return err
	}
	_, err = terminal.Fprintf(d.Stdout, "saved context %s in %s\nTo use it, add --context %[1]s to a command, or run: export CAIRN_CONTEXT=%[1]s\n", a.Name, path)
	return err
}

func (a *contextAddCmd) read() (c *storeContext, err error) {
	c = &storeContext{Name: a.Name, Admin: a.Admin, AccessKey: strings.TrimSpace(a.AccessKey)}
	if c.AccessKey == "" || a.Admin == "" && a.Endpoint == "" {
		return nil, errors.New("a context needs an access key and an address: specify --access-key with --admin, --endpoint or both")
	}
	if a.Endpoint != "" {
		u, err := parseEndpoint(a.Endpoint)
		if err != nil {
			return nil, err
		}
		c.Endpoint = u.Scheme + "://" + u.Host
	}
	for _, address := range []string{string(c.Admin), c.Endpoint} {
		if strings.HasPrefix(address, "http:") && !isLoopback(address) && !a.NoTLS {
			return nil, fmt.Errorf("%s does not use TLS: use https:// or an SSH tunnel, or add --no-tls in a network that you trust", address)
		}
	}
	if c.CA, err = readCA(a.CA); err != nil {
		return nil, err
	}
	c.SecretKey, err = readSecretKey(a.SecretFile)
	return c, err
}

// test checks that the addresses accept the credentials. If the key may read the status, it also checks that both
// belong to one store.
func (c *storeContext) test(ctx context.Context, d Deps) error {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	if c.Admin != "" {
		server, err := c.client(d)
		if err != nil {
			return err
		}
		_, err = admin.GetStatus.Call(ctx, server, 0)
		if refused, ok := errors.AsType[*admin.RefusedError](err); err != nil && (!ok || refused.Status != http.StatusForbidden) {
			return explain(server, err)
		}
		if c.Endpoint == "" {
			return nil
		}
		if err == nil {
			if _, err := findS3(ctx, d, server, c.Endpoint, c.CA); err != nil {
				return err
			}
		}
	}
	s3, err := c.s3(ctx, d)
	if err != nil {
		return err
	}
	if _, err = callS3(ctx, s3, &client.Request{Method: http.MethodGet, Query: "max-buckets=1"}); err != nil && !client.HasCode(err, "AccessDenied") {
		return explainTry(c.Endpoint, contextSource+c.Name, err)
	}
	return nil
}

type contextListCmd struct {
	JSON bool `name:"json" help:"Print JSON, for programs."`
}

// Run is called by kong.
func (l *contextListCmd) Run(d Deps) error {
	files, err := os.ReadDir(d.Contexts)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	all := []*storeContext{}
	var invalid error
	for _, f := range files {
		if name, ok := strings.CutSuffix(f.Name(), contextSuffix); ok {
			c, err := loadContext(d, name)
			if invalid = errors.Join(invalid, err); err == nil {
				c.SecretKey = ""
				all = append(all, c)
			}
		}
	}
	if l.JSON {
		return errors.Join(printJSON(d.Stdout, all), invalid)
	}
	table := tabwriter.NewWriter(d.Stdout, 0, 0, 2, ' ', 0)
	terminal.Fprintf(table, "NAME\tADMIN\tS3\tACCESS KEY\n")
	for _, c := range all {
		if c.Name == os.Getenv(contextVariable) {
			c.Name += " (selected)"
		}
		terminal.Fprintf(table, "%s\t%s\t%s\t%s\n", c.Name, cmp.Or(c.Admin, "-"), cmp.Or(c.Endpoint, "-"), c.AccessKey)
	}
	return errors.Join(table.Flush(), invalid)
}

type contextRemoveCmd struct {
	Name        string `arg:"" name:"name" help:"The name of the context."`
	messageFlag `embed:""`
}

// Run is called by kong.
func (r *contextRemoveCmd) Run(d Deps) error {
	if err := removeContext(d, r.Name); err != nil {
		return err
	}
	_, err := terminal.Fprintf(d.Stdout, "removed context %s\n", r.Name)
	return err
}
