//go:build integration

package integration

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// withStore runs fn on a healthy store that has objects.
func withStore(t *testing.T, l hardware, fn func(*faultyStore)) {
	tier.Integration(t)
	t.Chdir(t.TempDir())
	bubble.TestWithFailedDrive(t, func(t *testing.T) {
		s := &faultyStore{fault: &fault{}, layout: l}
		defer s.end()
		s.begin(t)
		fn(s)
	})
}

func threeMachines() hardware { return hardware{nodes: []string{"a1", "b1", "c1"}, drives: 1} }

func TestVerifyDoesNotWaitForTheMetadataOnAFullDrive(t *testing.T) {
	for name, l := range map[string]hardware{"three drives": {drives: 3}, "three nodes": threeMachines()} {
		t.Run(dashed(name), func(t *testing.T) {
			withStore(t, l, func(s *faultyStore) {
				s.disks.taken.Store(s.disks.bytes)
				time.Sleep(time.Minute)
				_, err := s.s3("DELETE", "/photos/0", nil)
				s.must(err)
				time.Sleep(time.Minute)
				began := time.Now()
				out, _ := s.run("cairn verify")
				if took := time.Since(began); took > 10*time.Second || !strings.Contains(out, "incomplete: no damage found") {
					s.Errorf("after %s, got:\n%s\nwant an incomplete check without damage within seconds", took, out)
				}
				s.disks.taken.Store(0)
				time.Sleep(time.Minute)
				s.do("cairn verify")
			})
		})
	}
}

// loseObject stores photos/lost, and damages all its shards.
func (s *faultyStore) loseObject() {
	s.Helper()
	type file struct {
		m    *machine
		path string
	}
	sizes := func() map[file]int64 {
		all := map[file]int64{}
		for _, m := range s.nodes {
			for n := range s.layout.drives {
				dir := fmt.Sprintf("/mnt/disk%d/extents", n+1)
				names, err := m.fs.List(dir)
				s.must(err)
				for _, name := range names {
					info, err := m.fs.Stat(dir + "/" + name)
					s.must(err)
					all[file{m, dir + "/" + name}] = info.Size()
				}
			}
		}
		return all
	}
	before := sizes()
	_, err := s.s3("PUT", "/photos/lost", testkit.Content(1, 900_000))
	s.must(err)
	time.Sleep(time.Minute)
	for f, size := range sizes() {
		if grown := size - before[f]; grown > 100_000 {
			w, err := f.m.fs.OpenReadWrite(f.path, "")
			s.must(err)
			_, err = w.WriteAt([]byte("damage"), before[f]+grown/2)
			s.must(err)
			s.must(w.Close())
		}
	}
}

func TestLostObjectIsNamedWithAStepThatWorks(t *testing.T) {
	withStore(t, hardware{drives: 3}, func(s *faultyStore) {
		s.loseObject()
		jargon := regexp.MustCompile(`chunk|stripe|\bpg\b|[0-9a-f]{8}|--repair`)
		for _, line := range []string{"cairn verify", "cairn verify --repair", "cairn status"} {
			out, _ := s.run(line)
			out, _, _ = strings.Cut(out, "\nStore ")
			if strings.Count(out, `photos/"lost"`) != 1 || !strings.Contains(out, "delete") || jargon.MatchString(out) {
				s.Errorf("%s: want the object once, with a step and without internals, got:\n%s", line, out)
			}
			time.Sleep(time.Minute)
		}
		_, err := s.s3("DELETE", "/photos/lost", nil)
		s.must(err)
		s.wantHealthy("the deletion")
	})
}

func TestLossIsRememberedWhileItsFinderIsDown(t *testing.T) {
	withStore(t, threeMachines(), func(s *faultyStore) {
		s.loseObject()
		_, _ = s.victim.run("cairn verify")
		s.alarm("lost-objects")
		s.victim.halt()
		s.halt() // so that its memory cannot help
		s.start()
		time.Sleep(10 * time.Minute)
		if st := s.status(); st.Protection.Readable || !strings.Contains(strings.Join(st.Warnings, "\n"), "Some objects may be lost") {
			s.Errorf("want a warning that objects may be lost, got:\n%s", s.do("cairn status"))
		}
		s.alarm("lost-objects")
		s.victim.start()
		_, err := s.s3("DELETE", "/photos/lost", nil)
		s.must(err)
		s.wantHealthy("the deletion")
	})
}

func TestVerifyDuringAnOutageLeavesNoDoubtAfterTheReplacement(t *testing.T) {
	for name, replace := range map[string]func(*faultyStore){
		"same-name": func(s *faultyStore) { s.addMachine("b1").launch() },
		"other-name": func(s *faultyStore) {
			s.addMachine("b2").start()
			s.do("cairn cluster leave b1")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withStore(t, threeMachines(), func(s *faultyStore) {
				s.victim.halt()
				time.Sleep(time.Minute)
				_, _ = s.run("cairn verify")
				if out := s.do("cairn status --all"); !strings.Contains(out, "was down") {
					s.Errorf("want a doubt about the replicas of b1, got:\n%s", out)
				}
				replace(s)
				s.until("the node is replaced", func() bool { st := s.status(); return st.Protection.Zone && len(st.Warnings) == 0 })
				var out string
				if !wait.Poll(30*time.Second, 5*time.Second, func() bool {
					out = s.do("cairn status")
					return !strings.Contains(out, "was down")
				}) {
					s.Errorf("want no doubt about replicas that no longer exist, got:\n%s", out)
				}
			})
		})
	}
}

func TestIsolatedNodeDoesNotAskForItsOwnReturn(t *testing.T) {
	in, out := netsim.Rule{To: "node:b1", Firewall: true}, netsim.Rule{From: "node:b1", Firewall: true}
	for name, rules := range map[string][]netsim.Rule{"in": {in}, "out": {out}, "both": {in, out}} {
		t.Run(name, func(t *testing.T) {
			withStore(t, hardware{nodes: threeMachines().nodes, drives: 2}, func(s *faultyStore) {
				(&advisedStore{machine: s.machine}).fillZones() // some objects need b1
				s.must(s.sim.Set(netsim.Rules{Rules: rules}))
				for range 6 {
					time.Sleep(30 * time.Second)
					text := s.victim.do("cairn status")
					if regexp.MustCompile(`(?i)bring back[^.\n]*b1`).MatchString(text) {
						s.Fatalf("want no advice to bring back b1 from b1, got:\n%s", text)
					}
				}
			})
		})
	}
}
