package carry

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"cairn/s3api/iam"
	"cairn/s3api/miniopolicy"
	"cairn/server/site"
	"cairn/storage/errs"
)

// accounts contains the identities of the old store, in MinIO's terms.
type accounts struct {
	policies map[string][]byte
	groups   []miniopolicy.Group
	users    []miniopolicy.User
	services []miniopolicy.ServiceAccount
	remarks  map[string][]string // differences that the reader has found, by access key
	items    []Item              // what the reader has left out
}

func newAccounts() *accounts {
	return &accounts{policies: map[string][]byte{}, remarks: map[string][]string{}}
}

func (a *accounts) skip(kind, name, why string) {
	a.items = append(a.items, Item{kind, name, Skipped, why})
}

// Kinds of items.
const (
	kindPolicy  = "policy"
	kindGroup   = "group"
	kindUser    = "user"
	kindService = "service account"
	kindUsers   = "users"
)

// Users imports the policies, groups, users and service accounts of the old store. Without apply, it changes nothing
// and returns what would happen.
func (c *Carrier) Users(ctx context.Context, link *site.Link, apply bool) ([]Item, error) {
	product, err := c.detect(ctx, link, true) // afterwards, a denial means a missing permission, not a wrong key
	if err != nil {
		return nil, err
	}
	var a *accounts
	switch product {
	case MinIO:
		a, err = readExport(ctx, link, "minio")
	case RustFS:
		a, err = readExport(ctx, link, "rustfs")
	case Ceph:
		a, err = readCeph(ctx, link)
	default:
		a, err = readOwnKey(ctx, link, product)
	}
	if err != nil {
		return nil, err
	}
	d, err := c.cfg.Identities.In(c.cfg.Account)
	if err != nil {
		return nil, err
	}
	p := &people{accounts: a, d: d, m: miniopolicy.In(d), apply: apply, usable: map[[2]string]bool{}}
	p.rootKey, p.rootSecret = c.cfg.Root()
	if err := p.run(ctx); err != nil {
		return nil, err
	}
	return p.items, nil
}

// people is one call of Users.
type people struct {
	*accounts
	d                   *iam.Directory
	m                   miniopolicy.Directory
	apply               bool
	rootKey, rootSecret string
	// usable has an entry for each policy, group and user of the old store, by kind and name. It is true if cairn has it
	// with the same permissions.
	usable map[[2]string]bool
}

func (p *people) run(ctx context.Context) error {
	for _, name := range slices.Sorted(maps.Keys(p.policies)) {
		if err := p.record(kindPolicy, name)(p.policy(ctx, name)); err != nil {
			return err
		}
	}
	for _, g := range p.groups {
		if err := p.record(kindGroup, g.Name)(p.group(ctx, g)); err != nil {
			return err
		}
	}
	for _, u := range p.users {
		if err := p.record(kindUser, u.Name)(p.user(ctx, u)); err != nil {
			return err
		}
	}
	for _, s := range p.services {
		if err := p.record(kindService, s.AccessKey)(p.service(ctx, s)); err != nil {
			return err
		}
	}
	return nil
}

// result is what has happened to one entity.
type result struct {
	kept        string   // why it is left alone
	differences []string // of an imported one
	unusable    bool     // it does not have the permissions that it has in the old store
	silent      bool     // it needs no item
}

// record returns a function that turns the result for an entity into its item. It returns errors that can be
// temporary.
func (p *people) record(kind, name string) func(result, error) error {
	return func(r result, err error) error {
		p.usable[[2]string{kind, name}] = err == nil && !r.unusable
		switch refusal, _ := errors.AsType[*iam.Refusal](err); {
		case refusal != nil && (refusal.Code == iam.ConcurrentModification || refusal.Code == iam.UnmodifiableEntity):
			return err
		case errs.Is(err, errs.InvalidArgument), errs.Is(err, errs.InvalidState):
			p.skip(kind, name, err.Error())
		case err != nil:
			return err
		case r.kept != "":
			p.items = append(p.items, Item{kind, name, Kept, r.kept})
		case !r.silent:
			p.items = append(p.items, arrived(kind, name, r.differences...))
		}
		return nil
	}
}

