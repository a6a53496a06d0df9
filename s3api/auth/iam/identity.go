package iam

import (
	"context"
	"strings"
	"time"

	"cairn/s3api/auth/policy"
	"cairn/s3api/objects/rows"
	"cairn/s3api/rules/limit"
	"cairn/storage/base/errs"
)

// AccountIdentity returns the identity of an account itself, which requests with its root credentials have. account is
// the canonical user ID.
func (s *Service) AccountIdentity(account string) *policy.Identity {
	number := policy.AccountNumber(account)
	return &policy.Identity{Account: account, Number: number, ARN: "arn:aws:iam::" + number + ":root", UserID: number, Type: "Account", Root: true}
}

// Credential implements Keys.
func (s *Service) Credential(ctx context.Context, accessKey string) (Credential, error) {
	if !isAccessKey(accessKey) { // checked first, so that it uses no memory
		return Credential{}, notFound(accessKey, "there is no such access key")
	}
	c, known := recall[Credential](&s.credentials, s.cfg.Meta, accessKey)
	var err error
	if !known {
		c, err = s.lookUp(ctx, accessKey)
	}
	switch {
	case errs.Is(err, errs.Corrupt):
		s.damaged("access key "+accessKey, err)
		return Credential{}, err
	case err != nil:
		return Credential{}, err
	case c == nil:
		return Credential{}, notFound(accessKey, "there is no such access key, or it is inactive")
	case !c.Expires.IsZero() && !s.cfg.Now().Before(c.Expires):
		return Credential{}, notFound(accessKey, "the access key has expired")
	}
	return *c, nil
}

// HasKey reports whether an access key exists, even if it is inactive, expired or damaged.
func (s *Service) HasKey(ctx context.Context, accessKey string) (exists bool, err error) {
	if !isAccessKey(accessKey) {
		return false, nil
	}
	err = s.view(ctx, func(t *rows.Tx) error {
		exists, err = t.Has(secretKey(accessKey))
		return err
	})
	return exists, err
}

// lookUp is separate from Credential so that a remembered key needs no allocation.
func (s *Service) lookUp(ctx context.Context, accessKey string) (*Credential, error) {
	return rememberIn(ctx, s, &s.credentials, accessKey, func(t *rows.Tx) (*Credential, error) { return s.credential(t, accessKey) })
}

// credential returns the credential of an access key, or nil if there is no valid one.
func (s *Service) credential(t *rows.Tx, accessKey string) (*Credential, error) {
	k, err := rows.Get[keyRow](t, secretKey(accessKey))
	if err != nil || k == nil || k.Inactive {
		return nil, err
	}
	a, there := s.accounts[k.Account]
	if !there { // it was removed from the configuration
		return nil, nil
	}
	seals, err := s.identityKey(t)
	if errs.Is(err, errs.NotFound) {
		err = errs.New(errs.Corrupt, "iam", accessKey, "the identity key is gone")
	}
	if err != nil {
		return nil, err
	}
	secret, err := seals.Open(k.Secret, secretPurpose(accessKey))
	if err != nil {
		return nil, &errs.Error{Kind: errs.Corrupt, Op: "iam", Subject: "the secret of " + accessKey, Err: err}
	}
	c := &Credential{Secret: string(secret), Identity: s.AccountIdentity(a.ID), Expires: k.Expires, use: &use{s: s, key: accessKey}}
	origin := k.origin(accessKey)
	if revoked, err := isRevokedOrigin(t, origin); revoked || err != nil {
		return nil, err
	}
	if k.User == "" {
		c.Identity.Origin = origin
		return c, nil
	}
	u, err := rows.Get[Entity](t, entityKey(k.User))
	if err != nil {
		return nil, err
	}
	if u == nil || u.Account != k.Account || u.Kind != KindUser {
		return nil, errs.New(errs.Corrupt, "iam", accessKey, "the user of the access key is missing")
	}
	if blocked, err := ldapBlocked(t, u); err != nil || blocked != "" {
		return nil, err
	}
	if c.Identity, err = s.identity(t, u); err != nil {
		return nil, err
	}
	if c.Identity.Origin = origin; u.Service != nil {
		c.Expires = c.Identity.Expires
	}
	return c, nil
}

