package iam

import (
	"context"
	"errors"
	"strings"
	"time"

	"cairn/s3api/auth/policy"
	"cairn/s3api/objects/rows"
	"cairn/s3api/rules/limit"
	"cairn/storage/base/errs"
)

// Kind is the kind of an entity.
type Kind string

// Kinds of entities, as in ARNs.
const (
	KindUser  Kind = "user"
	KindGroup Kind = "group"
	KindRole  Kind = "role"
)

// Title returns the kind as in the names of IAM, for example User.
func (k Kind) Title() string { return strings.ToUpper(string(k[:1])) + string(k[1:]) }

func (k Kind) id() string {
	return map[Kind]string{KindUser: idUser, KindGroup: idGroup, KindRole: idRole}[k]
}

func (k Kind) max() int {
	return map[Kind]int{KindUser: UsersMax, KindGroup: GroupsMax, KindRole: RolesMax}[k]
}

// Entity is a stored user, group or role.
type Entity struct {
	Kind        Kind       `json:"kind"`
	Account     string     `json:"account"` // 12 digits
	ID          string     `json:"id"`
	Name        string     `json:"name"`
	Path        string     `json:"path"`
	Created     time.Time  `json:"created"`
	Tags        []Tag      `json:"tags,omitempty"`     // not for groups
	Boundary    string     `json:"boundary,omitempty"` // ARN of a managed policy; not for groups
	Attached    []string   `json:"attached,omitempty"` // ARNs of managed policies
	Inline      []Document `json:"inline,omitempty"`   // sorted by name
	Groups      []string   `json:"groups,omitempty"`   // of a user: their IDs
	Keys        []string   `json:"keys,omitempty"`     // of a user: access keys
	Trust       string     `json:"trust,omitempty"`    // of a role: its trust policy
	Description string     `json:"description,omitempty"`
	MaxSession  int        `json:"max_session,omitempty"` // of a role: seconds
	// Rates are the rate limits of a user or role.
	Rates limit.Rates `json:"rates,omitzero"`
	// Principals are the unique IDs of the users and roles that Trust names, by their ARNs there.
	Principals map[string]string `json:"principals,omitempty"`
	// Original is the name that an adopted user or group has in its store, which IAM may not allow. It is aws:username.
	Original string          `json:"original,omitempty"`
	Disabled bool            `json:"disabled,omitempty"` // of a group: its members lose its policies; of a user: see SetUserDisabled
	Service  *ServiceAccount `json:"service,omitempty"`  // of a user that acts for another one
	Epoch    int             `json:"epoch,omitempty"`    // of a user: how often it was disabled
	LDAP     *LDAPLink       `json:"ldap,omitempty"`     // of a directory user
	// The state of the last deleted access key. It counts while a user has none, so that a delete revives nothing.
	LastKeyInactive bool      `json:"last_key_inactive,omitempty"`
	LastKeyExpires  time.Time `json:"last_key_expires,omitzero"`
	// DirectoryGroups are the immutable IDs of a user's groups in the LDAP directory. Only mappings give them an effect.
	DirectoryGroups []string `json:"directory_groups,omitempty"`
}

// Document is an inline policy.
type Document struct {
	Name string `json:"name"`
	Text string `json:"text"` // as the client sent it
}

// ARN returns the ARN of the entity.
func (e *Entity) ARN() string {
	return "arn:aws:iam::" + e.Account + ":" + string(e.Kind) + e.Path + e.Name
}

// Directory contains the identities of one account.
type Directory struct {
	s      *Service
	id     string           // canonical user ID
	number string           // 12 digits
	caller *policy.Identity // see As
}

// In returns the directory of an account by its canonical user ID. NotFound: there is no such account.
func (s *Service) In(account string) (*Directory, error) {
	for number, a := range s.accounts {
		if a.ID == account {
			return &Directory{s: s, id: a.ID, number: number}, nil
		}
	}
	return nil, errs.New(errs.NotFound, "iam", account, "there is no such account")
}

// Number returns the 12 digits of the account.
func (d *Directory) Number() string { return d.number }

func noSuch(kind Kind, name string) error {
	return refuse(NoSuchEntity, "The %s with name %s cannot be found.", kind, name)
}

func (d *Directory) find(t *rows.Tx, kind Kind, name string) (*Entity, error) {
	if err := checkName(string(kind)+"Name", name, 128); err != nil { // enough for old names of all kinds
		return nil, err
	}
	at, err := rows.Get[nameRow](t, nameKey(d.number, kind, name))
	if err != nil {
		return nil, err
	}
	if at == nil {
		return nil, noSuch(kind, name)
	}
	e, err := rows.Get[Entity](t, entityKey(at.ID))
	if err == nil && e == nil {
		err = errs.New(errs.Corrupt, "iam", entityKey(at.ID), "the row of "+string(kind)+" "+name+" is missing")
	}
	return e, err
}

