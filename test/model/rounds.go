package model

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"cairn/server/status"
)

// listedRound is a round that 'cairn backup list' offers for a restore.
type listedRound struct {
	manifest
	span          // its objects are those of this time
	complete bool // it is a backup, and the list does not say that a tier has failed to supply its data
}

// passphraseFor returns the flag for a store's first use of a bucket. Each use of it costs a slow hash.
func (c *offsiteCall) passphraseFor(bucket string) []string {
	if slices.Contains(c.store.opened, bucket) {
		return nil
	}
	c.store.opened = append(c.store.opened, bucket)
	return []string{"--passphrase", c.passphrase}
}

// startBackup starts a backup, or changes its bucket or retention, and waits for a round.
func startBackup(c *offsiteCall) error {
	if c.faulty || c.store.unconfirmed {
		return errSkip
	}
	c.backUpAndWait(c.Bucket, "--keep", oneOf(c.call, "30", "2"))
	return nil
}

// backUpAndWait requires a round that has everything from before the command, and returns it.
func (c *offsiteCall) backUpAndWait(bucket string, args ...string) listedRound {
	s, began := c.store, time.Now()
	args = slices.Concat(args, []string{cloudName + "/" + bucket, "--wait"}, c.passphraseFor(bucket))
	if err := c.do("backup start", args...); err != nil {
		c.violate(NoProgress, "the provider works, but the backup of %v fails with %v", s, err)
	}
	s.backupTo = bucket
	own := filter(c.listedRounds(bucket), func(r listedRound) bool { return r.by == s && r.kind == backupKind && !r.from.Before(began) })
	if len(own) == 0 {
		c.violate(FalseRound, "the backup of %v has succeeded, but %s has no round that began after the command", s, bucket)
	}
	return own[len(own)-1]
}

func stopBackup(c *offsiteCall) error {
	if c.store.backupTo == "" {
		return errSkip
	}
	err := c.do("backup stop")
	if err == nil {
		c.store.backupTo = ""
	}
	return err
}

// disturbRound lets something happen in the middle of a round, which must end nevertheless.
func disturbRound(c *offsiteCall) error {
	s := c.store
	if s.backupTo == "" || s.unconfirmed || c.faulty {
		return errSkip
	}
	serial := c.cloud.lastSerial()
	err := c.disturb(func() error { return c.do("backup start") })
	if !c.faulty {
		s.awaitRound(s.backupTo, serial)
	}
	return err
}

// listedRounds returns the rounds of a bucket, the oldest first, or none if no store lists it. All that have not expired must
// be among them.
func (w *world) listedRounds(bucket string) (rounds []listedRound) {
	o := w.offsite
	for _, s := range o.stores {
		before := o.cloud.manifests(bucket)
		var lists []status.BucketRounds
		if err := s.runJSON(&lists, "backup list"); err != nil && !o.faulty {
			w.violate(NoProgress, "the provider works, but %v cannot list its rounds: %v", s, err)
		}
		i := slices.IndexFunc(lists, func(l status.BucketRounds) bool { return l.Location == cloudName+"/"+bucket && l.Error == "" })
		if i < 0 {
			continue
		}
		all := o.cloud.manifests(bucket)
		for _, m := range filter(all, manifest.isRound) {
			// A store and its clone may have used the same number.
			n := slices.IndexFunc(lists[i].Rounds, func(r status.Round) bool { return r.Name == m.label() && r.Kind == m.kind })
			if n >= 0 {
				said := &lists[i].Rounds[n]
				rounds = append(rounds, listedRound{m, span{said.Began, m.written}, m.kind == backupKind && said.Uncopied == 0})
			} else if !m.expired(all, 0) && slices.ContainsFunc(before, func(old manifest) bool { return old.key == m.key }) {
				w.refute(LastRoundRemoved, "%v does not list %s, which has not expired", s, m.name())
			}
		}
		return rounds
	}
	return nil
}

// overwriteForMonths replaces one object again and again, with a shorter retention after the first time. The bucket of the backup
// must then stop growing.
func overwriteForMonths(c *offsiteCall) error {
	const objectBytes, monthsToSettle = 1_100_000, 3
	s := c.store
	if s.backupTo == "" || s.unconfirmed || c.faulty || len(c.stores) > 1 {
		return errSkip
	}
	var settled, bytes int
	for month := range monthsToSettle + 2 {
		s.putEntry(ledgerEntry{bucket: ledgerUnversioned, key: secretWord + "monthly", size: c.ref.uniqueSize(objectBytes)})
		c.backUpAndWait(s.backupTo, "--keep", []string{"30", "2"}[min(month, 1)])
		c.passDays(33)
		bytes = 0
		for _, f := range c.cloud.find(s.backupTo + "/") {
			bytes += len(f.content)
		}
		if month == monthsToSettle-1 {
			settled = bytes
		}
	}
	if bytes > settled+objectBytes/2 {
		c.refute(BucketGrows, "the bucket %s of %v has grown from %d to %d bytes in two months", s.backupTo, s, settled, bytes)
	}
	c.count(BucketGrows)
	return nil
}

// forgetStore declares the writers of a destroyed store as gone.
func forgetStore(c *offsiteCall) error {
	gone, ok := pick(c.call, c.destroyed)
	if !ok || c.faulty || c.store.unconfirmed {
		return errSkip
	}
	all := c.cloud.manifests(c.Bucket)
	// The original of a clone may continue under the writer that they have shared.
	shared := func(m manifest) bool {
		return slices.ContainsFunc(all, func(o manifest) bool { return o.writer == m.writer && o.by != gone })
	}
	m, ok := pick(c.call, filter(all, func(m manifest) bool { return !shared(m) }))
	if !ok {
		return errSkip
	}
	return c.do("backup forget", m.writer, "--yes")
}

func (r listedRound) String() string {
	return fmt.Sprintf("round %s/%s of %v", r.bucket, strings.TrimPrefix(r.key, roundsFolder), r.by)
}