// identity returns a user or role with all its policies, boundaries and tags. A policy that cannot be read denies
// everything, because it may have denied something.
func (s *Service) identity(t *rows.Tx, e *Entity) (*policy.Identity, error) {
	id := &policy.Identity{Account: s.accounts[e.Account].ID, Number: e.Account, ARN: e.ARN(), UserID: e.ID, Name: e.Name, Username: e.Original, Type: "User"}
	if e.Kind == KindRole {
		id.RoleARN, id.Name, id.Type = id.ARN, "", "AssumedRole"
	}
	if e.Rates != (limit.Rates{}) {
		id.RateLimits = &limit.User{ID: e.ID, Name: e.Name, Rates: e.Rates}
	}
	for _, tag := range e.Tags {
		id.Tags = append(id.Tags, policy.Tag{Key: tag.Key, Value: tag.Value})
	}
	groups := make([]string, len(e.Groups))
	for i, g := range e.Groups {
		groups[i] = entityKey(g)
	}
	if err := t.Load(groups...); err != nil {
		return nil, err
	}
	owners := []*Entity{e}
	for _, key := range groups {
		g, err := rows.Get[Entity](t, key)
		if err != nil || g == nil {
			s.damaged("the row "+key+" of a group", err)
			id.Policies = append(id.Policies, policy.Broken())
			continue
		}
		if !g.Disabled {
			owners = append(owners, g)
		}
	}
	var arns []string
	if e.Boundary != "" {
		arns = append(arns, e.Boundary)
	}
	for _, o := range owners {
		for _, doc := range o.Inline {
			id.Policies = append(id.Policies, s.policyOf("policy "+doc.Name+" of "+string(o.Kind)+" "+o.Name, doc.Text))
		}
		arns = append(arns, o.Attached...)
	}
	rights, err := s.managedPolicies(t, e.Account, arns)
	if err != nil {
		return nil, err
	}
	if e.Boundary != "" {
		id.Boundary, rights = rights[0], rights[1:]
	}
	id.Policies = append(id.Policies, rights...)
	if e.Kind == KindRole {
		id.RoleGroups, err = s.mappedGroups(t, e)
	} else if len(e.DirectoryGroups) > 0 {
		var mapped []policy.MappedGroup
		mapped, err = s.mappedGroups(t, e)
		id.AddGroups(mapped, func(policy.MappedGroup) bool { return true })
	}
	if err == nil && e.Kind == KindUser {
		err = s.addState(t, e, id)
	}
	return id, err
}

// managedPolicies compiles managed policies, one for each ARN.
func (s *Service) managedPolicies(t *rows.Tx, account string, arns []string) ([]*policy.Policy, error) {
	var keys []string
	for _, arn := range arns {
		if ref, err := parsePolicyARN(arn); err == nil && ref.owner != awsOwner {
			keys = append(keys, ref.key())
		}
	}
	if err := t.Load(keys...); err != nil {
		return nil, err
	}
	out, d := make([]*policy.Policy, len(arns)), Directory{s: s, id: s.accounts[account].ID, number: account}
	for i, arn := range arns {
		m, err := d.managed(t, arn)
		if err != nil {
			s.damaged(arn, err)
			out[i] = policy.Broken()
			continue
		}
		out[i] = s.policyOf("policy "+arn, m.text())
	}
	return out, nil
}

// byARN returns a user, group or role of the account by its ARN.
func (d *Directory) byARN(t *rows.Tx, arn string) (*Entity, error) {
	rest, ok := strings.CutPrefix(arn, "arn:aws:iam::"+d.number+":")
	kind, path, found := strings.Cut(rest, "/")
	if !ok || !found || Kind(kind).id() == "" {
		return nil, refuse(InvalidInput, "%q is no ARN of a user, group or role of this account", arn)
	}
	e, err := d.find(t, Kind(kind), path[strings.LastIndexByte(path, '/')+1:])
	if err == nil && e.ARN() != arn {
		err = noSuch(Kind(kind), arn)
	}
	return e, err
}

