//go:build integration

package integration

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/server/status"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// replicaDirs returns the directories of the drives with metadata.
func (m *machine) replicaDirs() (dirs []string) {
	s := m.status()
	for _, d := range s.Drives {
		if slices.ContainsFunc(s.Groups, func(g status.Group) bool {
			return slices.ContainsFunc(g.Replicas, func(r status.Replica) bool { return r.Drive == d.ID })
		}) {
			dirs = append(dirs, d.Path)
		}
	}
	return dirs
}

func TestRollbackOfAllMetadataDrivesNeedsARecovery(t *testing.T) {
	tier.Integration(t)
	for _, restarted := range []bool{false, true} {
		t.Run(fmt.Sprint("restarted=", restarted), func(t *testing.T) {
			t.Chdir(t.TempDir())
			bubble.Test(t, func(t *testing.T) {
				s := &advisedStore{machine: newMachine(t, "zones: 3", "drives-per-zone: 3")}
				s.start()
				defer s.halt()
				s.fill()
				time.Sleep(2 * time.Minute)
				dirs := s.replicaDirs()
				if len(dirs) == len(s.status().Drives) {
					t.Fatal("want some drives without metadata")
				}
				image := s.snapshotThenWrite(s.machine)[0]
				time.Sleep(time.Minute)
				if s.halt(); restarted {
					s.start()
					s.halt()
				}
				for _, dir := range dirs {
					s.exchange(dir, image, dir)
				}
				s.launch()
				time.Sleep(time.Minute)
				if _, failed := s.run("cairn health"); failed == "" {
					t.Fatal("the store serves from its old images, want it to wait for a recovery")
				}
				s.halt()
				s.said = s.do("cairn recover")
				s.goOn()
				for range 2 { // the other drives must not reject the images at a later start either
					s.halt()
					s.start()
					time.Sleep(2 * time.Minute)
					s.wantFilled()
				}
				if said := strings.Join(strings.Fields(s.do("cairn status")), " "); !strings.Contains(said, "writes may be missing") {
					t.Errorf("want status to say that writes may be missing, got %s", said)
				}
			})
		})
	}
}

// A machine that was removed before the upgrade has no joined_ms in node.json.
func TestMachineThatAnEarlierReleaseRemovedStaysOut(t *testing.T) {
	tier.Integration(t)
	t.Chdir(t.TempDir())
	bubble.Test(t, func(t *testing.T) {
		nodes := newCluster(t, []string{"a1", "b1", "c1", "c2"})
		for _, m := range nodes {
			defer m.halt()
		}
		a1, old := nodes["a1"], nodes["c2"]
		time.Sleep(time.Minute)
		old.halt()
		f, err := old.fs.Open(old.dir + "/node.json")
		a1.must(err)
		b, err := io.ReadAll(f)
		a1.must(errors.Join(err, f.Close()))
		stripped := regexp.MustCompile(`,\s*"joined_ms":\s*\d+`).ReplaceAll(b, nil)
		if bytes.Equal(b, stripped) {
			t.Fatalf("no joined_ms: %s", b)
		}
		old.write(old.dir+"/node.json", regexp.MustCompile(`"checksum":[^,]*,`).ReplaceAllString(string(stripped), ""))
		time.Sleep(time.Minute)
		a1.do("cairn cluster leave c2")
		a1.until("c2 has left", func() bool {
			for _, n := range a1.status().Nodes {
				if n.Name == "c2" && n.State != "removed" {
					return false
				}
			}
			return true
		})
		next := addNode(t, a1.network, "c9")
		next.setting("node", "c2")
		a1.token(next)
		next.launch()
		defer next.halt()
		next.await("cairn health")
		time.Sleep(2 * time.Minute)
		next.halt() // a reboot
		old.launch()
		time.Sleep(time.Minute)
		next.launch()
		time.Sleep(time.Minute)
		if _, err := old.fs.Stat(old.dir + "/rejected.txt"); err != nil {
			t.Errorf("the removed machine is not rejected:\n%.1500s", old.log)
		}
		if _, failed := old.run("cairn cluster token"); failed == "" {
			t.Error("the removed machine still serves its admin address, want it stopped")
		}
		if _, err := next.fs.Stat(next.dir + "/rejected.txt"); err == nil {
			t.Errorf("the rightful machine is rejected permanently:\n%.1500s", next.log)
		}
	})
}
