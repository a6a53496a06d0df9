package directory

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/go-ldap/ldap/v3"

	"cairn/s3api/auth/iam"
	"cairn/storage/base/errs"
)

// Reasons for which a user is blocked.
const (
	blockedDisabled = "disabled in the directory"
	blockedExpired  = "expired in the directory"
	blockedMissing  = "not found in the directory"
)

const (
	anyGroup = "(|(objectClass=group)(objectClass=groupOfNames)(objectClass=groupOfUniqueNames)(objectClass=posixGroup)" +
		"(objectClass=groupOfMembers))"
	anyMember = "(|(member=*)(uniqueMember=*)(memberUid=*))"
)

// user is the entry of a person.
type user struct {
	iam.LDAPEntry
	raw         *ldap.Entry // nil: it was not found
	groupFilter string      // matches the groups that directly contain it, except by uid
	uid         string
	hadGroups   []string // IDs from the last check
	err         error    // why its state is unknown
}

// Group is a group of the directory. Without an ID, it cannot be mapped, but it can be in a mapped group.
type Group struct{ ID, DN string }

func (c *Conn) idAttribute() string { return cmp.Or(c.settings.IDAttribute, standardID(c.settings)) }

func (c *Conn) hasBinaryIDs() bool { return strings.EqualFold(c.idAttribute(), objectGUID) }

// idOf accepts UUIDs and hashes. Shorter values, such as names and numbers, are reused.
func (c *Conn) idOf(e *ldap.Entry) (string, error) {
	id := e.GetEqualFoldAttributeValue(c.idAttribute())
	if c.hasBinaryIDs() {
		id = hex.EncodeToString([]byte(id))
	}
	if raw, err := hex.DecodeString(strings.ReplaceAll(id, "-", "")); err != nil || len(raw) != 16 && len(raw) != 32 {
		return "", unavailable("the service account cannot read %s of %s, or it is no UUID", c.idAttribute(), e.DN)
	}
	return strings.ToLower(id), nil
}

func (c *Conn) idFilter(id string) string {
	if raw, err := hex.DecodeString(strings.ReplaceAll(id, "-", "")); err == nil && c.hasBinaryIDs() {
		id = string(raw)
	}
	return equals(c.idAttribute(), id)
}

func (c *Conn) userAttributes() []string {
	names := []string{c.idAttribute(), c.settings.NameAttribute, "objectSid", "primaryGroupID", "uid", "entryCSN", "modifyTimestamp"}
	for _, rule := range c.blockRules() {
		names = append(names, rule.attribute)
	}
	return names
}

func (c *Conn) parseUser(e *ldap.Entry) (u user, err error) {
	u.DN, u.Name, u.groupFilter = e.DN, e.GetEqualFoldAttributeValue(c.settings.NameAttribute), c.memberFilter(e.DN)
	u.raw = e
	if u.err = c.setBlock(&u.LDAPEntry, e); u.BlockedBy != "" {
		u.BlockedVersion = versionOf(e)
	}
	if c.settings.ActiveDirectory {
		// The primary group does not list its members. Its SID is the user's, with another last number.
		sid := e.GetEqualFoldRawAttributeValue("objectSid")
		if rid, err := strconv.ParseUint(e.GetEqualFoldAttributeValue("primaryGroupID"), 10, 32); err == nil && len(sid) > 4 {
			u.groupFilter += equals("objectSid", string(binary.LittleEndian.AppendUint32(slices.Clone(sid[:len(sid)-4]), uint32(rid))))
		}
	} else {
		u.uid = e.GetEqualFoldAttributeValue("uid")
	}
	u.ID, err = c.idOf(e)
	return u, err
}

// versionOf returns a text that sorts by the time of the entry's last change, or "".
func versionOf(e *ldap.Entry) string {
	return cmp.Or(e.GetEqualFoldAttributeValue("entryCSN"), strings.TrimSuffix(e.GetEqualFoldAttributeValue("modifyTimestamp"), "Z"))
}

// only returns the single entry of a result. NotFound: there is none, or there are several.
func only(entries []*ldap.Entry, what, name string) (*ldap.Entry, error) {
	switch len(entries) {
	case 0:
		return nil, errs.Newf(errs.NotFound, "", "", "the directory has no %s %q", what, name)
	case 1:
		return entries[0], nil
	}
	return nil, errs.Newf(errs.NotFound, "", "", "the %s name %q is ambiguous: it matches %s and %s", what, name, entries[0].DN, entries[1].DN)
}

