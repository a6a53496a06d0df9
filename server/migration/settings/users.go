package settings

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"cairn/s3api/auth/directory"
	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/minio/miniopolicy"
	"cairn/server/replication/site"
	"cairn/storage/base/errs"
)

// accounts contains the identities of the old store, in MinIO's terms.
type accounts struct {
	policies map[string][]byte
	groups   []miniopolicy.Group
	users    []miniopolicy.User
	services []miniopolicy.ServiceAccount
	remarks  map[string][]string // differences that the reader has found, by access key
	items    []Item              // what the reader has left out
	ldap     ldapAccounts
	guessed  bool // the old store does not reveal its users
}

func newAccounts() *accounts {
	return &accounts{policies: map[string][]byte{}, remarks: map[string][]string{}, ldap: ldapAccounts{
		users: map[string][]string{}, groups: map[string][]string{}, memberOf: map[string][]string{},
		resolved: map[string]directory.Group{}, doubtful: map[string]bool{},
	}}
}

func (a *accounts) skip(kind, name, why string) {
	a.items = append(a.items, Item{Kind: kind, Name: name, Outcome: Skipped, Why: why})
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
func (c *Importer) Users(ctx context.Context, link *site.Link, apply bool) ([]Item, error) {
	return c.UsersAs(ctx, "", link, apply)
}

// UsersAs is Users for a caller with a policy.Identity.Origin, whose revocation also ends the imported keys.
func (c *Importer) UsersAs(ctx context.Context, origin string, link *site.Link, apply bool) ([]Item, error) {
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
	d = d.As(&policy.Identity{Origin: origin})
	p := &userImport{accounts: a, d: d, m: miniopolicy.NewDirectory(d), apply: apply, usable: map[[2]string]bool{}}
	p.rootKey, p.rootSecret = c.cfg.Root()
	if err := p.resolveLDAP(ctx, c.cfg.Directory); err != nil {
		return nil, err
	}
	if err := p.run(iam.WithReplay(ctx, iam.Replay{Source: iam.ImportSource})); err != nil {
		return nil, err
	}
	if err := p.findExcess(ctx); err != nil {
		return nil, err
	}
	return p.items, nil
}

// userImport is one call of Users.
type userImport struct {
	*accounts
	d                   *iam.Directory
	m                   miniopolicy.Directory
	apply               bool
	rootKey, rootSecret string
	// usable has an entry for each policy, group and user of the old store, by kind and name. It is true if cairn has it
	// with the same permissions.
	usable map[[2]string]bool
}

func (p *userImport) run(ctx context.Context) error {
	uploads := p.uploaderPolicies()
	for _, name := range slices.Sorted(maps.Keys(p.policies)) {
		if err := p.record(kindPolicy, name, canonicalPolicy(p.policies[name]))(p.importPolicy(ctx, name, uploads[name])); err != nil {
			return err
		}
	}
	for _, g := range p.groups {
		if err := p.record(kindGroup, g.Name, fmt.Sprint(g.Disabled, sorted(g.Policies)))(p.importGroup(ctx, g)); err != nil {
			return err
		}
	}
	if err := p.mapLDAPGroups(ctx); err != nil {
		return err
	}
	for _, u := range p.users {
		state := fmt.Sprint(u.Disabled, sorted(u.Policies), sorted(u.Groups))
		if u.LDAP != nil { // cairn follows its groups in the directory
			state = fmt.Sprint(sorted(u.Policies))
		}
		if slices.Contains(u.Policies, administrator) { // only an import with the root key shows it
			state = ""
		}
		if err := p.record(kindUser, u.Name, state)(p.importUser(ctx, u)); err != nil {
			return err
		}
	}
	for _, s := range p.services {
		s.ParentPolicies = p.documentsOf(s.Parent)
		if err := p.record(kindService, s.AccessKey, fmt.Sprint(s.Disabled, s.Expires.Unix(), s.Parent, s.Limit()))(p.importServiceAccount(ctx, s)); err != nil {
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
	missing     bool     // cairn does not have it yet
}

// record returns a function that turns the result for an entity into its item. It returns errors that can be
// temporary. state describes the entity in the old store.
func (p *userImport) record(kind, name, state string) func(result, error) error {
	return func(r result, err error) error {
		item := importedItem(kind, name, r.differences...)
		p.usable[[2]string{kind, name}] = err == nil && !r.unusable
		switch refusal, _ := errors.AsType[*iam.Refusal](err); {
		case refusal != nil && (refusal.Code == iam.ConcurrentModification || refusal.Code == iam.UnmodifiableEntity):
			return err
		case errs.Is(err, errs.InvalidArgument), errs.Is(err, errs.InvalidState):
			item.Outcome, item.Why = Skipped, err.Error()
		case err != nil:
			return err
		case r.kept != "":
			item.Outcome, item.Why = Kept, r.kept
		case r.silent:
			return nil
		}
		if item.missing = r.missing && !p.apply; state != "" && !p.guessed {
			item.State = hashOf(fmt.Append(nil, state, r.kept == otherSecret)) // a hash of the secret would help to guess it
		}
		p.items = append(p.items, item)
		return nil
	}
}

func sorted(list []string) []string { return slices.Compact(slices.Sorted(slices.Values(list))) }

// canonicalPolicy returns a text that is the same for equal policies. MinIO exports lists in any order.
func canonicalPolicy(doc []byte) string {
	t, err := miniopolicy.Translate(doc)
	return fmt.Sprint(t.Text, t.Notes, err)
}

// policiesOf returns the names of the policies that a user has in the old store, including those of its groups.
func (a *accounts) policiesOf(u miniopolicy.User) []string {
	names := slices.Clone(u.Policies)
	for _, g := range a.groups {
		if slices.Contains(u.Groups, g.Name) {
			names = append(names, g.Policies...)
		}
	}
	return names
}

// documentsOf returns the policies that a user has in the old store.
func (a *accounts) documentsOf(user string) (docs [][]byte) {
	if i := slices.IndexFunc(a.users, func(u miniopolicy.User) bool { return u.Name == user }); i >= 0 {
		for _, name := range a.policiesOf(a.users[i]) {
			docs = append(docs, a.policies[name])
		}
	}
	return docs
}

// uploaderPolicies returns the policies of the users that one of their policies allows to upload.
func (a *accounts) uploaderPolicies() map[string]bool {
	uploads, found := map[string]bool{}, map[string]bool{}
	for name, doc := range a.policies {
		t, _ := miniopolicy.Translate(doc) // a malformed one allows nothing
		uploads[name] = t.Uploads
	}
	for _, u := range a.users {
		if names := a.policiesOf(u); slices.ContainsFunc(names, func(name string) bool { return uploads[name] }) {
			for _, name := range names {
				found[name] = true
			}
		}
	}
	return found
}

func (p *userImport) importPolicy(ctx context.Context, name string, uploads bool) (r result, err error) {
	t, err := miniopolicy.Translate(p.policies[name])
	if err != nil {
		return r, err
	}
	r.differences = append(t.Notes, t.TagNotes(uploads)...)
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
	r.missing = true
	return r, nil
}

func (p *userImport) isAttached(name string) bool {
	return slices.ContainsFunc(p.users, func(u miniopolicy.User) bool { return slices.Contains(u.Policies, name) }) ||
		slices.ContainsFunc(p.groups, func(g miniopolicy.Group) bool { return slices.Contains(g.Policies, name) })
}

// administrator is the AWS managed policy for the root key of the old store. Its commas keep it apart from the names of
// MinIO's policies.
const administrator = ",root,"

// resolve returns the policies or groups among names that cairn has as the old store has them, sorted. It makes r
// unusable if one is missing, because that one may have denied something.
func (p *userImport) resolve(r *result, kind string, names []string, quota int) (own []string) {
	for _, name := range sorted(names) {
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

// hasExtraPermissions reports whether a user or group has permissions in cairn that MinIO's view does not show.
func (p *userImport) hasExtraPermissions(ctx context.Context, kind iam.Kind, name string) (bool, error) {
	e, err := p.m.Entity(ctx, kind, name)
	return err == nil && len(e.Inline) > 0, err
}

func (p *userImport) importGroup(ctx context.Context, g miniopolicy.Group) (r result, err error) {
	g.Policies = p.resolve(&r, kindPolicy, g.Policies, iam.AdoptedAttachedMax)
	own, err := p.m.Group(ctx, g.Name)
	switch {
	case errs.Is(err, errs.NotFound) && p.apply:
		return r, p.m.CreateGroup(ctx, g)
	case errs.Is(err, errs.NotFound):
		r.missing = true
		return r, nil
	case err != nil:
		return r, err
	}
	more, err := p.hasExtraPermissions(ctx, iam.KindGroup, g.Name)
	if more || own.Disabled != g.Disabled || !slices.Equal(own.Policies, g.Policies) {
		r.kept, r.unusable = "cairn has a group with this name and other permissions", true
	}
	return r, err
}

// existing returns whether cairn has a user with this access key as its name, and whether the key has this secret.
func (p *userImport) existing(ctx context.Context, key iam.ChosenKey) (there, sameSecret bool, err error) {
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

// revoked returns why a missing user or service account must stay missing, or "".
func (p *userImport) revoked(ctx context.Context, name, secret string) (string, error) {
	e, err := p.m.Entity(ctx, iam.KindUser, name)
	if e == nil {
		return "", err
	}
	for _, what := range []iam.Revocable{iam.RevocableUser(e.Name), iam.RevocableSecret(name, secret)} {
		if found, err := p.d.Revocation(ctx, what, iam.ImportSource); err != nil {
			return "", err
		} else if found != nil {
			return fmt.Sprintf("in cairn, %s: if you still need it, create it there yourself", found.Text), nil
		}
	}
	return "", nil
}

// advice says how to enable a user that is imported disabled.
func (p *userImport) advice(ctx context.Context, name string) string {
	if e, _ := p.m.Entity(ctx, iam.KindUser, name); e != nil {
		name = e.Name
	}
	return "it is disabled: check its permissions, then run 'cairn user enable " + name + "'"
}

const sameAsRoot = "cairn's root has the same keys, so its clients have all permissions: give root other keys"

const otherSecret = "cairn has a user with this name and another secret key: clients with the old one are rejected"

func (p *userImport) importUser(ctx context.Context, u miniopolicy.User) (r result, err error) {
	if u.LDAP != nil {
		return p.importLDAPUser(ctx, u)
	}
	if u.Name == p.rootKey {
		if u.Secret != p.rootSecret {
			r.kept = "cairn's root has this access key with another secret key: clients with the old one are rejected"
		}
		// The service accounts of an ordinary user must not become root's.
		if r.unusable = !slices.Contains(u.Policies, administrator); r.unusable && r.kept == "" {
			r.kept = sameAsRoot
		}
		return r, nil
	}
	r.differences = p.remarks[u.Name]
	for _, g := range p.groups { // in cairn, the user would lose only the policies of that group, and with them its Denies
		if g.Disabled && slices.Contains(u.Groups, g.Name) {
			r.unusable, r.differences = true, append(r.differences, "its group "+g.Name+" is disabled, so it has no permissions in MinIO")
		}
	}
	u.Policies, u.Groups = p.resolve(&r, kindPolicy, u.Policies, iam.AdoptedAttachedMax), p.resolve(&r, kindGroup, u.Groups, iam.AdoptedGroupsMax)
	if r.unusable {
		u.Disabled, r.differences = true, append(r.differences, p.advice(ctx, u.Name))
	}
	switch there, sameSecret, err := p.existing(ctx, iam.ChosenKey{ID: u.Name, Secret: u.Secret}); {
	case err != nil:
		return r, err
	case !there: // its service accounts have no permissions while it is disabled
		if why, err := p.revoked(ctx, u.Name, u.Secret); why != "" || err != nil {
			return result{kept: why, unusable: true}, err
		}
		if r.unusable, r.missing = false, true; p.apply {
			err = p.m.CreateUser(ctx, u)
		}
		return r, err
	case !sameSecret:
		return result{kept: otherSecret, unusable: true}, nil
	}
	return p.compareUser(ctx, u, r)
}

// compareUser completes the result for a user that cairn already has.
func (p *userImport) compareUser(ctx context.Context, u miniopolicy.User, r result) (result, error) {
	own, err := p.m.User(ctx, u.Name)
	if err != nil {
		return r, err
	}
	more, err := p.hasExtraPermissions(ctx, iam.KindUser, u.Name)
	more = more || u.Disabled && !own.Disabled || !slices.Equal(own.Policies, u.Policies) || !slices.Equal(own.Groups, u.Groups)
	if r.unusable = more; more || own.Disabled != u.Disabled {
		r.kept = "cairn has this user with other permissions or another state"
	}
	return r, err
}

func (p *userImport) importServiceAccount(ctx context.Context, s miniopolicy.ServiceAccount) (r result, err error) {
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
		if own.ParentPolicies = s.ParentPolicies; err == nil && (own.Limit() != s.Limit() || cmp.Or(own.Parent, p.rootKey) != s.Parent) {
			return result{kept: "cairn has this access key with another policy or user"}, nil
		}
		r.differences, _ = s.Notes()
		return r, err
	}
	if why, err := p.revoked(ctx, s.AccessKey, s.Secret); why != "" || err != nil {
		return result{kept: why}, err
	}
	switch usable, known := p.usable[[2]string{kindUser, s.Parent}]; {
	case !known:
		return r, errs.Newf(errs.InvalidArgument, "", "", "its user %s is not in the export: for root, import with the root key; users of identity providers need new keys", s.Parent)
	case !usable:
		return r, errs.Newf(errs.InvalidArgument, "", "", "its user %s was not imported", s.Parent)
	case s.Parent == p.rootKey:
		s.Parent = ""
	}
	r.missing = true
	if r.differences, err = s.Notes(); err == nil && p.apply {
		_, err = p.m.CreateServiceAccount(ctx, s)
	}
	return r, err
}
