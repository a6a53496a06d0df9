package server

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"cairn/cluster/meta/sysstate"
	"cairn/s3api/auth/iam"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/storage/base/errs"
)

func (s *Server) userHandlers() []admin.Handler {
	return []admin.Handler{
		admin.ListUsers.Handle(s.listUsers),
		admin.AddUser.Handle(s.addUser),
		admin.GetUser.Handle(s.getUser),
		admin.RemoveUser.Handle(s.removeUser),
		admin.CreateUserKey.Handle(s.createUserKey),
		admin.ResetUserPassword.Handle(s.resetUserPassword),
		admin.EnableUser.Handle(func(ctx context.Context, in admin.UserSelector) error { return s.setUserKeys(ctx, in, true) }),
		admin.DisableUser.Handle(func(ctx context.Context, in admin.UserSelector) error { return s.setUserKeys(ctx, in, false) }),
		admin.RevokeKey.Handle(s.revokeKey),
		admin.AwaitSecondary.Handle(func(context.Context, admin.None) error { return nil }),
		admin.ExplainAccess.Handle(s.explainAccess),
	}
}

// usersPage is how many users are read in one step for a list.
const usersPage = 1000

// addUser serves admin.AddUser. The user belongs to the account of the bucket, because it would have no
// permissions in buckets of other accounts.
func (s *Server) addUser(ctx context.Context, u *admin.UserSpec) (k admin.UserKey, err error) {
	var also []string
	if u.DeleteVersions {
		if !u.Write {
			return k, errs.New(errs.InvalidArgument, "", u.Name, "a read-only user cannot delete versions: allow writes too")
		}
		also = []string{"s3:DeleteObjectVersion"}
	}
	if _, _, err := s.findUser(ctx, u.Name); !errs.Is(err, errs.NotFound) {
		if err == nil {
			err = errs.New(errs.InvalidState, "", u.Name, "there is a user of this name already: 'cairn user rotate "+u.Name+"' gives it another key")
		}
		return k, err
	}
	buckets := append([]string{u.Bucket}, u.MoreBuckets...)
	policy := iam.NewUserAccess(buckets, u.Prefix, u.Write, also...)
	if len(buckets) > 1 && iam.PolicySize(policy) > iam.InlinePoliciesMax(iam.KindUser) {
		return k, errs.Newf(errs.InvalidArgument, "", u.Name, "the policy for %d buckets is too large for a user: "+
			"name fewer, and attach a policy for the others with 'aws iam'", len(buckets))
	}
	owner, err := s.ownerOf(ctx, buckets)
	if err != nil {
		return k, err
	}
	d, err := s.core.Identities.In(owner)
	if err != nil {
		return k, err
	}
	d = d.As(s.creator(ctx))
	e := iam.Entity{Kind: iam.KindUser, Name: u.Name}
	if err := mayChange(ctx, d, &e, "iam:CreateUser", "iam:PutUserPolicy", "iam:CreateAccessKey"); err != nil {
		return k, err
	}
	if _, err := d.Create(ctx, e); err != nil {
		return k, err
	}
	err = d.PutInline(ctx, iam.KindUser, u.Name, "bucket-"+u.Bucket, policy)
	switch {
	case err != nil:
	case u.AccessKey == "" && u.SecretKey == "":
		k, err = s.newUserKey(ctx, d, u.Name)
	default:
		k = admin.UserKey{User: u.Name, AccessKey: u.AccessKey, SecretKey: u.SecretKey, Endpoint: s.endpoint(ctx), Region: s.cfg.Region}
		k.Warning, err = putChosenKey(ctx, d, u)
	}
	if err != nil {
		return admin.UserKey{}, errors.Join(err, d.Erase(context.WithoutCancel(ctx), u.Name))
	}
	k.Policy = policy
	return k, nil
}

// ownerOf returns the account that owns all of the buckets.
func (s *Server) ownerOf(ctx context.Context, buckets []string) (owner string, err error) {
	err = s.core.Meta.Configuration(ctx, func(r sysstate.Reader) error {
		for i, name := range buckets {
			b, err := r.BucketByName(name)
			switch {
			case errs.Is(err, errs.NoSuchBucket):
				return errs.Newf(errs.NoSuchBucket, "", "",
					"bucket %q does not exist: create it first, for example with 'aws s3 mb s3://%s'", name, name)
			case err != nil:
				return err
			case i > 0 && b.GetOwner() != owner:
				return errs.Newf(errs.InvalidArgument, "", "",
					"the buckets %s and %s belong to different accounts: create a user for each", buckets[0], name)
			}
			owner = b.GetOwner()
		}
		return nil
	})
	return owner, err
}

