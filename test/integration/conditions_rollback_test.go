//go:build integration

package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/server/status"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/memnet"
	"cairn/test/testkit/tier"
)

// snapshotThenWrite returns a snapshot of each machine, which lacks the object "later".
func (s *advisedStore) snapshotThenWrite(machines ...*machine) (images []*memfs.Mem) {
	s.Helper()
	time.Sleep(5 * time.Second)
	for _, m := range machines {
		images = append(images, m.fs.KillClone())
	}
	_, err := s.s3("PUT", "/photos/later", make([]byte, 300_000))
	s.must(err)
	return images
}

// caughtUp waits until the data is healthy after a rollback, and checks that this is true.
func (s *advisedStore) caughtUp() {
	s.Helper()
	s.until("the data is healthy", func() bool {
		return strings.Contains(strings.Join(strings.Fields(s.do("cairn status")), " "), "data healthy")
	})
	if c := s.status().Conditions; slices.ContainsFunc(c, func(c status.Condition) bool { return c.Name == "drive-rolled-back" && c.Severity != status.Notice }) {
		s.Fatalf("the data is healthy while a drive is catching up: %+v", c)
	}
	s.do("cairn verify")
	s.wantFilled()
}

// rollBackNodes puts snapshots of some nodes back, which were taken while they ran.
func (s *advisedStore) rollBackNodes(names ...string) {
	var machines []*machine
	for _, name := range names {
		machines = append(machines, s.nodes[name])
	}
	images := s.snapshotThenWrite(machines...)
	time.Sleep(3 * time.Second)
	for i, m := range machines {
		m.halt()
		m.fs = images[i]
	}
	for _, m := range machines {
		m.launch()
	}
}

func rollbackStates() []advised {
	return []advised{
		{name: "majority rolled back", nodes: []string{"a1", "b1", "c1"}, from: "If the drives with the latest metadata are permanently lost", cause: func(s *advisedStore) {
			s.rollBackNodes("b1", "c1")
			time.Sleep(time.Minute)
		}, text: func(s *advisedStore) string {
			return lineOf(s.nodes["b1"].log.String(), "can catch up only")
		}, last: func(s *advisedStore) {
			s.goOn()
			s.condition("repair-stuck", true) // most shards of "later" are gone
			_, err := s.s3("DELETE", "/photos/later", nil)
			s.must(err)
			s.until("all drives have caught up", func() bool {
				return !slices.ContainsFunc(s.status().Drives, func(d status.Drive) bool { return d.State != "active" || d.CatchingUp })
			})
			s.spread()
		}},
	}
}

// TestRolledBackDriveCatchesUp puts back a snapshot of one drive, taken while the server ran or was stopped.
func TestRolledBackDriveCatchesUp(t *testing.T) {
	tier.Integration(t)
	for _, c := range []struct {
		zones, drives int
		restarted     bool
	}{{2, 1, false}, {3, 1, false}, {3, 1, true}, {3, 2, false}, {3, 2, true}} {
		t.Run(fmt.Sprintf("%dx%d-restarted-%v", c.zones, c.drives, c.restarted), func(t *testing.T) {
			t.Chdir(t.TempDir())
			bubble.Test(t, func(t *testing.T) {
				s := &advisedStore{machine: newMachine(t, fmt.Sprint("zones: ", c.zones), fmt.Sprint("drives-per-zone: ", c.drives))}
				s.start()
				defer s.halt()
				s.fill()
				for _, dir := range []string{s.drive("a", 1), s.drive("b", c.drives)} {
					image := s.snapshotThenWrite(s.machine)[0]
					if s.halt(); c.restarted {
						s.start()
						s.halt()
					}
					s.exchange(dir, image, dir)
					s.start()
					s.condition("drive-rolled-back:"+dir, true)
					s.caughtUp()
				}
			})
		})
	}
}

func TestStoreWithTwoOfThreeDrivesRolledBackSaysWhatToDo(t *testing.T) {
	tier.Integration(t)
	t.Chdir(t.TempDir())
	bubble.Test(t, func(t *testing.T) {
		s := &advisedStore{machine: newMachine(t, "zones: 3", "drives-per-zone: 1")}
		s.start()
		defer s.halt()
		s.fill()
		image := s.snapshotThenWrite(s.machine)[0]
		s.halt()
		for _, dir := range []string{s.drive("a", 1), s.drive("b", 1)} {
			s.exchange(dir, image, dir)
		}
		s.launch()
		time.Sleep(3 * time.Second)
		if _, said := s.run("cairn health"); !strings.Contains(said, "old image") || !strings.Contains(said, "cairn recover") {
			t.Errorf("the waiting server says %q, want the cause and the command", said)
		}
		s.halt()
		s.said = s.do("cairn recover")
		s.wantRejected(s.drive("a", 1) + ", " + s.drive("b", 1))
		s.goOn()
		s.start()
		s.condition("drive-rolled-back:"+s.drive("a", 1), true)
		s.wantFilled()
	})
}

// wantRejected checks that the plan of a recovery does not pass old images off as missing drives.
func (s *advisedStore) wantRejected(drives string) {
	s.Helper()
	if !strings.Contains(s.said, "rejected as old images: "+drives) || !strings.Contains(s.said, "gives up those writes") ||
		strings.Contains(s.said, "no data is lost") {
		s.Errorf("the plan does not warn of the writes on %s:\n%s", drives, s.said)
	}
}

