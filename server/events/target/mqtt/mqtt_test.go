package mqtt

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/server/events/target"
)

func openTarget(t *testing.T, c Config) target.Target {
	t.Helper()
	c.User, c.Password = "events", "secret"
	if c.Topic == "" {
		c.Topic = "cairn/events"
	}
	target, err := Open(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { target.Close() })
	return target
}

func messages(n int) []target.Message {
	all := make([]target.Message, n)
	for i := range all {
		all[i] = target.Message{ID: fmt.Sprint("id", i), Bucket: "b", Key: "k", Event: "ObjectCreated:Put", Time: time.Unix(int64(i), 0), Body: fmt.Appendf(nil, `{"n":%d}`, i)}
	}
	return all
}

// chunks is a connection that is read in blocks of a given size.
type chunks struct {
	net.Conn
	data []byte
	size int
}

func (c *chunks) Read(p []byte) (int, error) {
	if len(c.data) == 0 {
		return 0, io.EOF
	}
	n := copy(p[:min(len(p), c.size)], c.data)
	c.data = c.data[n:]
	return n, nil
}

func TestBounded(t *testing.T) {
	packet := func(length int) []byte {
		p := []byte{0x40}
		for rest := length; ; {
			c := byte(rest & 0x7f)
			if rest >>= 7; rest > 0 {
				c |= 0x80
			}
			if p = append(p, c); rest == 0 {
				return append(p, make([]byte, length)...)
			}
		}
	}
	good := slices.Concat(packet(0), packet(2), packet(127), packet(128), packet(packetMax), packet(3))
	for _, size := range []int{1, 7, 4096, 1 << 20} {
		all, err := io.ReadAll(&bounded{Conn: &chunks{data: slices.Clone(good), size: size}})
		if err != nil || !bytes.Equal(all, good) {
			t.Errorf("pieces of %d: %d bytes, %v", size, len(all), err)
		}
		for _, bad := range [][]byte{packet(packetMax + 1), {0x20, 0xff, 0xff, 0xff, 0x7f}, {0x20, 0x80, 0x80, 0x80, 0x80, 0x01}} {
			if _, err := io.ReadAll(&bounded{Conn: &chunks{data: slices.Concat(good, bad), size: size}}); err == nil {
				t.Errorf("pieces of %d: % x passes", size, bad[:5])
			}
		}
	}
}

// TestGarbage uses servers with other protocols. The error is returned immediately, and nothing counts as delivered.
func TestGarbage(t *testing.T) {
	for _, answer := range []string{"HTTP/1.1 400 Bad Request\r\n\r\n", "SSH-2.0-x\r\n", "\x20\xff\xff\xff\x7f", "\x20\x03\x00", ""} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		go func() {
			for {
				conn, err := l.Accept()
				if err != nil {
					return
				}
				_, _ = conn.Read(make([]byte, 1024))
				_, _ = conn.Write([]byte(answer))
				conn.Close()
			}
		}()
		to := openTarget(t, Config{Address: l.Addr().String()})
		if n, err := to.Send(t.Context(), messages(1)); n != 0 || err == nil || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%q: %d, %v", answer, n, err)
		}
	}
}

func TestClosed(t *testing.T) {
	to := openTarget(t, Config{Address: "127.0.0.1:1"})
	if err := to.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := to.Send(t.Context(), messages(1)); !errors.Is(err, target.ErrClosed) {
		t.Error(err)
	}
}

func TestValidate(t *testing.T) {
	good := Config{Address: "mqtt.example.com:1883", Topic: "a/b"}
	if err := good.Validate(); err != nil {
		t.Error(err)
	}
	for name, change := range map[string]func(*Config){
		"no port":    func(c *Config) { c.Address = "mqtt.example.com" },
		"no host":    func(c *Config) { c.Address = ":1883" },
		"no topic":   func(c *Config) { c.Topic = "" },
		"wildcard":   func(c *Config) { c.Topic = "a/#" },
		"wildcard +": func(c *Config) { c.Topic = "a/+/b" },
		"not UTF-8":  func(c *Config) { c.Topic = "a\xff" },
		"timeout":    func(c *Config) { c.Timeout = -1 },
		"user":       func(c *Config) { c.User = "a\x00" },
		"password":   func(c *Config) { c.Password = strings.Repeat("a", topicMax+1) },
	} {
		c := good
		change(&c)
		if err := c.Validate(); err == nil {
			t.Errorf("%s: accepted", name)
		}
		if _, err := Open(c); err == nil {
			t.Errorf("%s: opened", name)
		}
	}
}