func (p *people) policy(ctx context.Context, name string) (r result, err error) {
	t, err := miniopolicy.Translate(p.policies[name])
	if err != nil {
		return r, err
	}
	if r.differences = t.Notes; t.PutsWithoutTags {
		r.differences = append(r.differences, "uploads with tags also need s3:PutObjectTagging in cairn")
	}
	switch own, err := p.m.Policy(ctx, name); {
	case err != nil && !errs.Is(err, errs.NotFound):
		return r, err
	case err == nil && own.Text == t.Text:
		r.silent = miniopolicy.IsCanned(name) && !p.isAttached(name)
		return r, nil
	case err == nil && own.ARN != "":
		return result{kept: "cairn has another policy with this name", unusable: true}, nil
	case p.apply:
		_, err = p.m.PutPolicy(ctx, name, p.policies[name])
		return r, err
	}
	return r, nil
}

func (p *people) isAttached(policy string) bool {
	return slices.ContainsFunc(p.users, func(u miniopolicy.User) bool { return slices.Contains(u.Policies, policy) }) ||
		slices.ContainsFunc(p.groups, func(g miniopolicy.Group) bool { return slices.Contains(g.Policies, policy) })
}

// administrator is the AWS managed policy for the root key of the old store. Its commas keep it apart from the names of
// MinIO's policies.
const administrator = ",root,"

// resolve returns the policies or groups among names that cairn has as the old store has them, sorted. It makes r
// unusable if one is missing, because that one may have denied something.
func (p *people) resolve(r *result, kind string, names []string, quota int) (own []string) {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		switch usable, known := p.usable[[2]string{kind, name}]; {
		case name == administrator:
			own = append(own, "AdministratorAccess")
		case !known:
			r.differences = append(r.differences, fmt.Sprintf("its %s %s does not exist in the old store", kind, name))
		case !usable:
			r.unusable, r.differences = true, append(r.differences, fmt.Sprintf("its %s %s was not imported", kind, name))
		case len(own) == quota:
			r.unusable, r.differences = true, append(r.differences, fmt.Sprintf("its %s %s exceeds the limit of %d", kind, name, quota))
		default:
			own = append(own, name)
		}
	}
	return own
}

// hasMore reports whether a user or group has permissions in cairn that MinIO's view does not show.
func (p *people) hasMore(ctx context.Context, kind iam.Kind, name string) (bool, error) {
	e, err := p.m.Entity(ctx, kind, name)
	return err == nil && len(e.Inline) > 0, err
}

func (p *people) group(ctx context.Context, g miniopolicy.Group) (r result, err error) {
	g.Policies = p.resolve(&r, kindPolicy, g.Policies, iam.AdoptedAttachedMax)
	own, err := p.m.Group(ctx, g.Name)
	switch {
	case errs.Is(err, errs.NotFound) && p.apply:
		return r, p.m.CreateGroup(ctx, g)
	case errs.Is(err, errs.NotFound):
		return r, nil
	case err != nil:
		return r, err
	}
	more, err := p.hasMore(ctx, iam.KindGroup, g.Name)
	if more || own.Disabled != g.Disabled || !slices.Equal(own.Policies, g.Policies) {
		r.kept, r.unusable = "cairn has a group with this name and other permissions", true
	}
	return r, err
}

// existing returns whether cairn has a user with this access key as its name, and whether the key has this secret.
func (p *people) existing(ctx context.Context, key iam.ChosenKey) (there, sameSecret bool, err error) {
	if err := p.d.CheckKey(key); err != nil {
		return false, false, err
	}
	owner, own, err := p.d.KeyOwner(ctx, key.ID)
	if err == nil {
		return true, own.Secret == key.Secret && miniopolicy.NameOf(owner) == key.ID, nil
	}
	if errs.Is(err, errs.NotFound) {
		_, err = p.m.Entity(ctx, iam.KindUser, key.ID)
	}
	if errs.Is(err, errs.NotFound) {
		return false, false, nil
	}
	return err == nil, false, err
}