// Identity returns a user, group or role of the account by its ARN, with its policies.
func (d *Directory) Identity(ctx context.Context, arn string) (id *policy.Identity, err error) {
	err = d.s.view(ctx, func(t *rows.Tx) error {
		e, err := d.byARN(t, arn)
		if err == nil {
			id, err = d.s.identity(t, e)
		}
		return err
	})
	return id, err
}

// Tags returns the tags of a user, role, policy or provider by its ARN. It returns none if nothing with tags has this
// ARN.
func (d *Directory) Tags(ctx context.Context, arn string) (tags []Tag, err error) {
	err = d.s.view(ctx, func(t *rows.Tx) error {
		tags = nil
		if m, err := d.managed(t, arn); err == nil {
			tags = m.Tags
			return nil
		} else if !isRefusal(err) {
			return err
		}
		if o, err := d.provider(t, arn); err == nil {
			tags = o.Tags
			return nil
		} else if !isRefusal(err) {
			return err
		}
		e, err := d.byARN(t, arn)
		if isRefusal(err) {
			return nil
		}
		if err == nil {
			tags = e.Tags
		}
		return err
	})
	return tags, err
}

// Boundary returns the permissions boundary of a user or role by its ARN. It returns "" if there is no boundary, or no
// such user or role.
func (d *Directory) Boundary(ctx context.Context, arn string) (boundary string, err error) {
	err = d.s.view(ctx, func(t *rows.Tx) error {
		boundary = ""
		e, err := d.byARN(t, arn)
		if isRefusal(err) {
			return nil
		}
		if err == nil {
			boundary = e.Boundary
		}
		return err
	})
	return boundary, err
}

// UserByID returns the current state of a user by its unique ID (AIDA...). account is a canonical user ID. NotFound:
// the user no longer exists.
func (s *Service) UserByID(ctx context.Context, account, userID string) (*policy.Identity, error) {
	id, err := remember(ctx, s, entityKey(userID), func(t *rows.Tx) (*policy.Identity, error) {
		u, err := rows.Get[Entity](t, entityKey(userID))
		if err != nil || u == nil || u.Kind != KindUser || s.accounts[u.Account].ID == "" {
			return nil, err
		}
		return s.identity(t, u)
	})
	if err == nil && (id == nil || id.Account != account) {
		err = notFound(userID, "the user no longer exists")
	}
	if err != nil {
		return nil, err
	}
	return id, nil
}

// RoleByARN returns the current state of a role. NotFound: there is none.
func (s *Service) RoleByARN(ctx context.Context, arn string) (*Role, error) {
	rest, ok := strings.CutPrefix(arn, "arn:aws:iam::")
	number, path, found := strings.Cut(rest, ":role/")
	name := path[strings.LastIndexByte(path, '/')+1:]
	a, there := s.accounts[number]
	if !ok || !found || !there || checkName("role", name, KindRole.nameMax()) != nil || len(path) > pathMax+KindRole.nameMax() {
		return nil, notFound(arn, "there is no such role")
	}
	r, err := remember(ctx, s, "role "+arn, func(t *rows.Tx) (*Role, error) {
		d := Directory{s: s, id: a.ID, number: number}
		e, err := d.find(t, KindRole, name)
		if errs.Is(err, errs.NotFound) || err == nil && e.ARN() != arn {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		trust, err := e.trustNow(t)
		if err != nil {
			return nil, err
		}
		id, err := s.identity(t, e)
		return &Role{ARN: arn, ID: e.ID, Name: e.Name, Account: a.ID, Trust: s.trustOf(arn, trust), MaxSession: time.Duration(e.MaxSession) * time.Second, Identity: id}, err
	})
	if err == nil && r == nil {
		err = notFound(arn, "there is no such role")
	}
	return r, err
}
