package redis_test

import (
	"path/filepath"
	"testing"

	"cairn/server/events/target/redis"
	"cairn/server/netutil/dialtls"
)

func TestValidate(t *testing.T) {
	ok := func(change func(*redis.Config)) redis.Config {
		c := redis.Config{Addresses: []string{"host:6379"}, Stream: "s"}
		change(&c)
		return c
	}
	for _, c := range []redis.Config{
		{},
		ok(func(c *redis.Config) { c.Addresses = []string{"host"} }),
		ok(func(c *redis.Config) { c.Addresses = []string{"redis://host:1"} }),
		ok(func(c *redis.Config) { c.Addresses = []string{"u@host:1"} }),
		ok(func(c *redis.Config) { c.Stream = "" }),
		ok(func(c *redis.Config) { c.DB = -1 }),
		ok(func(c *redis.Config) { c.MaxLen = -1 }),
		ok(func(c *redis.Config) { c.User = "u" }),
		ok(func(c *redis.Config) { c.Window = 1001 }),
		ok(func(c *redis.Config) { c.Timeout = -1 }),
		ok(func(c *redis.Config) { c.TLS = &dialtls.Config{CertPEM: "x"} }),
		ok(func(c *redis.Config) { c.TLS = &dialtls.Config{CAFile: filepath.Join(t.TempDir(), "none")} }),
	} {
		if _, err := redis.Open(c); err == nil {
			t.Errorf("%+v is opened", c)
		}
	}
}
