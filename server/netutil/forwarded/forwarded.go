// Package forwarded makes a request from a trusted reverse proxy look like the request that the proxy received.
//
// Every listener uses it before any other handler. So policies, limits, logs and audit records read only RemoteAddr and
// TLS of a request, and never a header that a client could have written.
package forwarded

import (
	"crypto/tls"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// Handler returns next with X-Forwarded-For and X-Forwarded-Proto applied to requests from these proxies. If only the
// client's connection to the proxy uses TLS, the TLS field of the request is empty, but not nil: its Version is 0.
func Handler(proxies []netip.Prefix, next http.Handler) http.Handler {
	if len(proxies) == 0 {
		return next
	}
	return &handler{proxies, next}
}

type handler struct {
	proxies []netip.Prefix
	next    http.Handler
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if peer, ok := parseAddress(r.RemoteAddr); ok && h.trusts(peer) {
		r = new(*r) // net/http still uses the original
		if client := h.client(peer, strings.Join(r.Header["X-Forwarded-For"], ",")); client != peer {
			r.RemoteAddr = netip.AddrPortFrom(client, 0).String()
		}
		switch _, scheme := cutLast(strings.Join(r.Header["X-Forwarded-Proto"], ",")); {
		case strings.EqualFold(scheme, "http"):
			r.TLS = nil
		case strings.EqualFold(scheme, "https") && r.TLS == nil:
			r.TLS = &tls.ConnectionState{}
		}
	}
	h.next.ServeHTTP(w, r)
}

func (h *handler) trusts(addr netip.Addr) bool {
	return slices.ContainsFunc(h.proxies, func(p netip.Prefix) bool { return p.Contains(addr) })
}

// client returns the last address in the list that is not a trusted proxy. Each proxy appends its peer, so the client
// may have written all entries before that one.
func (h *handler) client(peer netip.Addr, list string) netip.Addr {
	for list != "" && h.trusts(peer) {
		rest, entry := cutLast(list)
		addr, ok := parseAddress(entry)
		if !ok {
			break
		}
		peer, list = addr, rest
	}
	return peer
}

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
		addr, err = netip.ParseAddr(s)
	}
	return addr.Unmap().WithZone(""), err == nil
}
