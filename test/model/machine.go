package model

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"cairn/cluster/controller"
	"cairn/cluster/net/netsim"
	"cairn/cmd/cairn/cli"
	"cairn/server"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/events/target/kinds"
	"cairn/server/recovery/backup"
	"cairn/server/recovery/offsite/restore"
	"cairn/server/status"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/clitest"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/memnet"
	"cairn/test/testkit/servertest"
)

// machine is a computer that runs cairn. Its paths begin with a real temporary directory, because the command line
// reads the configuration from the real file system. All files of the store are on simulated disks.
type machine struct {
	site      *site
	name      string // of the node
	host      string // its name in the network; a clone has another one than its original
	zone      string
	dir       string
	system    *disk // has the data directory
	drives    []*disk
	witness   bool // its drives have the label meta
	clock     bubble.Clock
	bootstrap string   // the setting with which it joins its cluster, until it has done so
	process   *process // nil: the machine is off

	clusterPort int    // 0: the default
	join        string // the address of another node, while it is needed

	ballastBytes int64 // of each drive; 0 until a step needs one, because it takes memory

	lost    bool // permanently
	leaving bool
	drill   bool // it restores only drills. The flag --read-only would use the real file system

	restored *offsiteStore // its store, if that comes from a round
}

// process is one run of the server.
type process struct {
	mounts *mountTable
	host   *memnet.Host
	cancel context.CancelFunc
	ended  chan struct{}
	err    error // why it ended; valid when ended is closed

	// changesLeft counts down the changes of disks until the power fails. It is negative if no failure is planned.
	changesLeft atomic.Int64
	// gate is held while the disks are copied, so that all copies show the same moment.
	gate     sync.RWMutex
	killed   atomic.Bool
	firewall atomic.Bool // other nodes cannot connect to it
	mu       sync.Mutex
	disks    map[*disk]*memfs.Mem // as they were mounted
	images   map[*memfs.Mem]*memfs.Mem
}

func (s *site) newMachine(zone string, drives int) *machine {
	s.machinesMade++
	name := fmt.Sprintf("%s%d", s.name, s.machinesMade)
	m := &machine{site: s, name: name, host: name, zone: zone, dir: filepath.Join(s.world.dir, name)}
	m.system = s.world.newDisk(m, m.dataDir())
	for range drives {
		m.addDrive()
	}
	s.machines = append(s.machines, m)
	return m
}

func (m *machine) dataDir() string    { return filepath.Join(m.dir, "data") }
func (m *machine) configFile() string { return filepath.Join(m.site.world.dir, m.host+".yaml") }
func (m *machine) disks() []*disk     { return append([]*disk{m.system}, m.drives...) }

func (m *machine) addDrive() *disk {
	w := m.site.world
	d := w.newDisk(m, filepath.Join(m.dir, fmt.Sprintf("disk%d", w.devices)))
	m.drives = append(m.drives, d)
	return d
}

// configure writes the configuration file.
func (m *machine) configure() {
	s := m.site
	lines := []string{
		"data-dir: " + m.dataDir(), "listen: " + m.host + ":9000", "admin-listen: " + m.host + ":9001", "console-listen: " + m.consoleAddress(),
		"root-access-key: " + s.root.AccessKey, "root-secret-key: " + s.root.SecretKey,
		fmt.Sprint("reserve: ", reserveBytes), "cache-bytes: 4MiB", "buffer-bytes: 32MiB",
		fmt.Sprint("lifecycle-day: ", lifecycleDay),
	}
	lines = append(lines, "drives:")
	for _, d := range m.drives {
		label := d.label
		if m.witness {
			label = topology.MetaLabel
		}
		lines = append(lines, fmt.Sprintf("  - {path: %s, zone: %s, label: %q}", d.mountPoint, m.zone, label))
	}
	if s.layout.cluster {
		address := m.clusterAddress()
		lines = append(lines, "node: "+m.name, "zone: "+m.zone, "cluster-listen: "+address, "cluster-advertise: "+address, m.bootstrap)
	}
	if m.join != "" {
		lines = append(lines, "join: "+m.join)
	}
	if s.plainObjects {
		lines = append(lines, "default-encryption: none")
	}
	if host := s.world.hardware.hosts[m.name]; host != "" && s.layout.cluster {
		lines = append(lines, "machine: "+host)
	}
	must(os.WriteFile(m.configFile(), []byte(strings.Join(lines, "\n")+"\n"), 0o600))
}