// putChosenKey warns of a secret whose key was deleted or disabled. That may have been a mistake, or the answer to a leak.
func putChosenKey(ctx context.Context, d *iam.Directory, u *admin.UserSpec) (warning string, err error) {
	found, err := d.Revocation(ctx, iam.RevocableSecret(u.AccessKey, u.SecretKey), "")
	if err != nil {
		return "", err
	}
	if found != nil {
		warning = fmt.Sprintf("%s, and now works again. If it has leaked, run 'cairn user revoke %s'", found.Text, u.AccessKey)
	}
	return warning, d.PutKey(ctx, u.Name, iam.ChosenKey{ID: u.AccessKey, Secret: u.SecretKey})
}

func (s *Server) newUserKey(ctx context.Context, d *iam.Directory, user string) (admin.UserKey, error) {
	k, secret, err := d.CreateKey(ctx, user)
	return admin.UserKey{
		User: k.User, AccessKey: k.ID, SecretKey: secret, Disabled: k.Inactive, Endpoint: s.endpoint(ctx), Region: s.cfg.Region,
	}, err
}

// directories returns the directories of all accounts, starting with the root account.
func (s *Server) directories() (all []*iam.Directory, names []string, err error) {
	for _, a := range core.Accounts(&s.cfg) {
		d, err := s.core.Identities.In(a.ID)
		if err != nil {
			return nil, nil, err
		}
		all, names = append(all, d), append(names, a.Name)
	}
	return all, names, nil
}

// findUser finds a user in any account, for calls that do the given IAM actions. AccessDenied: the caller is not
// allowed to do one of them to the user. InvalidState: several accounts have a user of that name.
func (s *Server) findUser(ctx context.Context, name string, actions ...string) (d *iam.Directory, u *admin.User, err error) {
	all, names, err := s.directories()
	if err != nil {
		return nil, nil, err
	}
	for i, in := range all {
		e, err := in.Get(ctx, iam.KindUser, name)
		switch {
		case errs.Is(err, errs.NotFound):
			continue
		case err != nil:
			return nil, nil, err
		case d != nil:
			return nil, nil, errs.Newf(errs.InvalidState, "", name, "the accounts %s and %s both have a user of this name: use 'aws iam' with the keys of the one that you mean", u.Account, names[i])
		}
		if err := mayChange(ctx, in, e, actions...); err != nil {
			return nil, nil, err
		}
		d, u = in, &admin.User{Name: e.Name, ARN: e.ARN(), Account: names[i], Created: e.Created, Disabled: e.Disabled, Attached: e.Attached, Policies: map[string]string{}}
		if err := addLDAPState(ctx, in, e, u); err != nil {
			return nil, nil, err
		}
		for _, doc := range e.Inline {
			u.Policies[doc.Name] = doc.Text
		}
		if e.Service != nil {
			if u.Parent, err = parentName(ctx, in, e.Service.Parent, names[i]); err != nil {
				return nil, nil, err
			}
			u.Limit = e.Service.Limit
			if u.Suspended, err = in.Suspended(ctx, e); err != nil {
				return nil, nil, err
			}
		}
	}
	if d == nil {
		return nil, nil, errs.New(errs.NotFound, "", name, "there is no such user: 'cairn user list' shows all")
	}
	return d.As(s.creator(ctx)), u, nil
}

// parentName returns the name of a service account's parent, or its ID if it was deleted.
func parentName(ctx context.Context, d *iam.Directory, id, account string) (string, error) {
	if id == d.Number() {
		return account, nil
	}
	e, err := d.ByID(ctx, id)
	if errs.Is(err, errs.NotFound) {
		return id, nil
	} else if err != nil {
		return "", err
	}
	return e.Name, nil
}

// getUser serves admin.GetUser. It reveals no secret, so that cairn:GetUsers is enough.
func (s *Server) getUser(ctx context.Context, name string) (*admin.User, error) {
	d, u, err := s.findUser(ctx, name)
	if err != nil {
		return nil, err
	}
	e, err := d.Get(ctx, iam.KindUser, name)
	if err == nil {
		err = maySeeUser(ctx, e, admin.UserActions()...)
	}
	if err != nil {
		return nil, err
	}
	groups, err := d.GroupsOf(ctx, name)
	if err != nil {
		return nil, err
	}
	for _, g := range groups {
		u.Groups = append(u.Groups, g.Name)
	}
	return u, addCredentials(ctx, d, u)
}

