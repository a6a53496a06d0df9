//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/cluster/net/netsim"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/wait"
)

// fleet is a cluster of processes whose nodes and drives come and go. All but any is for the test's goroutine.
type fleet struct {
	t     *testing.T
	dir   string // of all data
	rules string // the file of --simulate-network
	extra []string
	keys  []byte // credentials.json
	all   []*member
	named map[string]int // how many nodes a zone had so far
	seen  uint64         // newest version of the topology that was told of
	wires *wires         // between nodes in namespaces; nil: all are on loopback, and the network is simulated

	mu    sync.Mutex
	gates []gate // nodes that clients ask
}

// member is a node, with its drives in folders of its own.
type member struct {
	*process
	name   string
	zone   string
	drives []string
	made   int // drives that it had so far
	first  []string
}

// gate is a node as clients know it.
type gate struct {
	name   string
	client *s3.Client
}

func newFleet(t *testing.T, extra ...string) *fleet {
	t.Helper()
	dir := t.TempDir()
	if keep := os.Getenv("CAIRN_TORTURE_KEEP"); keep != "" {
		var err error
		if dir, err = os.MkdirTemp(keep, t.Name()+"-"); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if !t.Failed() {
				os.RemoveAll(dir)
				return
			}
			t.Logf("the folders of all nodes are kept in %s", dir)
		})
	}
	return &fleet{t: t, dir: dir, rules: filepath.Join(dir, "rules.json"), extra: extra, named: map[string]int{}}
}

// add prepares a node with so many drives.
func (f *fleet) add(zone string, drives int) *member {
	f.t.Helper()
	f.named[zone]++
	m := &member{process: prepare(f.t), name: fmt.Sprint(zone, f.named[zone]), zone: zone}
	m.data = filepath.Join(f.dir, m.name)
	if err := os.MkdirAll(m.data, 0o755); err != nil {
		f.t.Fatal(err)
	}
	addr := freePorts(f.t, 1)[0]
	if f.wires != nil {
		host, ip := f.wires.add(m.name)
		m.enter, m.host, m.admin, addr = host.CommandPrefix(), ip+":9000", ip+":9001", fmt.Sprintf("%s:%d", host.Addr, clusterPort)
	}
	m.first = append([]string{"--node", m.name, "--zone", zone, "--cluster-listen", addr, "--cluster-advertise", addr, "--simulate-network", f.rules}, f.extra...)
	for range drives {
		m.addDrive()
	}
	return m
}

// addDrive gives the node a folder more from its next start on.
func (m *member) addDrive() (path string) {
	m.t.Helper()
	m.made++
	path = filepath.Join(m.data, fmt.Sprint("disk", m.made))
	if err := os.MkdirAll(path, 0o755); err != nil {
		m.t.Fatal(err)
	}
	m.configure(append(slices.Clone(m.drives), path))
	return path
}

func (m *member) configure(drives []string) {
	m.drives, m.args = drives, slices.Clone(m.first)
	for _, d := range drives {
		m.args = append(m.args, "--drive", "path="+d)
	}
}

// init starts the first node of a new cluster.
func (f *fleet) init(m *member) {
	f.t.Helper()
	if _, _, err := config.EnsureCredentials(m.data); err != nil {
		f.t.Fatal(err)
	}
	m.first = append(m.first, "--cluster-init")
	m.configure(m.drives)
	m.start()
	f.founded(m)
}

// founded takes a running node as the first one.
func (f *fleet) founded(m *member) {
	f.t.Helper()
	var err error
	if f.keys, err = os.ReadFile(filepath.Join(m.data, config.CredentialsFile)); err != nil {
		f.t.Fatal(err)
	}
	f.enter(m)
}

// join launches a node that joins, and does not wait.
func (f *fleet) join(m *member) {
	f.t.Helper()
	if err := os.WriteFile(filepath.Join(m.data, config.CredentialsFile), f.keys, 0o600); err != nil {
		f.t.Fatal(err)
	}
	token := filepath.Join(f.dir, m.name+".token")
	f.must("cluster", "token", "--output", token)
	m.first = append(m.first, "--join-token", "@"+token)
	m.configure(m.drives)
	m.launch()
	m.access, m.secret = f.all[0].access, f.all[0].secret
	f.enter(m)
}

// enter has clients ask the node, too.
func (f *fleet) enter(m *member) {
	f.all = append(f.all, m)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.gates = append(f.gates, gate{m.name, m.once()})
}

// leave ends the node for good.
func (f *fleet) leave(m *member) {
	f.all = slices.DeleteFunc(f.all, func(o *member) bool { return o == m })
	f.mu.Lock()
	f.gates = slices.DeleteFunc(slices.Clone(f.gates), func(g gate) bool { return g.name == m.name })
	f.mu.Unlock()
	m.kill()
	if err := os.RemoveAll(m.data); err != nil {
		f.t.Fatal(err)
	}
}

// any is a node for a client to ask. Safe for concurrent use.
func (f *fleet) any(rnd *rand.Rand) gate {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.gates[rnd.IntN(len(f.gates))]
}

// in are the nodes of a zone.
func (f *fleet) in(zone string) (list []*member) {
	for _, m := range f.all {
		if m.zone == zone {
			list = append(list, m)
		}
	}
	return list
}

