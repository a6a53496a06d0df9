package cli

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/status"
)

// s3Flags find both the admin API and the S3 API of a store.
type s3Flags struct {
	adminFlags `embed:""`
	Endpoint   string `name:"endpoint" locates:"" placeholder:"URL" help:"The store's S3 URL. By default, its public URL, or the server's own address."` //nolint:lll // a tag cannot be wrapped
	CA         string `name:"ca" placeholder:"FILE" help:"The certificate (PEM) of the authority that signed the S3 certificate, or the S3 certificate itself. By default, the system's authorities."`
}

// client does not guess the admin address for a named S3 URL and credentials from variables. Both probably belong to a
// remote store, and the local server must not get its secret key.
func (f *s3Flags) client(d Deps) (*admin.Client, error) {
	if f.Endpoint != "" && d.selected.adminDefaulted() && os.Getenv("CAIRN_ROOT_ACCESS_KEY") != "" {
		return nil, usage(errors.New("with credentials from variables, --endpoint also needs the admin address of the same store: add --admin, or use a context"))
	}
	return f.adminFlags.client(d)
}

// s3 returns a client for the S3 address of the store that client asks.
func (f *s3Flags) s3(ctx context.Context, d Deps) (*client.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	ca, err := readCA(f.CA)
	if err != nil {
		return nil, usage(err)
	}
	if d.remote() {
		c := *d.selected.context
		c.CA = cmp.Or(ca, c.CA)
		return c.s3(ctx, d)
	}
	server, err := f.client(d)
	if err != nil {
		return nil, err
	}
	local := config.ReadAddresses(f.DataDir)
	if f.Endpoint != "" || local == nil || localAdminURL(local) != server.Base || checkLocal(ctx, d, local) != nil {
		if ca == "" && f.Endpoint == "" { // both addresses of a server have the same certificate
			if ca, err = readCA(d.selected.connection.caFile); err != nil {
				return nil, usage(err)
			}
		}
		return findS3(ctx, d, server, f.Endpoint, ca)
	}
	if s3 := publicS3(ctx, d, server, ca); s3 != nil {
		return s3, nil
	}
	cfg := config.Config{Listen: local.S3, Region: local.Region, TLSCert: local.TLSCert}
	return localS3(d, &cfg, keysOf(server))
}

func keysOf(server *admin.Client) sigv4.Keys {
	return sigv4.Keys{AccessKey: server.AccessKey, SecretKey: server.SecretKey}
}

// localS3 returns a client for the server on this machine that has these settings.
func localS3(d Deps, cfg *config.Config, keys sigv4.Keys) (*client.Client, error) {
	target, err := url.Parse(endpoint(cfg))
	if err != nil {
		return nil, err
	}
	send := newTransport(d).RoundTrip
	if leaf := leafOf(cfg.TLSCert); leaf != nil {
		send = directClient(here(cfg.Listen), leaf).Transport.RoundTrip
	}
	return client.New(target, cfg.Region, keys, send, d.Now), nil
}

// findS3 returns a client for the S3 address of a server. Without a named address, it uses the public URL, or the
// one that the server reports. Behind a tunnel or a container's port mapping, that can belong to another store, so it is checked.
func findS3(ctx context.Context, d Deps, server *admin.Client, named, ca string) (*client.Client, error) {
	if named == "" {
		if s3 := publicS3(ctx, d, server, ca); s3 != nil {
			return s3, nil
		}
	}
	st, err := admin.GetStatus.Call(ctx, server, 0)
	if err != nil {
		return nil, explain(server, err)
	}
	advice := "Specify the store's S3 URL with --endpoint"
	if d.remote() {
		advice = "Add the context again, with --endpoint and --replace"
	}
	base := cmp.Or(named, seenFrom(server.Base, st.S3))
	if named == "" && strings.HasPrefix(server.Base, "https:") && !strings.HasPrefix(base, "https:") {
		return nil, fmt.Errorf("%s uses TLS, but the server's own S3 address does not. %s", server.Base, advice)
	}
	s3, id, err := openS3(ctx, d, base, ca, keysOf(server))
	switch {
	case err != nil && named == "":
		return nil, withAdvice(err, cmp.Or(certificateAdvice(d, err), advice))
	case err != nil:
		return nil, withAdvice(err, certificateAdvice(d, err))
	case id.Store == "" && named != "": // a proxy may not pass the question or its response on
		return s3, nil
	case id.Store != admin.StoreHash(st.StoreID):
	case named != "", isNodeOf(id, &st):
		return s3, nil
	}
	return nil, fmt.Errorf("%s does not identify itself as the store at %s. %s", base, server.Base, advice)
}

// isNodeOf reports whether an S3 address leads to a running node of the store. The store's ID cannot prove that,
// because a copy of the store has the same one.
func isNodeOf(id admin.Identity, st *status.Status) bool {
	same := func(n status.Node) bool { return n.Process == id.Process }
	return id.Process != "" && (id.Process == st.Process || slices.ContainsFunc(st.Nodes, same))
}

// certificateAdvice returns what helps if an error comes from the certificate of an S3 URL, and otherwise "".
func certificateAdvice(d Deps, err error) string {
	_, untrusted := errors.AsType[x509.UnknownAuthorityError](err)
	_, otherName := errors.AsType[x509.HostnameError](err)
	switch {
	case untrusted && d.remote():
		return "Add the context again, with the certificate's authority in --ca, and with --replace"
	case untrusted:
		return "Specify the certificate's authority with --ca"
	case otherName && !d.remote():
		return "Specify a URL with the certificate's name in --endpoint, or the certificate itself with --ca"
	}
	return ""
}

func withAdvice(err error, advice string) error {
	if err == nil || advice == "" {
		return err
	}
	return fmt.Errorf("%w. %s", err, advice)
}

// seenFrom returns the S3 URL that a server reports, as a client of its admin URL would write it.
func seenFrom(adminURL, s3URL string) string {
	if u, err := url.Parse(s3URL); err == nil && !isLoopback(adminURL) && isLoopback(s3URL) {
		s3URL = u.Scheme + "://:" + u.Port()
	}
	return reachable(s3URL, adminURL)
}

func isLoopback(base string) bool {
	u, err := url.Parse(base)
	return err == nil && (u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback())
}

// openS3 returns a client for an S3 URL, and the identity of its server. It does not use the keys yet.
func openS3(ctx context.Context, d Deps, base, ca string, keys sigv4.Keys) (s3 *client.Client, id admin.Identity, err error) {
	target, err := parseEndpoint(base)
	if err != nil {
		return nil, id, err
	}
	transport, err := trustingTransport(d, ca)
	if err != nil {
		return nil, id, err
	}
	id, err = admin.Identify(ctx, transport, target.String())
	if pinned := pinnedTLS(ca, err); pinned != nil {
		transport = newTransport(d)
		transport.TLSClientConfig = pinned
		id, err = admin.Identify(ctx, transport, target.String())
	}
	if err != nil {
		return nil, id, fmt.Errorf("cannot reach S3 at %s: %w", target, err)
	}
	return client.New(target, cmp.Or(id.Region, config.Default().Region), keys, transport.RoundTrip, d.Now), id, nil
}

func parseEndpoint(text string) (*url.URL, error) {
	u, err := url.Parse(strings.TrimRight(text, "/"))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.Path != "" || u.RawQuery != "" {
		return nil, usage(fmt.Errorf("--endpoint is %q: want a URL without a path, as in https://s3.example.com", text))
	}
	return u, nil
}
