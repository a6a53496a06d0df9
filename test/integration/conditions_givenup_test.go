//go:build integration

package integration

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/server/status"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// giveUp repeats --lost for a retiring drive until its metadata replicas have been replaced.
func (m *machine) giveUp(drive string) {
	m.Helper()
	wait.NoError(m, 10*time.Minute, func() error {
		if _, failed := m.run("cairn drive retire --lost " + drive); failed != "" {
			return errors.New(failed)
		}
		return nil
	})
}

func TestSalvageRecoversWhatLostHasGivenUp(t *testing.T) {
	tier.Integration(t)
	t.Chdir(t.TempDir())
	bubble.Test(t, func(t *testing.T) {
		m := newMachine(t, "zones: 1", "drives-per-zone: 5")
		m.start()
		defer m.halt()
		m.do("cairn protect drives=1 --yes")
		time.Sleep(2 * time.Minute) // until new objects get that level
		m.fill()
		st := m.status()
		lost := slices.DeleteFunc(st.Drives, func(d status.Drive) bool { // a majority of the metadata must remain
			return slices.ContainsFunc(st.Groups[0].Replicas[:3], func(r status.Replica) bool { return r.Drive == d.ID })
		})
		m.halt()
		for _, d := range lost {
			m.must(m.fs.Rename(d.Path, d.Path+"-away"))
		}
		m.start()
		time.Sleep(time.Minute) // until the drives are down
		for _, d := range lost {
			m.do("cairn drive retire --force " + topology.ShellArgument(d.Path))
			m.giveUp(topology.ShellArgument(d.Path))
		}
		time.Sleep(time.Minute)
		m.says(false, "cairn verify", "'cairn salvage get --output DIR DRIVE...'")
		m.halt()

		_, err := vfs.Clone(m.fs, vfs.Default, filepath.Dir(lost[0].Path), "drives") // salvage reads only real files
		m.must(err)
		drives, err := filepath.Glob("drives/*")
		m.must(err)
		out := m.do("cairn salvage get --output found " + strings.Join(drives, " "))
		files, err := filepath.Glob("found/*-3@*")
		if err != nil || len(files) != 1 {
			t.Fatalf("want one file for the largest object, got %v and %v after\n%s", files, err, out)
		}
		if got, err := os.ReadFile(files[0]); err != nil || !bytes.Equal(got, bytes.Repeat([]byte{3}, sizes()[3])) {
			t.Errorf("want the largest object from the drives, got %d bytes and %v", len(got), err)
		}
	})
}

func TestAdviceForADeadDriveOfALeavingNodeCanBeFollowed(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		nodes := newCluster(t, []string{"a1", "b1", "c1", "c2"})
		for _, m := range nodes {
			defer m.halt()
		}
		m, leaver := nodes["a1"], nodes["c2"]
		m.fill()
		time.Sleep(time.Minute)     // until the metadata is on all nodes
		m.do("cairn cluster pause") // so that the removal does not end first
		leaver.halt()
		m.must(leaver.fs.RemoveTree(leaver.drive("c", 1)))
		leaver.launch()         // its health check fails as long as it lacks the voter of that drive
		time.Sleep(time.Minute) // until the drive is down
		drive := topology.ShellArgument("c2:" + leaver.drive("c", 1))

		m.do("cairn cluster leave c2")
		m.do(advice(m.says(false, "cairn drive replace "+drive, "'cairn cluster leave c2 --cancel'"))[0])
		m.says(false, "cairn drive replace "+drive, "mount a disk there")

		m.do("cairn cluster leave c2")
		m.says(false, "cairn cluster leave c2 --lost", "'cairn drive retire NODE:PATH'")
		m.do("cairn drive retire " + drive)
		m.giveUp(drive)
		m.wantFilled()
	})
}
