package model

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/test/testkit/memfs"
)

// runAndCutPower checks that a change is durable when it is acknowledged. It copies the disks as a power failure at
// that moment would leave them, takes away the drives that may fail according to status, and audits the copy.
func (c *call) runAndCutPower(run func(*call) error) error {
	s := c.site
	if !s.mayDrill(NotDurable) || c.excused(NotDurable, "faults have exceeded the promise", !s.damage.exceeded.IsZero()) ||
		c.excused(NotDurable, "the reference does not know written-back copies", s.name == oldStore && c.imports.started) {
		return run(c)
	}
	var claim tolerance
	if st, err := s.status(); err == nil && s.calm() { // otherwise, the write itself may lower the protection
		claim = parseProtection(st.Protection.Text)
	}
	if s.layout.cluster {
		defer s.delayNode(draw(c, s.machines...))()
	}
	s.lateSyncs.Store(true)
	err := run(c)
	s.lateSyncs.Store(false)
	if err != nil || !s.faultless() {
		return err
	}
	seed := c.random.Uint64()
	copied, lost := s.startCopy(func(mem *memfs.Mem) *memfs.Mem { return mem.CrashClone(seed) }, claim, seed)
	defer copied.killAll()
	c.circumstance = fmt.Sprintf("in a copy that has lost its power and the drives %v at the response to %s, ", lost, c.Operation)
	defer func() { c.circumstance = "" }()
	if c.count(NotDurable); !eventually(startTimeout, func() bool { err = copied.auditCopy(c.Bucket); return err == nil }) {
		c.refute(NotDurable, "%v", err)
	}
	return nil
}

// auditCopy audits the access to a copy, and one of its buckets. Only STANDARD must survive the loss of the drives.
func (s *site) auditCopy(bucket string) error {
	s.bypassRemovedNodes()
	r := s.world.ref
	found, err := s.auditBucket(bucket)
	if err != nil && !errors.Is(err, errAbandoned) {
		return err
	}
	for _, v := range slices.Backward(found.sorted(r)) {
		if v.marker || found[v].StorageClass != "STANDARD" || v.on(s.name).damaged {
			continue
		}
		if _, err := s.auditVersion(v); err != nil && !errors.Is(err, errArchived) && r.required(v, s.name) {
			return &readError{v, err}
		}
	}
	return s.auditAccess()
}

// delayNode lets a response overtake what the other nodes send to a machine, unless the response waits for it.
func (s *site) delayNode(m *machine) (end func()) {
	w, before := s.world, s.world.rules
	w.setRules(append(slices.Clone(before), netsim.Rule{From: "zone:" + s.name, To: "node:" + m.host, OneWay: true, Latency: netsim.Duration(300 * time.Millisecond)}))
	return func() { w.setRules(before) }
}

// delaySync lets other goroutines overtake a sync, on some disks for longer than on others. A sync takes no simulated
// time, so it would otherwise end before even a response that has not waited for it.
func (s *site) delaySync(device uint64) {
	for n := 100 << (device % 4); n > 0 && s.lateSyncs.Load(); n-- {
		runtime.Gosched()
	}
}
