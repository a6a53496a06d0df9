//go:build integration

package integration

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/server/core"
	"cairn/test/testkit/bubble"
)

func TestNodeWithoutTopologyAsksClientsToRetry(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		first := newCluster(t, []string{"a1"})["a1"]
		defer first.halt()
		first.fill()
		m := addNode(t, first.network, "b1")
		m.setting("log-level", "info")
		var connected atomic.Bool
		m.env = func(env *core.Env) {
			env.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				if _, err := m.fs.Stat(path.Join(m.dir, "node.json")); err == nil && !connected.Load() {
					return nil, errors.New("disconnected after the join")
				}
				return m.host.Dial(ctx, addr)
			}
		}
		first.token(m)
		m.launch()
		defer m.halt()
		m.logged("msg=serving")

		const want = "has not received the cluster's topology"
		commands := []string{"cairn cluster pause", "cairn limits set --bucket photos --size 1TB", "cairn bucket history photos --days 7"}
		for _, line := range commands {
			if out, failed := m.run(line); !strings.Contains(failed, want) {
				t.Errorf("%s: got %s%s, want %q", line, out, failed, want)
			}
		}
		_, err := m.s3("DELETE", "/photos?policy", nil)
		if got := fmt.Sprint(err); !strings.Contains(got, "503") || !strings.Contains(got, "topology") {
			t.Errorf("S3 responds with %s, want 503 and %q", got, want)
		}
		if out, failed := m.run("cairn status"); out == "" || strings.Contains(out, "upgrade") {
			t.Errorf("got %s%s, want a status without an upgrade", out, failed)
		}
		m.do("cairn workers")

		connected.Store(true)
		m.serving()
		for _, line := range commands {
			m.do(line)
		}
	})
}

func TestWipedNodeNamesTheWayBack(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes := newCluster(t, []string{"a1", "b1", "c1", "c2"})
		for _, m := range nodes {
			defer m.halt()
		}
		nodes["a1"].spread()
		nodes["c2"].halt()
		used, err := os.ReadFile(nodes["c2"].file + ".token")
		nodes["c2"].must(err)
		const way = "a new join token lets it take its former place"
		wiped := addNode(t, nodes["a1"].network, "c2")
		defer wiped.halt()
		for _, token := range []string{"", strings.TrimSpace(string(used))} {
			wiped.setting("join-token", token)
			if said := wiped.refusal(); !strings.Contains(said, way) {
				t.Errorf("got %s, want the advice %q", said, way)
			}
		}
		nodes["a1"].condition("node-away:c2", true)
		time.Sleep(5 * time.Minute)
		nodes["a1"].token(wiped)
		wiped.start()
	})
}

func TestStatusShowsAFileThatWasNotApplied(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		first := newCluster(t, []string{"a1"})["a1"]
		defer first.halt()
		m := addNode(t, first.network, "b1")
		m.setting("log-level", "info")
		defer m.halt()
		first.token(m)
		m.start()
		file := m.file + ".store.yaml"
		m.setting("apply", file)
		restartWith := func(text string) {
			m.halt()
			m.must(os.WriteFile(file, []byte(text), 0o600))
			m.start()
		}
		restartWith("users: {u: {groups: [absent]}}")
		m.logged("file not applied:")
		first.condition("file-not-applied:b1", true)
		first.says(true, "cairn status", file)
		restartWith("users: {u: {}}")
		m.logged("file applied")
		first.condition("file-not-applied:b1", false)
	})
}