// boot returns a process that has the machine's disks and network, but runs nothing yet.
func (m *machine) boot() *process {
	p := &process{
		mounts: &mountTable{FS: m.system.mem, system: volume{m.system.mem, m.system.device}, points: map[string]volume{}},
		host:   m.site.network.Host(netsim.Place{Node: topology.NodeID(m.host), Zone: topology.Zone(m.site.name)}),
		ended:  make(chan struct{}), disks: map[*disk]*memfs.Mem{},
	}
	p.changesLeft.Store(-1)
	p.watch(m.system)
	for _, d := range m.drives {
		must(vfsx.MakeDir(m.system.mem, d.mountPoint))
		if d.present() {
			p.mount(d)
		}
	}
	return p
}

func (p *process) mount(d *disk) {
	p.watch(d)
	p.mounts.mount(d.mountPoint, volume{d.mem, d.device})
}

func (p *process) watch(d *disk) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.disks[d] = d.mem
	s, device := d.machine.site, d.device
	d.mem.SetHook(func(op memfs.Op, name string) error {
		if motor := d.motor.Load(); motor != nil {
			motor.Access(op, name)
		}
		if op&(memfs.OpSync|memfs.OpSyncDir) != 0 {
			s.delaySync(device)
		}
		if op&memfs.OpMutate != 0 && !p.killed.Load() {
			s.notice(diskChange)
		}
		if op&memfs.OpMutate != 0 && p.changesLeft.Load() >= 0 {
			if left := p.changesLeft.Add(-1); left == 0 {
				p.kill(afterPowerCut)
			}
		}
		p.gate.RLock()
		defer p.gate.RUnlock()
		return nil
	})
}

// kill ends the process at once, and keeps what survivor leaves of each disk. The network goes first, so that nothing
// is acknowledged that the copies lack. The goroutines of the process end later, on disks that are no longer used.
func (p *process) kill(survivor func(*memfs.Mem) *memfs.Mem) {
	p.gate.Lock()
	defer p.gate.Unlock()
	if p.killed.Load() {
		return
	}
	p.host.Kill()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.images = map[*memfs.Mem]*memfs.Mem{}
	for _, mem := range p.disks {
		p.images[mem] = survivor(mem)
	}
	p.killed.Store(true)
	p.cancel()
}

// start starts the server, and does not wait for it.
func (m *machine) start() {
	if m.running() {
		return
	}
	m.configure()
	p := m.boot()
	ctx, cancel := context.WithCancel(context.Background())
	p.cancel, m.process = cancel, p
	var output bytes.Buffer
	deps := m.deps(p, io.Discard, &output)
	m.site.world.report(Event{Command: "server"})
	go func() {
		defer close(p.ended)
		if cli.Run(ctx, []string{"server", "--config", m.configFile(), "--log-level", "error"}, deps) != cli.ExitOK {
			p.err = errors.New(strings.TrimSpace(output.String()))
		}
	}()
	m.site.balancer.add(m.host)
}

// running reports whether the server runs. It notices a planned power failure, and a server that ended on its own.
func (m *machine) running() bool {
	if m.process == nil {
		return false
	}
	select {
	case <-m.process.ended:
	default:
		if !m.process.killed.Load() {
			return true
		}
	}
	m.kill((*memfs.Mem).KillClone)
	return false
}

// kill ends the process, and continues with what survivor leaves of each disk.
func (m *machine) kill(survivor func(*memfs.Mem) *memfs.Mem) {
	p := m.process
	if p == nil {
		return
	}
	orderly := false
	select {
	case <-p.ended:
		orderly = !p.killed.Load()
		if p.err != nil && !p.killed.Load() {
			m.site.lastExit = fmt.Sprintf("%s ended with %v", m.name, p.err)
			m.site.world.logf("%s", m.site.lastExit)
		}
	default:
	}
	p.kill(survivor)
	m.process = nil
	m.site.disturb()
	m.site.balancer.remove(m.host)
	for _, d := range m.disks() {
		if image := p.images[d.mem]; image != nil {
			d.load(image)
		}
	}
	if !orderly || m.site.layout.cluster {
		m.site.affect(m.drives...)
	}
}

// stop stops the server in an orderly way.
func (m *machine) stop() {
	if m.running() {
		m.site.balancer.remove(m.host)
		m.process.cancel()
		<-m.process.ended
		m.kill((*memfs.Mem).KillClone)
	}
}

// clone returns a machine of a site that is off, and has what survivor leaves of m's disks. They must be frozen.
func (m *machine) clone(s *site, host string, survivor func(*memfs.Mem) *memfs.Mem) *machine {
	c := &machine{site: s, name: m.name, host: host, zone: m.zone, dir: m.dir, leaving: m.leaving, clusterPort: m.clusterPort}
	for _, d := range m.disks() {
		copied := &disk{machine: c, mountPoint: d.mountPoint, device: d.device, zone: d.zone, mem: survivor(d.mem), unplugged: !d.present()}
		if d == m.system {
			c.system = copied
		} else {
			c.drives = append(c.drives, copied)
		}
	}
	return c
}

