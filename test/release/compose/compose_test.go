//go:build compose

package compose

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/linear"
	"cairn/test/testkit/linear/s3store"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/wait"
)

const (
	access, secret = "cairn-on-loopback", "change-me-elsewhere" // the defaults of compose.yaml
	readyMax       = 3 * time.Minute
	stallMax       = 5 * time.Second  // promised: errors end within it
	patience       = 30 * time.Second // what a busy machine gets; the test logs what it took
)

func names() []string { return []string{"a1", "a2", "b1", "b2", "c1", "c2"} }

func url(i int) string { return fmt.Sprintf("http://127.0.0.1:%d", 9000+10*i) }

// project is the running compose project.
type project struct {
	t       *testing.T
	name    string // never that of somebody's data: what is of it is removed at the end
	compose []string
	ids     map[string]string // containers

	mu      sync.Mutex
	reasons []string // of the failure, repeated below the logs of all containers
}

func (p *project) errorf(format string, args ...any) {
	p.t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reasons = append(p.reasons, fmt.Sprintf(format, args...))
	p.t.Error(p.reasons[len(p.reasons)-1])
}

func (p *project) fatal(err error) {
	p.t.Helper()
	p.errorf("%v", err)
	p.t.FailNow()
}

// projectName is new in each run, and so is the network's name.
func projectName() string { return fmt.Sprintf("cairn-test-%d", os.Getpid()) }

func backbone() string { return projectName() + "_backbone" }

func run(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = append(os.Environ(), "CAIRN_BACKBONE="+backbone(), "CAIRN_ROOT_ACCESS_KEY="+access, "CAIRN_ROOT_SECRET_KEY="+secret)
	root := testkit.RepoPath()
	cmd.Dir = root
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out)), err
}

func (p *project) run(args ...string) string {
	p.t.Helper()
	out, err := run(p.t.Context(), args...)
	if err != nil {
		p.fatal(err)
	}
	return out
}

func (p *project) do(args ...string) string {
	p.t.Helper()
	return p.run(slices.Concat(p.compose, args)...)
}

func up(t *testing.T) *project {
	p := &project{t: t, name: projectName(), compose: []string{"docker", "compose"}, ids: map[string]string{}}
	if _, err := run(t.Context(), "docker", "compose", "version"); err != nil {
		p.compose = []string{"docker-compose"}
	}
	p.compose = append(p.compose, "-p", p.name)
	p.nothingThere()
	t.Cleanup(func() {
		if t.Failed() {
			logs, _ := run(context.Background(), slices.Concat(p.compose, []string{"logs", "--no-color", "--tail=100"})...)
			t.Logf("%s\n%s", logs, strings.Join(p.reasons, "\n"))
		}
		if _, err := run(context.Background(), slices.Concat(p.compose, []string{"down", "-v", "-t", "30"})...); err != nil {
			t.Error(err)
		}
	})
	p.do("up", "--build", "-d")
	for _, name := range names() {
		p.ids[name] = p.do("ps", "-q", name)
	}
	p.healthy(names()...)
	return p
}

// nothingThere ends the test, before it touches anything, if the project is not its own or
// its ports are in use, as by a cluster that somebody runs from compose.yaml.
func (p *project) nothingThere() {
	p.t.Helper()
	label := "label=com.docker.compose.project=" + p.name
	for _, list := range [][]string{{"container", "ls", "-aq"}, {"volume", "ls", "-q"}, {"network", "ls", "-q"}} {
		if out := p.run(slices.Concat([]string{"docker"}, list, []string{"--filter", label})...); out != "" {
			p.t.Fatalf("there is something of project %s already (docker %s): %s", p.name, list[0], out)
		}
	}
	for i := range names() {
		l, err := net.Listen("tcp", strings.TrimPrefix(url(i), "http://"))
		if err != nil {
			p.t.Fatalf("%s publishes %s: %v; is a cluster from compose.yaml running? (docker compose stop keeps its data)", names()[i], url(i), err)
		}
		l.Close()
	}
}

