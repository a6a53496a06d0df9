package model

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/proto/metapb"
	"cairn/server/events/target"
	"cairn/server/status"
)

// auditedDial requires that a restored store connects only to the provider. No step registers another site with it.
func (m *machine) auditedDial(dial netsim.DialFunc) netsim.DialFunc {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		if s := m.restored; s != nil && !strings.HasPrefix(addr, cloudName+":") {
			cloud := m.site.world.offsite.cloud
			cloud.change(func() { cloud.object(RestoreEffect, "the restored store %v connects to %s", s, addr) })
		}
		return dial(ctx, addr)
	}
}

// openEventTarget requires that a restored store is confirmed.
func (m *machine) openEventTarget(t *metapb.SysTarget) (target.Target, error) {
	if s := m.restored; s != nil {
		cloud := m.site.world.offsite.cloud
		cloud.change(func() {
			if cloud.rights[s] != mayPrune {
				cloud.object(RestoreEffect, "the restored store %v opens the target %s before 'cairn confirm'", s, t.Name)
			}
		})
	}
	return m.site.openEventTarget(t)
}

// rehearseRestore gives the store a standby and an event target, and restores its backup beside both. The restored store is
// used, confirmed and destroyed, which the pair must not notice.
func rehearseRestore(c *offsiteCall) error {
	s := c.store
	if len(c.stores) > 1 || c.faulty || s.isRestored || s.unconfirmed || s.backupTo == "" {
		return errSkip
	}
	standby := c.startStandby()
	defer standby.killAll()
	r := c.backUpAndWait(s.backupTo)
	c.awaitAtStandby(standby, c.putMovable("")) // so that the standby knows more than the round

	spare := c.newOffsiteStore("one-drive", mayLease)
	spare.restore(r)
	spare.auditRound(r)
	var written []ledgerEntry
	use := func() {
		size := c.ref.uniqueSize(100)
		i := spare.putEntry(ledgerEntry{bucket: ledgerVersioned, key: fmt.Sprint(secretWord, size), size: size})
		written = append(written, spare.ledger[i])
		time.Sleep(30 * time.Second)
	}
	use()
	c.admit(spare, mayPrune)
	if _, err := spare.run("confirm", "--yes"); err != nil {
		c.violate(RefusedStep, "%v cannot be confirmed: %v", spare, err)
	}
	use()
	spare.killAll()
	c.destroyed, c.needed[r.bucket] = append(c.destroyed, spare), true

	var homes status.Homes
	if err := s.runJSON(&homes, "replication home"); err != nil || homes.Mirror == nil || !homes.Mirror.Primary || homes.Closed != "" {
		c.violate(RestoreEffect, "after a rehearsal, %v is no working primary: %+v, %v", s, homes, err)
	}
	for _, e := range written {
		if _, err := standby.send(request{method: http.MethodHead, bucket: e.bucket, key: e.key}); statusOf(err) != http.StatusNotFound {
			c.refute(RestoreEffect, "the standby responds with %v for %v, which only a rehearsal has written", err, e)
		}
	}
	c.awaitAtStandby(standby, c.putMovable(""))
	s.auditLedger()
	c.count(RestoreEffect)
	return c.do("replication mirror", "--stop")
}

// startStandby returns a new secondary of the store. The bucket ledgerVersioned replicates to it, and sends events.
func (c *offsiteCall) startStandby() *site {
	c.sitesMade++
	standby := c.newSite(SiteSetup{fmt.Sprint("standby", c.sitesMade, "-"), "one-drive", newestFormat, true}, c.network)
	standby.plainObjects = true
	if err := standby.install(); err != nil {
		c.violate(NoService, "the standby does not start: %v", err)
	}
	notifying := *c.call
	notifying.Bucket = ledgerVersioned
	flags := append(standby.credentialFlags(), "standby", "--replace")
	flags[slices.Index(flags, "--endpoint")+1] = "http://" + standby.machines[0].host + ":9000" // it is no site of the script
	if err := errors.Join(
		notifying.sendEventsTo(eventTarget), c.do("site add", flags...), standby.register(c.store.site),
		c.do("replication mirror", "standby", "--enable-versioning=false"),
	); err != nil {
		c.violate(RefusedStep, "%v gets no standby: %v", c.store, err)
	}
	return standby
}

// awaitAtStandby requires that an entry of the store's ledger arrives at its standby.
func (c *offsiteCall) awaitAtStandby(standby *site, i int) {
	e := c.store.ledger[i]
	var err error
	if !eventually(progressTimeout, func() bool { _, err = standby.send(e.request(http.MethodHead)); return err == nil }) {
		c.violate(RestoreEffect, "%v does not reach the standby of %v: %v", e, c.store, err)
	}
}
