package iam

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"cairn/cluster/meta/sysstate"
	"cairn/s3api/objects/rows"
	"cairn/storage/codec/seal"
)

// checking is one check of all identities.
type checking struct {
	s     *Service
	found func(row, why string)
	key   *seal.Key // the identity key; nil: it is missing or cannot be decrypted
	rows  map[string]any
	sums  map[string]*usesRow       // the actual sums for the rows of usesRow, by row key
	has   map[string]map[string]int // the actual counts for the rows of accountRow, by account
}

// Check examines the rows of all users, groups, roles, policies and access keys. It calls found for each row that is
// damaged or missing, and for each secret that cannot be decrypted. The Service must be new, because it remembers keys
// that it has decrypted. Its Meta must return a consistent snapshot. An error means that the rows could not be read at
// all.
func (s *Service) Check(ctx context.Context, found func(row, why string)) error {
	c := &checking{s: s, found: found, rows: map[string]any{}, sums: map[string]*usesRow{}, has: map[string]map[string]int{}}
	return s.cfg.Meta.Configuration(ctx, func(r sysstate.Reader) error {
		t := rows.New(r, operation)
		if err := c.read(t); err != nil {
			return err
		}
		c.identityKey(t)
		for _, key := range slices.Sorted(maps.Keys(c.rows)) {
			switch row := c.rows[key].(type) {
			case *accountRow:
				c.account(key, row)
			case *aliasRow:
				c.refers(key, accountKey(row.Account))
			case *nameRow:
				c.refers(key, entityKey(row.ID))
			case *Entity:
				c.entity(key, row)
			case *keyRow:
				c.accessKey(key, row)
			case *loginRow:
				c.login(key, row)
			case *LDAP:
				c.decrypts(key, row.Password, ldapPasswordPurpose)
			case *revocationsRow:
				c.decrypts(key, row.Entries, revocationsPurpose(key))
			case *memberRow:
				c.member(key)
			case *userRow:
				c.use(key, row)
			case *Managed:
				c.counted(row.Owner, countPolicies)
			case *mappingsRow:
				c.mappings(key, row)
			case *OIDC:
				c.counted(row.Account, countProviders)
			}
		}
		c.counts()
		return nil
	})
}

// rowOf returns an empty value of the type that a row with this key has. It returns nil if the row does not belong to
// this package, or if nothing depends on it.
func rowOf(key string) any {
	kind, _, _ := strings.Cut(key, "/")
	switch kind {
	case identityKeyRow:
		return &sealedRow{}
	case "a":
		return &accountRow{}
	case "l":
		return &aliasRow{}
	case "m":
		return &mappingsRow{}
	case "ldap":
		return &LDAP{}
	case "revocations":
		return &revocationsRow{}
	case "ldapnames":
		return &ldapNameRow{}
	case "ldapdisabled":
		return &ldapDisabledRow{}
	case "ldapblocks":
		return &ldapBlockRow{}
	case "ldapfailures":
		return &ldapFailuresRow{}
	case "n", "ldapusers":
		return &nameRow{}
	case "e":
		return &Entity{}
	case "k":
		return &keyRow{}
	case "t":
		return &useRow{}
	case "origins":
		return &originRow{}
	case "jointokens":
		return &JoinToken{}
	case "signins":
		return &ProviderSignIn{}
	case "w":
		return &loginRow{}
	case "b":
		return &blockRow{}
	case "g":
		return &memberRow{}
	case "p":
		return &Managed{}
	case "x":
		return &userRow{}
	case "u":
		return &usesRow{}
	case "o":
		return &OIDC{}
	}
	return nil
}

// read decodes all rows. A damaged row counts as present: it is reported once, and not also as missing.
func (c *checking) read(t *rows.Tx) error {
	for after := ""; ; {
		page, more, err := t.Reader.IdentityPage("", after, 1000)
		if err != nil {
			return err
		}
		for _, row := range page {
			after = row.Key
			v := rowOf(row.Key)
			if v == nil {
				continue
			}
			if err := decode(row.Key, row.Row.Value, v); err != nil {
				c.found(row.Key, err.Error())
				v = nil
			}
			if e, ok := v.(*Entity); ok {
				e.Inline, e.Trust = nil, "" // large, and nothing refers to them
			}
			c.rows[row.Key] = v
		}
		if !more {
			return nil
		}
	}
}

// refers reports a row as missing that another one refers to.
func (c *checking) refers(from, to string) {
	if _, there := c.rows[to]; !there {
		c.rows[to] = nil // reported once
		c.found(to, "the row is missing, and "+from+" refers to it")
	}
}

func (c *checking) identityKey(t *rows.Tx) {
	row, ok := c.rows[identityKeyRow].(*sealedRow)
	if _, there := c.rows[identityKeyRow]; !there {
		for key, v := range c.rows {
			switch v.(type) {
			case *keyRow, *loginRow, *LDAP:
				c.refers(key, identityKeyRow)
				return
			}
		}
	}
	if !ok {
		return
	}
	seals, err := c.s.seals()
	if err == nil {
		var key seal.Key
		if key, _, err = unseal(row, seals); err == nil {
			c.key = &key
		}
	}
	if err != nil {
		c.found(identityKeyRow, err.Error())
	}
}

