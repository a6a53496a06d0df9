package iam

import (
	"context"
	"slices"
	"strings"

	"cairn/cluster"
	"cairn/cluster/sysstate"
	"cairn/s3api/rows"
	"cairn/storage/errs"
)

// Leak is everything that came from an access key.
type Leak struct {
	Credentials []LeakedCredential // that still exist, each after its creator
	// Incomplete means that the key may have created others of which there is no record: it is from before format 5,
	// or a row is damaged.
	Incomplete bool

	origins []string // all, each after its creator
}

// LeakedCredential is the leaked key, or a key or password that came from it.
type LeakedCredential struct {
	Account   string  // 12 digits
	User      *Entity // nil: the account itself
	AccessKey string  // "": the password
	Action    string  // of IAM, with which RevokeKey ends it
}

const (
	deleteKeyAction     = "iam:DeleteAccessKey"
	deactivateKeyAction = "iam:UpdateAccessKey"
	deleteLoginAction   = "iam:DeleteLoginProfile"
	originsPerChange    = 200 // below sysstate.IdentityKeysMax
)

// RevokeKey deletes an access key of any account, and ends everything that came from it, directly or not. Keys are only
// deactivated, because the operator may recognize some. allow must accept what is found before it is changed. After an
// error, another call completes the work. For errors, see FindLeak.
func (s *Service) RevokeKey(ctx context.Context, accessKey string, allow func(*Leak) error) (leak *Leak, err error) {
	// A key can create others until it is marked, so search until nothing is new. Marking again what an earlier call has
	// marked makes this one, too, wait for all nodes.
	marked := map[string]bool{}
	for more := true; more; {
		if leak, err = s.FindLeak(ctx, accessKey); err == nil {
			err = allow(leak)
		}
		if err != nil {
			return nil, err
		}
		fresh := slices.DeleteFunc(leak.origins, func(origin string) bool { return marked[origin] })
		for batch := range slices.Chunk(fresh, originsPerChange) {
			if err := s.change(ctx, func(t *rows.Tx) error { return markRevoked(t, batch) }); err != nil {
				return nil, err
			}
		}
		for _, origin := range fresh {
			marked[origin] = true
		}
		more = len(fresh) > 0
	}
	if err := s.takeOverRevocations(ctx, marked); err != nil {
		return nil, err
	}
	for _, c := range leak.Credentials {
		if err := s.endCredential(ctx, c); err != nil && !errs.Is(err, errs.NotFound) {
			return nil, err
		}
	}
	return leak, nil
}

func markRevoked(t *rows.Tx, origins []string) error {
	for _, origin := range origins {
		row, err := rows.GetOrNew[originRow](t, originsPrefix+origin)
		if row == nil { // a damaged one is replaced
			return err
		}
		row.Revoked = true
		if err := t.Put(originsPrefix+origin, row); err != nil {
			return err
		}
	}
	return nil
}

func (s *Service) endCredential(ctx context.Context, c LeakedCredential) error {
	d, user := &Directory{s: s, id: s.accounts[c.Account].ID, number: c.Account}, (&owner{user: c.User}).name()
	switch c.Action {
	case deleteKeyAction:
		return d.DeleteKey(ctx, user, c.AccessKey)
	case deactivateKeyAction:
		return d.SetKey(ctx, user, c.AccessKey, false)
	}
	return d.DeleteLogin(ctx, user)
}

