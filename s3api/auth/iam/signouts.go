package iam

import (
	"context"
	"time"

	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
)

// Sessions are not stored. So a session that ended by signing out needs a row, under its access key. The row is removed
// after the session would have expired.

const (
	signedOut        = "signed out" // instead of the service of a key's last use
	sessionKeyPrefix = "ASIA"
	signOutsScanned  = 1000 // rows, at each sign-out
	signOutsRemoved  = 100
	signOutWait      = time.Second // on a node without a lease
)

// SignOut ends a session that would expire at until. It is effective on every node when it returns. over reports
// whether a session with an expiry has expired on all nodes.
func (s *Service) SignOut(ctx context.Context, accessKey string, until time.Time, over func(until time.Time) bool) error {
	return s.changeLocal(ctx, func(t *rows.Tx) error {
		var old []string
		n := 0
		_, err := each(t, usedKey(sessionKeyPrefix), accessKey[min(len(accessKey), len(sessionKeyPrefix)):], func(key string, value []byte) (bool, error) {
			row := &useRow{}
			if err := decode(key, value, row); err != nil || row.Service == signedOut && over(row.At) { // a damaged row can be removed
				old = append(old, key)
			}
			n++
			return n < signOutsScanned && len(old) < signOutsRemoved, nil
		})
		if err != nil {
			return err
		}
		for _, key := range old {
			if err := t.Remove(key); err != nil {
				return err
			}
		}
		return t.Put(usedKey(accessKey), &useRow{until, signedOut})
	})
}

// Leased reports whether this node can read users and sessions without asking other nodes.
func (s *Service) Leased() bool {
	_, leased := s.cfg.Meta.ConfigMark()
	return leased
}

// HasSignedOut reports whether SignOut has ended the session of an access key. Unavailable: this node has no lease and
// no quorum.
func (s *Service) HasSignedOut(ctx context.Context, accessKey string) (bool, error) {
	if !s.Leased() {
		short, cancel := context.WithTimeout(ctx, signOutWait)
		defer cancel()
		ctx = short
	}
	row, err := remember(ctx, s, usedKey(accessKey), func(t *rows.Tx) (*useRow, error) { return rows.Get[useRow](t, usedKey(accessKey)) })
	if errs.Is(err, errs.Corrupt) {
		return true, nil
	}
	return row != nil, err
}
