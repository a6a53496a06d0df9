//go:build integration

package integration

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/server/status"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/memnet"
	"cairn/test/testkit/tier"
)

// paced is a store with a client, whose probes take as long as the test wants. cairn judges a drive only by its
// probes. TestSlowDrive slows down everything.
type paced struct {
	*machine
	all    []*machine
	victim string // path of a drive of the last machine

	mu    sync.Mutex
	extra func(m *machine, victim bool) time.Duration // added to a probe; nil: nothing
}

// layout is the shape of a store.
type layout struct {
	name          string
	nodes, drives int // drives of each node; a single-node store has three zones of that many
}

func layouts() []layout {
	return []layout{{"single-node", 1, 2}, {"two-drives-per-node", 3, 2}, {"one-drive-per-node", 3, 1}}
}

// run starts the store and its client for the duration of test.
func (l layout) run(t *testing.T, test func(*paced)) {
	t.Run(l.name, func(t *testing.T) {
		t.Chdir(t.TempDir())
		bubble.Test(t, func(t *testing.T) {
			p := l.start(t)
			stop := make(chan struct{})
			var client sync.WaitGroup
			defer func() {
				close(stop)
				client.Wait()
				for _, m := range p.all {
					m.halt()
				}
			}()
			p.fill()
			time.Sleep(time.Minute) // until all drives are in use
			p.spread()
			client.Go(func() { p.write(stop) })
			time.Sleep(20 * time.Second) // cairn learns the usual times of the probes
			test(p)
		})
	})
}

func (l layout) start(t *testing.T) *paced {
	p, network := &paced{}, memnet.New(netsim.New(1))
	for _, name := range []string{"a1", "b1", "c1"}[:l.nodes] {
		var m *machine
		switch {
		case l.nodes == 1:
			m = newMachine(t, "zones: 3")
		case name == "a1":
			m = addNode(t, network, name)
			m.setting("cluster-init", "true")
		default:
			m = addNode(t, network, name)
			p.all[0].token(m)
		}
		m.setting("drives-per-zone", fmt.Sprint(l.drives))
		p.all = append(p.all, m)
		m.start()
	}
	p.machine, p.victim = p.all[0], p.all[l.nodes-1].drive("c", 1)
	for _, m := range p.all {
		m.fs.SetHook(func(op memfs.Op, path string) error {
			if op == memfs.OpWrite && strings.HasSuffix(path, "/probe") {
				time.Sleep(p.takes(m, path == p.victim+"/probe"))
			}
			return nil
		})
	}
	return p
}

// write stores an object on all drives every second.
func (p *paced) write(stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		case <-time.After(time.Second):
		}
		if _, err := p.s3("PUT", "/photos/busy", make([]byte, 130<<10)); err != nil {
			p.Error(err)
		}
	}
}

func (p *paced) takes(m *machine, victim bool) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.extra == nil {
		return time.Millisecond
	}
	return time.Millisecond + p.extra(m, victim)
}

func (p *paced) set(extra func(m *machine, victim bool) time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.extra = extra
}

// delayVictim delays only the probes of the victim.
func (p *paced) delayVictim(by func() time.Duration) {
	p.set(func(_ *machine, victim bool) time.Duration {
		if victim {
			return by()
		}
		return 0
	})
}

// slow returns the drives that the status of the first machine reports as slow.
func (p *paced) slow() (drives []string) {
	for _, c := range p.status().Conditions {
		if c.Name == "drive-slow" {
			drives = append(drives, c.Subject)
		}
	}
	return drives
}

// wantVictim waits until status reports the victim and no other drive. Then it makes all drives fast again.
func (p *paced) wantVictim(what string, within time.Duration) {
	p.Helper()
	began := time.Now()
	for len(p.slow()) == 0 && time.Since(began) <= within {
		time.Sleep(time.Second)
	}
	took := time.Since(began)
	if got := p.slow(); took > within || len(got) != 1 || !strings.HasSuffix(got[0], p.victim) {
		p.Errorf("%s: after %s, the slow drives are %q", what, took, got)
	}
	p.Logf("%s: reported after %s", what, took)
	p.set(nil)
	p.until("no drive is avoided", func() bool {
		return !slices.ContainsFunc(p.status().Drives, func(d status.Drive) bool { return d.Slow })
	})
}

// TestSlowDriveIsReported checks that status names a slow drive within ten seconds.
func TestSlowDriveIsReported(t *testing.T) {
	tier.Integration(t)
	for _, l := range layouts() {
		l.run(t, func(p *paced) {
			p.delayVictim(func() time.Duration { return 9 * time.Millisecond })
			p.wantVictim("ten times slower", 10*time.Second)

			p.delayVictim(func() time.Duration { return 3 * time.Second })
			p.wantVictim("seconds for each write", 10*time.Second)

			if l.drives == 1 {
				return // the remaining cases need another drive on the same machine
			}
			began := time.Now()
			p.delayVictim(func() time.Duration { return max(0, 150*time.Millisecond-time.Since(began)%(170*time.Millisecond)) })
			p.wantVictim("frozen most of the time", 10*time.Second)
		})
	}
}

// TestBusyMachineHasNoSlowDrive checks that load on the machines, or a short delay of one drive, makes no drive slow.
func TestBusyMachineHasNoSlowDrive(t *testing.T) {
	tier.Integration(t)
	for _, l := range layouts() {
		l.run(t, func(p *paced) {
			during := func(what string, d time.Duration, extra func(*machine, bool) time.Duration) {
				p.set(extra)
				time.Sleep(d)
				p.set(nil)
				time.Sleep(15 * time.Second)
				for _, m := range p.all {
					if line := lineOf(m.log.String(), "slower than its peers"); line != "" {
						p.Fatalf("%s: want no slow drive, but the log has %s", what, line)
					}
				}
			}
			during("all drives become slower at the same time", 30*time.Second, func(*machine, bool) time.Duration { return 100 * time.Millisecond })
			during("one drive is slow for three seconds", 3*time.Second, func(_ *machine, victim bool) time.Duration {
				if victim {
					return 100 * time.Millisecond
				}
				return 0
			})
			if l.drives > 1 {
				during("one machine is busy for ten seconds", 10*time.Second, func(m *machine, _ bool) time.Duration {
					if m == p.all[l.nodes-1] {
						return 100 * time.Millisecond
					}
					return 0
				})
			}
			// A third of the times are below 7 ms or above 130 ms.
			random := rand.New(rand.NewPCG(1, 2))
			during("all times vary widely", time.Minute, func(*machine, bool) time.Duration {
				return min(2*time.Second, time.Duration(30e6*math.Exp(1.5*random.NormFloat64())))
			})
		})
	}
}