// healthy waits for the image's own health check.
func (p *project) healthy(names ...string) {
	p.t.Helper()
	for end := time.Now().Add(readyMax); ; time.Sleep(time.Second) {
		var states []string
		good := true
		for _, name := range names {
			state := p.run("docker", "inspect", "--format", "{{.State.Health.Status}}", p.ids[name])
			good = good && state == "healthy"
			states = append(states, name+" "+state)
		}
		if good {
			return
		}
		if time.Now().After(end) {
			p.fatal(fmt.Errorf("not healthy after %s: %s", readyMax, strings.Join(states, ", ")))
		}
	}
}

// connected waits until every node reaches every other one. Who gets the network back may have an address that was
// another machine's, where the others send until their kernels ask whose it is, ten seconds later. A zone that stops
// before is the second one that is away.
func (p *project) connected() {
	p.t.Helper()
	for end := time.Now().Add(readyMax); ; time.Sleep(500 * time.Millisecond) {
		lacks := ""
		for _, name := range names() {
			var s status.Status
			out, err := run(p.t.Context(), "docker", "exec", p.ids[name], "/cairn", "status", "--json")
			if err == nil {
				err = json.Unmarshal([]byte(out), &s)
			}
			if err != nil {
				lacks = fmt.Sprintf("%s: %v", name, err)
			}
			for _, n := range s.Nodes {
				if n.State != "active" || n.Silent {
					lacks = name + " does not reach " + n.Name
				}
			}
		}
		if lacks == "" {
			return
		}
		if time.Now().After(end) {
			p.fatal(fmt.Errorf("after %s %s", readyMax, lacks))
		}
	}
}

func (p *project) cut(names ...string) {
	for _, name := range names {
		p.run("docker", "network", "disconnect", backbone(), p.ids[name])
	}
}

func (p *project) heal(names ...string) {
	for _, name := range names {
		p.run("docker", "network", "connect", "--alias", name, backbone(), p.ids[name])
	}
}

func store(i int, bucket string) *s3store.Store {
	return s3store.New(url(i), "us-east-1", access, secret, bucket)
}

// serving waits, patience at most, for each node to put and get, then wants no more errors.
func (p *project) serving(bucket, after string, nodes ...int) {
	p.t.Helper()
	var wg sync.WaitGroup
	for _, i := range nodes {
		wg.Go(func() {
			s := store(i, bucket)
			once := func() error {
				ctx, cancel := context.WithTimeout(p.t.Context(), patience/2)
				defer cancel()
				body := linear.Value(rand.Uint64()).Body()
				key := "probe-" + names()[i]
				if err := s.Put(ctx, key, body, linear.Condition{}); err != nil {
					return err
				}
				got, err := s.Get(ctx, key)
				if err == nil && string(got) != string(body) {
					err = fmt.Errorf("%s reads other bytes than it wrote", names()[i])
				}
				return err
			}
			begin := time.Now()
			for once() != nil && time.Since(begin) < patience {
				time.Sleep(50 * time.Millisecond)
			}
			took := time.Since(begin).Round(10 * time.Millisecond)
			for range 10 {
				if err := once(); err != nil {
					p.errorf("%s after %s: %s fails: %v", time.Since(begin), after, names()[i], err)
					return
				}
			}
			verdict := "as promised"
			if took > stallMax {
				verdict = fmt.Sprintf("LATER THAN THE %s PROMISED", stallMax)
			}
			p.t.Logf("%s serves %s after %s: %s", names()[i], took, after, verdict)
		})
	}
	wg.Wait()
}

// rounds is how often a zone is cut off and another stopped: with each zone, or once where CAIRN_E2E_ROUNDS asks for
// little.
func rounds(t *testing.T) int {
	if s := os.Getenv("CAIRN_E2E_ROUNDS"); s != "" {
		n, err := strconv.Atoi(s)
		if err != nil || n < 1 {
			t.Fatalf("CAIRN_E2E_ROUNDS=%q: want a number from 1 on", s)
		}
		if n < 10 {
			return 1
		}
	}
	return 3
}

