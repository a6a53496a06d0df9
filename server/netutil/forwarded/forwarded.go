// Package forwarded makes a request from a trusted reverse proxy look like the request that the proxy received.
//
// Every listener uses it before any other handler. So policies, limits, logs and audit records read only RemoteAddr and
// TLS of a request, and never a header that a client could have written. What such headers say becomes a claim in the
// request's context, which can only take access away: see policy.ClaimsKey.
package forwarded

import (
	"crypto/tls"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"cairn/s3api/auth/policy"
)

// Handler returns next with X-Forwarded-For and X-Forwarded-Proto applied to requests from these proxies. If only the
// client's connection to the proxy uses TLS, the TLS field of the request is empty, but not nil: its Version is 0.
// Handler calls untrusted with the address of any other sender of forwarding headers.
func Handler(proxies []netip.Prefix, untrusted func(netip.Addr), next http.Handler) http.Handler {
	return &handler{proxies, untrusted, next}
}

type handler struct {
	proxies   []netip.Prefix
	untrusted func(netip.Addr)
	next      http.Handler
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if hasHeaders(r.Header) {
		r = h.apply(r)
	}
	h.next.ServeHTTP(w, r)
}

// apply returns a copy of r, because net/http still uses the original.
func (h *handler) apply(r *http.Request) *http.Request {
	peer, _ := parseAddress(r.RemoteAddr)
	trusted := contains(h.proxies, peer)
	clients := joined(r.Header, "X-Forwarded-For")
	client, unproven := h.client(peer, clients)
	if !trusted || (unproven != "" && !contains(h.proxies, client)) {
		h.untrusted(client)
	}
	c := claims{sender: client, named: unproven != clients}
	if trusted {
		c.proxies = h.proxies
	}
	c.read(r.Header, unproven)
	ctx := r.Context()
	if len(c.list) > 0 {
		ctx = policy.WithClaims(ctx, c.list)
	}
	r = r.WithContext(ctx)
	if !trusted {
		return r
	}
	if client != peer {
		r.RemoteAddr = netip.AddrPortFrom(client, 0).String()
	}
	switch _, scheme := cutLast(joined(r.Header, "X-Forwarded-Proto")); {
	case strings.EqualFold(scheme, "http"):
		r.TLS = nil
	case strings.EqualFold(scheme, "https") && r.TLS == nil:
		r.TLS = &tls.ConnectionState{}
	}
	return r
}

func contains(networks []netip.Prefix, addr netip.Addr) bool {
	return slices.ContainsFunc(networks, func(p netip.Prefix) bool { return p.Contains(addr) })
}

// client returns the last address in the list that is not a trusted proxy, and the entries before it. Each proxy appends
// its peer, so the client may have written those.
func (h *handler) client(peer netip.Addr, list string) (client netip.Addr, unproven string) {
	for list != "" && contains(h.proxies, peer) {
		rest, entry := cutLast(list)
		addr, ok := parseAddress(entry)
		if !ok {
			break
		}
		peer, list = addr, rest
	}
	return peer, list
}

// joined returns all lines of a header as one list.
func joined(h http.Header, name string) string { return strings.Join(h[name], ",") }

// cutLast removes the last entry from a list with commas.
func cutLast(list string) (rest, last string) {
	i := strings.LastIndexByte(list, ',')
	return list[:max(i, 0)], strings.TrimSpace(list[i+1:])
}

// parseAddress reads an IP address with or without a port.
func parseAddress(s string) (netip.Addr, bool) {
	withPort, err := netip.ParseAddrPort(s)
	addr := withPort.Addr()
	if err != nil {
		addr, err = netip.ParseAddr(strings.Trim(s, "[]"))
	}
	return addr.Unmap().WithZone(""), err == nil
}
