package links

import (
	"context"
	"slices"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/policy"
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
)

const renewBatch = 25 // links in one transaction

func (s *Store) needsRenewal(l *Link) bool {
	return !l.Renewed.IsZero() && s.cfg.Sessions.Latest(s.cfg.Now()).Sub(l.Renewed).Abs() >= credentials.RenewalTime
}

// lacksRenewal reports whether a link from before format 4 has yet to begin its seven days.
func (l *Link) lacksRenewal() bool { return l.Renewed.IsZero() && l.Session.OfProvider() }

// Renew keeps the links of a person working, who has just signed in at an identity provider.
func (s *Store) Renew(ctx context.Context, by sigv4.Keys) error {
	session, err := s.cfg.Sessions.Session(ctx, by.AccessKey, by.Token)
	if err != nil {
		return err
	}
	var own []Link
	err = s.cfg.Meta.Configuration(ctx, func(r sysstate.Reader) (err error) {
		own, err = readLinks(rows.New(r, operation))
		return err
	})
	own = slices.DeleteFunc(own, func(l Link) bool {
		return !l.Session.OfProvider() || s.expired(&l) || !sameCreator(session, l.Session)
	})
	if err == nil && len(own) > 0 {
		own, err = s.withinGroups(ctx, &session, own)
	}
	for batch := range slices.Chunk(own, renewBatch) {
		if err == nil {
			err = rows.Change(ctx, s.cfg.Meta, operation, func(t *rows.Tx) error { return s.renew(t, batch) })
		}
	}
	return err
}

// withinGroups returns the links that have no group which the session lacks. Removed mappings do not count.
func (s *Store) withinGroups(ctx context.Context, session *credentials.Session, all []Link) (within []Link, _ error) {
	person, err := s.cfg.Sessions.Identity(ctx, session)
	if err != nil {
		return nil, err
	}
	lost := func(g policy.MappedGroup) bool {
		return !slices.ContainsFunc(person.Groups, func(has policy.MappedGroup) bool { return has.ID == g.ID })
	}
	for _, l := range all {
		switch visitor, err := s.cfg.Sessions.Identity(ctx, l.visitorSession()); {
		case errs.Is(err, errs.NotFound), errs.Is(err, errs.AccessDenied), errs.Is(err, errs.Corrupt): // it opens nothing
		case err != nil:
			return nil, err
		case !slices.ContainsFunc(visitor.Groups, lost):
			within = append(within, l)
		}
	}
	return within, nil
}

// renew reads the links again, so that a revoked one does not return.
func (s *Store) renew(t *rows.Tx, batch []Link) error {
	for _, old := range batch {
		l, err := rows.Get[Link](t, prefix+old.ID)
		if err == nil && l != nil {
			l.Renewed = s.cfg.Now().UTC().Truncate(time.Second)
			err = t.Put(prefix+l.ID, l)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