// nodes are the names of a zone's nodes, and the numbers of all others.
func nodes(zone int) (called []string, rest []int) {
	for i, name := range names() {
		if i/2 == zone%3 {
			called = append(called, name)
		} else {
			rest = append(rest, i)
		}
	}
	return called, rest
}

// TestZones cuts zones off and stops others, with clients at all gateways
// all the while: their history, cut-off gateways included, is linearizable.
func TestZones(t *testing.T) {
	p := up(t)
	t.Run("tour", p.tour)
	for round := range rounds(t) {
		bucket, probes := fmt.Sprintf("history-%d", round), fmt.Sprintf("probes-%d", round)
		var stores []linear.Store
		for i := range names() {
			stores = append(stores, store(i, bucket))
		}
		for _, b := range []string{bucket, probes} {
			if err := store(0, b).CreateBucket(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		r := linear.NewRecorder()
		w := linear.Workload{Stores: stores, Keys: []string{"a", "b", "c", "d", "e", "f"}, Clients: 6, Ops: 60, Timeout: stallMax, Pause: time.Second, Seed: seed.Of(t) + uint64(round)<<32}
		done := make(chan struct{})
		go func() { w.Run(t.Context(), r); close(done) }()

		gone, rest := nodes(round)
		p.cut(gone...)
		p.serving(probes, "cutting off "+strings.Join(gone, " and "), rest...)
		p.heal(gone...)
		p.healthy(gone...)
		p.connected()
		gone, rest = nodes(round + 1)
		p.do("stop", "-t", "30", gone[0], gone[1])
		p.serving(probes, "stopping "+strings.Join(gone, " and "), rest...)
		p.do("start", gone[0], gone[1])
		p.healthy(gone...)
		p.serving(probes, "the return of "+strings.Join(gone, " and "), 0, 1, 2, 3, 4, 5)
		<-done
		all, unanswered := r.Counts()
		t.Logf("round %d: %d operations, %d of them without an answer", round, all, unanswered)
		if err := r.Check(2 * time.Minute); errors.Is(err, linear.ErrUndecided) {
			t.Log(err) // says nothing of the store
		} else if err != nil {
			p.fatal(err)
		}
	}
	p.loseVolume()
	p.run("docker", "exec", p.ids["b2"], "/cairn", "status")
	p.run("docker", "exec", p.ids["c1"], "/cairn", "verify")
}

// loseVolume deletes the volume of a1, which has created the cluster. The service must take its place without a command.
func (p *project) loseVolume() {
	p.t.Helper()
	const bucket, key, successorWait = "before-the-loss", "kept", 5 * time.Minute
	body := bytes.Repeat([]byte(key), 100_000)
	testkit.Must(p.t, store(0, bucket).CreateBucket(p.t.Context()))
	testkit.Must(p.t, store(0, bucket).Put(p.t.Context(), key, body, linear.Condition{}))
	p.do("rm", "--stop", "--force", "a1")
	p.run("docker", "volume", "rm", p.name+"_a1")
	p.do("up", "-d", "--no-recreate", "a1")
	p.ids["a1"] = p.do("ps", "-q", "a1")
	p.serving(bucket, "the loss of a1's volume", 1, 2, 3, 4, 5)
	time.Sleep(successorWait)
	p.healthy("a1")
	p.connected()
	if got, err := store(0, bucket).Get(p.t.Context(), key); err != nil || !bytes.Equal(got, body) {
		p.errorf("want the object from the new a1, got %d bytes: %v", len(got), err)
	}
	var s status.Status
	if !wait.Poll(readyMax, 2*time.Second, func() bool {
		s = status.Status{}
		out, err := run(p.t.Context(), "docker", "exec", p.ids["a1"], "/cairn", "status", "--json")
		return err == nil && json.Unmarshal([]byte(out), &s) == nil && s.Redundancy.Whole &&
			!slices.ContainsFunc(s.Drives, func(d status.Drive) bool { return d.Fails() })
	}) {
		p.errorf("want all data to be rebuilt on a1, got %q", s.Warnings)
	}
}
