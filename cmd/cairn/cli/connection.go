package cli

import (
	"cmp"
	"net/http"
	"net/url"
	"strings"

	"github.com/alecthomas/kong"

	"cairn/server/admin"
	"cairn/server/config"
)

// connectionFlags are the server's settings for connections to its admin address. See readConnection.
type connectionFlags struct {
	AdminTLS bool   `name:"admin-tls" env:"CAIRN_ADMIN_TLS" hidden:"" help:"Use TLS for the admin address, like https://."`
	AdminCA  string `name:"admin-ca" env:"CAIRN_ADMIN_CA" placeholder:"FILE" help:"The authority (PEM) that signed the certificate of the admin address. By default, the system's authorities."` //nolint:lll // a tag cannot be wrapped
}

// connection says how a command connects to an admin address.
type connection struct {
	secure           bool
	caFile, certFile string // see admin.ClientTLS
}

// readConnection reads the flags by their names, because some commands have them among all settings of a server.
func readConnection(flags []*kong.Flag) (c connection) {
	for _, f := range flags {
		switch f.Name {
		case "admin-tls":
			c.secure = f.Target.Bool()
		case "admin-ca":
			c.caFile = strings.TrimSpace(f.Target.String())
		case "tls-cert":
			c.certFile = strings.TrimSpace(f.Target.String())
		}
	}
	return c
}

// toLocal returns the connection to the address that a server has saved in its data directory.
func (c connection) toLocal(local *config.Addresses) connection {
	c.secure, c.certFile = c.secure || local.AdminTLS, cmp.Or(local.TLSCert, c.certFile)
	return c
}

// client returns a client without keys, and its transport.
func (c connection) client(d Deps, base string) (*admin.Client, *http.Transport) {
	if address, plain := strings.CutPrefix(base, "http://"); plain {
		base = config.AdminURL(address, c.secure)
	}
	transport := newTransport(d)
	if u, err := url.Parse(base); err == nil && u.Scheme == "https" {
		transport.TLSClientConfig = admin.ClientTLS(u.Hostname(), c.caFile, c.certFile)
	}
	return &admin.Client{Base: base, HTTP: &http.Client{Transport: transport}, Unsent: d.unsent}, transport
}
