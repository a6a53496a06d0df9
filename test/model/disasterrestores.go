package model

import (
	"encoding/json"
	"errors"
	"maps"
	"math/rand/v2"
	"net/http"
	"time"

	"cairn/server/status"
)

// Values of Event.Checked for the restores of GenerateDisasters.
const (
	disasterRestore     = "disasters: all restores"
	equalEverywhere     = "disasters: exit code 0, and the state of that time at all sites"
	admittedGap         = "disasters: another exit code, and no harm"
	afterForcedFailover = "disasters: after a forced failover"
	afterReturn         = "disasters: after the return of a primary"
	afterBackup         = "disasters: after a restored backup"
	afterKeyDeletion    = "disasters: after a scheduled deletion of keys"
)

// GenerateDisasters returns a history of two mirrored stores. Whichever is the primary restores a bucket to times that
// it may not have seen. Each round has one disaster, and four rounds have all kinds.
func GenerateDisasters(seed uint64, rounds int) Script {
	g := restoreGenerator{&generator{Rand: rand.New(rand.NewPCG(seed, 0x6c61_7465))}, restoreSetup{bucket: versionedBucket}, "west"}
	g.script.Sites = []SiteSetup{{"west", "three-drives", newestFormat, false}, {"east", "three-drives", newestFormat, false}}
	do := func(operation string) {
		step := g.add(operation)
		step.Variant, step.Pause = 0, 15*time.Second
	}
	swapRoles := func(operation string) {
		do(operation)
		g.site = map[string]string{"west": "east", "east": "west"}[g.site]
	}
	change := func(operations ...string) {
		for range 3 {
			g.add(sample(g.generator, append(operations, "put", "put", "delete", "delete-version")...))
			g.add("remember-primary")
		}
	}
	restore := func(times int) {
		for range times {
			change()
			g.add("restore-primary")
		}
	}
	losePrimary := func() {
		do("cut-link")
		change()
		swapRoles("force-failover")
		restore(1)
		g.add("heal-network")
		restore(2)
		do("settle") // it confirms the deletes that the former primary holds
	}
	disasters := []func(){
		losePrimary,
		func() { losePrimary(); swapRoles("failover") },
		func() { do("backup"); change(); do("audit"); swapRoles("restore"); do("settle") },
		func() {
			g.add("create-key").Pause = 5 * time.Second
			change("put-kms", "put-kms", "put-kms", "put-kms")
			do("delete-keys")
			restore(3)
			do("keep-keys")
		},
	}
	do("set-history")
	do("mirror")
	for round := range rounds {
		change()
		disasters[(int(seed)+round)%len(disasters)]()
		restore(6)
	}
	return g.script
}

// rememberPrimary records the state of a bucket if the step's site is its home.
func rememberPrimary(c *call) error {
	var homes status.Homes
	if err := c.site.runJSON(&homes, "replication home", c.Bucket); err != nil || len(homes.Homes) != 1 || !homes.Homes[0].Here || homes.Closed != "" {
		return errors.Join(err, errSkip)
	}
	if r := c.ref; r.secondary == c.site.name { // it has taken over from a restored store
		r.setRoles(r.secondary, r.primary, true)
	}
	first, err := c.site.listVersions(c.Bucket)
	if err != nil {
		return err
	}
	m := &moment{site: c.site.name, bucket: c.Bucket, from: time.Now().Add(shortMoment / 2)}
	time.Sleep(shortMoment)
	if m.state, err = c.site.listVersions(c.Bucket); err != nil || !maps.EqualFunc(first, m.state, sameEntries) {
		return errors.Join(err, errSkip)
	}
	c.ref.primaryMoments = append(c.ref.primaryMoments, m)
	return nil
}

