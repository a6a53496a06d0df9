package iam

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"cairn/s3api/auth/policy"
	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
)

const (
	// DirectorySource is the source of mappings for groups of the LDAP directory.
	DirectorySource = "ldap"
	// MappingsMax limits the mappings of an account. The IDs of all of them fit into one session token.
	MappingsMax = 300

	externalNameMax = 512       // bytes
	damagedMappings = "damaged" // the ID that stands for a row that cannot be read
)

// Mapping gives the members of an external group the policies of an IAM group. It is removed together with its group,
// role or provider, so a new one with the same name gains nothing.
type Mapping struct {
	ID           string    `json:"id,omitempty"`
	Source       string    `json:"source,omitempty"`        // DirectorySource, or the URL of a provider
	External     string    `json:"external,omitempty"`      // a value of the claim groups, or an immutable ID
	ExternalName string    `json:"external_name,omitempty"` // only for display
	Missing      bool      `json:"missing,omitempty"`       // from the directory; only for display
	GroupID      string    `json:"group,omitempty"`
	RoleID       string    `json:"role,omitempty"` // whose sessions get the group; "" for the directory
	Created      time.Time `json:"created,omitzero"`
}

// mappingsRow holds all mappings of an account, so that a cached identity notices a new one.
type mappingsRow struct {
	List []Mapping `json:"list,omitempty"`
}

func mappingsKey(account string) string { return "m/" + account }

// MappingSpec describes a new mapping, with the names of its group and role.
type MappingSpec struct {
	Source, External, ExternalName, Group, Role string
	Authorize                                   func(groupARN string) error // nil: allowed
}

// NamedMapping is a mapping with the current names of its group and role.
type NamedMapping struct {
	Mapping
	Group, Role string
}

func isExternalName(name string) bool {
	return name != "" && len(name) <= externalNameMax && utf8.ValidString(name) && !strings.ContainsFunc(name, unicode.IsControl)
}

// AddMapping creates a mapping, or returns an equal one that exists.
func (d *Directory) AddMapping(ctx context.Context, spec MappingSpec) (m NamedMapping, err error) {
	for _, name := range []string{spec.External, cmp.Or(spec.ExternalName, spec.External)} {
		if !isExternalName(name) {
			return m, refuse(InvalidInput, "The external group must have 1 to %d bytes, without control characters.", externalNameMax)
		}
	}
	err = d.s.change(ctx, func(t *rows.Tx) error {
		if m, err = d.newMapping(t, spec); err != nil {
			return err
		}
		list, err := d.mappings(t)
		if err != nil {
			return err
		}
		for _, old := range list {
			if old.Source == m.Source && old.External == m.External && old.GroupID == m.GroupID && old.RoleID == m.RoleID {
				m.Mapping = old
				return nil
			}
		}
		if len(list) < MappingsMax {
			if err := t.Put(mappingsKey(d.number), &mappingsRow{append(list, m.Mapping)}); !errs.Is(err, errs.EntityTooLarge) {
				return err
			}
		}
		return refuse(LimitExceeded, "The account has no room for more than its %d group mappings. Remove one first.", len(list))
	})
	return m, err
}

func (d *Directory) newMapping(t *rows.Tx, spec MappingSpec) (m NamedMapping, err error) {
	group, err := d.find(t, KindGroup, spec.Group)
	if err == nil && spec.Authorize != nil {
		err = spec.Authorize(group.ARN())
	}
	if err != nil {
		return m, err
	}
	m.Group, m.Mapping = group.Name, Mapping{ID: draw("MAP", 12), Source: spec.Source, External: spec.External,
		ExternalName: spec.ExternalName, GroupID: group.ID, Created: d.s.Now()}
	switch {
	case spec.Source == DirectorySource && spec.Role != "":
		return m, refuse(InvalidInput, "Users of the directory have no role. Leave it out.")
	case spec.Source == DirectorySource:
		return m, nil
	case spec.Role == "":
		return m, refuse(InvalidInput, "Specify the role with which the users of this provider sign in.")
	}
	if !strings.Contains(spec.Source, "://") { // the name in the provider's ARN
		spec.Source = "https://" + spec.Source
	}
	provider, err := d.provider(t, (&OIDC{Account: d.number, URL: spec.Source}).ARN())
	if isRefusal(err) {
		err = refuse(NoSuchEntity, "The account has no identity provider %q. Specify its URL exactly as it is registered.",
			errs.Clip(spec.Source))
	}
	if err != nil {
		return m, err
	}
	role, err := d.find(t, KindRole, spec.Role)
	if err == nil {
		m.Source, m.RoleID, m.Role = provider.URL, role.ID, role.Name
	}
	return m, err
}

// RemoveMapping removes a mapping. authorize is as in MappingSpec. If the group is unknown, it gets the ARN of all
// groups.
func (d *Directory) RemoveMapping(ctx context.Context, id string, authorize func(groupARN string) error) error {
	if authorize == nil {
		authorize = func(string) error { return nil }
	}
	return d.s.change(ctx, func(t *rows.Tx) error {
		arn := "arn:aws:iam::" + d.number + ":group/*"
		list, err := d.mappings(t)
		if errs.Is(err, errs.Corrupt) && id == damagedMappings {
			return cmp.Or(authorize(arn), t.Remove(mappingsKey(d.number)))
		} else if err != nil {
			return err
		}
		match := func(m Mapping) bool { return m.ID == id }
		i := slices.IndexFunc(list, match)
		if i < 0 {
			return refuse(NoSuchEntity, "There is no such group mapping: 'cairn mapping list' shows their IDs.")
		}
		if group, err := intactEntity(t, list[i].GroupID); err != nil {
			return err
		} else if group != nil {
			arn = group.ARN()
		}
		return cmp.Or(authorize(arn), d.dropMappings(t, match))
	})
}

