package forwarded

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"cairn/s3api/auth/policy"
)

// hopsMax limits the entries that count in one header, because policies are evaluated for each. Proxies append to a
// header, so the last ones count. The others stand for an unknown client.
const hopsMax = 6

// hasHeaders reports whether a request says that it has passed a proxy.
func hasHeaders(h http.Header) bool {
	return h["X-Forwarded-For"] != nil || h["X-Forwarded-Proto"] != nil || h["X-Forwarded-Host"] != nil ||
		h["X-Real-Ip"] != nil || h["Forwarded"] != nil
}

// claims collects what the headers of a request say about its client without proof: see policy.ClaimsKey.
type claims struct {
	list    []string
	sender  netip.Addr     // policies test this address anyway
	proxies []netip.Prefix // they are no clients
	named   bool           // a trusted proxy has named the client. Any other entry may be forged, and must not lift a denial
}

// read adds the claims of all headers. unproven is the part of X-Forwarded-For that no trusted proxy has written.
func (c *claims) read(h http.Header, unproven string) {
	c.addLast(unproven, c.addClient)
	c.addLast(joined(h, "X-Real-Ip"), c.addClient)
	c.addLast(joined(h, "Forwarded"), c.addElement)
	for scheme := range strings.SplitSeq(joined(h, "X-Forwarded-Proto"), ",") {
		c.addScheme(scheme)
	}
	if !c.named {
		c.add(policy.ClaimUnknown)
	}
}

// addLast calls add for the last entries of a list.
func (c *claims) addLast(list string, add func(entry string)) {
	for hops := 0; list != ""; hops++ {
		if hops == hopsMax {
			c.add(policy.ClaimUnknown)
			return
		}
		var entry string
		list, entry = cutLast(list)
		add(entry)
	}
}

// addElement adds an entry of the header Forwarded (RFC 7239).
func (c *claims) addElement(element string) {
	client := ""
	for pair := range strings.SplitSeq(element, ";") {
		name, value, _ := strings.Cut(strings.TrimSpace(pair), "=")
		value = strings.Trim(value, `"`)
		switch {
		case strings.EqualFold(name, "proto"):
			c.addScheme(value)
		case strings.EqualFold(name, "for") && client != "":
			c.add(policy.ClaimUnknown)
		case strings.EqualFold(name, "for"):
			client = value
		}
	}
	if client != "" {
		c.addClient(client)
	}
}

func (c *claims) addClient(entry string) {
	switch addr, ok := parseAddress(entry); {
	case !ok:
		c.add(policy.ClaimUnknown)
	case addr != c.sender && !contains(c.proxies, addr):
		c.add(addr.String())
	}
}

func (c *claims) addScheme(scheme string) {
	if strings.EqualFold(strings.TrimSpace(scheme), "http") {
		c.add(policy.ClaimPlainHTTP)
	}
}

func (c *claims) add(claim string) {
	if !slices.Contains(c.list, claim) {
		c.list = append(c.list, claim)
	}
}
