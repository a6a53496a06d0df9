package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"cairn/server/admin"
	"cairn/server/config"
	"cairn/storage/base/terminal"
)

type devCmd struct {
	DataDir       string        `name:"data-dir" short:"d" default:"./data-dev" placeholder:"DIR" help:"Directory for credentials.json and the data directories of all nodes (./data-dev)."`
	Zones         int           `name:"zones" default:"3" placeholder:"N" help:"Number of zones: a, b, c, ... (3)."`
	NodesPerZone  int           `name:"nodes-per-zone" default:"2" placeholder:"N" help:"Number of nodes in each zone: a1, a2, ... (2)."`
	DrivesPerNode int           `name:"drives-per-node" default:"1" placeholder:"N" help:"Number of drives of each node (1)."`
	Port          int           `name:"port" default:"9000" placeholder:"PORT" help:"S3 port of the first node (9000). The next three ports are for its admin API, cluster traffic and console. The ports of each further node are 10 higher."`
	Simulate      string        `name:"simulate-network" placeholder:"FILE" help:"File with latency, packet loss and partitions to simulate (docs/internals/testing.md). You can edit it while the nodes run."` //nolint:lll // a tag cannot be wrapped
	Plaintext     bool          `name:"cluster-plaintext" help:"Disable TLS between the nodes."`
	ReadyTimeout  time.Duration `name:"ready-timeout" default:"60s" placeholder:"DURATION" help:"Maximum time for the start (60s)."`
	Rest          []string      `arg:"" optional:"" passthrough:"" name:"flags" allowempty:"" help:"After --: additional flags for every 'cairn server'."`
}

// Help is shown under the usage line.
func (devCmd) Help() string {
	return `Starts one real process for each node and prints their logs, with the node's name in front of each line. SIGINT or SIGTERM stops all nodes. They keep their data for the next start. All nodes use the root credentials in DIR/credentials.json: see 'cairn credentials --data-dir DIR'.

To test the loss of a node or zone, kill its processes. They stay down, and cairn prints the command that restarts each of them.

  cairn dev
  cairn dev --zones 3 --nodes-per-zone 1 --data-dir /tmp/three
  cairn dev -- --log-level debug`
}

// devDataDir is the default directory of a dev cluster, as in the flag above.
const devDataDir = "./data-dev"

// Limits of a dev cluster.
const (
	devNodesMax     = 30
	devPortStep     = 10
	devZonesMax     = config.ZonesMax
	devLineBytesMax = 64 << 10
)

// devNode is one process.
type devNode struct {
	name, zone                  string
	dir                         string
	s3, admin, cluster, console string // addresses
	args                        []string
	cmd                         *exec.Cmd
	ended                       chan struct{} // closed when it has ended; err is set then
	err                         error
}

// Run is called by kong.
func (c *devCmd) Run(ctx context.Context, d Deps) error {
	nodes, err := c.nodes()
	if err != nil {
		return usage(err)
	}
	if !exists(c.DataDir, config.CredentialsFile) {
		if err := rejectOtherStores(c.DataDir, nil); err != nil {
			return usage(err)
		}
	}
	keys, created, err := config.EnsureCredentials(c.DataDir)
	if err != nil {
		return err
	}
	if d.Executable == "" {
		if d.Executable, err = os.Executable(); err != nil {
			return err
		}
	}
	dev := &devCluster{cmd: c, deps: d, nodes: nodes, keys: keys, out: &lines{w: d.Stdout}}
	defer dev.stop()
	starting, cancel := context.WithTimeout(ctx, c.ReadyTimeout)
	defer cancel()
	if err := dev.start(starting); err != nil {
		if ctx.Err() != nil { // stopped by the user
			return nil
		}
		return err
	}
	dev.greet(created)
	dev.watch(ctx)
	return dev.stop()
}

