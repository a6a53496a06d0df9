//go:build integration || e2e || brokers

package brokers

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"cairn/test/testkit"
	"cairn/test/testkit/ports"
)

// StartNATSServer starts a server with JetStream and returns its address, 127.0.0.1:port. The settings are lines for its
// configuration file, and override earlier lines with the same key.
func StartNATSServer(t testing.TB, settings ...string) string {
	t.Helper()
	binary := natsServerBinary(t)
	dir := t.TempDir()
	address := ports.Reserve(t)
	defaults := []string{
		fmt.Sprintf("listen: %q", address),
		fmt.Sprintf("jetstream: {store_dir: %q}", dir),
	}
	conf := filepath.Join(dir, "nats.conf")
	testkit.Must(t, os.WriteFile(conf, []byte(strings.Join(append(defaults, settings...), "\n")), 0o600))

	cmd := command(t, dir, nil, binary, "--config", conf)
	cmd.SysProcAttr.Credential = nil // another user may not be able to read the build cache, and this server accepts root
	start(t, cmd, filepath.Join(dir, "log"), syscall.SIGKILL, func() error { return listens(address) })
	return address
}

// natsServerBinary returns the path of nats-server in Go's build cache, and builds it if necessary.
func natsServerBinary(t testing.TB) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), "go", "tool", "-n", "nats-server")
	cmd.Dir = testkit.RepoPath("test", "testkit", "brokers", "natsserver")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0") // so that tests with and without the race detector share one build
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("cannot build nats-server in %s: %v\n%s", cmd.Dir, err, stderr.Bytes())
	}
	return strings.TrimSpace(string(out))
}

// NATS is a NATS server with a JetStream stream.
type NATS struct {
	Address string // 127.0.0.1:port
	stream  jetstream.Stream
}

// StartNATS starts a server with a stream that takes a subject.
func StartNATS(t testing.TB, subject string) *NATS {
	t.Helper()
	n := &NATS{Address: StartNATSServer(t)}
	conn, err := nats.Connect(n.Address, nats.Timeout(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	js, err := jetstream.New(conn)
	if err != nil {
		t.Fatal(err)
	}
	if n.stream, err = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "EVENTS", Subjects: []string{subject}}); err != nil {
		t.Fatal(err)
	}
	return n
}

// Taken are the messages of the stream, in order.
func (n *NATS) Taken(t testing.TB) (all []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	info, err := n.stream.Info(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for seq := info.State.FirstSeq; info.State.Msgs > 0 && seq <= info.State.LastSeq; seq++ {
		m, err := n.stream.GetMsg(ctx, seq)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, string(m.Data))
	}
	return all
}
