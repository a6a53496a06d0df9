package nats_test

import (
	"net"
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"cairn/server/events/target/nats"
	"cairn/server/netutil/dialtls"
)

func TestValidate(t *testing.T) {
	ok := func(change func(*nats.Config)) nats.Config {
		c := nats.Config{Servers: []string{"host:4222"}, Subject: "a.b"}
		change(&c)
		return c
	}
	creds := filepath.Join(t.TempDir(), "creds")
	if err := os.WriteFile(creds, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []nats.Config{
		{},
		ok(func(c *nats.Config) { c.Servers = nil }),
		ok(func(c *nats.Config) { c.Servers = []string{""} }),
		ok(func(c *nats.Config) { c.Servers = []string{"a:1,b:2"} }),
		ok(func(c *nats.Config) { c.Servers = []string{"http://a:1"} }),
		ok(func(c *nats.Config) {
			c.Servers = []string{(&url.URL{Scheme: "nats", User: url.UserPassword("u", "p"), Host: "a:1"}).String()}
		}),
		ok(func(c *nats.Config) { c.Subject = "" }),
		ok(func(c *nats.Config) { c.Subject = "a.>" }),
		ok(func(c *nats.Config) { c.Subject = "a..b" }),
		ok(func(c *nats.Config) { c.Subject = "a b" }),
		ok(func(c *nats.Config) { c.Stream = "a.b" }),
		ok(func(c *nats.Config) { c.Password = "p" }),
		ok(func(c *nats.Config) { c.User, c.Token = "u", "t" }),
		ok(func(c *nats.Config) { c.CredsFile, c.Token = creds, "t" }),
		ok(func(c *nats.Config) { c.NKeySeed = "SUxyz" }),
		ok(func(c *nats.Config) { c.Window = 5000 }),
		ok(func(c *nats.Config) { c.Timeout = -1 }),
		ok(func(c *nats.Config) { c.TLS = &dialtls.Config{KeyPEM: "x"} }),
		ok(func(c *nats.Config) { c.TLS = &dialtls.Config{CAFile: filepath.Join(creds, "none")} }),
	} {
		if _, err := nats.Open(c); err == nil {
			t.Errorf("%+v is opened", c)
		}
	}
	c := ok(func(c *nats.Config) { c.Servers = []string{"nats://a:1", "tls://b", net.JoinHostPort("::1", "4222")} })
	if err := c.Validate(); err != nil {
		t.Error(err)
	}
}
