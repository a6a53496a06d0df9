package failover

import (
	"cmp"
	"context"
	"encoding/hex"
	"slices"
	"time"

	"cairn/cluster"
	"cairn/cluster/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/rows"
	"cairn/server/status"
	"cairn/storage/errs"
)

// A store that may have gone back in time does not use its role and its homes before it has heard from its peers.
//
//	After                    Writes
//	any start                wait for the peers, for at most greetTimeout
//	a restore or a recovery  fail until the peers respond, or an operator forces
//	a peer has shown a loss  fail until that peer has taken over, or an operator forces

const (
	doubtKey = "history/doubt"

	// greetTimeout is what an unreachable peer may cost an ordinary restart.
	greetTimeout = 5 * time.Second
	// greetWaitMax limits the wait of a request while this node cannot even read its own rows.
	greetWaitMax = 3 * greetTimeout

	forced = "forced" // see doubtRow.Alone
)

// doubtRow says why this store may not be up to date.
type doubtRow struct {
	Era cluster.Era `json:"era,omitempty"` // in which the store has last heard from its peers
	// Alone is set while the store is open without having heard from them. It is the hash of its settings when it opened,
	// or forced after a forced failover.
	Alone  string   `json:"alone,omitempty"`
	Behind []string `json:"behind,omitempty"` // the stores that know changes which this one has lost, and are to take over
	// Diverged means that each store of a pair may have users and settings that the other one lacks. An operator decides.
	Diverged bool `json:"diverged,omitempty"`
}

// standing is the state that decides whether this store may act on its role and its homes.
type standing struct {
	doubtRow
	role     *roleRow
	era      cluster.Era
	recorded bool // there is a doubtRow
	kept     bool // the store's format has it
}

func readStanding(t *rows.Tx) (*standing, error) {
	store, err := t.Reader.Store()
	if err != nil {
		return nil, err
	}
	st := &standing{era: cluster.EraOf(store.GetVersion()), kept: cluster.Format(store.GetStoreFormat()) >= cluster.Format4, role: &roleRow{}}
	if st.Era = st.era; cluster.Format(store.GetStoreFormat()) < cluster.Format3 {
		return st, nil
	}
	if st.role, err = rows.GetOrNew[roleRow](t, roleKey); err != nil {
		return nil, err
	}
	row, err := rows.Get[doubtRow](t, doubtKey)
	if row != nil {
		st.doubtRow, st.recorded = *row, true
	}
	return st, err
}

func (st *standing) restored() bool { return st.Era != st.era }

