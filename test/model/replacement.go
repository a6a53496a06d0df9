package model

import (
	"slices"
	"time"

	"cairn/server/status"
	"cairn/test/testkit/memfs"
)

// replaceNode loses a machine whose loss the store has promised to survive, joins an equal one under a new name, and
// removes the old one. That must rebuild the missing shards once, and rewrite nothing.
func replaceNode(c *call) error {
	s := c.site
	if len(s.machines) < 3 {
		return errSkip
	}
	before, _, err := c.prepareOutage()
	if err != nil {
		return err
	}
	old := oneOf(c, s.machines[1:]...)
	if old.witness || !s.allowDamage(old.drives...) {
		return errSkip
	}
	old.kill((*memfs.Mem).KillClone)
	old.lost, old.leaving = true, true
	s.reshape()
	time.Sleep(takeoverTime)
	if err := s.join(s.newMachine(old.zone, len(old.drives))); err != nil {
		old.leaving = false // the operator tries again
		return err
	}
	time.Sleep(oneOf(c, 10*time.Second, 10*time.Minute))

	var held int64
	for _, d := range before.Drives {
		if d.Node == old.name {
			held += d.BytesLive
		}
	}
	c.count(WrongReplacement)
	plan, err := s.runRemoval("cluster leave", old.name)
	if err != nil || len(plan.Who) != 1 || plan.Rewritten > 0 || plan.Bytes > held+held/10 {
		c.refute(WrongReplacement, "want the removal of %s to write the %d bytes that it held, got %+v and %v", old.name, held, plan, err)
	}
	after := s.awaitRepair()
	if slices.Contains(s.machines, old) || !healthy(after) || after.Protection.Planned != before.Protection.Planned {
		c.refute(WrongReplacement, "want %s to leave, and %s to be as safe as before, got %+v and %q",
			old.name, s.name, after.Removals, after.Warnings)
	}
	for _, was := range before.PGs {
		kept := func(is status.PGs) bool {
			return is.Class == was.Class && is.Scheme == was.Scheme && is.Count >= was.Count
		}
		planned := func(p status.Plan) bool { return p.Class == was.Class && p.Scheme == was.Scheme }
		if was.Class != "ONEZONE_IA" && slices.ContainsFunc(before.Plans, planned) && !slices.ContainsFunc(after.PGs, kept) {
			c.refute(WrongReplacement, "want the replacement of %s to keep the placement groups %+v, got %+v", old.name, was, after.PGs)
		}
	}
	return nil
}

// runRemoval runs a command that prints the plan of a removal.
func (s *site) runRemoval(command string, args ...string) (status.RemovalPlan, error) {
	var message struct{ Result status.RemovalPlan }
	err := s.runJSON(&message, command, args...)
	return message.Result, err
}
