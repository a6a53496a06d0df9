package failover

import (
	"cmp"
	"context"
	"encoding/hex"
	"slices"
	"time"

	"cairn/cluster/controller/generation"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/objects/rows"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// A store that may have gone back in time does not use its role and its homes before it has heard from its peers.
//
//	After                    Writes
//	any start                wait for the peers, for at most greetTimeout
//	a restore or a recovery  fail until the peers respond, or an operator forces
//	a peer has shown a loss  fail until that peer has taken over, or an operator forces

const (
	stalenessKey = "history/doubt"

	// startupContactTimeout is what an unreachable peer may cost an ordinary restart.
	startupContactTimeout = 5 * time.Second
	// startupWaitMax limits the wait of a request while this node cannot even read its own rows.
	startupWaitMax = 3 * startupContactTimeout

	forced = "forced" // see stalenessRow.Alone
)

// stalenessRow says why this store may not be up to date.
type stalenessRow struct {
	Era topology.Era `json:"era,omitempty"` // in which the store has last heard from its peers
	// Alone is set while the store is open without having heard from them. It is the hash of its settings when it opened,
	// or forced after a forced failover.
	Alone  string   `json:"alone,omitempty"`
	Behind []string `json:"behind,omitempty"` // the stores that know changes which this one has lost, and are to take over
	// Diverged means that each store of a pair may have users and settings that the other one lacks. An operator decides.
	Diverged bool `json:"diverged,omitempty"`
}

// authority is the state that decides whether this store may act on its role and its homes.
type authority struct {
	stalenessRow
	role     *roleRow
	hold     *holdRow
	era      topology.Era
	recorded bool // there is a stalenessRow

	confirmed   *generation.ID // the last one that an operator has confirmed
	generation  generation.ID  // of this node; set by withRecoveries
	expiryWaits bool           // nothing is deleted or moved automatically
	accessWaits bool           // only the keys in the configuration work; implies expiryWaits
	isolated    bool           // see MayContact; implies accessWaits
}

func readAuthority(t *rows.Tx) (*authority, error) {
	store, err := t.Reader.Store()
	if err != nil {
		return nil, err
	}
	st := &authority{era: topology.EraOf(store.GetVersion()), hold: &holdRow{}}
	st.Era = st.era
	if st.role, err = rows.GetOrNew[roleRow](t, roleKey); err != nil {
		return nil, err
	}
	if err := t.Load(sysstate.RestoreMarkKey, confirmedKey, isolatedKey, stalenessKey, holdKey); err != nil {
		return nil, err
	}
	if err := st.readMarks(t); err != nil {
		return nil, err
	}
	row, err := rows.Get[stalenessRow](t, stalenessKey)
	if row != nil {
		st.stalenessRow, st.recorded = *row, true
	}
	if err == nil {
		st.hold, err = readHold(t, st)
	}
	return st, err
}

func (st *authority) restored() bool { return st.Era != st.era }

// whyClosed returns why the store rejects the changes about which it would decide, or "".
func (st *authority) whyClosed() string {
	force := "'cairn replication failover --force'"
	if !st.role.active() {
		force = "'cairn replication failover BUCKET --force'"
	}
	switch {
	case len(st.Behind) > 0:
		return "this store has gone back in time, and another site has later changes: that site takes over at its next contact. If it is lost, run " + force + " here"
	case st.restored():
		return "this store was restored, and has not heard from its other sites, which may have later changes: start them or, if they are lost, run " + force + " here"
	}
	return ""
}

// whyIsolated returns why the store exchanges neither settings nor objects with the other store of its pair, or "".
func (st *authority) whyIsolated() string {
	if st.Diverged {
		return "this store has gone back in time, and both it and site " + st.role.Site + " may have changed users or bucket settings since: " +
			"run 'cairn replication failover --force' on the store whose users and settings are to stay"
	}
	return st.whyClosed()
}

// cachedAuthority is a authority with the metaclient.Client.ConfigMark from before it was read.
type cachedAuthority struct {
	*authority
	mark uint64
}

// authority returns the authority, which is read-only. Writes must not depend on the system group, so a node that is
// cut off from it uses the last one.
func (s *Service) authority(ctx context.Context) (st *authority, err error) {
	mark, leased := s.cfg.Meta.ConfigMark()
	if last := s.cachedAuthority.Load(); last != nil && (!leased || last.mark == mark && last.era >= s.cfg.Meta.Era()) {
		return s.withRecoveries(last.authority), nil
	}
	if err := s.cfg.Meta.Configuration(ctx, func(r sysstate.Reader) (err error) {
		st, err = readAuthority(rows.New(r, operation))
		return err
	}); err != nil {
		return nil, err
	}
	st = s.withRecoveries(st)
	s.cachedAuthority.Store(&cachedAuthority{st, mark})
	return st, nil
}

// freshAuthority is like authority, but never outdated.
func (s *Service) freshAuthority(ctx context.Context) (st *authority, err error) {
	err = s.cfg.Meta.System(ctx, func(r sysstate.Reader) (err error) {
		st, err = readAuthority(rows.New(r, operation))
		return err
	})
	if err != nil {
		return nil, err
	}
	return s.withRecoveries(st), nil
}

// changeStaleness calls fn, possibly more than once, and stores the stalenessRow that it leaves.
func (s *Service) changeStaleness(ctx context.Context, fn func(*authority)) error {
	return rows.Change(ctx, s.cfg.Meta, operation, func(t *rows.Tx) error {
		st, err := readAuthority(t)
		if err != nil {
			return err
		}
		old := st.stalenessRow
		st.Behind = slices.Clone(old.Behind)
		if fn(st); st.recorded && st.Era == old.Era && st.Alone == old.Alone && st.Diverged == old.Diverged && slices.Equal(st.Behind, old.Behind) {
			return nil
		}
		if st.Era != old.Era { // without its own row, the hold goes by that era
			if err := t.Put(holdKey, st.hold); err != nil {
				return err
			}
		}
		return t.Put(stalenessKey, &st.stalenessRow)
	})
}

// markBehind records that a store knows changes which this one has lost. hash is that of the settings. The other store
// does not take over if that would undo what an operator has done here meanwhile.
func markBehind(t *rows.Tx, store string, hash []byte) error {
	st, err := readAuthority(t)
	switch {
	case err != nil:
		return err
	case st.role.Peer == store && st.role.active() && (st.Diverged || st.Alone != "" && st.Alone != hex.EncodeToString(hash)):
		st.Diverged = true
	case st.Alone != forced && !slices.Contains(st.Behind, store):
		st.Behind = append(st.Behind, store)
	}
	st.hold.wentBack()
	return cmp.Or(t.Put(stalenessKey, &st.stalenessRow), t.Put(holdKey, st.hold))
}

// awaitStartupContact returns the authority when this node has heard from the peers, or has waited for them long
// enough.
func (s *Service) awaitStartupContact(ctx context.Context) (*authority, error) {
	select {
	case <-s.startupDone:
		return s.authority(ctx)
	default:
	}
	ctx, cancel := context.WithTimeout(ctx, startupWaitMax)
	defer cancel()
	select {
	case <-s.startupDone:
		return s.authority(ctx)
	case <-ctx.Done():
		return nil, errs.New(errs.Unavailable, operation, "", "this node has just started, and has not asked the other sites yet")
	}
}

// MayWrite returns InvalidState if clients cannot write to the buckets whose home is this store.
func (s *Service) MayWrite(ctx context.Context) error {
	st, err := s.awaitStartupContact(ctx)
	if err == nil && st.whyClosed() != "" {
		return refuse("%s", st.whyClosed())
	}
	return err
}

// Closed returns why a store that replicates as a whole cannot change users and buckets although its role may allow
// that, or "".
func (s *Service) Closed(ctx context.Context) (string, error) {
	st, err := s.authority(ctx)
	if err != nil || st.role.Primary != s.self() {
		return "", err
	}
	if st, err = s.awaitStartupContact(ctx); err != nil {
		return "", err
	}
	return st.whyClosed(), nil
}

// mayLead returns InvalidState if the primary must not send its settings, because the secondary may have later ones.
func (s *Service) mayLead(ctx context.Context) error {
	st, err := s.freshAuthority(ctx)
	if err == nil && st.whyIsolated() != "" {
		return refuse("%s", st.whyIsolated())
	}
	return err
}

// closedStatus returns Closed and Held of status.Homes.
func (s *Service) closedStatus(ctx context.Context) (closed string, held []string, err error) {
	st, err := s.authority(ctx)
	if err != nil {
		return "", nil, err
	}
	held, err = s.summarizeHold(ctx, st)
	return st.whyClosed(), held, err
}

// contactPeersAtStartup asks the peers once after the start of this node.
func (s *Service) contactPeersAtStartup(ctx context.Context) {
	defer close(s.startupDone)
	var d siteDirectory
	if await(ctx, func() (err error) {
		if _, err = s.freshAuthority(ctx); err == nil {
			_ = s.removeNeedlessMark(ctx) // before new users count as old ones; runCleanup tries again
			d, err = s.cfg.Sites.List(ctx)
		}
		return err
	}) != nil || len(d) == 0 {
		return
	}
	contactCtx, cancel := context.WithTimeout(ctx, startupContactTimeout)
	defer cancel()
	contactErr := await(contactCtx, func() error { return s.resolveStaleness(contactCtx) })
	if contactErr == nil || ctx.Err() != nil {
		return
	}
	s.cfg.Logger.Warn("no response from another site at the start", "err", contactErr)
	noting, cancel := context.WithTimeout(ctx, startupContactTimeout)
	defer cancel()
	if err := s.openAlone(noting); err != nil {
		s.cfg.Logger.Warn("cannot record the start without another site", "err", err)
	}
}

// openAlone records the settings with which a primary continues without having heard from its secondary.
func (s *Service) openAlone(ctx context.Context) error {
	sum, err := s.summary(ctx)
	if err != nil {
		return err
	}
	return s.changeStaleness(ctx, func(st *authority) {
		if st.role.Primary == s.self() && st.whyClosed() == "" {
			st.Alone = cmp.Or(st.Alone, hex.EncodeToString(sum.hash))
		}
	})
}

// stalenessTask is the periodic work of a store that has not heard from its peers, or waits for them to take over.
type stalenessTask struct {
	*Service
	next time.Time // of the next attempt while the store is open
}

func (d *stalenessTask) step(ctx context.Context) error {
	st, err := d.authority(ctx)
	switch {
	case err != nil:
		return err
	case !st.recorded: // without the row, a restore would pass for a restart
		if sites, err := d.cfg.Sites.List(ctx); err != nil || len(sites) == 0 {
			return err
		}
		return d.changeStaleness(ctx, func(*authority) {})
	case st.whyClosed() != "", st.Diverged && st.role.Primary != d.self():
	case st.Alone == "" || time.Now().Before(d.next):
		return nil
	}
	d.next = time.Now().Add(contactInterval)
	return d.resolveStaleness(ctx)
}

// resolveStaleness asks the peers, adopts their role and homes if these are higher, and removes the doubts that are
// settled.
func (s *Service) resolveStaleness(ctx context.Context) error {
	before, err := s.freshAuthority(ctx)
	if err != nil {
		return err
	}
	if before.role.active() {
		if _, err := s.contactAfterPush(ctx, before.role, push{}); err != nil {
			return err
		}
	}
	afterContact, err := s.freshAuthority(ctx) // the contact may have shown a loss
	if err != nil {
		return err
	}
	shared, err := s.confirmOwnHomes(ctx, len(afterContact.Behind) > 0)
	if err != nil {
		return err
	}
	return s.changeStaleness(ctx, func(st *authority) {
		primary := st.role.Primary == s.self()
		st.Diverged = primary && st.Diverged
		st.Behind = slices.DeleteFunc(st.Behind, func(store string) bool {
			return slices.Contains(afterContact.Behind, store) && !shared[store] && (!primary || store != st.role.Peer)
		})
		if st.Era = max(st.Era, before.era); st.Alone == before.Alone {
			st.Alone = ""
		}
	})
}

// confirmOwnHomes exchanges the homes that are here, and returns the stores that may share one that is still here. It
// fails unless one site that shares it has responded for each. So a site that only keeps a copy does not count.
//
// A store that is behind asks about all buckets, because a home may have moved here in the time that it has lost.
func (s *Service) confirmOwnHomes(ctx context.Context, behind bool) (shared map[string]bool, err error) {
	d, err := s.cfg.Sites.List(ctx)
	if err != nil {
		return nil, err
	}
	buckets, err := s.buckets(ctx)
	if err != nil {
		return nil, err
	}
	buckets = slices.DeleteFunc(buckets, func(b *metapb.SysBucket) bool { return !behind && b.Home.GetStore() != s.self() })
	shared = map[string]bool{}
	for i, responses := range s.exchangeHomes(ctx, d, buckets, s.self(), "") {
		home, responded := buckets[i].Home, originOf(buckets[i]) != ""
		var failed error
		for _, a := range responses {
			if failed, responded = cmp.Or(failed, a.err), responded || a.GetMember(); sysstate.CompareHomes(a.GetHome(), home) > 0 {
				home = a.Home
			}
		}
		here := home.GetStore() == s.self()
		if here && !responded && failed != nil {
			return nil, failed
		}
		for _, a := range responses {
			shared[a.store] = shared[a.store] || a.err != nil || here && a.Member
		}
	}
	return shared, nil
}

// takeOver makes this store the primary and the home in place of its peer, which has gone back in time. That includes
// the buckets that the peer has forgotten.
func (s *Service) takeOver(ctx context.Context, role *roleRow) (*roleRow, error) {
	d, err := s.cfg.Sites.List(ctx)
	if err != nil {
		return nil, err
	}
	buckets, err := s.buckets(ctx)
	if err != nil {
		return nil, err
	}
	if err := s.forceHomes(ctx, d, slices.DeleteFunc(buckets, func(b *metapb.SysBucket) bool { return originOf(b) == "" || b.Home.GetStore() != role.Peer })); err != nil {
		return nil, err
	}
	if role.isSecondaryOf(role.Peer) {
		s.cfg.Logger.Warn("taking over as the primary from a site that has gone back in time", "site", role.Site)
	}
	return s.changeRole(ctx, func(r *roleRow) error {
		if r.isSecondaryOf(role.Peer) && r.Number == role.Number {
			r.Number, r.Primary = r.Number+forcedStep, s.self()
		}
		return nil
	})
}

// overrule extends a command with which an operator decides that this store is in charge, so that it also ends the
// store's doubts. It accepts the loss of another site's changes only if the store knows of them, and the plan says so.
func (c *command) overrule(ctx context.Context) error {
	st, err := c.freshAuthority(ctx)
	sendsSettings := c.Action == status.FailoverMirror || c.Action == status.FailoverMove
	if err == nil && st.expiryWaits && sendsSettings { // the other site would act on them
		return refuse("this store was restored or recovered, so its permissions and rules may be outdated: first run 'cairn confirm'")
	}
	if err == nil && st.accessWaits && c.Action == status.FailoverForce {
		c.warn("This store was restored or recovered, so its users also wait for 'cairn confirm'.")
	}
	if err == nil && len(st.hold.Dropped) > 0 && c.Bucket == "" && (c.Action == status.FailoverForce || c.Action == status.FailoverStop) {
		c.warn("This store then serves all its objects, although site %s has replaced its last changes of permissions: "+
			"see 'cairn confirm'.", st.role.Site)
	}
	if err == nil && st.hasOldPermissions() && (c.Action == status.FailoverForce || c.Action == status.FailoverStop) {
		c.warn("This store has old users and permissions, so access that was revoked since can work again. Keep clients away until you have revoked it again.")
	}
	if err != nil || c.Action != status.FailoverForce && (c.Action != status.FailoverMirror || st.role.active() && st.role.Peer == c.sites.store(c.Site)) {
		return err
	}
	whole := c.Bucket == ""
	known := c.Action == status.FailoverForce && st.role.active() && (st.Diverged || slices.Contains(st.Behind, st.role.Peer))
	switch {
	case known && !whole && st.whyClosed() != "":
		return refuse("%s", st.whyClosed())
	case known && whole:
		c.warn("This store has gone back in time. Site %s permanently loses the changes of users, permissions and bucket settings that only it has: deleted access keys may work again.", st.role.Site)
	case st.whyClosed() != "" && c.Action == status.FailoverForce:
		c.warn("This store was restored, and may lack writes that it has acknowledged before. They return from the other site, and conditional writes are not safe until then.")
		if err := c.warnOtherHomes(ctx); err != nil {
			return err
		}
	}
	run := c.run
	c.run = func(ctx context.Context) error {
		if err := c.changeStaleness(ctx, func(now *authority) {
			now.Era = now.era
			now.Behind = slices.DeleteFunc(now.Behind, func(store string) bool { return slices.Contains(st.Behind, store) })
			switch {
			case known && whole, c.Action == status.FailoverMirror:
				now.Alone, now.Diverged = "", false
			case !known:
				now.Alone = forced
			}
		}); err != nil {
			return err
		}
		return run(ctx)
	}
	return nil
}

// warnOtherHomes names the buckets that open together with that of the command, because doubts concern the whole store.
func (c *command) warnOtherHomes(ctx context.Context) error {
	buckets, err := c.buckets(ctx)
	var others []string
	for _, b := range c.homedHere(buckets) {
		if c.Bucket != "" && b.Name != c.Bucket {
			others = append(others, b.Name)
		}
	}
	if len(others) > 0 {
		c.warn("These buckets also accept writes again, although their home may have moved since the backup: %s.", joinNames(others))
	}
	return err
}
