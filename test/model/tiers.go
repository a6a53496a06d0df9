package model

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

// What the histories have met, for the tests that require it.
const (
	tieredObject = "object read from a tier"
	dataAtHome   = "all data at home"
)

// assignTier assigns both classes to a bucket at the provider, or to the drives if that is empty.
func (c *offsiteCall) assignTier(bucket string) error {
	s, medium, args := c.store, "any", []string(nil)
	if bucket != "" {
		medium, args = cloudName+"/"+bucket, c.passphraseFor(bucket)
		s.mayBeRemote, c.needed[bucket] = true, true
	}
	if bucket != s.tierTo {
		s.recalls = append(s.recalls, time.Now())
	}
	err := c.do("media", append(args, "--yes", tierClass+"="+medium+","+archiveClass+"="+medium)...)
	if err == nil {
		s.tierTo = bucket
	}
	return err
}

func startTier(c *offsiteCall) error {
	if c.faulty || c.store.unconfirmed {
		return errSkip
	}
	if err := c.assignTier(c.Bucket); err != nil {
		c.violate(RefusedStep, "%v cannot use %s as a tier: %v", c.store, c.Bucket, err)
	}
	serial := c.cloud.lastSerial()
	c.awaitTiered(c.putMovable(tierClass))
	c.store.awaitRound(c.Bucket, serial)
	c.store.noteTiered()
	return nil
}

// readsRemotely reports whether an object is read from the provider.
func (s *offsiteStore) readsRemotely(e ledgerEntry) bool {
	cloud := s.world.offsite.cloud
	reads := cloud.packReads(s)
	return s.readEntry(e) == nil && cloud.packReads(s) >= reads+2 // a background job may have read once
}

// awaitTiered requires that an object of the ledger moves to the tier.
func (c *offsiteCall) awaitTiered(i int) {
	s := c.store
	if !eventually(repairTimeout, func() bool { return s.readsRemotely(s.ledger[i]) }) {
		out, _ := s.run("status")
		c.violate(NoProgress, "%v does not move %v to its tier: %s", s, s.ledger[i], out)
	}
	s.ledger[i].tiered, s.ledger[i].tierBucket = time.Now(), s.tierTo
	c.report(Event{Checked: []string{tieredObject}})
}

// noteTiered records which objects have moved, because later rounds must restore those.
func (s *offsiteStore) noteTiered() {
	if s.isRestored || len(s.recalls) != 1 { // they may be in another bucket
		return
	}
	for i, e := range s.ledger {
		if e.exists() && e.movable() && e.tiered.IsZero() && s.readsRemotely(e) {
			s.ledger[i].tiered, s.ledger[i].tierBucket = time.Now(), s.tierTo
		}
	}
}

// isInTier reports whether the data of an entry was certainly in the store's tier during a span.
func (s *offsiteStore) isInTier(e ledgerEntry, at span) bool {
	recalled := slices.ContainsFunc(s.recalls, func(t time.Time) bool { return !t.Before(e.tiered) && !t.After(at.to) })
	return !e.tiered.IsZero() && e.tiered.Before(at.from) && !recalled
}

func (c *offsiteCall) hasWorkingTier() bool {
	return c.store.tierTo != "" && !c.store.unconfirmed && !c.faulty
}

func disturbMove(c *offsiteCall) error {
	if !c.hasWorkingTier() {
		return errSkip
	}
	var i int
	err := c.disturb(func() error {
		i = c.putMovable(tierClass)
		return nil
	})
	if c.store.ledger[i].exists() && !c.faulty {
		c.awaitTiered(i)
	}
	c.store.auditLedger()
	return err
}

func (s *offsiteStore) awaitRemovalOfGarbage() {
	s.require(SpaceKept, func() error {
		n, err := s.countUnusedShards()
		if n.garbage > 0 {
			return fmt.Errorf("it keeps %d shards that it no longer needs", n.garbage)
		}
		return err
	})
}

// refusePuts makes the provider full for the files in BUCKET/FOLDER.
func (c *offsiteCall) refusePuts(folder string) {
	c.refuse(func(r *http.Request) int {
		if r.Method == http.MethodPut && strings.HasPrefix(r.URL.Path, "/"+folder) {
			return http.StatusInsufficientStorage
		}
		return 0
	})
}

// moveWithoutRounds lets the provider accept packs, but no manifests. The local copy of a moved object must stay until it
// accepts them again.
func moveWithoutRounds(c *offsiteCall) error {
	s := c.store
	if !c.hasWorkingTier() {
		return errSkip
	}
	s.awaitRemovalOfGarbage()
	c.refusePuts(s.tierTo + "/" + roundsFolder)
	c.awaitTiered(c.putMovable(tierClass))
	if c.choose(2) == 1 {
		s.cutAllPower()
		s.resume()
	}
	time.Sleep(time.Minute)
	if n, err := s.countUnusedShards(); err == nil && n.garbage == 0 {
		c.refute(EarlyLocalDelete, "%v has removed the shards of a moved object, although no round names its pack", s)
	}
	c.count(EarlyLocalDelete)
	c.heal()
	s.awaitRemovalOfGarbage()
	return nil
}

// retrieveArchive lets the provider archive the data of an object. RestoreObject may complete only when that is readable.
func retrieveArchive(c *offsiteCall) error {
	s := c.store
	if !c.hasWorkingTier() {
		return errSkip
	}
	i := c.putMovable(archiveClass)
	c.awaitTiered(c.putMovable(tierClass)) // the first one cannot be read, and moves in the same pass
	time.Sleep(10 * time.Second)
	c.faulty = true
	c.cloud.change(func() {
		for _, f := range c.cloud.below(s.tierTo + "/" + packsFolder) {
			f.archived = true
		}
	})
	defer c.heal()
	e := s.ledger[i]
	r := e.request(http.MethodPost)
	r.query.Set("restore", "")
	r.body = []byte("<RestoreRequest><Days>30</Days></RestoreRequest>")
	s.change(r)
	if !eventually(time.Hour, func() bool {
		resp, err := s.send(e.request(http.MethodHead))
		return err == nil && strings.Contains(resp.header.Get("X-Amz-Restore"), `ongoing-request="false"`)
	}) {
		c.violate(NoProgress, "RestoreObject of %v at %v does not complete", e, s)
	}
	if err := s.readRestored(e); err != nil {
		c.refute(FalseRetrieval, "RestoreObject of %v at %v is complete, but a read fails with %v", e, s, err)
	}
	c.count(FalseRetrieval)
	return nil
}

// endTier brings all data home, also that of a restore. Afterwards, the store must not need the provider.
func endTier(c *offsiteCall) error {
	s := c.store
	if !s.mayBeRemote || s.unconfirmed || c.faulty {
		return errSkip
	}
	if err := c.assignTier(""); err != nil {
		c.violate(RefusedStep, "%v cannot bring its tier home: %v", s, err)
	}
	if !eventually(repairTimeout, func() bool { return !s.auditLedger() }) {
		out, _ := s.run("status")
		c.violate(NoProgress, "%v still reads from the provider: %s", s, out)
	}
	s.mayBeRemote, s.isRestored = false, false
	c.refuse(func(*http.Request) int { return http.StatusServiceUnavailable })
	s.auditLedger()
	c.heal()
	c.report(Event{Checked: []string{dataAtHome}})
	return nil
}