// FindLeak returns what RevokeKey would end, for all secrets that the key has had. NotFound: there is no record of the
// key. InvalidArgument: it belongs to the configuration. NotImplemented: the store lacks format 5.
func (s *Service) FindLeak(ctx context.Context, accessKey string) (leak *Leak, err error) {
	if s.cfg.Reserved != nil && s.cfg.Reserved(accessKey) {
		return nil, errs.New(errs.InvalidArgument, "", accessKey, "this key is in the configuration of the servers: replace it there")
	}
	unknown := errs.New(errs.NotFound, "", errs.Clip(accessKey), "there is no record of this access key: 'cairn user list' shows the present ones. "+
		"If it is temporary, or was deleted before the upgrade to 0.5.0 was finalized, disable its user to end its sessions")
	if !isAccessKey(accessKey) {
		return nil, unknown
	}
	err = s.cfg.Meta.System(ctx, func(r sysstate.Reader) error {
		t := rows.New(r, operation)
		if recorded, err := storeHasFormat(t, cluster.Format5); err != nil {
			return err
		} else if !recorded {
			return errs.New(errs.NotImplemented, "", "",
				"the store is not ready for this: finish its upgrade with 'cairn cluster finalize', or disable the key's user")
		}
		leak = &Leak{}
		if err := leak.findOrigins(t, accessKey); err != nil {
			return err
		} else if len(leak.origins) == 0 {
			return unknown
		}
		for _, origin := range leak.origins {
			if err := leak.addCredential(t, origin, accessKey); err != nil && !errs.Is(err, errs.Corrupt) { // the mark ends it anyway
				return err
			}
		}
		return nil
	})
	return leak, err
}

func splitOrigin(origin string) (owner, accessKey, serial string) {
	owner, rest, _ := strings.Cut(origin, "/")
	accessKey, serial, _ = strings.Cut(rest, ":")
	return owner, accessKey, serial
}

func (l *Leak) findOrigins(t *rows.Tx, accessKey string) error {
	created, seen := map[string][]string{}, map[string]bool{}
	add := func(origin string) {
		if !seen[origin] {
			seen[origin], l.origins = true, append(l.origins, origin)
		}
	}
	if k, err := rows.Get[keyRow](t, secretKey(accessKey)); err != nil && !errs.Is(err, errs.Corrupt) {
		return err
	} else if err == nil && k != nil {
		add(k.origin(accessKey))
	}
	err := eachOfAll(t, originsPrefix, func(origin string, value []byte) error {
		var row originRow
		if decode(origin, value, &row) != nil {
			l.Incomplete = true
		} else if row.By != "" {
			created[row.By] = append(created[row.By], origin)
		}
		if _, key, _ := splitOrigin(origin); key == accessKey {
			add(origin)
		}
		return nil
	})
	for i := 0; i < len(l.origins); i++ {
		if owner, _, serial := splitOrigin(l.origins[i]); serial == "" {
			l.Incomplete = true
			add(UnknownOrigin(owner))
		}
		for _, origin := range created[l.origins[i]] {
			add(origin)
		}
	}
	return err
}

// eachOfAll is each without its limit. fn gets the keys without the prefix.
func eachOfAll(t *rows.Tx, prefix string, fn func(name string, value []byte) error) (err error) {
	for after, more := "", true; more; more = after != "" {
		after, err = each(t, prefix, after, func(key string, value []byte) (bool, error) { return true, fn(key[len(prefix):], value) })
	}
	return err
}

// addCredential adds the key or password of an origin, unless it was deleted or replaced.
func (l *Leak) addCredential(t *rows.Tx, origin, leakedKey string) error {
	owner, accessKey, serial := splitOrigin(origin)
	c := LeakedCredential{Account: owner, AccessKey: accessKey, Action: deleteLoginAction}
	if accessKey == "" {
		if row, err := rows.Get[loginRow](t, loginKey(owner)); err != nil || row == nil || row.Serial != serial {
			return err
		}
	} else {
		if row, err := rows.Get[keyRow](t, secretKey(accessKey)); err != nil || row == nil || row.origin(accessKey) != origin {
			return err
		}
		if c.Action = deactivateKeyAction; accessKey == leakedKey {
			c.Action = deleteKeyAction
		}
	}
	user, err := rows.Get[Entity](t, entityKey(owner))
	if err != nil {
		return err
	}
	if user != nil {
		c.Account, c.User = user.Account, user
	}
	l.Credentials = append(l.Credentials, c)
	return nil
}