// nodes lays the cluster out.
func (c *devCmd) nodes() (nodes []*devNode, err error) {
	n := c.Zones * c.NodesPerZone
	if c.Zones < 1 || c.Zones > devZonesMax || c.NodesPerZone < 1 || n > devNodesMax {
		return nil, fmt.Errorf("--zones %d and --nodes-per-zone %d: use 1 to %d nodes in up to %d zones", c.Zones, c.NodesPerZone, devNodesMax, devZonesMax)
	}
	if c.DrivesPerNode < 1 || c.DrivesPerNode > config.DrivesMax {
		return nil, fmt.Errorf("--drives-per-node is %d: use 1 to %d", c.DrivesPerNode, config.DrivesMax)
	}
	if last := c.Port + devPortStep*(n-1) + 3; c.Port < 1 || last > 65535 {
		return nil, fmt.Errorf("--port is %d: %d nodes need ports up to %d", c.Port, n, last)
	}
	dir, err := filepath.Abs(c.DataDir)
	if err != nil {
		return nil, err
	}
	for i := range n {
		zone := string(rune('a' + i/c.NodesPerZone))
		node := &devNode{zone: zone, name: zone + strconv.Itoa(i%c.NodesPerZone+1)}
		at := func(port int) string {
			return net.JoinHostPort("127.0.0.1", strconv.Itoa(c.Port+devPortStep*i+port))
		}
		node.s3, node.admin, node.cluster, node.console = at(0), at(1), at(2), at(3)
		node.dir = filepath.Join(dir, node.name)
		node.args = []string{"server", "--node", node.name, "--zone", zone, "--data-dir", node.dir,
			"--drives-per-zone", strconv.Itoa(c.DrivesPerNode), "--listen", node.s3, "--admin-listen", node.admin,
			"--cluster-listen", node.cluster, "--cluster-advertise", node.cluster, "--console-listen", node.console}
		if i == 0 {
			node.args = append(node.args, "--cluster-init")
		} else {
			node.args = append(node.args, "--join", nodes[0].cluster, "--join-token", "@"+node.tokenFile())
		}
		if c.Plaintext {
			node.args = append(node.args, "--cluster-plaintext")
		}
		if c.Simulate != "" {
			file, err := filepath.Abs(c.Simulate) // the command that restarts a node works in any directory
			if err != nil {
				return nil, err
			}
			node.args = append(node.args, "--simulate-network", file)
		}
		node.args = append(node.args, trimDashes(c.Rest)...)
		nodes = append(nodes, node)
	}
	return nodes, nil
}

// trimDashes takes away the "--" that separates.
func trimDashes(args []string) []string {
	if len(args) > 0 && args[0] == "--" {
		return args[1:]
	}
	return args
}

func (n *devNode) tokenFile() string { return filepath.Join(n.dir, "join-token") }

func (n *devNode) hasToken() bool {
	_, err := os.Stat(n.tokenFile())
	return err == nil
}

func (n *devNode) running() bool {
	if n.cmd == nil {
		return false
	}
	select {
	case <-n.ended:
		return false
	default:
		return true
	}
}

// devCluster contains the processes and their shared state.
type devCluster struct {
	cmd   *devCmd
	deps  Deps
	nodes []*devNode
	keys  config.Credentials
	out   *lines
}

// start starts the first node and the nodes that have joined before, all together because they need one another. Then
// it starts the others, each with its own token.
func (dc *devCluster) start(ctx context.Context) error {
	var later []*devNode
	for i, n := range dc.nodes {
		if i > 0 && !n.hasToken() {
			later = append(later, n)
			continue
		}
		if err := dc.launch(n); err != nil {
			return err
		}
	}
	first := dc.nodes[0]
	if err := dc.waitReady(ctx, first); err != nil {
		return err
	}
	client := first.client(dc.deps)
	client.AccessKey, client.SecretKey = dc.keys.AccessKey, dc.keys.SecretKey
	for _, n := range later {
		if err := os.MkdirAll(n.dir, 0o700); err != nil {
			return err
		}
		err := tokenFile(n.tokenFile(), func() (string, error) {
			out, err := admin.CreateJoinToken.Call(ctx, client, admin.TokenValidDefault)
			return out.Token, err
		})
		if err != nil {
			return fmt.Errorf("a join token for %s: %w", n.name, err)
		}
		if err := dc.launch(n); err != nil {
			return err
		}
	}
	for _, n := range dc.nodes {
		if err := dc.waitReady(ctx, n); err != nil {
			return err
		}
	}
	return nil
}

// launch starts a node's process. Its end is seen on n.ended.
func (dc *devCluster) launch(n *devNode) error {
	if err := config.PutCredentials(n.dir, dc.keys); err != nil { // of the whole cluster
		return err
	}
	cmd := exec.Command(dc.deps.Executable, n.args...)
	cmd.Env, _ = environment()
	out := &prefixed{to: dc.out, prefix: n.name + " | "}
	cmd.Stdout, cmd.Stderr = out, out
	cmd.WaitDelay = 5 * time.Second
	n.ended = make(chan struct{})
	started := make(chan error)
	go startAndWait(cmd, started, func(err error) {
		out.flush()
		n.err = err
		close(n.ended)
	})
	if err := <-started; err != nil {
		return fmt.Errorf("start %s: %w", n.name, err)
	}
	n.cmd = cmd
	return nil
}

// environment is this process's without cairn's own variables, which would be the same for all nodes; those are named.
func environment() (env, without []string) {
	for _, kv := range os.Environ() {
		if name, _, _ := strings.Cut(kv, "="); strings.HasPrefix(name, "CAIRN_") {
			without = append(without, name)
		} else {
			env = append(env, kv)
		}
	}
	return env, without
}

