//go:build e2e

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"cairn/test/testkit/wan"
)

// wires are the networks of a fleet whose nodes have their own namespaces. Clients reach the nodes through a bridge,
// which is in the test's own namespace. Nodes reach each other through links that can have faults. Nothing is visible
// from outside, and everything disappears with the last process.
type wires struct {
	t     *testing.T
	links *wan.Network
	hosts map[string]*wan.Host // by node name
}

// clusterPort is where nodes in namespaces listen for each other.
const clusterPort = 9002

const (
	wiredEnv  = "CAIRN_E2E_WIRED"   // set for the run of a test in a namespace
	networkIn = "CAIRN_TORTURE_NET" // "namespaces", "simulated"; empty: namespaces where they can be made
	subnet    = "10.231.78."
	testIP    = subnet + "254" // where nodes reach the test
)

// wired has the calling test run once more, in a network namespace, and reports whether it did. False: this is that
// run, or there can be no namespaces here, and the network is simulated.
func wired(t *testing.T) bool {
	t.Helper()
	if os.Getenv(wiredEnv) != "" {
		return false
	}
	want := os.Getenv(networkIn)
	if want == "simulated" {
		return false
	}
	if err := mayWire(); err != nil {
		if want != "" {
			t.Fatalf("%s=%s: %v", networkIn, want, err)
		}
		t.Logf("the network between nodes is simulated: there are no network namespaces here (%v)", err)
		return false
	}
	bin, err := build()
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"-test.run=^" + t.Name() + "$", "-test.v", "-test.count=1"}
	if end, ok := t.Deadline(); ok {
		args = append(args, "-test.timeout="+time.Until(end.Add(-10*time.Second)).String())
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], args...)
	for _, kv := range os.Environ() {
		if name, _, _ := strings.Cut(kv, "="); !strings.HasSuffix(strings.ToLower(name), "_proxy") {
			cmd.Env = append(cmd.Env, kv)
		}
	}
	cmd.Env = append(cmd.Env, wiredEnv+"=1", binEnv+"="+bin)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	lockThread(func() { err = cmd.Run() })
	if err != nil {
		t.Fatalf("in a network namespace: %v", err)
	}
	return true
}

// mayWire says why no network namespaces can be made.
func mayWire() error {
	if os.Getuid() != 0 {
		return errors.New("only root may make them")
	}
	if _, err := os.Stat("/dev/net/tun"); err != nil {
		return err
	}
	for _, tool := range []string{"ip", "nsenter"} {
		if _, err := exec.LookPath(tool); err != nil {
			return err
		}
	}
	cmd := exec.Command("ip", "link", "add", "cairn0", "type", "bridge")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, bytes.TrimSpace(out))
	}
	return nil
}

// newWires makes the bridge; nil where the network is simulated.
func newWires(t *testing.T) *wires {
	t.Helper()
	if os.Getenv(wiredEnv) == "" {
		return nil
	}
	w := &wires{t: t, links: wan.New(1500), hosts: map[string]*wan.Host{}}
	t.Cleanup(w.links.Close)
	w.ip("link set lo up", "link add cairn0 type bridge", "addr add "+testIP+"/24 dev cairn0", "link set cairn0 up")
	return w
}

// ip runs commands of ip(8) in the test's namespace.
func (w *wires) ip(commands ...string) {
	w.t.Helper()
	cmd := exec.Command("ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		w.t.Fatalf("ip %q: %v: %s", commands, err, out)
	}
}

// add creates the namespace of a node, and returns it with its address on the bridge.
func (w *wires) add(node string) (host *wan.Host, bridgeIP string) {
	w.t.Helper()
	host, err := w.links.AddHost()
	if err != nil {
		w.t.Fatal(err)
	}
	w.hosts[node] = host
	port, bridgeIP := fmt.Sprint("cairn", len(w.hosts)), fmt.Sprint(subnet, len(w.hosts))
	w.ip("link add "+port+" type veth peer name eth0 netns "+host.NamespacePath(), "link set "+port+" master cairn0 up")
	if err := host.IP("addr add "+bridgeIP+"/24 dev eth0", "link set eth0 up"); err != nil {
		w.t.Fatal(err)
	}
	return host, bridgeIP
}

// Ways that a cut has.
const (
	bothWays = "nothing arrives"
	outOnly  = "nothing arrives from there"
	inOnly   = "nothing arrives there"
)

// cut drops the packets between these nodes and all others, until heal is called. Clients still reach all nodes.
func (w *wires) cut(which string, names ...string) (heal func()) {
	var inside, outside []*wan.Host
	for name, host := range w.hosts {
		if slices.Contains(names, name) {
			inside = append(inside, host)
		} else {
			outside = append(outside, host)
		}
	}
	if which != inOnly {
		w.links.Set(inside, outside, wan.Conditions{Loss: 1})
	}
	if which != outOnly {
		w.links.Set(outside, inside, wan.Conditions{Loss: 1})
	}
	return func() { w.links.SetBetween(inside, outside, wan.Conditions{}) }
}