// count adds by to the number of entities of a kind in the account.
func (d *Directory) count(t *rows.Tx, what string, by, max int) error {
	a, err := rows.GetOrNew[accountRow](t, accountKey(d.number))
	if errs.Is(err, errs.Corrupt) { // a damaged counter must not prevent users from being created and deleted
		d.s.damaged(accountKey(d.number), err)
		return nil
	}
	if err != nil {
		return err
	}
	if a.Counts == nil {
		a.Counts = map[string]int{}
	}
	if a.Counts[what] += by; by > 0 && a.Counts[what] > max {
		return refuse(LimitExceeded, "Cannot exceed quota: an account has at most %d of the kind %s", max, what)
	}
	return t.Put(accountKey(d.number), a)
}

// Create creates an entity and returns it with all fields. It uses Kind, Name, Path, Tags, Boundary, Trust, Description
// and MaxSession of e.
func (d *Directory) Create(ctx context.Context, e Entity) (*Entity, error) {
	if e.Path == "" {
		e.Path = "/"
	}
	e.Account, e.ID, e.Created = d.number, draw(e.Kind.id(), idBytes), d.s.Now()
	e.Original, e.Disabled, e.Service, e.Epoch = "", false, nil, 0
	err := checkName(string(e.Kind)+"Name", e.Name, e.Kind.nameMax())
	if err == nil {
		err = checkPath(e.Path)
	}
	if err == nil {
		e.Tags, err = tagged(nil, e.Tags)
	}
	if err == nil && e.Kind == KindRole {
		if e.MaxSession == 0 {
			e.MaxSession = sessionMin
		}
		err = checkRole(&e)
	}
	if err != nil {
		return nil, err
	}
	err = d.s.change(ctx, func(t *rows.Tx) error {
		if err := d.enter(t, &e); err != nil {
			return err
		}
		made := e
		if made.Boundary = ""; e.Boundary != "" {
			if err := d.bound(t, &made, e.Boundary); err != nil {
				return err
			}
		}
		var err error
		if made.Principals, err = d.idsOf(t, e.Trust); err != nil {
			return err
		}
		return t.Put(entityKey(e.ID), &made)
	})
	return &e, err
}

// enter reserves the name of a new entity and counts it.
func (d *Directory) enter(t *rows.Tx, e *Entity) error {
	key := nameKey(d.number, e.Kind, e.Name)
	if at, err := rows.Get[nameRow](t, key); err != nil {
		return err
	} else if at != nil {
		return refuse(EntityAlreadyExists, "A %s with name %s already exists.", e.Kind, e.Name)
	}
	if err := d.count(t, string(e.Kind), 1, e.Kind.max()); err != nil {
		return err
	}
	return t.Put(key, &nameRow{ID: e.ID, Path: e.Path})
}

func checkRole(e *Entity) error {
	if e.MaxSession < sessionMin || e.MaxSession > sessionMax {
		return refuse(ValidationError, "The requested MaxSessionDuration is not between %d and %d seconds", sessionMin, sessionMax)
	}
	if err := checkDescription(e.Description); err != nil {
		return err
	}
	return checkTrust(e.Trust)
}

// Get returns an entity by its name, which is not case-sensitive.
func (d *Directory) Get(ctx context.Context, kind Kind, name string) (e *Entity, err error) {
	err = d.s.view(ctx, func(t *rows.Tx) error {
		if e, err = d.find(t, kind, name); err == nil {
			e.Trust, err = e.trustNow(t)
		}
		return err
	})
	return e, err
}

func (d *Directory) byID(t *rows.Tx, id string) (*Entity, error) {
	e, err := rows.Get[Entity](t, entityKey(id))
	if err == nil && (e == nil || e.Account != d.number) {
		return nil, refuse(NoSuchEntity, "The entity with the id %s no longer exists.", id)
	}
	return e, err
}

// update changes an existing entity.
func (d *Directory) update(ctx context.Context, kind Kind, name string, fn func(*rows.Tx, *Entity) error) error {
	return d.s.change(ctx, d.updating(kind, name, fn))
}

// updating returns the transaction of update.
func (d *Directory) updating(kind Kind, name string, fn func(*rows.Tx, *Entity) error) func(*rows.Tx) error {
	return func(t *rows.Tx) error {
		e, err := d.find(t, kind, name)
		if err != nil {
			return err
		}
		if err := fn(t, e); err != nil {
			return err
		}
		return t.Put(entityKey(e.ID), e)
	}
}

// Delete removes an entity. It returns DeleteConflict while something still belongs to the entity.
func (d *Directory) Delete(ctx context.Context, kind Kind, name string) error {
	return d.s.change(ctx, func(t *rows.Tx) error {
		e, err := d.find(t, kind, name)
		if err != nil {
			return err
		}
		members, err := rows.GetOrNew[usesRow](t, membersKey(e.ID)) // 0 except for groups
		if err != nil {
			return err
		}
		password, err := t.Has(loginKey(e.ID)) // only users have one
		if err != nil {
			return err
		}
		switch {
		case password:
			return refuse(DeleteConflict, "Cannot delete entity, must delete login profile first.")
		case len(e.Keys) > 0:
			return refuse(DeleteConflict, "Cannot delete entity, must delete access keys first.")
		case len(e.Attached) > 0:
			return refuse(DeleteConflict, "Cannot delete entity, must detach all policies first.")
		case len(e.Inline) > 0:
			return refuse(DeleteConflict, "Cannot delete entity, must delete policies first.")
		case len(e.Groups) > 0:
			return refuse(DeleteConflict, "Cannot delete entity, must remove user from all groups first.")
		case members.Members > 0:
			return refuse(DeleteConflict, "Cannot delete entity, must remove users from group first.")
		}
		return d.remove(t, e)
	})
}