// closed returns why the store rejects the changes about which it would decide, or "".
func (st *standing) closed() string {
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

// apart returns why the store exchanges neither settings nor objects with the other store of its pair, or "".
func (st *standing) apart() string {
	if st.Diverged {
		return "this store has gone back in time, and both it and site " + st.role.Site + " may have changed users or bucket settings since: " +
			"run 'cairn replication failover --force' on the store whose users and settings are to stay"
	}
	return st.closed()
}

// cachedStanding is a standing with the metaclient.Client.ConfigMark from before it was read.
type cachedStanding struct {
	*standing
	mark uint64
}

// standing returns the standing, which is read-only. Writes must not depend on the system group, so a node that is cut
// off from it uses the last one.
func (s *Service) standing(ctx context.Context) (st *standing, err error) {
	mark, leased := s.cfg.Meta.ConfigMark()
	if last := s.stood.Load(); last != nil && (!leased || last.mark == mark && last.era >= s.cfg.Meta.Era()) {
		return last.standing, nil
	}
	if err := s.cfg.Meta.Configuration(ctx, func(r sysstate.Reader) (err error) {
		st, err = readStanding(rows.New(r, operation))
		return err
	}); err != nil {
		return nil, err
	}
	s.stood.Store(&cachedStanding{st, mark})
	return st, nil
}

// present is like standing, but never outdated.
func (s *Service) present(ctx context.Context) (st *standing, err error) {
	err = s.cfg.Meta.System(ctx, func(r sysstate.Reader) (err error) {
		st, err = readStanding(rows.New(r, operation))
		return err
	})
	return st, err
}

// changeDoubt calls fn, possibly more than once, and stores the doubtRow that it leaves.
func (s *Service) changeDoubt(ctx context.Context, fn func(*standing)) error {
	return rows.Change(ctx, s.cfg.Meta, operation, func(t *rows.Tx) error {
		st, err := readStanding(t)
		if err != nil || !st.kept && !st.recorded {
			return err
		}
		old := st.doubtRow
		st.Behind = slices.Clone(old.Behind)
		if fn(st); st.recorded && st.Era == old.Era && st.Alone == old.Alone && st.Diverged == old.Diverged && slices.Equal(st.Behind, old.Behind) {
			return nil
		}
		return t.Put(doubtKey, &st.doubtRow)
	})
}

// fallBehind records that a store knows changes which this one has lost. hash is that of the settings. The other store
// does not take over if that would undo what an operator has done here meanwhile.
func fallBehind(t *rows.Tx, store string, hash []byte) error {
	st, err := readStanding(t)
	switch {
	case err != nil:
		return err
	case st.role.Peer == store && st.role.active() && (st.Diverged || st.Alone != "" && st.Alone != hex.EncodeToString(hash)):
		st.Diverged = true
	case st.Alone != forced && !slices.Contains(st.Behind, store):
		st.Behind = append(st.Behind, store)
	}
	return t.Put(doubtKey, &st.doubtRow)
}

// greeted returns the standing when this node has heard from the peers, or has waited for them long enough.
func (s *Service) greeted(ctx context.Context) (*standing, error) {
	select {
	case <-s.greeting:
		return s.standing(ctx)
	default:
	}
	ctx, cancel := context.WithTimeout(ctx, greetWaitMax)
	defer cancel()
	select {
	case <-s.greeting:
		return s.standing(ctx)
	case <-ctx.Done():
		return nil, errs.New(errs.Unavailable, operation, "", "this node has just started, and has not asked the other sites yet")
	}
}

// MayWrite returns InvalidState if clients cannot write to the buckets whose home is this store.
func (s *Service) MayWrite(ctx context.Context) error {
	st, err := s.greeted(ctx)
	if err == nil && st.closed() != "" {
		return refuse("%s", st.closed())
	}
	return err
}

// Closed returns why a store that replicates as a whole cannot change users and buckets although its role may allow
// that, or "".
func (s *Service) Closed(ctx context.Context) (string, error) {
	st, err := s.standing(ctx)
	if err != nil || st.role.Primary != s.self() {
		return "", err
	}
	if st, err = s.greeted(ctx); err != nil {
		return "", err
	}
	return st.closed(), nil
}

// mayLead returns InvalidState if the primary must not send its settings, because the secondary may have later ones.
func (s *Service) mayLead(ctx context.Context) error {
	st, err := s.present(ctx)
	if err == nil && st.apart() != "" {
		return refuse("%s", st.apart())
	}
	return err
}

// closedStatus returns status.Homes.Closed.
func (s *Service) closedStatus(ctx context.Context) (string, error) {
	st, err := s.standing(ctx)
	if err != nil {
		return "", err
	}
	return st.closed(), nil
}

// greet asks the peers once after the start of this node.
func (s *Service) greet(ctx context.Context) {
	defer close(s.greeting)
	var d directory
	if await(ctx, func() (err error) {
		if _, err = s.present(ctx); err == nil && s.ready() == nil {
			d, err = s.cfg.Sites.List(ctx)
		}
		return err
	}) != nil || len(d) == 0 {
		return
	}
	asking, cancel := context.WithTimeout(ctx, greetTimeout)
	defer cancel()
	unheard := await(asking, func() error { return s.resolve(asking) })
	if unheard == nil || ctx.Err() != nil {
		return
	}
	s.cfg.Logger.Warn("no response from another site at the start", "err", unheard)
	noting, cancel := context.WithTimeout(ctx, greetTimeout)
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
	return s.changeDoubt(ctx, func(st *standing) {
		if st.role.Primary == s.self() && st.closed() == "" {
			st.Alone = cmp.Or(st.Alone, hex.EncodeToString(sum.hash))
		}
	})
}

// doubting is the periodic work of a store that has not heard from its peers, or waits for them to take over.
type doubting struct {
	*Service
	next time.Time // of the next attempt while the store is open
}

func (d *doubting) step(ctx context.Context) error {
	st, err := d.standing(ctx)
	switch {
	case err != nil:
		return err
	case st.kept && !st.recorded: // without the row, a restore would pass for a restart
		if sites, err := d.cfg.Sites.List(ctx); err != nil || len(sites) == 0 {
			return err
		}
		return d.changeDoubt(ctx, func(*standing) {})
	case st.closed() != "", st.Diverged && st.role.Primary != d.self():
	case st.Alone == "" || time.Now().Before(d.next):
		return nil
	}
	d.next = time.Now().Add(contactEvery)
	return d.resolve(ctx)
}

// resolve asks the peers, adopts their role and homes if these are higher, and removes the doubts that are settled.
func (s *Service) resolve(ctx context.Context) error {
	before, err := s.present(ctx)
	if err != nil {
		return err
	}
	var met meeting
	if before.role.active() {
		if met, err = s.meetPeer(ctx, before.role, push{}); err != nil {
			return err
		}
	}
	asked, err := s.present(ctx) // the contact may have shown a loss
	if err != nil {
		return err
	}
	shared, err := s.confirmOwnHomes(ctx, len(asked.Behind) > 0)
	if err != nil {
		return err
	}
	return s.changeDoubt(ctx, func(st *standing) {
		primary := st.role.Primary == s.self()
		// An older release cannot say whether it has later changes.
		unknown := before.restored() && st.restored() && met.role != nil && !met.remembers && !met.equal
		st.Diverged = primary && (st.Diverged || unknown)
		st.Behind = slices.DeleteFunc(st.Behind, func(store string) bool {
			return slices.Contains(asked.Behind, store) && !shared[store] && (!primary || store != st.role.Peer)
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
	for i, answers := range s.exchange(ctx, d, buckets, s.self(), "") {
		home, heard := buckets[i].Home, originOf(buckets[i]) != ""
		var failed error
		for _, a := range answers {
			if failed, heard = cmp.Or(failed, a.err), heard || a.GetMember(); sysstate.CompareHomes(a.GetHome(), home) > 0 {
				home = a.Home
			}
		}
		here := home.GetStore() == s.self()
		if here && !heard && failed != nil {
			return nil, failed
		}
		for _, a := range answers {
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
	if err := s.force(ctx, d, slices.DeleteFunc(buckets, func(b *metapb.SysBucket) bool { return originOf(b) == "" || b.Home.GetStore() != role.Peer })); err != nil {
		return nil, err
	}
	if role.follows(role.Peer) {
		s.cfg.Logger.Warn("taking over as the primary from a site that has gone back in time", "site", role.Site)
	}
	return s.changeRole(ctx, func(r *roleRow) error {
		if r.follows(role.Peer) && r.Number == role.Number {
			r.Number, r.Primary = r.Number+forcedStep, s.self()
		}
		return nil
	})
}

// overrule extends a command with which an operator decides that this store is in charge, so that it also ends the
// store's doubts. It accepts the loss of another site's changes only if the store knows of them, and the plan says so.
func (c *command) overrule(ctx context.Context) error {
	st, err := c.present(ctx)
	if err != nil || c.Action != status.FailoverForce && (c.Action != status.FailoverMirror || st.role.active() && st.role.Peer == c.sites.store(c.Site)) {
		return err
	}
	whole := c.Bucket == ""
	known := c.Action == status.FailoverForce && st.role.active() && (st.Diverged || slices.Contains(st.Behind, st.role.Peer))
	switch {
	case known && !whole && st.closed() != "":
		return refuse("%s", st.closed())
	case known && whole:
		c.warn("This store has gone back in time. Site %s permanently loses the changes of users, permissions and bucket settings that only it has: deleted access keys may work again.", st.role.Site)
	case st.closed() != "" && c.Action == status.FailoverForce:
		c.warn("This store was restored, and may lack writes that it has acknowledged before. They return from the other site, and conditional writes are not safe until then.")
		if err := c.warnOtherHomes(ctx); err != nil {
			return err
		}
	}
	run := c.run
	c.run = func(ctx context.Context) error {
		if err := c.changeDoubt(ctx, func(now *standing) {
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
		c.warn("These buckets also accept writes again, although their home may have moved since the backup: %s.", listed(others))
	}
	return err
}
