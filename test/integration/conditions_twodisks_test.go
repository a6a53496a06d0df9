//go:build integration

package integration

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"cairn/server/admin"
	"cairn/server/config"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// TestEitherOfTwoDisksIsReplacedWithAtMostOneCommand loses one disk of each shipped setup, and after the repair the
// other one. The second loss leaves only what the store has rebuilt, including the keys.
func TestEitherOfTwoDisksIsReplacedWithAtMostOneCommand(t *testing.T) {
	tier.Integration(t)
	_, layouts := shippedLayouts(t)
	for name, drives := range map[string][]string{
		"data directory next to a drive": {"/one/a", "/two/a"},
		"two drives on each disk":        {"/one/a", "/one/b", "/two/a", "/two/b"},
	} {
		own := &setup{disks: []string{"/one", "/two"}, dataDir: "/one/data", dirs: drives, drives: drives}
		layouts = append(layouts, hardware{name: name, setup: own})
	}
	for _, l := range layouts {
		for when, lose := range map[string]func(*faultyStore){"stopped": loseWhileStopped, "running": loseWhileRunning} {
			t.Run(dashed(l.name+" "+when), func(t *testing.T) {
				withStore(t, l, func(s *faultyStore) {
					for _, i := range []int{l.failing, 1 - l.failing} {
						s.disks.failing = s.disks.points[i]
						lose(s)
						s.wantHealthy("the loss of " + s.disks.failing)
						s.until("any drive can fail again", func() bool { return s.status().Protection.Drives == 1 })
					}
				})
			})
		}
	}
}

// loseWhileStopped replaces the failing disk of a stopped server, and runs the command that its start names.
func loseWhileStopped(s *faultyStore) {
	s.halt()
	s.mountEmptyDisk()
	s.launch()
	var command string
	s.until("the start names a command", func() bool {
		_, reason := s.run("cairn health")
		_, command, _ = strings.Cut(reason, "To give up that drive, run '")
		command, _, _ = strings.Cut(command, "'")
		return command != "" || s.hasEnded()
	})
	if s.hasEnded() {
		s.Fatalf("the server has ended, want it to wait:\n%s", s.log)
	}
	s.wantRecoveryOnlyForRoot()
	s.do(strings.TrimSpace(command))
	s.serving()
	s.until("the data is healthy", func() bool { return strings.Contains(s.do("cairn status"), " healthy") })
	s.wantFilled()
	s.await("cairn salvage release") // only ends the warning that each recovery leaves
}

// loseWhileRunning lets the failing disk die under a running server, and replaces it before the next start.
func loseWhileRunning(s *faultyStore) {
	cure := s.fs.Inject(memfs.Fault{Path: s.disks.failing + "/", Err: syscall.EIO})
	time.Sleep(time.Minute)
	s.store(2)
	s.wantFilled()
	s.halt()
	cure()
	s.mountEmptyDisk()
	s.start()
}

// wantRecoveryOnlyForRoot asks a waiting server for a recovery without the root credentials.
func (s *faultyStore) wantRecoveryOnlyForRoot() {
	root, err := config.ReadCredentials(s.dir)
	s.must(err)
	transport := &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return s.host.Dial(ctx, addr) }}
	defer transport.CloseIdleConnections()
	for _, key := range []string{root.AccessKey, "other"} {
		client := &admin.Client{Base: "http://127.0.0.1:9001", AccessKey: key, SecretKey: "wrong-secret"}
		client.HTTP = &http.Client{Transport: transport}
		_, err := admin.Recover.Call(s.Context(), client, admin.RecoverRequest{Plan: true})
		if refused, ok := errors.AsType[*admin.RefusedError](err); !ok || refused.Status != http.StatusUnauthorized {
			s.Errorf("with a wrong secret for the key %s: got %v, want 401", key, err)
		}
	}
}

func (s *faultyStore) mountEmptyDisk() {
	s.must(s.fs.RemoveTree(s.disks.failing))
	s.must(s.fs.MkdirAll(s.disks.failing, 0o755))
}
