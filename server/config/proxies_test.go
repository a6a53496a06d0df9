package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestTrustedProxiesAreAddressesOrNetworks(t *testing.T) {
	c := Default()
	c.TrustedProxies = []string{"127.0.0.1", " 10.0.5.0/24", "::1", ""}
	const want = "[127.0.0.1/32 10.0.5.0/24 ::1/128]"
	if err := c.Validate(); err != nil || fmt.Sprint(c.ProxyNetworks()) != want {
		t.Errorf("got %v, %v, want %s", c.ProxyNetworks(), err, want)
	}
	for _, entry := range []string{"proxy.example.com", "*", "10.0.0.1:80", "10.0.0.0/33", "::ffff:10.0.0.1"} {
		c.TrustedProxies = []string{entry}
		if err := c.Validate(); err == nil || !strings.Contains(err.Error(), entry) {
			t.Errorf("%s: got %v, want an error that names the entry", entry, err)
		}
	}
}
