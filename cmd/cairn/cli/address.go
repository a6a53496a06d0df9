package cli

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"cairn/server/admin"
	"cairn/server/config"
)

// adminAddress is the address of an admin API: http://HOST:PORT, or https and a path if a proxy is in front of it. Its
// text is such a URL or, as in the server's own setting, HOST:PORT. An address for all interfaces means this machine.
type adminAddress string

// UnmarshalText parses the value of a flag, a variable or the file.
func (a *adminAddress) UnmarshalText(text []byte) error {
	in := strings.TrimSpace(string(text))
	malformed := func() error {
		return fmt.Errorf("%q: want HOST:PORT or a URL, as in 127.0.0.1:9001 or https://cairn.example.com", in)
	}
	if !strings.Contains(in, "://") {
		host, port, err := net.SplitHostPort(strings.TrimRight(in, "/"))
		if err != nil || port == "" {
			return malformed()
		}
		in = "http://" + net.JoinHostPort(host, port)
	}
	u, err := url.Parse(in)
	switch {
	case err != nil:
		return malformed()
	case u.Scheme != "http" && u.Scheme != "https":
		return fmt.Errorf("%q has an unsupported scheme: want HOST:PORT or a URL, as in 127.0.0.1:9001 or https://cairn.example.com", in)
	case u.User != nil || u.RawQuery != "" || u.Fragment != "":
		return fmt.Errorf("%q contains more than an address: want HOST:PORT or a URL, as in 127.0.0.1:9001 or https://cairn.example.com", in)
	}
	if u.Host == "" {
		return fmt.Errorf("%q has no host: want HOST:PORT or a URL, as in 127.0.0.1:9001 or https://cairn.example.com", in)
	}
	host, port := u.Hostname(), u.Port()
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		u.Host = "127.0.0.1"
		if port != "" {
			u.Host = net.JoinHostPort(u.Host, port)
		}
	}
	*a = adminAddress(u.Scheme + "://" + u.Host + strings.TrimRight(u.EscapedPath(), "/"))
	return nil
}

// ownSettings are all settings of a server, for commands that use them to find its directories.
type ownSettings struct {
	Config config.Config `embed:""`
	Admin  adminAddress  `name:"admin" hidden:"" help:"Same as --admin-listen."`
}

// Validate is called by kong before Config's, for which --admin-listen is an address to listen to: here it may be a
// URL.
func (s *ownSettings) Validate() error {
	if s.Admin == "" {
		if err := s.Admin.UnmarshalText([]byte(s.Config.AdminListen)); err != nil {
			return fmt.Errorf("--admin-listen: %w", err)
		}
	}
	s.Config.AdminListen = "127.0.0.1:0" // no other setting is that
	return nil
}

// client asks there, without keys.
func (a adminAddress) client(d Deps) *admin.Client {
	client, _ := d.selected.connection.client(d, string(a))
	return client
}

// idleConnsMax is enough for the commands that send requests in parallel.
const idleConnsMax = 64

func newTransport(d Deps) *http.Transport {
	dial := d.Dial
	if dial == nil {
		dial = (&net.Dialer{Timeout: 5 * time.Second}).DialContext
	}
	return &http.Transport{DialContext: dial, MaxIdleConnsPerHost: idleConnsMax}
}

// trustingTransport trusts only the authorities in ca (PEM), or the system's if it is empty.
func trustingTransport(d Deps, ca string) (*http.Transport, error) {
	transport := newTransport(d)
	if ca != "" {
		transport.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		if !transport.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(ca)) {
			return nil, usage(errors.New("--ca contains no certificate: specify a PEM file"))
		}
	}
	return transport, nil
}
