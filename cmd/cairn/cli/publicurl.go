package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"
	"time"

	"cairn/s3api/client"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/storage/base/terminal"
)

type publicURLCmd struct {
	Flags  adminFlags `embed:""`
	URL    string     `arg:"" optional:"" name:"url" help:"The URL, such as https://s3.example.com. Without it, show the present one."`
	Remove bool       `name:"remove" help:"Remove the URL, so that each node names its own address again."`
	JSON   bool       `name:"json" help:"Print JSON, for programs."`
}

// Help is shown under the usage line.
func (publicURLCmd) Help() string {
	return `Behind a proxy, a load balancer or a port mapping, a node cannot know the address that clients use. ` +
		`Set it once for all nodes. New keys, the console and the commands then use it, unless a context names another one.

  cairn public-url https://s3.example.com`
}

// Run is called by kong.
func (c *publicURLCmd) Run(ctx context.Context, d Deps) error {
	if c.Remove && c.URL != "" {
		return usage(errors.New("specify either a URL or --remove"))
	}
	var public admin.PublicURL
	err := c.Flags.withClient(ctx, d, func(ctx context.Context, server *admin.Client) (err error) {
		if c.Remove || c.URL != "" {
			public, err = admin.SetPublicURL.Call(ctx, server, &admin.PublicURL{URL: c.URL})
		} else {
			public, err = admin.GetPublicURL.Call(ctx, server, admin.None{})
		}
		return err
	})
	switch {
	case err != nil:
	case c.JSON:
		err = printJSON(d.Stdout, public)
	case public.URL == "":
		_, err = terminal.Fprintln(d.Stdout, "The store has no public URL, so each node names its own address.")
	case c.URL == "":
		_, err = terminal.Fprintln(d.Stdout, public.URL)
	default:
		_, err = terminal.Fprintf(d.Stdout, "The public URL is now %s. To test it, run 'cairn try --endpoint %[1]s'.\n", public.URL)
	}
	return err
}

// publicURLTimeout limits the detour over the public URL, so that the command has time left for the node's address.
const publicURLTimeout = 3 * time.Second

// storedPublicURL returns "" if the store has none. So it does for a server that is stopped or too old, and for a
// caller who may not ask: the command then works as it does without a public URL.
func storedPublicURL(ctx context.Context, server *admin.Client) string {
	ctx, cancel := context.WithTimeout(ctx, publicURLTimeout)
	defer cancel()
	public, err := admin.GetPublicURL.Call(ctx, server, admin.None{})
	if err != nil {
		return ""
	}
	return public.URL
}

// localAdmin returns a client for the server of a data directory, or nil if nothing says where it listens.
func localAdmin(d Deps, cfg *config.Config, keys config.Credentials) *admin.Client {
	local := localServer(d, cfg)
	if local == nil {
		return nil
	}
	server := localClient(d, cfg, adminAddress(localAdminURL(local)))
	server.AccessKey, server.SecretKey = keys.AccessKey, keys.SecretKey
	return server
}

// publicS3 returns a client for the store's public URL, or nil. Nodes often cannot reach their own proxy, and commands
// must work while it is down, so a failure is only a warning.
func publicS3(ctx context.Context, d Deps, server *admin.Client, ca string) *client.Client {
	public := storedPublicURL(ctx, server)
	if public == "" {
		return nil
	}
	s3, err := openPublicS3(ctx, d, server, public, ca)
	if err != nil {
		terminal.Fprintf(d.Stderr, "warning: the public URL does not work from here, so the command uses the node's own address: %v\n", err)
	}
	return s3
}

func openPublicS3(ctx context.Context, d Deps, server *admin.Client, public, ca string) (*client.Client, error) {
	if strings.HasPrefix(server.Base, "https:") && !strings.HasPrefix(public, "https:") {
		return nil, fmt.Errorf("%s uses TLS, but %s does not", server.Base, public)
	}
	st, err := admin.GetStatus.Call(ctx, server, 0)
	if err != nil {
		return nil, explain(server, err)
	}
	ctx, cancel := context.WithTimeout(ctx, publicURLTimeout)
	defer cancel()
	s3, id, err := openS3(ctx, d, public, ca, keysOf(server))
	if err != nil {
		return nil, withAdvice(err, certificateAdvice(d, err))
	}
	if id.Store != admin.StoreHash(st.StoreID) {
		return nil, fmt.Errorf("%s does not identify itself as this store", public)
	}
	if !isNodeOf(id, &st) {
		return nil, fmt.Errorf("%s leads to another copy of this store, or to a node that this one cannot reach", public)
	}
	return s3, nil
}

// contextEndpoint returns the S3 URL that the selected context names, or "".
func (d Deps) contextEndpoint() string {
	if !d.remote() {
		return ""
	}
	return d.selected.context.Endpoint
}

// urlForOthers returns the S3 URL for links and keys. It can be right even if this machine cannot reach it.
func (f *s3Flags) urlForOthers(ctx context.Context, d Deps, s3 *client.Client) string {
	if d.contextEndpoint() == "" && f.Endpoint == "" {
		if server, err := f.client(d); err == nil {
			return cmp.Or(printedPublicURL(ctx, d, server), s3.Endpoint.String())
		}
	}
	return s3.Endpoint.String()
}

// printedPublicURL is storedPublicURL for a URL that others will use. If that leads to another store, it returns the
// node's own address: at the original of a copy or of a restored store, the same keys would work.
func printedPublicURL(ctx context.Context, d Deps, server *admin.Client) string {
	public := storedPublicURL(ctx, server)
	if public == "" {
		return ""
	}
	probe, cancel := context.WithTimeout(ctx, publicURLTimeout)
	defer cancel()
	transport := newTransport(d)
	// Clients may trust an authority that this command lacks. The request is anonymous, and can only withhold the URL.
	transport.TLSClientConfig = &tls.Config{InsecureSkipVerify: true}
	id, err := admin.Identify(probe, transport, public)
	if err != nil || id.Process == "" {
		return public
	}
	st, err := admin.GetStatus.Call(ctx, server, 0)
	if err != nil || (id.Store == admin.StoreHash(st.StoreID) && isNodeOf(id, &st)) {
		return public
	}
	terminal.Fprintf(d.Stderr, "warning: the public URL %s leads to another store or another copy of this one, or to a node that this "+
		"one cannot reach, so the command prints the node's own address\n", public)
	return seenFrom(server.Base, st.S3)
}