func (m *machine) environment(p *process) core.Env {
	listen := func(_ context.Context, addr string) (net.Listener, error) { return p.host.Listen(addr) }
	listenToNodes := func(ctx context.Context, addr string) (net.Listener, error) {
		l, err := listen(ctx, addr)
		if err != nil {
			return nil, err
		}
		return firewalledListener{l, &p.firewall}, nil
	}
	w := m.site.world
	return core.Env{
		FS: p.mounts, Now: m.clock.Now, Kinds: kinds.All(), Version: "model", Logger: w.logger.With("machine", m.host),
		Listen: listenToNodes, ListenClients: listen, Dial: m.site.watchedDial(p.host.Dial), Tune: m.tune,
		DialSite: m.site.watchedDial(m.auditedDial(w.dialSites(p.host))),
		DisksOf:  func(dir string) topology.Disks { return w.hardware.diskOf(p.mounts.at(dir).device) }, BallastBytesMax: m.ballastBytes,
	}
}

func (m *machine) tune(t *core.Tuning) {
	t.HistoryDay = lifecycleDay
	harness.Small(t)
	if m.site.layout.cluster {
		t.Raft.HeartbeatTimeout, t.Raft.CommitTimeout = 0, 0 // as in production, because the network is slow at times
	}
	t.Controller.Format = topology.Format(m.site.format)
	if !m.site.encryptedMetadata {
		t.EncryptMetadataFrom = topology.FormatNewest
	}
	t.Controller.PGsMax = placementGroupsMax
	if m.site.rests {
		t.Controller.Rest, t.Controller.Day = controller.RestOn, restDay
	}
	t.Load.MergeAfter, t.Load.HoldFor = mergeAfter, mergeAfter
	t.OpenTarget, t.OpenKeyService = m.openEventTarget, openKeyService
	for name, n := range m.site.world.limits {
		limitSetters()[name](t, n)
	}
}

// deps returns the environment of the command line, as cmd/cairn provides it on a real machine.
func (m *machine) deps(p *process, stdout, stderr io.Writer) cli.Deps {
	env := m.environment(p)
	return cli.Deps{
		Version: "model", Stdout: stdout, Stderr: stderr, Now: m.clock.Now, Installed: m.configFile(), Ask: strings.NewReader("y\n"),
		Dial: func(ctx context.Context, _, addr string) (net.Conn, error) { return m.site.clientHost.Dial(ctx, addr) },
		Serve: func(ctx context.Context, cfg config.Config, _ *slog.Logger) error {
			return servertest.Serve(ctx, cfg, env)
		},
		VerifyOffline: func(context.Context, config.Config, func(status.Progress)) (status.Report, error) {
			return status.Report{}, errors.New("the model verifies only running stores")
		},
		RecoverOffline: func(ctx context.Context, cfg config.Config, from string, lost []string, planned bool) (status.RecoverPlan, error) {
			return core.RecoverStopped(ctx, cfg, env, from, lost, planned)
		},
		RestoreStore: func(ctx context.Context, cfg config.Config, o restore.Options) (restore.Result, error) {
			o.Drill = m.drill
			return core.RestoreStore(ctx, cfg, env, o)
		},
		RestoreMetadata: func(ctx context.Context, cfg config.Config, from *backup.Backup, o backup.RestoreOptions, progress func(backup.Progress)) (backup.Restored, error) {
			return server.RestoreMetadata(ctx, cfg, env, from, o, progress)
		},
	}
}

// commandTimeout ends commands that wait for something that does not happen.
const commandTimeout = 3 * time.Minute

// commandError is the result of a command whose exit code is not 0.
type commandError struct {
	code   int
	stderr string
}

func (e *commandError) Error() string { return fmt.Sprintf("exit code %d: %s", e.code, e.stderr) }

// run runs a command of cairn on the machine, and returns its standard output. command is its name, as in "drive
// replace". The operator confirms every question.
func (m *machine) run(command string, args ...string) (string, error) {
	return m.runWithin(commandTimeout, command, args...)
}

// runWithin is run for an operator who ends the command after a time.
func (m *machine) runWithin(timeout time.Duration, command string, args ...string) (string, error) {
	p := m.process
	if !m.running() {
		m.configure()
		p = m.boot()
		p.cancel = func() {}
		defer p.host.Kill()
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	code, stdout, stderr := clitest.Run(ctx, m.deps(p, nil, nil), append(strings.Fields(command), args...)...)
	if code != cli.ExitOK {
		err := &commandError{code, strings.TrimSpace(stderr)}
		m.site.world.logf("%s: cairn %s %s: %v", m.name, command, strings.Join(args, " "), err)
		return stdout, err
	}
	m.site.world.report(Event{Command: command})
	return stdout, nil
}
