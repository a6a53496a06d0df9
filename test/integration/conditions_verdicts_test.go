//go:build integration

package integration

import (
	"bytes"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/server/status"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/tier"
)

// threeNodes returns a filled cluster whose metadata is in all zones. Commands go to a1.
func threeNodes(t *testing.T) *advisedStore {
	s := &advisedStore{nodes: newCluster(t, []string{"a1", "b1", "c1"})}
	s.machine = s.nodes["a1"]
	for _, m := range s.nodes {
		t.Cleanup(m.halt)
	}
	s.fill()
	time.Sleep(time.Minute)
	s.spread()
	return s
}

func (m *machine) lostKeys() (keys []string) {
	for _, o := range m.status().Redundancy.Lost {
		keys = append(keys, o.Key)
	}
	return keys
}

// eachRow calls fn for the rows of the state in dir, which is on drive, if their keys contain a text.
func (m *machine) eachRow(drive, dir, text string, fn func(db *pebble.DB, key []byte)) {
	m.Helper()
	readable, err := harness.Readable(m.fs, m.dir, []string{drive})
	m.must(err)
	db, err := pebble.Open(filepath.Join(dir, "state"), &pebble.Options{FS: readable, Logger: quietLog{}})
	m.must(err)
	it, err := db.NewIter(nil)
	m.must(err)
	for it.First(); it.Valid(); it.Next() {
		if bytes.Contains(it.Key(), []byte(text)) {
			fn(db, it.Key())
		}
	}
	m.must(it.Close())
	m.must(db.Flush())
	m.must(db.Close())
}

// One replica has a row that all others lack. It is on the node that verifies, or on another one.
func TestDifferingReplicaIsSetAside(t *testing.T) {
	tier.Integration(t)
	for _, verifier := range []string{"a1", "b1"} {
		t.Run(verifier, func(t *testing.T) {
			t.Chdir(t.TempDir())
			bubble.Test(t, func(t *testing.T) {
				s := threeNodes(t)
				b1 := s.nodes["b1"]
				_, err := s.s3("PUT", "/photos/needle", []byte("x"))
				s.must(err)
				time.Sleep(5 * time.Minute)
				b1.halt()
				dir := ""
				for n := 1; n <= 2 && dir == ""; n++ {
					b1.eachRow(b1.drive("b", n), b1.drive("b", n), "needle", func(db *pebble.DB, key []byte) {
						dir = b1.drive("b", n)
						value, closer, err := db.Get(key)
						s.must(err)
						s.must(db.Set(bytes.Replace(key, []byte("needle"), []byte("unique"), 1), value, nil))
						s.must(closer.Close())
					})
				}
				b1.start()
				time.Sleep(10 * time.Second)
				if out, _ := s.nodes[verifier].run("cairn verify --repair"); !strings.Contains(out, "it was replaced with a copy") {
					t.Fatalf("the replica was not replaced: %s", out)
				}
				time.Sleep(2 * time.Minute)
				kept := s.status().SetAside
				if len(kept) != 1 || filepath.Dir(kept[0].Path) != dir {
					t.Fatalf("set aside: %+v, want one directory in %s", kept, dir)
				}
				found := false
				b1.eachRow(dir, filepath.Join(kept[0].Path, "state.copy"), "unique", func(*pebble.DB, []byte) { found = true })
				if !found {
					t.Error("the copy lacks the row that only this replica had")
				}
			})
		})
	}
}

// Two of three nodes are rolled back, so most shards of the object "later" are gone. A verification runs before their
// drives are in use again.
func TestVerdictsAfterRecoveryNameOnlyObjectsThatAreLost(t *testing.T) {
	tier.Integration(t)
	t.Chdir(t.TempDir())
	bubble.Test(t, func(t *testing.T) {
		s := threeNodes(t)
		s.do("cairn verify")
		s.rollBackNodes("b1", "c1")
		time.Sleep(time.Minute)
		s.said = s.do("cairn recover")
		s.goOn()
		if st := s.status(); st.Redundancy.Whole || !slices.ContainsFunc(st.Drives, func(d status.Drive) bool { return d.Fails() }) {
			t.Errorf("want drives that do not work yet, and data that is not healthy:\n%s", s.do("cairn status"))
		}
		if out, _ := s.run("cairn verify"); strings.Contains(out, "data lost") {
			t.Errorf("drives that are out of use make objects lost:\n%s", out)
		}
		s.until("the lost object is listed", func() bool {
			lost := s.lostKeys()
			if slices.ContainsFunc(lost, func(key string) bool { return key != "later" }) {
				t.Fatalf("%q are listed as lost", lost)
			}
			return len(lost) > 0
		})
		s.wantFilled()
	})
}

// The backup has an object whose shards were deleted afterwards.
func TestNotHealthyAfterRestoreWithoutData(t *testing.T) {
	tier.Integration(t)
	t.Chdir(t.TempDir())
	bubble.Test(t, func(t *testing.T) {
		m := newMachine(t, "zones: 3", "drives-per-zone: 1")
		m.start()
		defer m.halt()
		m.fill()
		m.do("cairn verify")
		m.do("cairn backup metadata --output backup")
		_, err := m.s3("DELETE", "/photos/2", nil)
		m.must(err)
		time.Sleep(10 * time.Minute)
		m.halt()
		m.do("cairn restore metadata --from backup --replace")
		m.start()
		m.until("the object is listed as lost", func() bool {
			if m.status().Redundancy.Whole {
				t.Fatalf("an object has no data:\n%s", m.do("cairn status"))
			}
			return slices.Equal(m.lostKeys(), []string{"2"})
		})
		_, err = m.s3("DELETE", "/photos/2", nil)
		m.must(err)
		m.until("the data is healthy", func() bool { return m.status().Redundancy.Whole })
	})
}
