package directory

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/go-ldap/ldap/v3"

	"cairn/s3api/auth/iam"
)

const (
	activeDirectory = "Active Directory"
	objectGUID      = "objectGUID" // the only binary ID
	entryUUID       = "entryUUID"
)

// kind is a directory product with its defaults. Locks and expiry are in blocks.go, because a server can have the
// schema of another product.
type kind struct {
	name string
	// The product has a value with this prefix in this attribute of its root DSE.
	attribute, prefix string
	// id is readable with the product's default permissions.
	id, nameAttribute, userFilter string
}

// kinds returns the known products. The first one that matches counts, and the last one stands for all others.
func kinds() []kind {
	const anyPerson = "(|(objectClass=person)(objectClass=posixAccount))"
	return []kind{
		{"authentik", "vendorName", "goauthentik.io", "uid", "cn", "(&(objectClass=user)(ak-active=*))"},
		{activeDirectory, "supportedCapabilities", "1.2.840.113556.1.4.800", objectGUID, "sAMAccountName", "(&(objectCategory=person)(objectClass=user))"},
		// The filter excludes the second entry that each person has in cn=compat.
		{"FreeIPA", "supportedExtension", "2.16.840.1.113730.3.8.10.", "ipaUniqueID", "uid", "(&(objectClass=person)(ipaUniqueID=*))"},
		{"389 Directory Server", "vendorVersion", "389-Directory/", "nsUniqueId", "uid", anyPerson},
		{"LDAP", "objectClass", "", entryUUID, "uid", anyPerson},
	}
}

func isDefaultFilter(filter string) bool {
	return slices.ContainsFunc(kinds(), func(k kind) bool { return k.userFilter == filter })
}

// detect returns the kind of the server.
func (c *Conn) detect() (k kind, err error) {
	request := &ldap.SearchRequest{Filter: "(objectClass=*)"}
	for _, k := range kinds() {
		request.Attributes = append(request.Attributes, k.attribute)
	}
	root, err := c.ldap.Search(request)
	if err != nil {
		return k, err
	}
	matches := func(value string) bool { return strings.HasPrefix(value, k.prefix) }
	for _, k = range kinds() {
		if len(root.Entries) > 0 && slices.ContainsFunc(root.Entries[0].GetEqualFoldAttributeValues(k.attribute), matches) {
			break
		}
	}
	return k, nil
}

// standardID returns the attribute that identifies entries if the settings name none.
func standardID(l *iam.LDAP) string {
	if l.ActiveDirectory {
		return objectGUID
	}
	return entryUUID
}

// applyDefaults completes new settings. Known users and mapped groups keep the attribute of their IDs.
func (s *Service) applyDefaults(ctx context.Context, c *Conn, k kind, savedID string) error {
	l := c.settings
	l.ActiveDirectory = k.name == activeDirectory
	l.NameAttribute, l.UserFilter = cmp.Or(l.NameAttribute, k.nameAttribute), cmp.Or(l.UserFilter, k.userFilter)
	if l.IDAttribute == "" {
		if l.IDAttribute = savedID; c.idAttribute() != k.id {
			if used, err := s.findsKnownIDs(ctx, c); err != nil {
				return err
			} else if !used {
				l.IDAttribute = k.id
			}
		}
	}
	if strings.EqualFold(l.IDAttribute, standardID(l)) {
		l.IDAttribute = ""
	}
	return nil
}

// findsKnownIDs reports whether the server has a mapped group, or one of the first known users.
func (s *Service) findsKnownIDs(ctx context.Context, c *Conn) (bool, error) {
	// Damaged rows must not prevent a repair of the settings. checkExclusions reports them.
	users, _, _ := s.users.LDAPUsers(ctx, iam.Page{Max: batchSize})
	mappings, _ := c.mappings()
	filters := map[string]string{} // by base
	for _, u := range users {
		filters[c.settings.UserBase] += c.idFilter(u.LDAP.ID)
	}
	for _, m := range mappings {
		if m.Source == iam.DirectorySource {
			filters[c.settings.GroupBase] += c.idFilter(m.External)
		}
	}
	for base, filter := range filters {
		if result, err := c.search(base, "(|"+filter+")", c.idAttribute()); err != nil || len(result.Entries) > 0 {
			return err == nil, err
		}
	}
	return false, nil
}
