package target

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
)

// HostPort splits the address of a server. If the address is invalid, the error names it, but without a user and
// password that it may contain.
func HostPort(address string) (host string, port uint16, err error) {
	host, text, err := net.SplitHostPort(address)
	if err == nil && isHost(host) {
		if n, err := strconv.ParseUint(text, 10, 16); err == nil && n > 0 {
			return host, uint16(n), nil
		}
	}
	if i := strings.LastIndexByte(address, '@'); i >= 0 {
		address = "..." + address[i:]
	}
	return "", 0, fmt.Errorf("%.80q is no address: give HOST:PORT and nothing else, as events.example.com:9092", address)
}

// isHost reports whether s can be the address or the name of a host. Names may contain underscores, as those of
// containers do.
func isHost(s string) bool {
	if _, err := netip.ParseAddr(s); err == nil {
		return true
	}
	s = strings.TrimSuffix(s, ".")
	if len(s) > 253 {
		return false
	}
	labels := strings.Split(s, ".")
	for _, l := range labels {
		if l == "" || len(l) > 63 || strings.Trim(l, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_") != "" {
			return false
		}
	}
	return len(labels) == 1 || strings.Trim(labels[len(labels)-1], "0123456789") != "" // otherwise, it is a mistyped IP address
}