// addCredentials adds a user's keys, and whether it has a password.
func addCredentials(ctx context.Context, d *iam.Directory, u *admin.User) error {
	_, err := d.LoginProfile(ctx, u.Name)
	if err != nil && !errs.Is(err, errs.NotFound) && !errs.Is(err, errs.Corrupt) {
		return err
	}
	u.Password = err == nil
	u.Keys, err = keysOf(ctx, d, u.Name)
	return err
}

func keysOf(ctx context.Context, d *iam.Directory, user string) (out []admin.UserKeyState, err error) {
	keys, err := d.Keys(ctx, user)
	if err != nil {
		return nil, err
	}
	for _, k := range keys {
		state := admin.UserKeyState{AccessKey: k.ID, Enabled: !k.Inactive, Revoked: k.Revoked, Created: k.Created, Expires: k.Expires}
		_, use, err := d.LastUse(ctx, k.ID)
		if err != nil && !errs.Is(err, errs.NotFound) { // it may have been deleted in the meantime
			return nil, err
		}
		if !use.At.IsZero() {
			state.Used = &use.At
		}
		out = append(out, state)
	}
	return out, nil
}

func (s *Server) listUsers(ctx context.Context, _ admin.None, fn func(*admin.User) error) error {
	all, names, err := s.directories()
	if err != nil {
		return err
	}
	creators := &creatorFinder{s: s}
	for i, d := range all {
		if err := listAccountKeys(ctx, d, names[i], creators, fn); err != nil {
			return err
		}
		for p := (iam.Page{Max: usersPage}); ; {
			users, next, err := d.List(ctx, iam.KindUser, p)
			if err != nil {
				return err
			}
			for _, e := range users {
				u := &admin.User{Name: e.Name, ARN: e.ARN(), Account: names[i], Created: e.Created, Disabled: e.Disabled}
				if err := addLDAPState(ctx, d, e, u); err != nil {
					return err
				}
				if e.Service != nil {
					if u.Parent, err = parentName(ctx, d, e.Service.Parent, names[i]); err != nil {
						return err
					}
				}
				if u.Suspended, err = d.Suspended(ctx, e); err != nil {
					return err
				}
				if maySeeUser(ctx, e, "iam:ListAccessKeys") != nil {
					u.KeysHidden = true
				} else if err := addCredentials(ctx, d, u); err != nil && !errs.Is(err, errs.NotFound) {
					return err
				}
				if err := creators.add(ctx, e.ID, u); err != nil {
					return err
				}
				if err := fn(u); err != nil {
					return err
				}
			}
			if p.After = next; next == "" {
				break
			}
		}
	}
	return nil
}

// listAccountKeys calls fn if an account has keys in addition to the configured one, and the caller may see them.
func listAccountKeys(
	ctx context.Context, d *iam.Directory, account string, creators *creatorFinder, fn func(*admin.User) error,
) (err error) {
	u := &admin.User{Name: admin.AccountName, ARN: "arn:aws:iam::" + d.Number() + ":root", Account: account, AccountItself: true}
	if who := adminCaller(ctx); checkNotDenied(who, u.ARN, userKeys{who.Request.Keys, &iam.Entity{}}, "iam:ListAccessKeys") != nil {
		return nil
	}
	if u.Keys, err = keysOf(ctx, d, ""); err != nil || len(u.Keys) == 0 {
		return err
	}
	u.Created = u.Keys[0].Created
	if err := creators.add(ctx, "", u); err != nil {
		return err
	}
	return fn(u)
}

func (s *Server) createUserKey(ctx context.Context, name string) (k admin.UserKey, err error) {
	d, _, err := s.findUser(ctx, name, "iam:CreateAccessKey")
	if err != nil {
		return k, err
	}
	k, err = s.newUserKey(ctx, d, name)
	var refusal *iam.Refusal
	if errors.As(err, &refusal) && refusal.Code == iam.LimitExceeded {
		err = errs.Newf(errs.InvalidState, "", name, "it has %d keys already: remove the old one with 'cairn user delete %s --key KEY'; 'cairn user show %s' lists them", iam.KeysMax, name, name)
	}
	return k, err
}

