//go:build integration

package integration

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/cmd/cairn/cli"
	"cairn/proto/metapb"
	"cairn/s3api/auth/sigv4"
	"cairn/server"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/events/target"
	"cairn/server/events/target/kinds"
	"cairn/server/recovery/backup"
	"cairn/server/status"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/clitest"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/memnet"
	"cairn/test/testkit/servertest"
	"cairn/test/testkit/wait"
)

// machine is a computer with the service, its configuration file and an operator's shell. Everything uses the command
// line, as on a real computer. Only disks and network are in memory.
type machine struct {
	*testing.T
	name    string // of the node; "": a single-node store
	network *memnet.Network
	host    *memnet.Host
	fs      *memfs.Mem         // the store's files
	dir     string             // the data directory. The command line has one with the same path on the real file system, for credentials.json
	file    string             // the configuration of the service
	env     func(*core.Env)    // changes the environment of the service; may be nil
	ahead   atomic.Int64       // how far the clock is ahead, in ns
	away    atomic.Bool        // event targets do not respond
	keys    keyService         // behind all addresses of key services
	stop    context.CancelFunc // nil: the service does not run
	ended   chan struct{}
	log     *testkit.LogBuffer
}

// receiver is an event target that accepts all events, unless it is away.
type receiver struct{ *machine }

func (r receiver) Send(ctx context.Context, batch []target.Message) (int, error) {
	if err := r.Check(ctx); err != nil {
		return 0, err
	}
	return len(batch), nil
}

func (r receiver) Check(context.Context) error {
	if r.away.Load() {
		return errors.New("nobody answers there")
	}
	return nil
}

func (receiver) Close() error { return nil }

// newMachine returns a machine whose service is configured with these lines, and not started.
func newMachine(t *testing.T, settings ...string) *machine {
	return addMachine(t, memnet.New(netsim.New(1)), "", "",
		append([]string{"listen: 127.0.0.1:9000", "admin-listen: 127.0.0.1:9001"}, settings...)...)
}

func addMachine(t *testing.T, network *memnet.Network, name, zone string, settings ...string) *machine {
	t.Helper()
	m := &machine{T: t, name: name, network: network, fs: memfs.New(), dir: filepath.Join(t.TempDir(), "my data")}
	m.file = filepath.Join(filepath.Dir(m.dir), "cairn.yaml")
	m.host = network.Host(netsim.Place{Node: topology.NodeID(name), Zone: topology.Zone(zone)})
	m.configure(append([]string{"data-dir: " + m.dir, `console-listen: "off"`, "reserve: 1", "cache-bytes: 4MiB", "buffer-bytes: 32MiB", "log-level: warn"}, settings...)...)
	return m
}

func (m *machine) must(err error) { m.Helper(); testkit.Must(m, err) }

func (m *machine) configure(lines ...string) {
	m.Helper()
	m.must(os.WriteFile(m.file, []byte(strings.Join(lines, "\n")+"\n"), 0o600))
}

