package model

import (
	"slices"
	"strings"
	"time"

	"cairn/server/status"
	"cairn/test/testkit/memfs"
)

// successorWait is how long docs/start/failed-node.md says that an empty machine waits for the node of its name.
const successorWait = 5 * time.Minute

// reinstallNode empties a machine whose loss the store has promised to survive, or only its system disk, and starts it
// with a token, with the same or other drive directories. It must wait, and then restore the protection without a
// command. The predecessor must stay out.
func reinstallNode(c *call) error {
	s := c.site
	if len(s.machines) < 3 {
		return errSkip
	}
	if lost := filter(s.machines, func(m *machine) bool { return m.lost }); len(lost) > 0 && s.restored {
		return c.reinstallGivenUp(lost)
	}
	if _, _, err := c.prepareOutage(); err != nil {
		return err
	}
	m := oneOf(c, s.machines...)
	emptied, keepsDrives := m.disks(), c.Variant%2 == 1
	if !keepsDrives && !s.allowDamage(m.drives...) {
		return errSkip
	}
	if keepsDrives {
		emptied = []*disk{m.system}
		time.Sleep(30 * time.Second) // the drives store a new key within seconds
	}
	before, err := s.status()
	if err != nil {
		return err
	}
	m.kill((*memfs.Mem).KillClone)
	predecessor := m.clone(s.shadow(s.network), m.host+"-before", (*memfs.Mem).KillClone)
	for _, d := range emptied {
		if d != m.system && c.Variant%4 == 2 {
			d.mountPoint += "n"
		}
		d.format()
	}
	s.snapshot = savepoint{} // it has the predecessor
	time.Sleep(takeoverTime)
	token, err := s.run("cluster token")
	if err != nil {
		m.lost = true
		return err
	}
	m.bootstrap = "join-token: " + strings.TrimSpace(token)
	c.count(WrongSuccessor)
	if m.start(); eventually(successorWait-2*takeoverTime, m.ready) {
		c.refute(WrongSuccessor, "an empty machine has taken the place of %s, which may only be rebooting", m.name)
	}
	if !eventually(startTimeout, m.ready) {
		c.refute(WrongSuccessor, "want an empty machine to take the place of %s. %s", m.name, s.lastExit)
	}
	predecessor.start()
	defer predecessor.stop()
	if !eventually(startTimeout, func() bool { return !predecessor.running() }) ||
		!strings.Contains(predecessor.site.lastExit, "another one has joined") {
		c.refute(WrongSuccessor, "want the predecessor of %s to stop and say why, got %q", m.name, predecessor.site.lastExit)
	}
	if !eventually(repairTimeout, func() bool { st, err := s.status(); return err == nil && healthy(st) && !lacksVoter(st) }) {
		c.refute(WrongSuccessor, "want %s to become healthy without a command after the successor of %s has joined", s.name, m.name)
	}
	after, err := s.status()
	if err != nil {
		return err
	}
	if slices.ContainsFunc(after.Conditions, func(now status.Condition) bool {
		return now.Name == "node-cloned" && !slices.ContainsFunc(before.Conditions, func(c status.Condition) bool { return c.ID() == now.ID() })
	}) {
		c.refute(WrongSuccessor, "status calls the predecessor of %s a clone: %q", m.name, after.Warnings)
	}
	for _, d := range after.Drives {
		if keepsDrives && d.Node == m.name && !slices.ContainsFunc(before.Drives, func(b status.Drive) bool { return b.ID == d.ID }) {
			c.refute(WrongSuccessor, "want the reinstalled %s to keep its drives, but %s is new", m.name, d.Path)
		}
	}
	return nil
}

// reinstallGivenUp starts empty machines in place of those that a recovery has given up. They must join without a
// command if the survivor has every object.
func (c *call) reinstallGivenUp(lost []*machine) error {
	s := c.site
	if slices.ContainsFunc(c.ref.versions, func(v *version) bool { return v.on(s.name).damaged }) {
		return errSkip
	}
	time.Sleep(time.Minute) // until they count as down
	for _, m := range lost {
		token, err := s.run("cluster token")
		if err != nil {
			return err
		}
		for _, d := range m.disks() {
			d.destroyed = false
			d.plug()
			d.format()
		}
		m.bootstrap, m.lost = "join-token: "+strings.TrimSpace(token), false
		m.start()
	}
	c.count(WrongSuccessor)
	for _, m := range lost {
		if !eventually(successorWait+startTimeout, m.ready) {
			c.refute(WrongSuccessor, "want an empty machine to take the place of %s after the recovery. %s", m.name, s.lastExit)
		}
	}
	return nil
}
