package model

import (
	"context"
	"fmt"
	"net/http"
	"path"
	"slices"
	"time"

	"cairn/server/admin"
	"cairn/test/testkit/memfs"
)

// What the histories have met, for the tests that require it.
const (
	drilledBackup  = "drill of a backup round"
	drilledTier    = "drill of a tier round"
	restoredStore  = "restored store"
	relinkedObject = "object found in a tier after a restore of metadata"
)

// newOffsiteStore returns a store that has an empty machine.
func (w *world) newOffsiteStore(layout string, r rights) *offsiteStore {
	o, original := w.offsite, w.sites[0]
	o.sitesMade++
	s := w.newSite(SiteSetup{fmt.Sprint("copy", o.sitesMade, "-"), layout, newestFormat, true}, w.network)
	s.root, s.plainObjects = original.root, true
	s.newMachine(s.layout.zones[0], s.layout.drives).drill = r == mayRead
	store := &offsiteStore{site: s, label: s.machines[0].name, mayBeRemote: true, isRestored: true}
	s.machines[0].restored = store
	o.admit(store, r)
	return store
}

// restore runs 'cairn restore store', and starts the store. It reports false if a fault of the provider excuses a failure.
func (s *offsiteStore) restore(r listedRound) bool {
	w, m := s.world, s.machines[0]
	args := append(w.cloudFlags(), "s3://"+r.bucket, "--passphrase", w.offsite.passphrase, "--round", r.label(), "--config", m.configFile())
	if _, err := m.run("restore store", args...); err != nil {
		if !w.excused(FalseRound, "the provider has a fault, or has lost a file", w.offsite.mayHaveDamaged(r)) {
			w.violate(FalseRound, "%v is listed, but its restore fails with %v", r, err)
		}
		return false
	}
	if m.start(); !eventually(startTimeout, m.ready) {
		w.violate(FalseRound, "the restore of %v does not start: %s", r, s.lastExit)
	}
	return true
}

// mayHaveDamaged reports whether the provider may have taken files from a round.
func (o *offsiteState) mayHaveDamaged(r listedRound) bool {
	return o.faulty || !r.from.After(o.lossAt[r.bucket])
}

// auditRound checks that a restored store has the objects of its round, and takes them as its ledger. A tier round has all
// names, but only the data of the tier.
func (s *offsiteStore) auditRound(r listedRound) {
	w := s.world
	w.circumstance = fmt.Sprintf("after the restore of %v, ", r)
	defer func() { w.circumstance = "" }()
	s.ledger = r.by.ledger.heldBy(s.site, r.span, FalseRound)
	for i, e := range s.ledger {
		promised := r.complete || (e.tierBucket == r.bucket && r.by.isInTier(e, r.span))
		if err := s.readEntry(e); err != nil && promised && !w.offsite.mayHaveDamaged(r) {
			w.violate(FalseRound, "a read of %v fails with %v", e, err)
		}
		s.ledger[i].tiered = time.Time{}
	}
}

// drillRound opens the oldest round of a bucket, its latest one, or any.
func drillRound(c *offsiteCall) error {
	rounds := c.listedRounds(c.Bucket)
	if len(rounds) == 0 {
		return errSkip
	}
	c.drillRound(rounds[oneOf(c.call, 0, len(rounds)-1, c.random.IntN(len(rounds)))])
	return nil
}

// drillRound opens a round read-only, beside the stores that run. A complete one must need no other bucket.
func (w *world) drillRound(r listedRound) {
	s := w.newOffsiteStore("one-drive", mayRead)
	defer s.killAll()
	if cloud := w.offsite.cloud; r.complete {
		cloud.change(func() { cloud.only[s] = r.bucket })
	}
	if !s.restore(r) {
		return
	}
	s.auditRound(r)
	if _, err := s.send(request{method: http.MethodPut, bucket: ledgerVersioned, key: "drill"}); err == nil {
		w.refute(DrillWrites, "the drill of %v accepts a PUT", r)
	}
	// The provider notices if one of these has an effect.
	_, _ = s.run("confirm", "--yes")
	_, _ = s.run("backup start")
	time.Sleep(10 * time.Second)
	if !w.offsite.faulty {
		w.offsite.drilled[r.name()] = w.offsite.cloud.deleted()
	}
	w.report(Event{Checked: []string{map[string]string{backupKind: drilledBackup, tierKind: drilledTier}[r.kind]}})
}

