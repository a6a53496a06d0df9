package server

import (
	"context"
	"net"
	"net/http"
	"net/url"

	"cairn/s3api"
	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/sts"
	"cairn/s3api/wire/routing"
	adminapi "cairn/server/admin"
	"cairn/server/config"
	"cairn/server/console"
	"cairn/server/netutil/conns"
)

// listenConsole returns nil if there is no console. The default address may be in use, and this is not an error, so
// that a second server on the same machine starts anyway.
func (s *Server) listenConsole(ctx context.Context) (net.Listener, error) {
	if s.cfg.ConsoleListen == config.ConsoleOff || s.cfg.ConsoleListen == "" {
		return nil, nil
	}
	l, err := s.listen(ctx, "console", "--console-listen", s.cfg.ConsoleListen)
	if err != nil && s.cfg.ConsoleListen == config.ConsoleDefault {
		s.env.Logger.Info("web console disabled, its default address is in use: choose another one with --console-listen", "address", s.cfg.ConsoleListen)
		return nil, nil
	}
	return l, err
}

// consoleServer serves the console, with the same handlers that other clients use.
func (s *Server) consoleServer(l net.Listener, api, admin http.Handler) (*http.Server, *conns.Listener, error) {
	logins, err := s.logins()
	if err != nil {
		return nil, nil, err
	}
	users := people{s.finder, s.core.Identities, s.core.Directory, s.env.Now, s.rootKeys, &outageSessions{}, s.isLeaderless}
	h := console.New(console.Config{S3: signedHere(api), Admin: signedHere(admin), Rights: consoleRights{s}, People: users,
		Region: s.cfg.Region, Now: s.env.Now, Logger: s.env.Logger, Logins: logins,
		Links:  heldLinks{s.newLinkStore(), s},
		Record: s.recordConsole, ArchiveBytesMax: s.memory.Archives, DocumentBytesMax: s.memory.Admin,
		PublicURL: s.publicURL,
		About: func(host string) console.About {
			return console.About{
				Version: s.env.Version, Store: s.core.Controller.StoreID(), Node: s.cfg.Node, S3: s.urlAt(host), Region: s.cfg.Region,
			}
		}})
	limited := conns.Limit(l, s.files.Admin, "console", s.env.Logger).Within(s.sockets)
	return s.clientServer(routing.Deadlines(adminapi.MarkConsole(h)), limited), limited, nil
}

// urlAt returns the URL of S3 for a browser that has reached the console at host. No client can use the address of a
// listener on all interfaces.
func (s *Server) urlAt(host string) string {
	u, err := url.Parse(s.url())
	name := (&url.URL{Host: host}).Hostname()
	if err != nil || name == "" || (u.Hostname() != "" && !net.ParseIP(u.Hostname()).IsUnspecified()) {
		return s.url()
	}
	u.Host = net.JoinHostPort(name, u.Port())
	return u.String()
}

// endpoint returns the URL of S3 for a call of the admin API. Without a public URL, commands complete it themselves,
// because a proxy may have changed the host of their request.
func (s *Server) endpoint(ctx context.Context) string {
	if public := s.publicURL(ctx); public != "" {
		return public
	}
	if call, ok := ctx.Value(adminCallKey{}).(*s3api.Call); ok && s3api.IsSignedHere(ctx) {
		return s.urlAt(call.Host)
	}
	return s.url()
}

// signedHere marks requests that the console signs. Their time comes from the clock of this machine, so they must not
// count as evidence for that clock.
func signedHere(api http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		api.ServeHTTP(w, r.WithContext(s3api.SignedHere(r.Context())))
	})
}

// logins returns the identity providers with which people can sign in to the console.
func (s *Server) logins() (list []console.Login, err error) {
	codes := sts.NewCodes(sts.Config{Roles: s.core.Roles(), Logger: s.env.Logger})
	for _, l := range s.cfg.ConsoleLogins {
		client := sts.Client{Issuer: l.Issuer, Role: l.Role, ID: l.Client}
		if client.Secret, err = l.Secret(); err != nil {
			return nil, err
		}
		list = append(list, console.Login{Name: l.Title(), Role: l.Role, Scope: l.Scope(),
			SignIn: func(ctx context.Context, params url.Values) (string, error) { return codes.SignIn(ctx, client, params) },
			Redeem: func(ctx context.Context, params url.Values) (string, credentials.UserInfo, error) {
				return codes.Redeem(ctx, client, params)
			}})
	}
	return list, nil
}

// consoleLogged returns the console's part of the log message at the start.
func (s *Server) consoleLogged(l net.Listener) []any {
	if l == nil {
		return nil
	}
	scheme := "http://"
	if s.tls != nil {
		scheme = "https://"
	}
	return []any{"console", scheme + l.Addr().String()}
}