func (c *Conn) onlyUser(entries []*ldap.Entry, name string) (u user, err error) {
	e, err := only(entries, "user", name)
	if err != nil {
		return u, err
	}
	if u, err = c.parseUser(e); err != nil {
		return u, err
	}
	return u, u.err
}

func (c *Conn) searchUsers(filter string) (*ldap.SearchResult, error) {
	return c.search(c.settings.UserBase, "(&"+c.settings.UserFilter+filter+")", c.userAttributes()...)
}

func (c *Conn) userByName(name string) (user, error) {
	result, err := c.searchUsers(equals(c.settings.NameAttribute, name))
	if err != nil {
		return user{}, err
	}
	return c.onlyUser(result.Entries, name)
}

func (c *Conn) anyUser() string {
	return "(&" + c.settings.UserFilter + "(" + c.settings.NameAttribute + "=*))"
}

// requireUsers ignores the service account, which can usually read itself without any permissions.
func (c *Conn) requireUsers() error {
	return c.requireAny("users", c.settings.UserBase, c.anyUser(), c.settings.BindDN)
}

// refresh returns the present state of known entries, in the same order.
func (c *Conn) refresh(known ...iam.LDAPEntry) ([]user, error) {
	if len(known) == 0 {
		return nil, nil
	}
	var filter strings.Builder
	for _, e := range known {
		filter.WriteString(c.idFilter(e.ID))
	}
	result, err := c.searchUsers("(|" + filter.String() + ")")
	isPerson := func(e *ldap.Entry) bool { return !SameDN(e.DN, c.settings.BindDN) }
	if err == nil && !slices.ContainsFunc(result.Entries, isPerson) {
		err = c.requireUsers()
	}
	if err != nil {
		return nil, err
	}
	found := map[string]user{}
	for _, e := range result.Entries {
		u, err := c.parseUser(e)
		if err != nil {
			return nil, err
		}
		found[u.ID] = u
	}
	users := make([]user, len(known))
	for i, e := range known {
		var ok bool
		if users[i], ok = found[e.ID]; ok {
			continue
		}
		users[i].LDAPEntry, users[i].Blocked = e, blockedMissing
		users[i].Provisional = c.fallback && (e.Blocked == "" || e.Provisional) // the entry may not have reached this server yet
		users[i].err = checkReferrals(result, e.DN)
	}
	return users, nil
}

// checkReferrals returns an error if a result leaves a DN to another server. Active Directory always sends some
// referrals, so others are no error.
func checkReferrals(result *ldap.SearchResult, dn string) error {
	for _, referral := range result.Referrals {
		if to, err := url.Parse(referral); err == nil && isBelow(dn, strings.TrimPrefix(to.Path, "/")) {
			return unavailable("the server refers to %s for %s, and cairn does not follow referrals", to.Host, dn)
		}
	}
	return nil
}

func (c *Conn) checkGroupReferrals(result *ldap.SearchResult) error {
	mappings, err := c.mappings()
	for _, m := range mappings {
		if err == nil && m.Source == iam.DirectorySource {
			err = checkReferrals(result, m.ExternalName)
		}
	}
	return err
}

func (c *Conn) memberFilter(dn string) string {
	if c.settings.ActiveDirectory {
		return equals("member", dn)
	}
	return equals("member", dn) + equals("uniqueMember", dn)
}

func (c *Conn) searchGroups(alternatives string) (groups []Group, err error) {
	result, err := c.search(c.settings.GroupBase, "(&"+anyGroup+"(|"+alternatives+"))", c.idAttribute())
	if err == nil && len(result.Referrals) > 0 {
		err = c.checkGroupReferrals(result)
	}
	if err != nil {
		return nil, err
	}
	for _, e := range result.Entries {
		id, err := c.idOf(e)
		if err != nil && c.mayBeMapped(e.DN) {
			return nil, err
		}
		groups = append(groups, Group{id, e.DN})
	}
	return groups, nil
}

// mayBeMapped reports whether a group without an ID could have a mapping, whose Deny must not get lost.
func (c *Conn) mayBeMapped(dn string) bool {
	mappings, err := c.mappings()
	return err != nil || slices.ContainsFunc(mappings, func(m iam.NamedMapping) bool {
		return m.Source == iam.DirectorySource && SameDN(m.ExternalName, dn)
	})
}