// restorePrimary restores a bucket to what clients saw at any site. It judges only by the exit code, as a script does.
func restorePrimary(c *call) error {
	s, all := c.site, c.ref.primaryMoments
	m, ok := pick(c, all[max(0, len(all)-oneOf(c, 3, 9, 18, len(all))):])
	before, err := s.listVersions(c.Bucket)
	if !ok || err != nil {
		return errors.Join(err, errSkip)
	}
	for _, store := range c.stores() {
		c.ref.abandoned[[2]string{store.name, c.Bucket}] = true // the reference does not follow single versions
	}
	args := []string{c.Bucket, "--json", "--at", status.ExactTime(m.from)}
	if c.choose(4) == 0 {
		args = append(args, "--new-dates")
	}
	out, failure := s.run("bucket restore", args...)
	var job status.RestoreJob
	if err := json.Unmarshal([]byte(out), &job); err != nil || job.State != status.RestoreDone {
		return errors.Join(failure, err)
	}
	c.logf("restore to the state of %s: %+v", m.site, job)
	if err := c.checkNoHarm(m, before); err != nil {
		return err
	}
	checked := []string{disasterRestore, admittedGap}
	if failure == nil {
		for _, pause := range []time.Duration{0, 3 * time.Second} { // nothing may be on its way
			time.Sleep(pause)
			if err := c.checkEqualEverywhere(m); err != nil {
				return err
			}
		}
		checked[1] = equalEverywhere
	}
	for op, name := range map[string]string{"force-failover": afterForcedFailover, "heal-network": afterReturn, "restore": afterBackup, "delete-keys": afterKeyDeletion} {
		if len(filter(c.sites, func(s *site) bool { return s.succeeded[op].After(m.from) })) > 0 {
			checked = append(checked, name)
		}
	}
	c.report(Event{Checked: checked})
	return nil
}

// checkNoHarm checks that a restore has removed no key of that time, has kept the versions that were right, and has
// made no unreadable one current.
func (c *call) checkNoHarm(m *moment, before bucketState) error {
	after, err := c.site.listVersions(c.Bucket)
	if err != nil {
		return err
	}
	for _, key := range sortedKeys(after) {
		then, was, is := m.state[key], before[key], after[key]
		// A version that the reference knows has arrived from the other site meanwhile.
		if sameContent(was, is) || len(filter(c.ref.versionsOf(c.Bucket, key), func(v *version) bool { return v.id == is[0].VersionID })) > 0 {
			continue
		}
		if len(then) > 0 && len(was) > 0 && !then[0].marker() && (is[0].marker() || was[0].sameVersion(then[0])) {
			c.violate(FalseRestore, "%s/%s was %v at %v, but the restore has changed it from %v to %v", c.Bucket, key, then, m.from, was, is)
		}
		if _, err := c.site.send(request{method: http.MethodGet, bucket: c.Bucket, key: key}); err != nil && !is[0].marker() {
			c.violate(Unreadable, "a restore has changed %s/%s, and a read fails with %v", c.Bucket, key, err)
		}
	}
	return nil
}

func (c *call) checkEqualEverywhere(m *moment) error {
	for _, s := range c.stores() {
		got, err := s.listVersions(c.Bucket)
		if err != nil {
			return err
		}
		keys := bucketState{}
		maps.Copy(keys, got)
		maps.Copy(keys, m.state)
		for _, key := range sortedKeys(keys) {
			if !sameContent(got[key], m.state[key]) {
				c.violate(FalseRestore, "the restore to %v has exit code 0, but %s has %s/%s as %v instead of %v", m.from, s.name, c.Bucket, key, got[key], m.state[key])
			}
		}
	}
	return nil
}

// deleteKMSKeys schedules the deletion of the keys that were created at the site.
func deleteKMSKeys(c *call) (err error) {
	for _, key := range c.site.kmsKeys {
		err = errors.Join(err, c.do("keys delete", key, "--days", "7"))
	}
	return err
}

func keepKMSKeys(c *call) (err error) {
	for _, key := range c.site.kmsKeys {
		err = errors.Join(err, c.do("keys cancel-deletion", key), c.do("keys enable", key))
	}
	return err
}
