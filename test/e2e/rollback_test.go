//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"cairn/server/status"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	waitfor "cairn/test/testkit/wait"
)

// snapshot copies the data directory of a process, with its drives, while the process is frozen.
func (p *process) snapshot(to string) {
	p.t.Helper()
	signal := func(s syscall.Signal) {
		if err := p.cmd.Process.Signal(s); err != nil {
			p.t.Fatal(err)
		}
	}
	signal(syscall.SIGSTOP)
	defer signal(syscall.SIGCONT)
	time.Sleep(200 * time.Millisecond) // system calls in progress end
	copyTree(p.t, p.data, to)
}

// TestEachNodeIsRolledBackUnderLoad restores a snapshot of each node in turn. Once status says healthy, each zone in
// turn is stopped, and everything that was acknowledged is read.
func TestEachNodeIsRolledBackUnderLoad(t *testing.T) {
	tier.Release(t)
	c := startNodes(t, 3, 1)
	writers := newWriters(4, seed.Of(t))
	for z, p := range c.all {
		observer, image := c.others(z)[0], filepath.Join(t.TempDir(), "image")
		stop := c.write(writers, c.others(z))
		time.Sleep(time.Second)
		p.snapshot(image)
		time.Sleep(5 * time.Second) // the writes that the snapshot lacks
		p.kill()
		stop()
		if err := os.RemoveAll(p.data); err != nil {
			t.Fatal(err)
		}
		copyTree(t, image, p.data)
		began := time.Now()
		p.launch()
		waitfor.Until(t, time.Minute, "status reports the rollback of "+c.names[z], func() bool {
			return slices.ContainsFunc(observer.status().Conditions, func(found status.Condition) bool {
				return found.Name == "drive-rolled-back" && strings.HasPrefix(found.Subject, c.names[z]+":")
			})
		})
		reported := time.Since(began)
		observer.awaitHealthy()
		t.Logf("%s: reported after %.0f s, healthy after %.0f s", c.names[z], reported.Seconds(), time.Since(began).Seconds())
		for _, stopped := range []int{(z + 1) % 3, (z + 2) % 3, z} {
			stopAll(t, c.zone(stopped))
			c.serving(c.others(stopped), "stopping "+c.names[stopped])
			for _, w := range writers {
				w.check(t, c.others(stopped)[0].client(), c.bucket, true)
			}
			startAll(c.zone(stopped))
			c.serving(c.all, "starting "+c.names[stopped])
			observer.waitWhole(clusterMax)
		}
	}
	c.wantClean()
}

// awaitHealthy waits until the line "data" of 'cairn status' says healthy.
func (p *process) awaitHealthy() {
	p.t.Helper()
	waitfor.Until(p.t, clusterMax, "status says healthy", func() bool {
		_, out, _ := p.cairn("status")
		return strings.Contains(strings.Join(strings.Fields(out), " "), "data healthy")
	})
}
