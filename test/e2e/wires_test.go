//go:build e2e

package e2e

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// wires are the network of a fleet whose nodes stand in network namespaces of their own, on one bridge. The test runs
// in another one, where the bridge is: none of it is to be seen from outside, and all of it is gone with the last
// process, however that ends.
type wires struct {
	t     *testing.T
	nodes map[string]*wire
	made  int
}

// wire is a node's way to the others.
type wire struct {
	ip    string
	pid   int // of a process that does nothing but keep the namespace
	holds *exec.Cmd
	ended chan struct{}
}

const (
	wiredEnv  = "CAIRN_E2E_WIRED"   // set for the run of a test in a namespace
	networkIn = "CAIRN_TORTURE_NET" // "namespaces", "simulated"; empty: namespaces where they can be made
	subnet    = "10.231.78."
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
	w := &wires{t: t, nodes: map[string]*wire{}}
	w.ip(0, "link set lo up", "link add cairn0 type bridge", "addr add "+subnet+"254/24 dev cairn0", "link set cairn0 up")
	return w
}

// ip runs commands of ip(8) in the namespace of a process; 0 is this one.
func (w *wires) ip(pid int, commands ...string) {
	w.t.Helper()
	args := []string{"ip", "-batch", "-"}
	if pid != 0 {
		args = append([]string{"nsenter", "-t", fmt.Sprint(pid), "-n"}, args...)
	}
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		w.t.Fatalf("ip %q: %v: %s", commands, err, out)
	}
}

// add makes the namespace of a node.
func (w *wires) add(node string) *wire {
	w.t.Helper()
	w.made++
	if w.made > 250 {
		w.t.Fatal("no address is left")
	}
	n := &wire{ip: fmt.Sprint(subnet, w.made), ended: make(chan struct{}), holds: exec.Command("sleep", "infinity")}
	n.holds.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	started := make(chan error)
	go lockThread(func() {
		defer close(n.ended)
		err := n.holds.Start()
		started <- err
		if err == nil {
			_ = n.holds.Wait()
		}
	})
	if err := <-started; err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(n.remove)
	n.pid = n.holds.Process.Pid
	port := fmt.Sprint("cairn", w.made)
	w.ip(0, fmt.Sprintf("link add %s type veth peer name eth0 netns %d", port, n.pid), "link set "+port+" master cairn0 up")
	w.ip(n.pid, "link set lo up", "addr add "+n.ip+"/24 dev eth0", "link set eth0 up")
	w.nodes[node] = n
	return n
}

// enter is what a command line begins with that is to run in the namespace.
func (n *wire) enter() []string { return []string{"nsenter", "-t", fmt.Sprint(n.pid), "-n", "--"} }

func (n *wire) remove() {
	_ = n.holds.Process.Kill()
	<-n.ended
}

// gone removes a node that never comes back.
func (w *wires) gone(node string) {
	w.nodes[node].remove()
	delete(w.nodes, node)
}

// Ways that a cut has.
const (
	bothWays = "nothing arrives"
	outOnly  = "nothing arrives from there"
	inOnly   = "nothing arrives there"
)

// cut has packets between these nodes and all others vanish without a word: they are sent to a network card that nobody
// has. Clients still reach all. It answers what undoes it.
func (w *wires) cut(which string, names ...string) (heal func()) {
	w.t.Helper()
	type way struct{ from, to *wire }
	var ways []way
	for name, a := range w.nodes {
		for other, b := range w.nodes {
			if !slices.Contains(names, name) || slices.Contains(names, other) {
				continue
			}
			if which != inOnly {
				ways = append(ways, way{a, b})
			}
			if which != outOnly {
				ways = append(ways, way{b, a})
			}
		}
	}
	slices.SortFunc(ways, func(a, b way) int { return cmp.Compare(a.from.pid, b.from.pid) })
	each := func(command string) {
		w.t.Helper()
		for i := 0; i < len(ways); {
			from, commands := ways[i].from, []string(nil)
			for ; i < len(ways) && ways[i].from == from; i++ {
				commands = append(commands, fmt.Sprintf(command, ways[i].to.ip))
			}
			w.ip(from.pid, commands...)
		}
	}
	each("neigh replace %s lladdr 02:00:00:00:00:01 nud permanent dev eth0")
	return func() { each("neigh del %s dev eth0") }
}
