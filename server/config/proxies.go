package config

import "net/netip"

// ProxyNetworks returns the networks of TrustedProxies. Validate reports invalid entries, which contain no address.
func (c *Config) ProxyNetworks() []netip.Prefix {
	networks := make([]netip.Prefix, len(c.TrustedProxies))
	for i, entry := range c.TrustedProxies {
		if addr, err := netip.ParseAddr(entry); err == nil {
			networks[i] = netip.PrefixFrom(addr, addr.BitLen())
		} else {
			networks[i], _ = netip.ParsePrefix(entry)
		}
	}
	return networks
}

func (c *Config) checkProxies(bad func(string, ...any)) {
	for i, network := range c.ProxyNetworks() {
		if !network.IsValid() || network.Addr().Is4In6() { // peers are compared as IPv4
			bad("trusted-proxies contains %q: use IP addresses or networks, as in 127.0.0.1,10.0.5.0/24", c.TrustedProxies[i])
		}
	}
}
