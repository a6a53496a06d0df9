package directory

import (
	"cmp"
	"context"
	"slices"
	"time"

	"cairn/s3api/auth/iam"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
)

// A user who is disabled just after a round has read it is blocked within 2*roundTimeout + syncPause: four minutes.
const (
	syncPause    = time.Minute
	roundTimeout = 90 * time.Second
	groupsTime   = 20 * time.Second // of a round: groups take a search for each user, so the next round may continue
	batchSize    = 100              // users in one search
)

// Run checks the known users while this node leads, until ctx ends.
func (s *Service) Run(ctx context.Context, leads func() bool) {
	// The first round is early, because the store may have been off for long, or restored from a backup.
	for pause := 5 * time.Second; retry.Sleep(ctx, pause); pause = syncPause {
		var err error
		if !leads() {
			s.trouble.Store(nil)
		} else if _, err = s.Sync(ctx); errs.Is(err, errs.NotFound) {
			err = nil
		}
		worker.Report(ctx, err)
	}
}

// Trouble returns why the latest round on this node failed or could not use the first server, or "".
func (s *Service) Trouble() string { return *cmp.Or(s.trouble.Load(), new("")) }

// SyncResult describes one round.
type SyncResult struct {
	Users   int `json:"users"`
	Blocked int `json:"blocked"`
	// GroupsPending means that later rounds check the groups of the remaining users.
	GroupsPending bool `json:"groups_pending,omitempty"`
	// Warning says why the first server was not used.
	Warning string `json:"warning,omitempty"`
}

// Sync compares the known users with the directory. NotFound: there is no directory.
func (s *Service) Sync(ctx context.Context) (r SyncResult, err error) {
	if err := s.syncing.Acquire(ctx, 1); err != nil {
		return r, err
	}
	defer s.syncing.Release(1)
	round, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	if _, err = s.cfg.Identities.LDAP(round); err != nil { // not a fault of the directory
		s.trouble.Store(nil)
		return r, err
	}
	unpromoted := s.cfg.Identities.PromoteLDAPBlocks(round) // first, because the directory may be down
	if r, err = s.sync(round); err == nil {
		s.trouble.Store(new(r.Warning))
	} else if ctx.Err() == nil {
		s.trouble.Store(new(errs.Message(err)))
	}
	return r, cmp.Or(err, unpromoted)
}

// sync first blocks users, so that neither slow nor failing searches for groups can delay that.
func (s *Service) sync(ctx context.Context) (r SyncResult, failed error) {
	c, err := s.Open(ctx)
	if err != nil {
		return r, err
	}
	defer c.Close()
	if c.fallback {
		r.Warning = "no known user can gain a group or be enabled while the first server fails: " + c.skipped
	}
	update := func(e *iam.Entity, u user) {
		if err := s.update(ctx, c, e, u); !isRefusal(err, iam.ConcurrentModification, iam.NoSuchEntity) {
			failed = cmp.Or(failed, err)
		}
	}
	_, err = s.eachUser(ctx, c, "", func(e *iam.Entity, u user) bool {
		if r.Users++; u.Blocked != "" || u.err != nil {
			r.Blocked++
			update(e, u)
		}
		return true
	})
	if err != nil {
		if e, u := s.deletedLastPerson(ctx, c); e != nil {
			update(e, u)
		}
		return r, err
	}
	began, resumed := time.Now(), s.cursor != ""
	s.cursor, err = s.eachUser(ctx, c, s.cursor, func(e *iam.Entity, u user) bool {
		update(e, u)
		return time.Since(began) < groupsTime
	})
	r.GroupsPending = resumed || s.cursor != ""
	if err = cmp.Or(failed, err); err != nil {
		return r, err
	}
	return r, cmp.Or(s.refreshMappings(ctx, c), c.damaged)
}