func (c *checking) account(key string, row *accountRow) {
	if row.Alias != "" {
		c.refers(key, aliasKey(row.Alias))
	}
	for _, k := range row.Keys {
		c.refers(key, secretKey(k))
	}
}

func (c *checking) entity(key string, e *Entity) {
	c.counted(e.Account, string(e.Kind))
	c.refers(key, nameKey(e.Account, e.Kind, e.Name))
	if e.LDAP != nil {
		c.refers(key, ldapUsersPrefix+e.LDAP.ID)
	}
	for _, k := range e.Keys {
		c.refers(key, secretKey(k))
	}
	for _, g := range e.Groups {
		c.refers(key, entityKey(g))
		c.refers(key, membersPrefix(g)+e.ID)
	}
	policies := e.Attached
	if e.Boundary != "" {
		policies = append(slices.Clone(policies), e.Boundary)
	}
	for _, arn := range policies {
		ref, err := parsePolicyARN(arn)
		if err != nil {
			c.found(key, err.Error())
			continue
		}
		if ref.owner != awsOwner {
			c.refers(key, ref.key())
		}
		c.refers(key, ref.usersPrefix(e.Account)+e.ID)
	}
}

func (c *checking) accessKey(key string, row *keyRow) {
	id := strings.TrimPrefix(key, secretKey(""))
	if row.User != "" {
		c.refers(key, entityKey(row.User))
	} else {
		c.refers(key, accountKey(row.Account))
	}
	if row.Serial != "" {
		c.refers(key, originsPrefix+row.origin(id))
	}
	c.decrypts(key, row.Secret, secretPurpose(id))
}

func (c *checking) login(key string, row *loginRow) {
	id := strings.TrimPrefix(key, loginKey(""))
	c.refers(key, entityKey(id))
	if row.Serial != "" {
		c.refers(key, originsPrefix+originOf(id, "", row.Serial))
	}
	c.decrypts(key, row.Digest, passwordPurpose(id))
}

func (c *checking) decrypts(key string, sealed []byte, purpose string) {
	if c.key == nil {
		return // reported with the identity key
	}
	if _, err := c.key.Open(sealed, purpose); err != nil {
		c.found(key, "the secret cannot be decrypted: give the user another one")
	}
}

func (c *checking) mappings(key string, row *mappingsRow) {
	for _, m := range row.List {
		c.refers(key, entityKey(m.GroupID))
		if m.Source != DirectorySource {
			c.refers(key, entityKey(m.RoleID))
			c.refers(key, providersPrefix(strings.TrimPrefix(key, mappingsKey("")))+providerName(m.Source))
		}
	}
}

func (c *checking) member(key string) {
	group, user, _ := strings.Cut(strings.TrimPrefix(key, "g/"), "/")
	c.refers(key, entityKey(group))
	c.refers(key, entityKey(user))
	c.sum(membersKey(group)).Members++
}

func (c *checking) use(key string, row *userRow) {
	of, user, _ := strings.Cut(strings.TrimPrefix(key, "x/"), "/")
	at := strings.LastIndexByte(user, '/')
	c.refers(key, entityKey(user[at+1:]))
	n := c.sum("u/" + of + "/" + user[:max(at, 0)])
	n.Attached += one(row.Attached)
	n.Bounding += one(row.Bounding)
}

func (c *checking) sum(key string) *usesRow {
	if c.sums[key] == nil {
		c.sums[key] = &usesRow{}
	}
	return c.sums[key]
}

func (c *checking) counted(account, what string) {
	if c.has[account] == nil {
		c.has[account] = map[string]int{}
	}
	c.has[account][what]++
}

// counts compares the numbers in rows with the actual ones. Only these numbers reveal a missing row to which nothing
// refers.
func (c *checking) counts() {
	for key, row := range c.rows {
		switch row := row.(type) {
		case *usesRow:
			if sum := c.sum(key); *sum != *row {
				c.found(key, fmt.Sprintf("the row counts %d members, %d attachments and %d boundaries, and there are %d, %d and %d", row.Members, row.Attached, row.Bounding, sum.Members, sum.Attached, sum.Bounding))
			}
		case *accountRow:
			account := strings.TrimPrefix(key, accountKey(""))
			for _, what := range []string{string(KindUser), string(KindGroup), string(KindRole), countPolicies, countProviders} {
				if n := c.has[account][what]; n != row.Counts[what] {
					c.found(key, fmt.Sprintf("the account has %d of the kind %s, and there are rows of %d", row.Counts[what], what, n))
				}
			}
		}
	}
	for key := range c.sums {
		c.refers("the number of members and attachments", key)
	}
	for account := range c.has {
		c.refers("the number of its users and policies", accountKey(account))
	}
}