func TestStoreWithAllDrivesRolledBackSaysWhatToDo(t *testing.T) {
	tier.Integration(t)
	t.Chdir(t.TempDir())
	bubble.Test(t, func(t *testing.T) {
		s := &advisedStore{machine: newMachine(t, "zones: 3", "drives-per-zone: 1")}
		s.start()
		defer s.halt()
		s.fill()
		s.halt()
		image := s.fs.KillClone()
		s.start()
		s.halt()
		for _, zone := range []string{"a", "b", "c"} {
			s.exchange(s.drive(zone, 1), image, s.drive(zone, 1))
		}
		if s.said = s.do("cairn recover"); !strings.Contains(s.said, "only old images are left") {
			t.Errorf("the plan does not mention old images:\n%s", s.said)
		}
		s.goOn()
		s.start()
		s.wantFilled()
	})
}

func TestRolledBackNodeCatchesUp(t *testing.T) {
	tier.Integration(t)
	t.Chdir(t.TempDir())
	bubble.Test(t, func(t *testing.T) {
		s := &advisedStore{nodes: newCluster(t, []string{"a1", "b1", "c1"})}
		for _, m := range s.nodes {
			defer m.halt()
		}
		s.machine = s.nodes["a1"]
		s.fill()
		time.Sleep(time.Minute)
		s.spread()
		s.rollBackNodes("b1")
		began := time.Now()
		s.condition("drive-rolled-back:b1:"+s.nodes["b1"].drive("b", 1), true)
		if took := time.Since(began); took > time.Minute {
			t.Errorf("the rollback was reported after %v, want a minute at most", took)
		}
		s.caughtUp()
		time.Sleep(time.Minute) // for its new voters
		s.until("status lists the old metadata", func() bool { return len(s.status().SetAside) > 0 })
		for _, old := range s.status().SetAside {
			id := "metadata-set-aside:b1:" + old.Path
			_, command, _ := strings.Cut(s.condition(id, true).Text, "Then run ")
			s.do(strings.Trim(command, "'"))
			s.condition(id, false)
		}
		s.nodes["c1"].halt()
		time.Sleep(10 * time.Second)
		if _, err := s.s3("GET", "/photos/later", nil); err != nil {
			t.Errorf("without another zone: %v", err)
		}
	})
}

// The other machine has no vote, but the newer copy.
func TestRolledBackVoterOfTwoMachinesStops(t *testing.T) {
	tier.Integration(t)
	t.Chdir(t.TempDir())
	bubble.Test(t, func(t *testing.T) {
		network := memnet.New(netsim.New(1))
		a1, b1 := addNode(t, network, "a1"), addNode(t, network, "b1")
		a1.setting("drives-per-zone", "1")
		b1.setting("drives-per-zone", "1")
		a1.setting("cluster-init", "true")
		a1.start()
		defer a1.halt()
		a1.token(b1)
		b1.start()
		defer b1.halt()
		s := &advisedStore{machine: a1, nodes: map[string]*machine{"a1": a1, "b1": b1}}
		s.fill()
		time.Sleep(time.Minute)
		s.rollBackNodes("a1")
		time.Sleep(30 * time.Second)
		s.machine = b1
		s.said = s.do("cairn recover")
		s.wantRejected("a1:")
		s.goOn()
		s.condition("drive-rolled-back:a1:"+a1.drive("a", 1), true)
		s.caughtUp()
		if _, err := s.s3("GET", "/photos/later", nil); err != nil {
			t.Errorf("the object that the image lacks: %v", err)
		}
	})
}

func TestRollbackOfTheOnlyReplicaIsReported(t *testing.T) {
	tier.Integration(t)
	t.Chdir(t.TempDir())
	bubble.Test(t, func(t *testing.T) {
		s := &advisedStore{machine: addNode(t, memnet.New(netsim.New(1)), "a1")}
		s.setting("cluster-init", "true")
		s.setting("meta-voters", "1")
		s.start()
		defer s.halt()
		s.fill()
		time.Sleep(time.Minute)
		replicas, dir := s.status().Groups[0].Replicas, ""
		for _, d := range s.status().Drives {
			if len(replicas) == 1 && d.ID == replicas[0].Drive {
				dir = d.Path
			}
		}
		image := s.snapshotThenWrite(s.machine)[0]
		s.halt()
		s.exchange(dir, image, dir)
		s.start()
		s.condition("drive-rolled-back:a1:"+dir, true)
		s.until("status says that writes are missing", func() bool { return strings.Contains(s.do("cairn status"), "writes may be missing") })
		s.wantFilled()
	})
}

func TestCloneIsReported(t *testing.T) {
	tier.Integration(t)
	t.Chdir(t.TempDir())
	bubble.Test(t, func(t *testing.T) {
		nodes := newCluster(t, []string{"a1", "b1", "c1"})
		for _, m := range nodes {
			defer m.halt()
		}
		a1, c1 := nodes["a1"], nodes["c1"]
		time.Sleep(time.Minute)
		a1.spread()
		clone := addNode(t, c1.network, "c9")
		clone.setting("node", "c1")
		clone.setting("data-dir", c1.dir)
		clone.fs = c1.fs.KillClone()
		clone.launch()
		defer clone.halt()
		if c := a1.condition("node-cloned:c1", true); !strings.Contains(c.Text, "c9:9002") {
			t.Errorf("the condition does not name the clone's address: %s", c.Text)
		}
		clone.halt()
		if said := clone.refusal(); !strings.Contains(said, "counts as a clone") {
			t.Errorf("the clone's restart says %q, want its rejection", said)
		}
	})
}