// dropMappings removes the matching mappings. A damaged row grants nothing, so it does not prevent a deletion.
func (d *Directory) dropMappings(t *rows.Tx, match func(Mapping) bool) error {
	list, err := d.mappings(t)
	if errs.Is(err, errs.Corrupt) {
		return nil
	}
	if err != nil || !slices.ContainsFunc(list, match) {
		return err
	}
	if list = slices.DeleteFunc(list, match); len(list) == 0 {
		return t.Remove(mappingsKey(d.number))
	}
	return t.Put(mappingsKey(d.number), &mappingsRow{list})
}

// Mappings returns the mappings of the account, the oldest first.
func (d *Directory) Mappings(ctx context.Context) (named []NamedMapping, err error) {
	err = d.s.view(ctx, func(t *rows.Tx) error {
		list, err := d.mappings(t)
		name := func(id string) string {
			e, readErr := intactEntity(t, id)
			if err = cmp.Or(err, readErr); e == nil {
				return id
			}
			return e.Name
		}
		named = nil
		for _, m := range list {
			named = append(named, NamedMapping{m, name(m.GroupID), name(m.RoleID)})
		}
		return err
	})
	return named, err
}

// SetDirectoryGroupNames records the present DNs of mapped groups by their IDs; "": the group is missing. A secondary
// store gets them from its primary.
func (d *Directory) SetDirectoryGroupNames(ctx context.Context, dns map[string]string) error {
	if secondary, err := d.s.ReadOnly(ctx); err != nil || secondary != "" {
		return err
	}
	return d.s.change(ctx, func(t *rows.Tx) error {
		old, err := d.mappings(t)
		list := slices.Clone(old)
		for i, m := range list {
			if dn, checked := dns[m.External]; checked && m.Source == DirectorySource {
				if list[i].Missing = dn == ""; isExternalName(dn) {
					list[i].ExternalName = dn
				}
			}
		}
		if err != nil || slices.Equal(old, list) {
			return err
		}
		return t.Put(mappingsKey(d.number), &mappingsRow{list})
	})
}

// MappedGroupsOf returns the IAM groups that a directory user has through mappings. Damaged rows grant none.
func (d *Directory) MappedGroupsOf(ctx context.Context, u *Entity) (groups []*Entity, err error) {
	if len(u.DirectoryGroups) == 0 {
		return nil, nil
	}
	err = d.s.view(ctx, func(t *rows.Tx) error {
		list, err := d.mappings(t)
		if err != nil {
			return err
		}
		var ids []string
		for _, m := range list {
			if m.Source == DirectorySource && slices.Contains(u.DirectoryGroups, m.External) && !slices.Contains(ids, m.GroupID) {
				ids = append(ids, m.GroupID)
			}
		}
		groups, err = d.entities(t, ids)
		return err
	})
	if errs.Is(err, errs.Corrupt) {
		return nil, nil
	}
	return groups, err
}

func (d *Directory) mappings(t *rows.Tx) ([]Mapping, error) {
	row, err := rows.GetOrNew[mappingsRow](t, mappingsKey(d.number))
	if errs.Is(err, errs.Corrupt) {
		err = errs.New(errs.Corrupt, operation, mappingsKey(d.number),
			"the group mappings are damaged: run 'cairn mapping remove damaged', and add them again")
	}
	if err != nil {
		return nil, err
	}
	return row.List, nil
}

// intactEntity returns an entity by its ID, or nil if its row is missing or damaged.
func intactEntity(t *rows.Tx, id string) (*Entity, error) {
	e, err := rows.Get[Entity](t, entityKey(id))
	if errs.Is(err, errs.Corrupt) {
		return nil, nil
	}
	return e, err
}

// mappedGroups returns the groups of a directory user, or those that the sessions of a role can get.
func (s *Service) mappedGroups(t *rows.Tx, e *Entity) (groups []policy.MappedGroup, err error) {
	broken := []*policy.Policy{policy.Broken()}
	list, err := (&Directory{number: e.Account}).mappings(t)
	if errs.Is(err, errs.Corrupt) {
		s.damaged(mappingsKey(e.Account), err)
		return []policy.MappedGroup{{ID: damagedMappings, Label: "unknown, because the mappings are damaged", Policies: broken}}, nil
	}
	list = slices.DeleteFunc(list, func(m Mapping) bool {
		return m.RoleID != e.ID && (m.Source != DirectorySource || !slices.Contains(e.DirectoryGroups, m.External))
	})
	keys := make([]string, len(list))
	for i, m := range list {
		keys[i] = entityKey(m.GroupID)
	}
	if err := cmp.Or(err, t.Load(keys...)); err != nil {
		return nil, err
	}
	for _, m := range list {
		of := &policy.Identity{Name: m.GroupID, Policies: broken}
		group, err := intactEntity(t, m.GroupID)
		if group != nil {
			of, err = s.identity(t, group)
		}
		if err != nil {
			return nil, err
		}
		if group != nil && group.Disabled {
			of.Name, of.Policies = of.Name+" (disabled)", nil
		}
		groups = append(groups, policy.MappedGroup{ID: m.ID, Source: m.Source, External: m.External, Policies: of.Policies,
			Label: fmt.Sprintf("%s, from %s at %s", of.Name, cmp.Or(m.ExternalName, m.External), m.Source)})
	}
	return groups, nil
}