// advice says how to enable a user that is imported disabled.
func (p *people) advice(ctx context.Context, name string) string {
	if e, _ := p.m.Entity(ctx, iam.KindUser, name); e != nil {
		name = e.Name
	}
	return "it is disabled: check its permissions, then run 'cairn user enable " + name + "'"
}

const otherSecret = "cairn has a user with this name and another secret key: clients with the old one are rejected"

func (p *people) user(ctx context.Context, u miniopolicy.User) (r result, err error) {
	if u.Name == p.rootKey {
		if u.Secret != p.rootSecret {
			r.kept = "cairn's root has this access key with another secret key: clients with the old one are rejected"
		}
		// The service accounts of an ordinary user must not become root's.
		if r.unusable = !slices.Contains(u.Policies, administrator); r.unusable && r.kept == "" {
			r.kept = "cairn's root has the same keys, so its clients have all permissions: give root other keys"
		}
		return r, nil
	}
	r.differences = p.remarks[u.Name]
	u.Policies, u.Groups = p.resolve(&r, kindPolicy, u.Policies, iam.AdoptedAttachedMax), p.resolve(&r, kindGroup, u.Groups, iam.AdoptedGroupsMax)
	if r.unusable {
		u.Disabled, r.differences = true, append(r.differences, p.advice(ctx, u.Name))
	}
	switch there, sameSecret, err := p.existing(ctx, iam.ChosenKey{ID: u.Name, Secret: u.Secret}); {
	case err != nil:
		return r, err
	case !there: // its service accounts have no permissions while it is disabled
		if r.unusable = false; p.apply {
			err = p.m.CreateUser(ctx, u)
		}
		return r, err
	case !sameSecret:
		return result{kept: otherSecret, unusable: true}, nil
	}
	own, err := p.m.User(ctx, u.Name)
	if err != nil {
		return r, err
	}
	more, err := p.hasMore(ctx, iam.KindUser, u.Name)
	more = more || u.Disabled && !own.Disabled || !slices.Equal(own.Policies, u.Policies) || !slices.Equal(own.Groups, u.Groups)
	if r.unusable = more; more || own.Disabled != u.Disabled {
		r.kept = "cairn has this user with other permissions or another state"
	}
	return r, err
}

func (p *people) service(ctx context.Context, s miniopolicy.ServiceAccount) (r result, err error) {
	switch there, sameSecret, err := p.existing(ctx, iam.ChosenKey{ID: s.AccessKey, Secret: s.Secret}); {
	case err != nil:
		return r, err
	case there && !sameSecret:
		return result{kept: otherSecret}, nil
	case there:
		own, err := p.m.ServiceAccount(ctx, s.AccessKey)
		if errs.Is(err, errs.NotFound) || err == nil && (own.Disabled != s.Disabled || !own.Expires.Equal(s.Expires)) {
			return result{kept: "cairn has this access key with another state or expiry"}, nil
		}
		r.differences, _ = s.Notes()
		return r, err
	}
	switch usable, known := p.usable[[2]string{kindUser, s.Parent}]; {
	case !known:
		return r, errs.Newf(errs.InvalidArgument, "", "", "its user %s is not in the export: for root, import with the root key; users of identity providers need new keys", s.Parent)
	case !usable:
		return r, errs.Newf(errs.InvalidArgument, "", "", "its user %s was not imported", s.Parent)
	case s.Parent == p.rootKey:
		s.Parent = ""
	}
	if r.differences, err = s.Notes(); err == nil && p.apply {
		_, err = p.m.CreateServiceAccount(ctx, s)
	}
	return r, err
}
