package iam

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"cairn/cluster/meta/sysstate"
	"cairn/s3api/auth/policy"
	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
)

// LeakQuery names an access key that has leaked.
type LeakQuery struct {
	AccessKey string
	// Keep names access keys, and users whose passwords are meant, that stay valid with all that came from them.
	Keep []string
	// Present is the key's origin if it is in the configuration. Only its other secrets can then be revoked.
	Present string
	// Used contains the origins of share links, replication rules and sites. Those of configured keys and of deleted
	// users may have no row.
	Used []string
}

// Leak is everything that came from an access key.
type Leak struct {
	Credentials []LeakedCredential // that still exist, each after its creator
	Kept        []LeakedCredential // see LeakQuery.Keep
	// Incomplete means that the key may have created others of which there is no record: it is from before format 5,
	// or a row is damaged.
	Incomplete bool
	// Configured means that the key is or was in the configuration of a store.
	Configured bool
	// Untraced are the credentials without a recorded creator, if the key is a configured one. They do not end.
	Untraced []LeakedCredential
	// InUse means that the only known secret is LeakQuery.Present. The Leak describes it, but it cannot be revoked.
	InUse bool

	origins []string // all, each after its creator
}

// Origins returns the origins that end.
func (l *Leak) Origins() []string { return l.origins }