// setting changes one line of the configuration.
func (m *machine) setting(key, value string) {
	m.Helper()
	old, err := os.ReadFile(m.file)
	m.must(err)
	var lines []string
	for line := range strings.Lines(string(old)) {
		if !strings.HasPrefix(line, key+":") {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	if value != "" {
		lines = append(lines, key+": "+value)
	}
	m.configure(lines...)
}

func (m *machine) now() time.Time { return time.Now().Add(time.Duration(m.ahead.Load())) }

// withClearMetadata is a machine.env for a store whose metadata is not encrypted, as before 0.7.0.
func withClearMetadata(env *core.Env) {
	tune := env.Tune
	env.Tune = func(t *core.Tuning) {
		tune(t)
		harness.EncryptMetadata(false)(t)
	}
}

// environment returns the environment of a process on this machine.
func (m *machine) environment() core.Env {
	listen := func(_ context.Context, addr string) (net.Listener, error) { return m.host.Listen(addr) }
	env := core.Env{FS: m.fs, Now: m.now, Kinds: kinds.All(), Version: "v1.2.3", Listen: listen, ListenClients: listen, Dial: m.host.Dial, DialSite: m.host.Dial, Tune: func(t *core.Tuning) {
		t.Workers = true
		t.OpenTarget = func(*metapb.SysTarget) (target.Target, error) { return receiver{m}, nil } // nothing leaves this process
		t.OpenKeyService = m.keys.open
		harness.Small(t)
		if m.name != "" {
			t.Raft.HeartbeatTimeout, t.Raft.CommitTimeout = 0, 0
		}
	}}
	if m.env != nil {
		m.env(&env)
	}
	return env
}

func (m *machine) deps(stdout, stderr io.Writer) cli.Deps {
	return cli.Deps{
		Version: "v1.2.3", Stdout: stdout, Stderr: stderr, Now: m.now, Installed: m.file, Contexts: "contexts",
		Ask:  strings.NewReader("y\n"), // the operator confirms
		Dial: func(ctx context.Context, _, addr string) (net.Conn, error) { return m.host.Dial(ctx, addr) },
		Serve: func(ctx context.Context, cfg config.Config, logger *slog.Logger) error {
			env := m.environment()
			env.Logger = logger
			return servertest.Serve(ctx, cfg, env)
		},
		VerifyOffline: func(ctx context.Context, cfg config.Config, progress func(status.Progress)) (status.Report, error) {
			c, err := core.Open(ctx, cfg, core.Env{FS: m.fs, MustExist: true, Tune: func(t *core.Tuning) { t.Workers = false }})
			if err != nil {
				return status.Report{}, err
			}
			report, err := c.Checker.Verify(ctx, false, progress)
			return report, errors.Join(err, c.Close())
		},
		RecoverOffline: func(ctx context.Context, cfg config.Config, from string, lost []string, planned bool) (status.RecoverPlan, error) {
			return core.RecoverStopped(ctx, cfg, core.Env{FS: m.fs}, from, lost, planned)
		},
		RestoreMetadata: func(ctx context.Context, cfg config.Config, from *backup.Backup, wish backup.RestoreOptions, progress func(backup.Progress)) (backup.Restored, error) {
			return server.RestoreMetadata(ctx, cfg, core.Env{FS: m.fs}, from, wish, progress)
		},
	}
}

// launch starts the service, which may then wait or end.
func (m *machine) launch() {
	m.Helper()
	if m.stop != nil {
		m.Fatal("the service is running already")
	}
	ctx, cancel := context.WithCancel(m.Context())
	out, ended := &testkit.LogBuffer{}, make(chan struct{})
	m.stop, m.ended, m.log = cancel, ended, out
	go func() {
		defer close(ended)
		cli.Run(ctx, []string{"server", "--config", m.file}, m.deps(out, out))
	}()
}

// start starts the service and waits until it serves.
func (m *machine) start() {
	m.Helper()
	m.launch()
	m.serving()
}

// serving waits until the service is ready, and has either opened each of its drives or found the reason why it cannot.
func (m *machine) serving() {
	m.Helper()
	m.await("cairn health")
	m.until("no drive is being opened", func() bool {
		return !slices.ContainsFunc(m.status().Drives, func(d status.Drive) bool {
			return (m.name == "" || d.Node == m.name) && d.State != "removed" && d.Fault == "" && (d.Unknown || d.Fails())
		})
	})
}

// commandPause is the least time between two runs of a command in a wait. A run costs as much as a second of simulation.
const commandPause = 500 * time.Millisecond

// await repeats a command until it succeeds, and returns its output. It gives up early if the service ends.
func (m *machine) await(line string) (out string) {
	m.Helper()
	var failed string
	wait.MetSlowly(10*time.Minute, commandPause, func() bool {
		out, failed = m.run(line)
		return failed == "" || m.hasEnded()
	})
	if failed != "" {
		m.Fatalf("%s: want success within 10 minutes, got %s\n%s", line, failed, m.log)
	}
	return out
}

func (m *machine) hasEnded() bool {
	select {
	case <-m.ended:
		return true
	default:
		return false
	}
}

// halt stops the service, if it runs.
func (m *machine) halt() {
	if m.stop == nil {
		return
	}
	m.stop()
	<-m.ended
	m.stop = nil
}

// refusal returns why the service does not start: its message when it ends, or while it waits.
func (m *machine) refusal() (said string) {
	m.Helper()
	m.launch()
	found := wait.Met(15*time.Minute, func() bool {
		if m.hasEnded() {
			_, said, _ = strings.Cut("\n"+m.log.String(), "\ncairn: ")
			return true
		}
		if _, said = m.run("cairn health"); said == "" {
			m.Fatalf("it serves\n%s", m.log)
		}
		return advice(said) != nil
	})
	m.halt()
	if !found {
		m.Fatalf("no word of what to do\n%s", m.log)
	}
	return said
}

// run executes a command line as a shell does, and returns its output. failed is its standard error if the exit code is
// not 0.
func (m *machine) run(line string) (stdout, failed string) {
	m.Helper()
	stdout, _, failed = m.runFor(m.Context(), line)
	return stdout, failed
}

func (m *machine) runFor(ctx context.Context, line string) (stdout, stderr, failed string) {
	m.Helper()
	words := words(line)
	if len(words) < 2 || words[0] != "cairn" {
		m.Fatalf("%q is no command of cairn", line)
	}
	code, stdout, stderr := clitest.Run(ctx, m.deps(nil, nil), words[1:]...)
	if code != cli.ExitOK {
		return stdout, stderr, fmt.Sprintf("exit code %d: %s", code, stderr)
	}
	return stdout, stderr, ""
}

// do is run for a command that must succeed.
func (m *machine) do(line string) string {
	m.Helper()
	out, failed := m.run(line)
	if failed != "" {
		m.Fatalf("%s: want success, got %s\n%s", line, failed, out)
	}
	return out
}

// words splits a command line into words, with the quotes of a shell.
func words(line string) (all []string) {
	var word strings.Builder
	quote, open := rune(0), false
	for _, r := range line {
		switch {
		case quote != 0 && r == quote:
			quote = 0
		case quote == 0 && (r == '\'' || r == '"'):
			quote, open = r, true
		case quote == 0 && r == ' ':
			if open {
				all = append(all, word.String())
			}
			word.Reset()
			open = false
		default:
			word.WriteRune(r)
			open = true
		}
	}
	if open {
		all = append(all, word.String())
	}
	return all
}

// status returns the status of the service as soon as it responds.
func (m *machine) status() (s status.Status) {
	m.Helper()
	m.must(json.Unmarshal([]byte(m.await("cairn status --json")), &s))
	return s
}

// s3 sends a request with the root credentials.
func (m *machine) s3(method, path string, body []byte, class ...string) ([]byte, error) {
	keys, err := config.ReadCredentials(m.dir)
	if err != nil {
		return nil, err
	}
	at := "127.0.0.1:9000"
	if m.name != "" {
		at = m.name + ":9000"
	}
	path, more, _ := strings.Cut(path, "?")
	if more != "" {
		more += "="
	}
	signed := &sigv4.Request{Method: method, Host: at, Path: path, Query: more, Header: http.Header{}}
	if len(class) > 0 {
		signed.Header.Set("X-Amz-Storage-Class", class[0])
	}
	sigv4.NewVerifier().Sign(signed, sigv4.Keys{AccessKey: keys.AccessKey, SecretKey: keys.SecretKey}, "us-east-1", "s3", m.now())
	req, err := http.NewRequestWithContext(m.Context(), method, "http://"+at+path+"?"+more, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header = signed.Header
	sum := md5.Sum(body)
	req.Header.Set("Content-MD5", base64.StdEncoding.EncodeToString(sum[:]))
	transport := &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return m.host.Dial(ctx, addr) }}
	defer transport.CloseIdleConnections()
	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode/100 != 2 {
		err = fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, got)
	}
	return got, err
}

// fill stores objects; wantFilled reads them.
func (m *machine) fill() {
	m.Helper()
	_, err := m.s3("PUT", "/photos", nil)
	m.must(err)
	for i := range sizes() {
		m.store(i)
	}
}

// store writes one of the objects of fill.
func (m *machine) store(i int) {
	m.Helper()
	_, err := m.s3("PUT", fmt.Sprintf("/photos/%d", i), bytes.Repeat([]byte{byte(i)}, sizes()[i]))
	m.must(err)
}

func sizes() []int { return []int{100, 30_000, 400_000, 2_000_000} }

func (m *machine) wantFilled() {
	m.Helper()
	for i, size := range sizes() {
		if got, err := m.s3("GET", fmt.Sprintf("/photos/%d", i), nil); err != nil || !bytes.Equal(got, bytes.Repeat([]byte{byte(i)}, size)) {
			m.Errorf("object %d: %d bytes, %v", i, len(got), err)
		}
	}
}

// drive returns the directory of a drive.
func (m *machine) drive(zone string, n int) string {
	return fmt.Sprintf("%s/zone-%s/drive-%d", m.dir, zone, n)
}