// remove removes an entity to which nothing belongs except a boundary.
func (d *Directory) remove(t *rows.Tx, e *Entity) error {
	if err := errors.Join(d.bound(t, e, ""), unlinkLDAP(t, e), d.reserveLocalName(t, e), removeOrigins(t, e.ID)); err != nil {
		return err
	}
	for _, k := range []string{membersKey(e.ID), nameKey(d.number, e.Kind, e.Name), entityKey(e.ID)} {
		if err := t.Remove(k); err != nil {
			return err
		}
	}
	if err := d.dropMappings(t, func(m Mapping) bool { return m.GroupID == e.ID || m.RoleID == e.ID }); err != nil {
		return err
	}
	return d.count(t, string(e.Kind), -1, 0)
}

// Erase removes a user and everything that belongs to it: password, access keys, memberships and policies.
func (d *Directory) Erase(ctx context.Context, user string) error {
	return d.s.change(ctx, func(t *rows.Tx) error {
		u, err := d.find(t, KindUser, user)
		if err != nil {
			return err
		}
		for _, k := range u.Keys {
			if err := errors.Join(t.Remove(secretKey(k)), t.Remove(usedKey(k))); err != nil {
				return err
			}
		}
		for _, g := range u.Groups {
			n, err := rows.GetOrNew[usesRow](t, membersKey(g))
			if err != nil {
				return err
			}
			n.Members--
			if err := errors.Join(t.Put(membersKey(g), n), t.Remove(membersPrefix(g)+u.ID)); err != nil {
				return err
			}
		}
		for _, arn := range u.Attached {
			ref, err := parsePolicyARN(arn)
			if err == nil {
				err = d.use(t, ref, u, func(r *userRow) { r.Attached = false })
			}
			if err != nil {
				return err
			}
		}
		if err := t.Remove(loginKey(u.ID)); err != nil {
			return err
		}
		return d.remove(t, u)
	})
}

// Rename changes the name or path of an entity; "" keeps the current value. The ID, permissions and memberships stay
// the same.
func (d *Directory) Rename(ctx context.Context, kind Kind, name, newName, newPath string) error {
	if newName != "" {
		if err := checkName("new"+string(kind)+"Name", newName, kind.nameMax()); err != nil {
			return err
		}
	}
	if newPath != "" {
		if err := checkPath(newPath); err != nil {
			return err
		}
	}
	return d.update(ctx, kind, name, func(t *rows.Tx, e *Entity) error {
		before := nameKey(d.number, kind, e.Name)
		if newName != "" {
			if err := errors.Join(d.reserveLocalName(t, e), reserveLDAPName(t, e, newName)); err != nil {
				return err
			}
			e.Name = newName
		}
		if newPath != "" {
			e.Path = newPath
		}
		after := nameKey(d.number, kind, e.Name)
		if after != before {
			if other, err := rows.Get[nameRow](t, after); err != nil {
				return err
			} else if other != nil {
				return refuse(EntityAlreadyExists, "A %s with name %s already exists.", kind, newName)
			}
			if err := t.Remove(before); err != nil {
				return err
			}
		}
		return t.Put(after, &nameRow{ID: e.ID, Path: e.Path})
	})
}

// Tag adds tags and replaces those with the same keys.
func (d *Directory) Tag(ctx context.Context, kind Kind, name string, tags []Tag) error {
	return d.update(ctx, kind, name, func(_ *rows.Tx, e *Entity) (err error) {
		e.Tags, err = tagged(e.Tags, tags)
		return err
	})
}

// Untag removes tags. A missing tag is not an error.
func (d *Directory) Untag(ctx context.Context, kind Kind, name string, keys []string) error {
	return d.update(ctx, kind, name, func(_ *rows.Tx, e *Entity) error {
		e.Tags = untagged(e.Tags, keys)
		return nil
	})
}

// UpdateRole changes the description and the maximum session duration of a role; nil keeps the current value.
func (d *Directory) UpdateRole(ctx context.Context, name string, description *string, maxSession *int) error {
	return d.update(ctx, KindRole, name, func(_ *rows.Tx, e *Entity) error {
		if description != nil {
			e.Description = *description
		}
		if maxSession != nil {
			e.MaxSession = *maxSession
		}
		return checkRole(e)
	})
}

// SetTrust replaces the trust policy of a role, which says which callers are allowed to assume it.
func (d *Directory) SetTrust(ctx context.Context, role, document string) error {
	if err := checkTrust(document); err != nil {
		return err
	}
	return d.update(ctx, KindRole, role, func(t *rows.Tx, e *Entity) (err error) {
		e.Trust = document
		e.Principals, err = d.idsOf(t, document)
		return err
	})
}
