package kafka_test

import (
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"cairn/server/events/target"
	"cairn/server/events/target/kafka"
	"cairn/server/netutil/dialtls"
	"cairn/test/testkit/ports"
)

const topic = "cairn.events"

func open(t *testing.T, c kafka.Config) target.Target {
	t.Helper()
	tgt, err := kafka.Open(c)
	if err != nil {
		t.Fatal(err)
	}
	return tgt
}

func closing(t *testing.T, c kafka.Config) target.Target {
	t.Helper()
	tgt := open(t, c)
	t.Cleanup(func() { tgt.Close() })
	return tgt
}

func some(n int) (batch []target.Message) {
	for i := range n {
		id := strconv.Itoa(i)
		batch = append(batch, target.Message{ID: id, Bucket: "b", Key: "k" + id, Event: "ObjectTagging:Put", Time: time.UnixMilli(1_800_000_000_123), Body: []byte(`{"Records":[]}`)})
	}
	return batch
}

// TestNobodyThere: the error contains the reason for the missing response.
func TestNobodyThere(t *testing.T) {
	address := ports.Reserve(t)
	for name, call := range map[string]func(target.Target) error{
		"Send":  func(tgt target.Target) error { _, err := tgt.Send(t.Context(), some(3)); return err },
		"Check": func(tgt target.Target) error { return tgt.Check(t.Context()) },
	} {
		for timeout := 300 * time.Millisecond; ; timeout *= 4 { // on a busy machine, it may take longer until the connection is refused
			err := call(closing(t, kafka.Config{Brokers: []string{address}, Topic: topic, Timeout: timeout}))
			if err != nil && strings.Contains(err.Error(), "refused") {
				break
			}
			if err == nil || timeout > time.Minute {
				t.Fatalf("%s: %v", name, err)
			}
		}
	}
}

func TestValidate(t *testing.T) {
	ok := func(change func(*kafka.Config)) kafka.Config {
		c := kafka.Config{Brokers: []string{"host:9092"}, Topic: "a.b_c-D9"}
		change(&c)
		return c
	}
	for _, c := range []kafka.Config{
		{},
		ok(func(c *kafka.Config) { c.Brokers = nil }),
		ok(func(c *kafka.Config) { c.Brokers = []string{"host"} }),
		ok(func(c *kafka.Config) { c.Brokers = []string{"a:1,b:2"} }),
		ok(func(c *kafka.Config) { c.Brokers = []string{"u@a:1"} }),
		ok(func(c *kafka.Config) { c.Topic = "" }),
		ok(func(c *kafka.Config) { c.Topic = ".." }),
		ok(func(c *kafka.Config) { c.Topic = "a b" }),
		ok(func(c *kafka.Config) { c.Topic = strings.Repeat("a", 250) }),
		ok(func(c *kafka.Config) { c.User = "u" }),
		ok(func(c *kafka.Config) { c.SASL = "PLAIN" }),
		ok(func(c *kafka.Config) { c.SASL, c.User, c.Password = "GSSAPI", "u", "p" }),
		ok(func(c *kafka.Config) { c.MaxMessageBytes = 100 }),
		ok(func(c *kafka.Config) { c.MaxMessageBytes = 1 << 30 }),
		ok(func(c *kafka.Config) { c.Window = -1 }),
		ok(func(c *kafka.Config) { c.Timeout = -1 }),
		ok(func(c *kafka.Config) { c.TLS = &dialtls.Config{CertPEM: "x"} }),
		ok(func(c *kafka.Config) { c.TLS = &dialtls.Config{CAFile: filepath.Join(t.TempDir(), "none")} }),
	} {
		if _, err := kafka.Open(c); err == nil {
			t.Errorf("%+v is opened", c)
		}
	}
	c := ok(func(c *kafka.Config) { c.MaxMessageBytes = 100 << 20 })
	closing(t, c)
}