// directGroups returns the groups that list a user. A uid that several entries share does not say which of them a group
// means. So it adds no group, and takes none from the person who had it first.
func (c *Conn) directGroups(u user) ([]Group, error) {
	if u.uid == "" {
		return c.searchGroups(u.groupFilter)
	}
	groups, err := c.searchGroups(u.groupFilter + equals("memberUid", u.uid))
	isNew := func(g Group) bool { return !slices.Contains(u.hadGroups, g.ID) }
	if err != nil || !slices.ContainsFunc(groups, isNew) {
		return groups, err
	}
	owners, err := c.search(c.settings.UserBase, equals("uid", u.uid), c.idAttribute()) // also those that the filter excludes
	if err != nil {
		return nil, err
	} else if len(owners.Entries) == 1 && SameDN(owners.Entries[0].DN, u.DN) {
		return groups, nil
	}
	byDN, err := c.searchGroups(u.groupFilter)
	return slices.DeleteFunc(groups, func(g Group) bool { return isNew(g) && !slices.Contains(byDN, g) }), err
}

// groupsOf returns all groups that contain a user, directly or through other groups. It searches upwards, so the size
// of a group does not matter.
func (c *Conn) groupsOf(u user) ([]Group, error) {
	groups, err := c.directGroups(u)
	if err == nil && (len(groups) == 0 || len(groups) == 1 && c.settings.ActiveDirectory) { // a primary group proves nothing
		err = c.requireGroups()
	}
	if err != nil {
		return nil, err
	}
	for i := 0; i < len(groups); i++ {
		parents, known := c.parents[groups[i].DN]
		if !known {
			if parents, err = c.searchGroups(c.memberFilter(groups[i].DN)); err != nil {
				return nil, err
			}
			c.parents[groups[i].DN] = parents
		}
		for _, p := range parents {
			if !slices.Contains(groups, p) {
				groups = append(groups, p)
			}
		}
		if len(groups) > entriesMax {
			return nil, unavailable("%s is in more than %d groups: choose a narrower group base", u.DN, entriesMax)
		}
	}
	return groups, nil
}

func (c *Conn) requireGroups() error {
	_, err := c.anyGroupWithMembers()
	return err
}

func (c *Conn) anyGroupWithMembers() (Group, error) {
	return c.findAny("groups with members", c.settings.GroupBase, "(&"+anyGroup+anyMember+")", "")
}

// result adds the groups to a user. A blocked user has none.
func (c *Conn) result(u user) (iam.LDAPResult, error) {
	r := iam.LDAPResult{From: c.settings, Entry: u.LDAPEntry}
	if u.err != nil || u.Blocked != "" {
		return r, u.err
	}
	groups, err := c.groupsOf(u)
	for _, g := range groups {
		if g.ID != "" {
			r.Groups = append(r.Groups, g.ID)
		}
	}
	slices.Sort(r.Groups)
	return r, err
}

// User returns the user with a DN. If there is none, the result is blocked, and has an ID that no entry has.
func (c *Conn) User(dn string) (iam.LDAPResult, error) {
	entries, err := c.read(c.settings.UserBase, dn, c.settings.UserFilter, c.userAttributes()...)
	if err != nil {
		return iam.LDAPResult{}, err
	}
	u, err := c.onlyUser(entries, dn)
	if errs.Is(err, errs.NotFound) {
		u.LDAPEntry, err = iam.LDAPEntry{ID: "00000000-0000-0000-0000-" + shortHash(dn), DN: dn, Blocked: blockedMissing}, c.requireUsers()
	}
	u.err = err
	return c.result(u)
}

// Group returns a group by its name or DN. NotFound: there is none, or the name is ambiguous.
func (c *Conn) Group(nameOrDN string) (g Group, err error) {
	result := &ldap.SearchResult{}
	if IsDN(nameOrDN) {
		result.Entries, err = c.read(c.settings.GroupBase, nameOrDN, anyGroup, c.idAttribute())
	} else {
		result, err = c.search(c.settings.GroupBase, "(&"+anyGroup+equals("cn", nameOrDN)+")", c.idAttribute())
	}
	if err != nil {
		return g, err
	}
	e, err := only(result.Entries, "group", nameOrDN)
	if err != nil {
		return g, err
	}
	id, err := c.idOf(e)
	return Group{id, e.DN}, err
}
