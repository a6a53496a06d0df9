package server

import (
	"crypto/rand"
	"net"
	"net/url"

	"cairn/server/config"
)

// directoryID returns the ID by which commands recognize the server of a data directory. It survives restarts, so that
// they also reach a server that is still opening its store.
func directoryID(cfg *config.Config) string {
	dir := cfg.DataDir
	if in := cfg.StandIn; in.Dir != "" && !in.Hangs {
		dir = in.For // commands of other users do not look in the stand-in
	}
	if old := config.ReadAddresses(dir); old != nil {
		return old.ID
	}
	return rand.Text()
}

// saveAddresses lets commands find this server. Call it only with the store open: a second server that is started in
// the same directory by mistake must not replace the addresses of the first.
func (s *Server) saveAddresses(dir, id string, s3, admin net.Addr) {
	a := config.Addresses{ID: id, DataDir: dir, Admin: admin.String(), S3: s3.String(), Region: s.cfg.Region, TLSCert: s.cfg.TLSCert}
	a.AdminTLS, a.Signatures = s.cfg.AdminTLS, true
	if err := a.Save(); err != nil {
		s.env.Logger.Warn("cannot save addresses in data directory; commands may need --admin", "err", err)
	}
}

// consoleURL returns the URL of the console for a client that has reached S3 at host.
func (s *Server) consoleURL(console net.Listener, host string) string {
	_, port, _ := net.SplitHostPort(console.Addr().String())
	u := url.URL{Scheme: "http", Host: net.JoinHostPort((&url.URL{Host: host}).Hostname(), port), Path: "/"}
	if s.tls != nil {
		u.Scheme = "https"
	}
	return u.String()
}

// consoleHint returns the sentence for a person who has opened S3 at host in a browser. console is nil if there is
// none. The sentence reveals no address of a private network.
func (s *Server) consoleHint(console net.Listener, host string) string {
	if console == nil {
		return "The web console is disabled on this server. Its operator can enable it with --console-listen."
	}
	bound, port, _ := net.SplitHostPort(console.Addr().String())
	switch ip := net.ParseIP(bound); {
	case ip.IsLoopback():
		return "The web console is at " + s.consoleURL(console, console.Addr().String()) + " on the server's own machine."
	case ip.IsUnspecified() || bound == (&url.URL{Host: host}).Hostname():
		return "The web console is at " + s.consoleURL(console, host) + " unless a proxy or container maps its port."
	}
	return "The web console has port " + port + " on this server."
}
