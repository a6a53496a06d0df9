package model

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/s3api/auth/sigv4"
	"cairn/server/status"
	"cairn/test/testkit/memnet"
)

// layout is the hardware of a site.
type layout struct {
	cluster  bool
	zones    []string  // of each machine
	drives   int       // of each machine
	witness  bool      // the last machine has only one drive, with the label meta
	capacity []int64   // bytes of the first drives; the others have space for everything
	expected tolerance // what docs/reference/guarantees.md promises for STANDARD
}

const witnessLayout = "two-machines-witness"

func layouts() map[string]layout {
	one, three := []string{"a"}, []string{"a", "b", "c"}
	return map[string]layout{
		"one-drive":      {zones: one, drives: 1},
		"two-drives":     {zones: one, drives: 2, expected: tolerance{drives: 1}},
		"three-drives":   {zones: one, drives: 3, expected: tolerance{drives: 1}},
		"six-drives":     {zones: one, drives: 6, expected: tolerance{drives: 2}},
		"unequal-drives": {zones: one, drives: 6, capacity: []int64{12 << 20, 64 << 20, 128 << 20}, expected: tolerance{drives: 2}},
		"two-machines":   {cluster: true, zones: []string{"a", "b"}, drives: 1},
		witnessLayout:    {cluster: true, zones: []string{"a", "a", "a"}, drives: 2, witness: true, expected: tolerance{drives: 2}},
		"one-room":       {cluster: true, zones: []string{"a", "a", "a"}, drives: 3, expected: tolerance{drives: 2}},
		"three-zones":    {cluster: true, zones: three, drives: 1, expected: tolerance{drives: 1, zone: true}},
		"three-zones-6":  {cluster: true, zones: three, drives: 2, expected: tolerance{drives: 2, zone: true}},
	}
}

// site is one store with its machines.
type site struct {
	rezoned bool // a zone may have been changed

	world             *world
	name              string
	layout            layout
	format            int
	encryptedMetadata bool
	plainObjects      bool // buckets have no default encryption
	root              sigv4.Keys
	network           *memnet.Network
	clientHost        *memnet.Host // of clients and operators, who reach every machine
	balancer          *loadBalancer
	machines          []*machine
	machinesMade      int
	clones            []*machine // copies that run by mistake
	lastExit          string     // why a server last ended on its own
	cutOff            bool       // the network between its machines has a fault

	damage         damage
	backup         savepoint
	snapshot       savepoint
	restorePending bool // its metadata is lost, and the restore was refused
	restored       bool // from a backup, or recovered, at any time
	kmsKeys        []string

	disturbed       bool                      // since it has last settled
	countdown       atomic.Pointer[countdown] // of the current step
	lateSyncs       atomic.Bool               // see delaySync
	bursts          burstHistory
	exact           *exactBucket // nil: the next step creates one
	sink            eventSink
	subscriptions   map[string]*subscription // by bucket
	reportedOrphans int64                    // shards that leavingNoOrphans has found

	succeeded map[string]time.Time // by operation: when its latest successful step began

	rests bool // see stopDisks
}

func (w *world) newSite(setup SiteSetup, network *memnet.Network) *site {
	return &site{
		world: w, name: setup.Name, layout: layouts()[setup.Layout], format: setup.Format,
		encryptedMetadata: setup.EncryptedMetadata || setup.Format == newestFormat,
		root:              sigv4.Keys{AccessKey: "ROOT" + strings.ToUpper(setup.Name), SecretKey: "secret-of-" + setup.Name},
		network:           network, clientHost: network.Host(netsim.Place{Node: "client", Zone: "clients"}), balancer: &loadBalancer{},
		damage: damage{affected: map[*disk]bool{}, rotten: map[*disk]bool{}}, succeeded: map[string]time.Time{},
		subscriptions: map[string]*subscription{},
	}
}

// httpClient returns a client for one machine. If via is nil, each request goes to the next machine.
func (s *site) httpClient(via *machine) *http.Client {
	dial := s.watchedDial(func(ctx context.Context, _ string) (net.Conn, error) {
		if via != nil {
			return s.clientHost.Dial(ctx, via.host+":9000")
		}
		return s.balancer.dial(ctx, s.clientHost)
	})
	return &http.Client{Timeout: requestTimeout, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, addr string) (net.Conn, error) { return dial(ctx, addr) },
	}}
}