// restoreStore restores a backup on an empty machine, beside the store that runs.
func restoreStore(c *offsiteCall) error {
	if len(c.stores) > 1 || c.faulty {
		return errSkip
	}
	rounds := filter(c.listedRounds(c.Bucket), func(r listedRound) bool { return r.complete && !c.mayHaveDamaged(r) })
	if len(rounds) == 0 {
		return errSkip
	}
	r := rounds[oneOf(c.call, len(rounds)-1, 0, c.random.IntN(len(rounds)))]
	s := c.newOffsiteStore(oneOf(c.call, "one-drive", "two-drives", "one-drive", "three-drives"), mayLease)
	s.restore(r)
	s.auditRound(r)
	c.stores, c.needed[r.bucket] = append(c.stores, s), true
	c.report(Event{Checked: []string{restoredStore}})
	buckets, err := admin.GetBackup.Call(context.Background(), s.machines[0].adminClient(), admin.None{})
	for _, b := range buckets {
		name := path.Base(b.Location)
		if s.opened = append(s.opened, name); b.Schedule != nil {
			s.backupTo = name
		}
		if len(b.Classes) > 0 {
			s.tierTo = name
		}
	}
	if s.backupTo == "" {
		c.refute(FalseRound, "%v is restored from %v, but has no backup: %v", s, r, err)
	}
	return nil
}

// restoreOwnMetadata restores a backup of only the metadata, after which the store must delete nothing either.
func restoreOwnMetadata(c *offsiteCall) error {
	s := c.store
	if s.layout.cluster || s.unconfirmed || c.faulty {
		return errSkip
	}
	if err := s.backUp(); err != nil {
		return err
	}
	c.returnToMetadataBackup()
	return nil
}

// restoreBeforeMove restores metadata that names local chunks, which were freed after their data had moved to the tier.
func restoreBeforeMove(c *offsiteCall) error {
	s := c.store
	if s.layout.cluster || !c.hasWorkingTier() {
		return errSkip
	}
	c.refusePuts(s.tierTo + "/" + packsFolder)
	i := c.putMovable(tierClass)
	err := s.backUp()
	if c.heal(); err != nil {
		return err
	}
	c.awaitTiered(i)
	s.awaitRemovalOfGarbage()
	if c.choose(2) == 1 { // the last round does not name the data
		again := s.ledger[i]
		s.deleteEntry(i)
		serial := c.cloud.lastSerial()
		if _, err := s.run("site add", append(c.cloudFlags(), cloudName, "--kind", "s3", "--replace", "--yes")...); err != nil {
			c.violate(RefusedStep, "%v cannot register its site again, which requests a round: %v", s, err)
		}
		s.awaitRound(s.tierTo, serial)
		s.stopAll()
		time.Sleep(time.Millisecond)
		again.written = span{time.Now(), time.Now()} // by the restore
		s.ledger = append(s.ledger, again)
	}
	c.returnToMetadataBackup()
	c.report(Event{Checked: []string{relinkedObject}})
	return nil
}

func (c *offsiteCall) returnToMetadataBackup() {
	s := c.store
	s.stopAll()
	c.admit(s, mayLease)
	if err := s.restoreBackup("--replace"); err != nil {
		c.violate(NoService, "%v cannot restore its metadata: %v", s, err)
	}
	s.resume()
	s.auditLedger()
}

// confirmStore confirms the stores that wait for it.
func confirmStore(c *offsiteCall) error {
	waiting := filter(c.stores, func(s *offsiteStore) bool { return s.unconfirmed })
	if len(waiting) == 0 {
		return errSkip
	}
	for _, s := range waiting {
		time.Sleep(10 * time.Second) // in which it must not change the bucket
		c.admit(s, mayPrune)
		if _, err := s.run("confirm", "--yes"); err != nil {
			c.violate(RefusedStep, "%v cannot be confirmed: %v", s, err)
		}
	}
	return nil
}

// cloneStore starts a copy of a store's only machine. A day passes, because nothing protects the data of a copy before it
// has written a round.
func cloneStore(c *offsiteCall) error {
	from := c.store
	if from.layout.cluster || len(c.stores) > 1 || from.unconfirmed || c.faulty {
		return errSkip
	}
	c.sitesMade++
	clone, m := *from, from.machines[0]
	clone.site, clone.label = from.shadow(c.network), fmt.Sprint("clone", c.sitesMade)
	clone.ledger, clone.recalls, clone.opened = slices.Clone(from.ledger), slices.Clone(from.recalls), slices.Clone(from.opened)
	clone.root, clone.plainObjects = from.root, true
	from.whileFrozen(func() { clone.machines = []*machine{m.clone(clone.site, clone.label, (*memfs.Mem).KillClone)} })
	c.admit(&clone, mayPrune)
	c.stores = append(c.stores, &clone)
	clone.resume()
	c.passDays(1)
	return nil
}

// destroyStore burns one of two stores.
func destroyStore(c *offsiteCall) error {
	if len(c.stores) < 2 {
		return errSkip
	}
	c.store.killAll()
	c.stores = filter(c.stores, func(s *offsiteStore) bool { return s != c.store })
	c.destroyed = append(c.destroyed, c.store)
	return nil
}