func (s *Server) resetUserPassword(ctx context.Context, name string) (admin.UserPassword, error) {
	d, _, err := s.findUser(ctx, name, "iam:CreateLoginProfile", "iam:UpdateLoginProfile")
	if err != nil {
		return admin.UserPassword{}, err
	}
	password, renew := iam.DrawPassword(), true
	_, err = d.CreateLogin(ctx, name, password, renew)
	var refusal *iam.Refusal
	if errors.As(err, &refusal) && refusal.Code == iam.EntityAlreadyExists {
		err = d.UpdateLogin(ctx, name, password, &renew)
	}
	return admin.UserPassword{User: name, Password: password}, err
}

// ownKeys returns the selected keys of a user, one or all of them, for calls that do the given IAM actions.
func (s *Server) ownKeys(ctx context.Context, name, accessKey string, actions ...string) (*iam.Directory, []string, error) {
	d, _, err := s.findUser(ctx, name, actions...)
	if err != nil {
		return nil, nil, err
	}
	all, err := d.Keys(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	var keys []string
	for _, k := range all {
		keys = append(keys, k.ID)
	}
	if accessKey == "" {
		return d, keys, nil
	}
	if !slices.Contains(keys, accessKey) {
		return nil, nil, errs.Newf(errs.NotFound, "", name, "it has no key %s: 'cairn user show %s' lists its keys", accessKey, name)
	}
	return d, []string{accessKey}, nil
}

// changeAccountKey calls change with the account that has a further key. Only root may do that, because such a key has all
// permissions of its account, and IAM lets no user change it either.
func (s *Server) changeAccountKey(ctx context.Context, accessKey, action string, change func(*iam.Directory) error) error {
	if who := adminCaller(ctx); (who.Identity != nil && !who.Identity.Root) || who.ID != config.AccountID(config.RootName) {
		return errs.New(errs.AccessDenied, "admin", "", "only root can change the further keys of an account")
	}
	if accessKey == "" {
		return errs.New(errs.InvalidArgument, "", "", "an account itself cannot be changed: name one of its further keys with --key")
	}
	if err := mayChangeARN(ctx, "*", &iam.Entity{}, action); err != nil {
		return err
	}
	all, _, err := s.directories()
	if err != nil {
		return err
	}
	for _, d := range all {
		keys, err := d.Keys(ctx, "")
		if err != nil {
			return err
		}
		if slices.ContainsFunc(keys, func(k iam.AccessKey) bool { return k.ID == accessKey }) {
			return change(d.As(s.creator(ctx)))
		}
	}
	return errs.New(errs.NotFound, "", errs.Clip(accessKey), "no account has such a further key: 'cairn user list' shows all")
}

func (s *Server) setUserKeys(ctx context.Context, in admin.UserSelector, enabled bool) error {
	replay, err := iam.ParseReplay(in.Replay)
	if err != nil {
		return err
	}
	ctx = iam.WithReplay(ctx, replay)
	if in.Name == admin.AccountName {
		return s.changeAccountKey(ctx, in.AccessKey, "iam:UpdateAccessKey", func(d *iam.Directory) error {
			return d.SetKey(ctx, "", in.AccessKey, enabled)
		})
	}
	d, keys, err := s.ownKeys(ctx, in.Name, in.AccessKey, "iam:UpdateAccessKey")
	switch {
	case err != nil:
		return err
	case in.AccessKey == "":
		return d.SetUserDisabled(ctx, in.Name, !enabled)
	case enabled && !in.KeyOnly:
		return d.EnableWithKey(ctx, in.Name, keys[0])
	}
	return d.SetKey(ctx, in.Name, keys[0], enabled)
}

func (s *Server) removeUser(ctx context.Context, in admin.UserSelector) error {
	if in.Name == admin.AccountName {
		return s.changeAccountKey(ctx, in.AccessKey, "iam:DeleteAccessKey", func(d *iam.Directory) error {
			return d.DeleteKey(ctx, "", in.AccessKey)
		})
	}
	actions := []string{"iam:DeleteAccessKey"}
	if in.AccessKey == "" {
		actions = append(actions, "iam:DeleteLoginProfile", "iam:DeleteUserPolicy", "iam:DetachUserPolicy", "iam:DeleteUser")
	}
	d, keys, err := s.ownKeys(ctx, in.Name, in.AccessKey, actions...)
	switch {
	case err != nil:
		return err
	case in.AccessKey == "":
		return d.Erase(ctx, in.Name)
	}
	return d.DeleteKey(ctx, in.Name, keys[0])
}