// install creates the store, as docs/start/cluster.md describes it.
func (s *site) install() error {
	for i, zone := range s.layout.zones {
		drives, witness := s.layout.drives, s.layout.witness && i == len(s.layout.zones)-1
		if witness {
			drives = 1
		}
		m := s.newMachine(zone, drives)
		m.witness = witness
		for n, capacity := range s.layout.capacity {
			m.drives[n].mem.SetCapacity(capacity)
		}
		if err := s.installMachine(m); err != nil {
			return err
		}
	}
	if s.layout.cluster {
		time.Sleep(15 * time.Second) // until new data uses all nodes; the step "add-node" covers the time before that
	}
	return nil
}

// installMachine creates the store on the first machine, and lets any other one join.
func (s *site) installMachine(m *machine) error {
	if m != s.machines[0] {
		return s.join(m)
	}
	if s.layout.cluster {
		if _, err := m.run("cluster init", "--config", m.configFile()); err != nil {
			return err
		}
	}
	m.start()
	if !eventually(startTimeout, m.ready) {
		return fmt.Errorf("%s does not start: %s", m.name, s.lastExit)
	}
	return nil
}

// join starts a new machine with a token of another one.
func (s *site) join(m *machine) error {
	token, err := s.run("cluster token", "--valid", "24h")
	if err != nil {
		s.remove(m)
		return err
	}
	m.bootstrap = "join-token: " + strings.TrimSpace(token)
	m.start()
	if !eventually(startTimeout, m.ready) {
		return fmt.Errorf("%s does not join: %s", m.name, s.lastExit)
	}
	return nil
}

func (s *site) remove(m *machine) {
	s.machines = slices.DeleteFunc(s.machines, func(other *machine) bool { return other == m })
}

// ready reports whether the machine serves clients, as a load balancer checks it.
func (m *machine) ready() bool {
	if !m.running() {
		return false
	}
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, addr string) (net.Conn, error) { return m.site.clientHost.Dial(ctx, addr) },
	}}
	response, err := client.Get("http://" + m.host + ":9001/health/ready")
	if err != nil {
		return false
	}
	defer response.Body.Close()
	return response.StatusCode == http.StatusOK
}

func (s *site) running() []*machine { return filter(s.machines, (*machine).running) }

func (s *site) drives() (all []*disk) {
	for _, m := range s.machines {
		all = append(all, m.drives...)
	}
	return all
}

// run runs a command on a machine that runs.
func (s *site) run(command string, args ...string) (string, error) {
	running := s.running()
	if len(running) == 0 {
		return "", errors.New("no machine runs")
	}
	if len(running) > 1 {
		running = append(filter(running, func(m *machine) bool { return !m.leaving && m.ready() }), running...)
	}
	return running[0].run(command, args...)
}

func (m *machine) runJSON(result any, command string, args ...string) error {
	return runJSON(m.run, result, command, args...)
}

func (s *site) runJSON(result any, command string, args ...string) error {
	return runJSON(s.run, result, command, args...)
}

// runJSON runs a command with --json and decodes its output. It also does so if the command has found problems.
func runJSON(run func(string, ...string) (string, error), result any, command string, args ...string) error {
	out, err := run(command, append(args, "--json")...)
	if strings.HasPrefix(out, `{"ok":false`) { // an error object instead of the result
		return err
	}
	if decodeErr := json.Unmarshal([]byte(out), result); decodeErr != nil {
		return errors.Join(err, decodeErr)
	}
	return nil
}

func (s *site) status() (*status.Status, error) {
	var st status.Status
	err := s.runJSON(&st, "status")
	s.followZones(&st)
	return &st, err
}

// loadBalancer distributes the connections to a site's S3 address over the machines that run. It is safe for concurrent
// use.
type loadBalancer struct {
	mu    sync.Mutex
	hosts []string
	next  int
}

func (b *loadBalancer) add(host string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.hosts = append(b.hosts, host)
}

func (b *loadBalancer) remove(host string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.hosts = slices.DeleteFunc(b.hosts, func(h string) bool { return h == host })
}

func (b *loadBalancer) dial(ctx context.Context, from *memnet.Host) (net.Conn, error) {
	b.mu.Lock()
	host := "no-machine"
	if b.next++; len(b.hosts) > 0 {
		host = b.hosts[b.next%len(b.hosts)]
	}
	b.mu.Unlock()
	return from.Dial(ctx, host+":9000")
}
