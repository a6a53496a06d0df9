package server

import (
	"fmt"
	"net/http"
	"net/netip"
	"time"

	"cairn/server/netutil/forwarded"
)

// untrustedProxyLasts is how long the status reports a request of a proxy that is not trusted.
const untrustedProxyLasts = time.Hour

// proxyRequest is a request with forwarding headers from an address that is not trusted.
type proxyRequest struct {
	from netip.Addr
	at   time.Time
}

// behindProxies returns next with the forwarding headers of its requests applied.
func (s *Server) behindProxies(next http.Handler) http.Handler {
	note := func(from netip.Addr) { s.untrustedProxy.Store(&proxyRequest{from, s.env.Now()}) }
	return forwarded.Handler(s.cfg.ProxyNetworks(), note, next)
}

// untrustedProxyNotice returns the text of the condition proxy-untrusted, or "".
func (s *Server) untrustedProxyNotice() string {
	last := s.untrustedProxy.Load()
	if last == nil || s.env.Now().Sub(last.at) > untrustedProxyLasts {
		return ""
	}
	return fmt.Sprintf("Requests from %s have forwarding headers, so policies that test addresses or TLS may deny them. "+
		"If that is your proxy, add its address to --trusted-proxies and restart the node. Any client can send such headers", last.from)
}