// again is what starts a node again in a shell like the one of this process.
func (dc *devCluster) again(n *devNode) string {
	var words []string
	if _, without := environment(); len(without) > 0 {
		words = append(words, "env")
		for _, name := range without {
			words = append(words, "-u", name)
		}
	}
	words = slices.Concat(words, []string{dc.deps.Executable}, n.args)
	for i, w := range words {
		words[i] = quote(w)
	}
	return strings.Join(words, " ")
}

func (n *devNode) client(d Deps) *admin.Client { return adminAddress("http://" + n.admin).client(d) }

// waitReady waits until the node serves requests. It fails immediately when the process ends.
func (dc *devCluster) waitReady(ctx context.Context, n *devNode) error {
	client := n.client(dc.deps)
	for {
		try, cancel := context.WithTimeout(ctx, healthTimeout)
		err := client.Ready(try)
		cancel()
		if err == nil {
			return nil
		}
		select {
		case <-n.ended:
			return fmt.Errorf("%s did not start (%v): see its last log lines for the cause", n.name, n.err)
		case <-ctx.Done():
			return fmt.Errorf("%s is not ready: %w", n.name, err)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

func (dc *devCluster) greet(created bool) {
	first := dc.nodes[0]
	dc.out.printf("\n%s in %s are ready. Each serves S3:\n\n", count(len(dc.nodes), "node"), count(dc.cmd.Zones, "zone"))
	for _, n := range dc.nodes {
		dc.out.printf("    %-4s zone %s   http://%s   admin http://%s   console http://%s   process %d\n", n.name, n.zone, n.s3, n.admin, n.console, n.cmd.Process.Pid)
	}
	cfg := config.Default()
	cfg.DataDir, cfg.Listen = dc.cmd.DataDir, first.s3
	if created && dc.deps.Terminal {
		dc.out.printf("\nTo use aws-cli with the root credentials:\n\n%s", exports("    ", endpoint(&cfg), cfg.Region, dc.keys))
	}
	dc.out.printf("\nTo show the root credentials and the state of the cluster:\n\n    %s\n    cairn status --data-dir %s --admin-listen %s\n\nCtrl-C stops all nodes.\n\n",
		credentialsCommand(&cfg), quote(dc.cmd.DataDir), first.admin)
}

// watch says which nodes end, until ctx does or none is left.
func (dc *devCluster) watch(ctx context.Context) {
	gone := make(chan *devNode, len(dc.nodes))
	for _, n := range dc.nodes {
		go func() { <-n.ended; gone <- n }()
	}
	for left := len(dc.nodes); left > 0; left-- {
		select {
		case <-ctx.Done():
			return
		case n := <-gone:
			if ctx.Err() != nil {
				return
			}
			dc.out.printf("%s has stopped (%s); to restart it:\n    %s\n", n.name, n.cmd.ProcessState, dc.again(n))
		}
	}
}

// stop ends all processes: first kindly, after the time that a stop may take by
// force. It may be called more than once.
func (dc *devCluster) stop() error {
	bound := time.NewTimer(config.Default().ShutdownBound + stopGrace)
	defer bound.Stop()
	var all []error
	for _, n := range dc.nodes {
		if n.running() {
			_ = n.cmd.Process.Signal(syscall.SIGTERM) // it may have ended just now
		}
	}
	late := false
	for _, n := range dc.nodes {
		if !n.running() {
			continue
		}
		if !late {
			select {
			case <-n.ended:
				continue
			case <-bound.C:
				late = true
			}
		}
		all = append(all, fmt.Errorf("%s did not stop and was killed (nothing that was acknowledged is lost)", n.name))
		_ = n.cmd.Process.Kill()
		<-n.ended
	}
	return errors.Join(all...)
}

// lines is a writer that several processes share, a line at a time.
type lines struct {
	mu sync.Mutex
	w  io.Writer
}

func (l *lines) write(prefix string, line []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, _ = terminal.Fprintf(l.w, "%s%s\n", prefix, terminal.Formatted(line)) // nowhere to say that nothing can be said
}

func (l *lines) printf(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, _ = terminal.Fprintf(l.w, format, args...)
}

// prefixed puts a prefix before each line of one process. Longer lines than devLineBytesMax are cut in pieces.
type prefixed struct {
	to     *lines
	prefix string
	rest   []byte
}

func (p *prefixed) Write(b []byte) (int, error) {
	n := len(b)
	for len(b) > 0 {
		at := bytes.IndexByte(b, '\n')
		if at < 0 {
			p.rest = append(p.rest, b...)
			if len(p.rest) >= devLineBytesMax {
				p.flush()
			}
			break
		}
		p.to.write(p.prefix, append(p.rest, b[:at]...))
		p.rest, b = p.rest[:0], b[at+1:]
	}
	return n, nil
}

func (p *prefixed) flush() {
	if len(p.rest) > 0 {
		p.to.write(p.prefix, p.rest)
		p.rest = p.rest[:0]
	}
}