// CheckSecretUnused returns InvalidArgument if a former configured key has passed its secret on to a present one, which
// the revocation would lock out. configured has the present origins by access key.
func (l *Leak) CheckSecretUnused(configured map[string]string) error {
	for accessKey, present := range configured {
		_, _, secret := splitOrigin(present)
		hasSecret := func(origin string) bool { return origin != present && strings.HasSuffix(origin, ":"+secret) }
		if slices.ContainsFunc(l.origins, hasSecret) {
			return errs.Newf(errs.InvalidArgument, "", "", "the configured key %s has the same secret, so nothing was revoked: "+
				"replace that secret on every node, and then run this command again", accessKey)
		}
	}
	return nil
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
// error, another call completes the work. InvalidArgument: the key is in the configuration. For other errors,
// see FindLeak.
func (s *Service) RevokeKey(ctx context.Context, q LeakQuery, allow func(*Leak) error) (leak *Leak, err error) {
	// A key can create others until it is marked, so search until nothing is new. Marking again what an earlier call has
	// marked makes this one, too, wait for all nodes.
	marked := map[string]bool{}
	for more := true; more; {
		if leak, err = s.FindLeak(ctx, q); err == nil {
			err = allow(leak)
		}
		if err == nil && leak.InUse {
			err = errs.New(errs.InvalidArgument, "", q.AccessKey,
				"this key is in the configuration of the servers, and there is no record of an earlier secret: "+
					"replace it on every node, and then run this command again")
		}
		if err != nil {
			return nil, err
		}
		fresh := slices.DeleteFunc(slices.Clone(leak.origins), func(origin string) bool { return marked[origin] })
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
	for _, c := range leak.Credentials {
		if err := s.endCredential(ctx, c); err != nil && !errs.Is(err, errs.NotFound) {
			return nil, err
		}
	}
	return leak, s.takeOverRevocations(ctx, marked)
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
// key. InvalidArgument: something to keep did not come from it.
func (s *Service) FindLeak(ctx context.Context, q LeakQuery) (leak *Leak, err error) {
	err = s.cfg.Meta.System(ctx, func(r sysstate.Reader) error {
		t := rows.New(r, operation)
		leak = &Leak{}
		created, err := leak.findSecrets(t, q)
		if err != nil {
			return err
		} else if len(leak.origins) == 0 {
			return errs.New(errs.NotFound, "", errs.Clip(q.AccessKey), "there is no record of this access key: 'cairn user list' shows "+
				"the present ones. To end temporary credentials, revoke the key from which they came. "+
				"If the key was removed in an earlier release, check that list and the console's share links for what it has created")
		}
		if err := leak.follow(t, q, created); err != nil || !leak.Configured {
			return err
		}
		leak.Untraced, err = findUntraced(t, created[""])
		return err
	})
	return leak, err
}

// splitOrigin returns the parts of an origin. Only a configured access key can contain a colon.
func splitOrigin(origin string) (owner, accessKey, serial string) {
	owner, accessKey, _ = strings.Cut(origin, "/")
	accessKey, serial, _ = strings.CutLast(accessKey, ":")
	return owner, accessKey, serial
}

// findSecrets adds the origins of the key itself. It returns all origins with a row, by their creators.
func (l *Leak) findSecrets(t *rows.Tx, q LeakQuery) (created map[string][]string, err error) {
	created = map[string][]string{}
	add := func(origin string) {
		if _, key, _ := splitOrigin(origin); key == q.AccessKey && origin != q.Present && !slices.Contains(l.origins, origin) {
			l.origins = append(l.origins, origin)
		}
	}
	if isAccessKey(q.AccessKey) {
		origin, err := presentOrigin(t, "", q.AccessKey)
		if err != nil && !errs.Is(err, errs.Corrupt) {
			return nil, err
		}
		add(origin)
	}
	err = eachOfAll(t, originsPrefix, func(origin string, value []byte) error {
		var row originRow
		if decode(origin, value, &row) != nil {
			l.Incomplete = true
		} else {
			created[row.By] = append(created[row.By], origin)
		}
		add(origin)
		return nil
	})
	err = errors.Join(err, eachOfAll(t, configuredPrefix, func(origin string, _ []byte) error {
		add(origin)
		return nil
	}))
	for _, origin := range q.Used {
		add(origin)
	}
	if l.InUse = len(l.origins) == 0 && q.Present != ""; l.InUse {
		l.origins = []string{q.Present}
	}
	l.Configured = slices.ContainsFunc(l.origins, IsConfiguredOrigin)
	return created, err
}

// follow adds everything that came from the origins, directly or not.
func (l *Leak) follow(t *rows.Tx, q LeakQuery, created map[string][]string) error {
	queue, seen, kept := l.origins, map[string]bool{}, map[string]bool{}
	for l.origins = nil; len(queue) > 0; queue = queue[1:] {
		origin := queue[0]
		if seen[origin] {
			continue
		}
		seen[origin] = true
		c, err := credentialOf(t, origin, q.AccessKey)
		switch {
		case err != nil:
			return err
		case c != nil && c.Action != deleteKeyAction && slices.Contains(q.Keep, c.name()):
			l.Kept, kept[c.name()] = append(l.Kept, *c), true
			continue
		case c != nil:
			l.Credentials = append(l.Credentials, *c)
		}
		l.origins = append(l.origins, origin)
		owner, _, serial := splitOrigin(origin)
		if number, configured := strings.CutPrefix(owner, policy.ConfiguredOriginPrefix); configured || serial == "" {
			l.Incomplete = l.Incomplete || !configured
			queue = append(queue, UnknownOrigin(number))
		}
		queue = append(queue, created[origin]...)
	}
	for _, name := range q.Keep {
		if !kept[name] {
			return errs.Newf(errs.InvalidArgument, "", "",
				"%q cannot be kept, because it is no access key that would be disabled, and no user whose password would be deleted", errs.Clip(name))
		}
	}
	return nil
}

// findUntraced returns the credentials of origins without a creator, and the keys and passwords from before format 5.
func findUntraced(t *rows.Tx, origins []string) (all []LeakedCredential, err error) {
	origins = slices.Clone(origins)
	err = errors.Join(
		eachOfAll(t, secretKey(""), func(accessKey string, value []byte) error {
			if row := new(keyRow); decode(accessKey, value, row) == nil && row.Serial == "" {
				origins = append(origins, row.origin(accessKey))
			}
			return nil
		}),
		eachOfAll(t, loginKey(""), func(user string, value []byte) error {
			if row := new(loginRow); decode(user, value, row) == nil && row.Serial == "" {
				origins = append(origins, originOf(user, "", ""))
			}
			return nil
		}))
	slices.Sort(origins)
	for _, origin := range slices.Compact(origins) {
		c, failed := credentialOf(t, origin, "")
		if revoked, _ := isRevokedOrigin(t, origin); c != nil && !revoked { // a damaged row grants nothing either
			all = append(all, *c)
		}
		err = cmp.Or(err, failed)
	}
	return all, err
}

// eachOfAll is each without its limit. fn gets the keys without the prefix.
func eachOfAll(t *rows.Tx, prefix string, fn func(name string, value []byte) error) (err error) {
	for after, more := "", true; more; more = after != "" {
		after, err = each(t, prefix, after, func(key string, value []byte) (bool, error) { return true, fn(key[len(prefix):], value) })
	}
	return err
}

// credentialOf returns the key or password of an origin. It is nil if that was deleted or replaced, or is damaged, in
// which case the mark ends it anyway.
func credentialOf(t *rows.Tx, origin, leakedKey string) (*LeakedCredential, error) {
	if IsConfiguredOrigin(origin) {
		return nil, nil
	}
	owner, accessKey, _ := splitOrigin(origin)
	c := &LeakedCredential{Account: owner, AccessKey: accessKey, Action: deactivateKeyAction}
	switch accessKey {
	case "":
		c.Action = deleteLoginAction
	case leakedKey:
		c.Action = deleteKeyAction
	}
	present, err := presentOrigin(t, owner, accessKey)
	if present == origin {
		c.User, err = rows.Get[Entity](t, entityKey(owner))
	}
	switch {
	case errs.Is(err, errs.Corrupt):
		return nil, nil
	case err != nil || present != origin:
		return nil, err
	case c.User != nil:
		c.Account = c.User.Account
	}
	return c, nil
}

// name is how LeakQuery.Keep refers to the credential.
func (c *LeakedCredential) name() string {
	return cmp.Or(c.AccessKey, (&owner{user: c.User}).name())
}