// deletedLastPerson returns the only user with access if its entry has vanished from a base that is still readable, or
// nil. No other person proves that the service account may read persons, so the block is provisional. Several users
// who vanish together count as a failure of the directory.
func (s *Service) deletedLastPerson(ctx context.Context, c *Conn) (last *iam.Entity, u user) {
	active := 0
	err := s.users.EachLDAPUser(ctx, func(e *iam.Entity) error {
		if e.LDAP.Blocked == "" && !SameDN(e.LDAP.DN, c.settings.BindDN) {
			last, active = e, active+1
		}
		return nil
	})
	if err != nil || active != 1 {
		return nil, u
	}
	result, err := c.search(c.settings.UserBase, c.idFilter(last.LDAP.ID), c.idAttribute())
	if err != nil || len(result.Entries) > 0 || checkReferrals(result, last.LDAP.DN) != nil ||
		c.requireAny("entries", c.settings.UserBase, "(objectClass=*)", c.settings.BindDN) != nil {
		return nil, u
	}
	u.LDAPEntry = last.LDAP.LDAPEntry
	u.Blocked, u.Provisional = blockedMissing, true
	return last, u
}

// refreshMappings records which mapped groups were renamed or deleted.
func (s *Service) refreshMappings(ctx context.Context, c *Conn) error {
	dns, err := c.mappedDNs()
	if err != nil || len(dns) == 0 {
		return err
	}
	return s.users.SetDirectoryGroupNames(ctx, dns)
}

// mappedDNs returns the DNs of the mapped groups by their IDs; "": the group was not found.
func (c *Conn) mappedDNs() (map[string]string, error) {
	mappings, err := c.mappings()
	dns, filter := map[string]string{}, ""
	for _, m := range mappings {
		if m.Source == iam.DirectorySource {
			dns[m.External], filter = "", filter+c.idFilter(m.External)
		}
	}
	if err != nil || len(dns) == 0 {
		return nil, err
	}
	groups, err := c.searchGroups(filter)
	if err == nil && len(groups) == 0 {
		err = c.requireGroups()
	}
	for _, g := range groups {
		dns[g.ID] = g.DN
	}
	return dns, err
}

// eachUser calls fn with the users after an entry, and their present entries. It returns the entry for which fn has
// returned false, or "".
func (s *Service) eachUser(ctx context.Context, c *Conn, after string, fn func(*iam.Entity, user) bool) (string, error) {
	for {
		page, next, err := s.users.LDAPUsers(ctx, iam.Page{After: after, Max: batchSize})
		if errs.Is(err, errs.Corrupt) {
			c.damaged = err
		} else if err != nil {
			return "", err
		}
		clear(c.parents) // results must be newer than the users that they update
		known := make([]iam.LDAPEntry, len(page))
		for i, e := range page {
			known[i] = e.LDAP.LDAPEntry
		}
		users, err := c.refresh(known...)
		if err != nil {
			return after, err
		}
		for i, e := range page {
			if !fn(e, users[i]) {
				return e.LDAP.ID, nil
			}
		}
		if after = next; next == "" {
			return "", nil
		}
	}
}

func (s *Service) update(ctx context.Context, c *Conn, e *iam.Entity, u user) error {
	if err := s.checkUnblock(ctx, c, e, u); err != nil {
		return err
	}
	u.hadGroups = e.DirectoryGroups
	r, err := c.result(u)
	if err != nil {
		return err
	}
	if c.fallback { // it may lag, and still list a membership that was revoked
		r.Groups = slices.DeleteFunc(r.Groups, func(id string) bool { return !slices.Contains(e.DirectoryGroups, id) })
	}
	changed, err := s.users.UpdateLDAPUser(ctx, e, r)
	if changed {
		s.reportChange(e.Name, r)
	}
	return err
}

// checkUnblock returns an error if a blocked user may only seem active, because a server lags or hides an attribute.
func (s *Service) checkUnblock(ctx context.Context, c *Conn, e *iam.Entity, u user) error {
	if e == nil || u.Blocked != "" || u.err != nil {
		return nil
	}
	old := e.LDAP
	vanished := slices.Contains(c.userAttributes(), old.BlockedBy) && u.raw.GetEqualFoldAttributeValue(old.BlockedBy) == ""
	if old.BlockedVersion != "" && vanished && versionOf(u.raw) <= old.BlockedVersion {
		return unavailable("%s stays blocked, because its entry has no newer change: allow the service account to read %s",
			u.DN, old.BlockedBy)
	}
	if !c.fallback {
		return nil
	}
	if why, err := s.users.LDAPBlocked(ctx, e); err != nil || why == "" {
		return err
	}
	return unavailable("%s stays blocked until %s confirms the change: repair that server, or name another one first",
		u.DN, c.settings.URLs[0])
}