// command runs a command of the binary at the first node that can be asked.
func (f *fleet) command(args ...string) (code int, stdout, stderr string) {
	f.t.Helper()
	bin, err := build()
	if err != nil {
		f.t.Fatal(err)
	}
	for _, m := range f.all {
		if m.cmd == nil {
			continue
		}
		ctx, cancel := context.WithTimeout(f.t.Context(), time.Minute)
		cmd := exec.CommandContext(ctx, bin, append(slices.Clone(args), "--data-dir", m.data, "--admin-listen", m.admin)...)
		var out, errOut bytes.Buffer
		cmd.Stdout, cmd.Stderr = &out, &errOut
		_ = cmd.Run()
		cancel()
		if cmd.ProcessState == nil {
			continue
		}
		if code, stdout, stderr = cmd.ProcessState.ExitCode(), out.String(), errOut.String(); code == 0 {
			break
		}
	}
	return code, stdout, stderr
}

// must runs a command until it succeeds: while leaders change it may be refused.
func (f *fleet) must(args ...string) string {
	f.t.Helper()
	var code int
	var out, why string
	if !wait.Poll(clusterMax, 300*time.Millisecond, func() bool { code, out, why = f.command(args...); return code == 0 }) {
		f.t.Fatalf("cairn %s: exit %d: %s", strings.Join(args, " "), code, why)
	}
	return out
}

// look is the status as the first node tells it that is ready and knows no less than others did before; false if there
// is none now.
func (f *fleet) look() (s status.Status, ok bool) {
	for _, m := range f.all {
		if m.cmd == nil {
			continue
		}
		if s = (status.Status{}); m.ask("/v1/status", &s) && s.Ready && s.Topology >= f.seen {
			f.seen = s.Topology
			return s, true
		}
	}
	return s, false
}

// ask gets JSON from the admin address.
func (m *member) ask(path string, answer any) bool {
	ctx, cancel := context.WithTimeout(m.t.Context(), 15*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+m.admin+path, nil)
	if err != nil {
		return false
	}
	sdktest.SignAdmin(m.t, req, m.access, m.secret)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return resp.StatusCode == http.StatusOK && json.NewDecoder(resp.Body).Decode(answer) == nil
}

// lacks says what the store lacks of full redundancy; "" is nothing.
func lacks(s *status.Status) string {
	for _, d := range s.Drives {
		if d.State != "active" && !retiredDrive(&d) {
			return fmt.Sprintf("drive %s:%s is %s: %s", d.Node, d.Path, d.State, d.Trouble)
		}
	}
	if r := s.Redundancy; r.DirtySlots > 0 || r.RepairQueue > 0 {
		return fmt.Sprintf("%d dirty slots, %d chunks to repair: %s", r.DirtySlots, r.RepairQueue, r.Repairing)
	}
	for _, g := range s.Groups {
		for _, r := range g.Replicas {
			if r.State != "leader" && r.State != "follower" {
				return fmt.Sprintf("group %d: replica %s is %s", g.ID, r.ID, r.State)
			}
		}
	}
	return ""
}

func retiredDrive(d *status.Drive) bool { return strings.Contains(d.Trouble, "was retired") }

// unfinished says what is not as it is meant to be for good; "" is nothing.
func (f *fleet) unfinished(s *status.Status) string {
	drives := 0
	for _, m := range f.all {
		drives += len(m.drives)
	}
	voters, r := min(5, drives-(drives+1)%2), &s.Redundancy // always an odd number
	switch why := lacks(s); {
	case why != "":
		return why
	case len(s.Removals) > 0:
		return fmt.Sprintf("%s is leaving: %s", s.Removals[0].Who, s.Removals[0].Why)
	case len(s.Nodes) != len(f.all):
		return fmt.Sprintf("%d nodes of %d", len(s.Nodes), len(f.all))
	case len(s.Drives) != drives:
		return fmt.Sprintf("%d drives of %d", len(s.Drives), drives)
	case r.ReencodeObjects > 0:
		return fmt.Sprintf("%d objects are to be written anew", r.ReencodeObjects)
	case !s.Proof.OK:
		return s.Proof.Line
	}
	for _, g := range s.Groups {
		if g.Voters != voters {
			return fmt.Sprintf("group %d has %d voters", g.ID, g.Voters)
		}
	}
	lone := slices.ContainsFunc(s.Zones, func(z status.Zone) bool { return z.Drives < 2 }) // a class that lies in one zone needs two
	for _, p := range s.Plans {
		if !p.Met && !(lone && p.Class == string(types.StorageClassOnezoneIa)) {
			return fmt.Sprintf("class %s survives %s only: %s", p.Class, p.ShardsSurvive, p.Why)
		}
	}
	return ""
}

// until waits for why to answer "".
func (f *fleet) until(what string, limit time.Duration, why func(*status.Status) string) {
	f.t.Helper()
	last := "no node is ready"
	if !wait.Poll(limit, 250*time.Millisecond, func() bool {
		if s, ok := f.look(); ok {
			last = why(&s)
		}
		return last == ""
	}) {
		f.t.Fatalf("%s: not after %s: %s", what, limit, last)
	}
}

// network puts rules in force at all nodes, which look at the file every second.
func (f *fleet) network(rules ...netsim.Rule) {
	f.t.Helper()
	(&nodes{t: f.t, rules: f.rules}).network(rules...)
}
