package model

import (
	"errors"
	"net/http"
	"time"
)

// What the histories have met, for the tests that require it.
const (
	refusedRead    = "remote read refused"
	pausedWrite    = "fault in a round or move"
	roundAfterLoss = "round after a lost file"
)

// failCloud takes the provider down, changes its credentials, or fills it up.
func failCloud(c *offsiteCall) error {
	status := oneOf(c.call, http.StatusServiceUnavailable, http.StatusForbidden, http.StatusInsufficientStorage)
	c.refuse(func(r *http.Request) int {
		if status == http.StatusInsufficientStorage && r.Method != http.MethodPut {
			return 0
		}
		return status
	})
	c.store.auditLedger()
	return nil
}

func (o *offsiteState) refuse(refuses func(*http.Request) int) {
	o.faulty = true
	o.cloud.change(func() { o.cloud.refuses = refuses })
}

// damageFiles loses, corrupts or archives about half of the packs of a bucket, until the provider repairs that.
func damageFiles(c *offsiteCall) error {
	kind := c.choose(3)
	c.faulty = true
	c.cloud.change(func() {
		for i, f := range c.cloud.below(c.Bucket + "/" + packsFolder) {
			switch {
			case i > 0 && c.random.IntN(2) == 0:
			case kind == 0:
				f.hidden = true
			case kind == 1:
				f.damagedAt = 1 + c.random.IntN(len(f.content))
			default:
				f.archived = true
			}
		}
	})
	c.store.auditLedger()
	return nil
}

// loseFile permanently loses or overwrites files of a backup. That excuses the rounds so far, but no later one.
func loseFile(c *offsiteCall) error {
	bucket, folder, overwrite := c.store.backupTo, oneOf(c.call, packsFolder, piecesFolder, keysFolder), c.choose(2) == 1
	if c.needed[bucket] || c.faulty || len(c.stores) > 1 || c.store.unconfirmed || len(c.cloud.find(bucket+"/"+folder)) == 0 {
		return errSkip
	}
	time.Sleep(2 * time.Second) // dates have whole seconds
	c.cloud.change(func() {
		for i, f := range c.cloud.below(bucket + "/" + folder) {
			switch {
			case i > 0 && c.random.IntN(2) == 0:
			case overwrite:
				f.content, f.written = content(len(f.content)), time.Now()
			default:
				delete(c.cloud.files, f.name())
			}
		}
	})
	c.lossAt[bucket] = time.Now()
	time.Sleep(time.Second)
	c.drillRound(c.backUpAndWait(bucket))
	c.report(Event{Checked: []string{roundAfterLoss}})
	return nil
}

func healCloud(c *offsiteCall) error {
	if !c.faulty {
		return errSkip
	}
	c.heal()
	for _, s := range c.stores {
		s.auditLedger()
	}
	return nil
}

// heal ends the temporary faults of the provider.
func (o *offsiteState) heal() {
	o.faulty = false
	o.cloud.change(func() {
		o.cloud.refuses = nil
		for _, f := range o.cloud.files {
			f.hidden, f.damagedAt, f.archived, f.retrieved = false, 0, false, time.Time{}
		}
	})
}

// disturb starts work, and lets something happen while one of its first writes waits at the provider.
func (c *offsiteCall) disturb(start func() error) error {
	accident := c.choose(6)
	pause := &cloudPause{of: c.store, left: 1 + c.choose(4), applied: c.choose(2) == 1}
	pause.reached, pause.resume = make(chan struct{}), make(chan struct{})
	c.cloud.change(func() { c.cloud.pause = pause })
	defer c.cloud.change(func() { c.cloud.pause = nil })
	defer close(pause.resume)
	if err := start(); err != nil {
		return err
	}
	select {
	case <-pause.reached:
	case <-time.After(time.Minute):
		return nil
	}
	c.report(Event{Checked: []string{pausedWrite}})
	switch accident {
	case 0:
		return crashStore(c)
	case 1:
		return errors.Join(rotateKeys(c), changeObjects(c))
	case 2:
		return errors.Join(changeObjects(c), split(c.call))
	case 3:
		return failCloud(c)
	}
	return changeObjects(c)
}
