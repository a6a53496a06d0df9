package settings

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"time"

	"cairn/s3api/auth/directory"
	"cairn/s3api/auth/iam"
	"cairn/s3api/minio/miniopolicy"
	"cairn/storage/base/errs"
)

const resolveTimeout = 5 * time.Minute

// ldapAccounts contains what the old store knows about its directory, by DN.
type ldapAccounts struct {
	users, groups map[string][]string        // their policies
	memberOf      map[string][]string        // of users with service accounts: their groups, as the old store saw them last
	resolved      map[string]directory.Group // the groups that cairn has found
	doubtful      map[string]bool            // users whose groups may differ in cairn, by their names there
}

// addParent adds the user of an exported service account, if it is one of the directory.
func (l *ldapAccounts) addParent(service json.RawMessage) {
	var in struct {
		Parent string
		Groups []string
		Claims struct{ LDAPUser string }
	}
	if json.Unmarshal(service, &in) == nil && in.Claims.LDAPUser != "" && directory.IsDN(in.Parent) {
		l.users[in.Parent], l.memberOf[in.Parent] = nil, append(l.memberOf[in.Parent], in.Groups...)
	}
}

// resolveLDAP finds the users and groups of the directory, and adds them to the others.
func (p *userImport) resolveLDAP(ctx context.Context, service *directory.Service) error {
	if len(p.ldap.users)+len(p.ldap.groups) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	c, err := service.Open(ctx)
	if errs.Is(err, errs.NotFound) {
		const why = "it belongs to a directory: connect that before the import, as 'cairn ldap set --help' explains"
		for _, dn := range sortedKeys(p.ldap.groups) {
			p.skip(kindGroup, dn, why)
		}
		for _, dn := range sortedKeys(p.ldap.users) {
			p.skip(kindUser, dn, why)
			p.usable[[2]string{kindUser, dn}] = false
		}
		return nil
	} else if err != nil {
		return err
	}
	defer c.Close()
	for _, dn := range sortedKeys(p.ldap.groups) {
		switch g, err := c.Group(dn); {
		case errs.Is(err, errs.NotFound):
			p.skip(kindGroup, dn, "cairn cannot find it in the directory: check --group-base")
		case err != nil:
			return err
		default:
			p.ldap.resolved[dn], p.groups = g, append(p.groups, miniopolicy.Group{Name: dn, Policies: p.ldap.groups[dn]})
		}
	}
	return p.resolveLDAPUsers(ctx, service, c)
}

func (p *userImport) resolveLDAPUsers(ctx context.Context, service *directory.Service, c *directory.Conn) error {
	taken, byEntry, byDN := map[string]bool{}, map[string]int{}, map[string]string{}
	for _, u := range p.users {
		taken[u.Name] = true
	}
	for _, s := range p.services {
		taken[s.AccessKey] = true
	}
	for _, dn := range sortedKeys(p.ldap.users) {
		found, err := c.User(dn)
		if err != nil {
			return err
		}
		i, seen := byEntry[found.Entry.ID]
		if !seen {
			name, err := service.UserName(ctx, found.Entry, taken)
			if err != nil {
				return err
			}
			i, p.users = len(p.users), append(p.users, miniopolicy.User{Name: name, Policies: p.ldap.users[dn], LDAP: &found})
		}
		u := &p.users[i]
		taken[u.Name], byEntry[found.Entry.ID], byDN[dn] = true, i, u.Name
		if !slices.Equal(sorted(u.Policies), sorted(p.ldap.users[dn])) {
			p.doubt(u, "the old store has other policies for the spelling "+dn)
		}
		p.compareLDAPGroups(u, dn)
	}
	for i, s := range p.services {
		if name, ok := byDN[s.Parent]; ok {
			p.services[i].Parent = name
		}
	}
	return nil
}

func (p *userImport) doubt(u *miniopolicy.User, why string) {
	p.ldap.doubtful[u.Name], p.remarks[u.Name] = true, append(p.remarks[u.Name], why)
}

// compareLDAPGroups sets the groups of a user, and notes where cairn may allow more than the old store.
func (p *userImport) compareLDAPGroups(u *miniopolicy.User, dn string) {
	if why := u.LDAP.Entry.Blocked; why != "" { // its groups are unknown
		p.doubt(u, "it is "+why)
		return
	}
	before, known := p.ldap.memberOf[dn]
	for _, name := range sortedKeys(p.ldap.groups) {
		g, resolved := p.ldap.resolved[name]
		is := slices.Contains(u.LDAP.Groups, g.ID)
		was := slices.ContainsFunc(before, func(other string) bool { return directory.SameDN(name, other) })
		switch {
		case was && !is:
			p.doubt(u, "cairn does not find it in its group "+name)
		case known && is && !was:
			p.doubt(u, "only cairn finds it in the group "+name+", possibly through a nested group")
		case !known && !resolved && p.denies(name):
			p.doubt(u, "it may be in the group "+name+", which denies something and was not imported")
		}
		if is {
			u.Groups = append(u.Groups, name)
		}
	}
}

// denies reports whether a directory group has a policy with a Deny in the old store.
func (a *accounts) denies(dn string) bool {
	return slices.ContainsFunc(a.ldap.groups[dn], func(policy string) bool { return bytes.Contains(a.policies[policy], []byte(`"Deny"`)) })
}

// mapLDAPGroups gives the imported groups to the members of their directory groups. A mapping also admits people who
// are not in the export, and any of them may be in a group with a Deny. So it maps none if such a group is unusable.
func (p *userImport) mapLDAPGroups(ctx context.Context) error {
	var denying, others []string
	for _, dn := range sortedKeys(p.ldap.groups) {
		switch usable, denies := p.usable[[2]string{kindGroup, dn}], p.denies(dn); {
		case denies && !usable:
			return p.withholdMappings(ctx, dn)
		case denies:
			denying = append(denying, dn)
		case usable:
			others = append(others, dn)
		}
	}
	if !p.apply {
		return nil
	}
	for _, dn := range append(denying, others...) { // Denies first, because the import can be interrupted
		e, err := p.m.Entity(ctx, iam.KindGroup, dn)
		if err != nil {
			return err
		}
		g := p.ldap.resolved[dn]
		spec := iam.MappingSpec{Source: iam.DirectorySource, External: g.ID, ExternalName: g.DN, Group: e.Name}
		if _, err := p.d.AddMapping(ctx, spec); err != nil {
			return err
		}
	}
	return nil
}

// withholdMappings notes in the items of the directory groups that cairn lacks the Deny of the group cause.
func (p *userImport) withholdMappings(ctx context.Context, cause string) error {
	mapped, err := mappedGroups(ctx, p.d)
	if err != nil {
		return err
	}
	lack := "the group " + cause + " denies something, and cairn does not have it with the same permissions: "
	for i := range p.items {
		it := &p.items[i]
		if _, resolved := p.ldap.resolved[it.Name]; it.Kind != kindGroup || !resolved {
			continue
		}
		if it.Why != "" {
			it.Why += "; "
		}
		if _, it.lacksDeny = mapped[it.Name]; it.lacksDeny {
			it.Outcome = Kept
			it.Why += "its mapping may allow too much, because " + lack + "correct that group, or remove the mapping"
			continue
		}
		it.Outcome = Skipped
		it.Why += "it gets no mapping, because " + lack + "correct that group, and repeat the import"
		if p.denies(it.Name) { // its members would have their own policies without this Deny
			p.usable[it.id()] = false
		}
	}
	return nil
}

// mappedGroups returns the policies of cairn's enabled groups that an LDAP mapping points to, by their names in MinIO.
func mappedGroups(ctx context.Context, d *iam.Directory) (map[string][]string, error) {
	mappings, err := d.Mappings(ctx)
	if err != nil {
		return nil, err
	}
	policies := map[string][]string{}
	for _, m := range mappings {
		if m.Source != iam.DirectorySource {
			continue
		}
		e, err := d.Get(ctx, iam.KindGroup, m.Group)
		if err != nil {
			return nil, err
		}
		g, err := miniopolicy.NewDirectory(d).Group(ctx, miniopolicy.NameOf(e))
		if err != nil {
			return nil, err
		}
		if !g.Disabled {
			policies[g.Name] = g.Policies
		}
	}
	return policies, nil
}

func (p *userImport) importLDAPUser(ctx context.Context, u miniopolicy.User) (r result, err error) {
	r.differences = p.remarks[u.Name]
	if name := u.LDAP.Entry.Name; name != "" && name != u.Name {
		r.differences = append(r.differences, "its name in the directory is "+name+", so ${ldap:username} has another value in cairn")
	}
	p.resolve(&r, kindGroup, u.Groups, len(u.Groups))
	u.Policies, u.Groups = p.resolve(&r, kindPolicy, u.Policies, iam.AdoptedAttachedMax), nil
	e, err := p.d.LDAPUser(ctx, u.LDAP.Entry.ID)
	if err != nil {
		return r, err
	}
	// After the import of a user, cairn follows the directory. Changes there are no differences from the old store.
	if r.unusable || (e == nil || e.Disabled) && p.ldap.doubtful[u.Name] {
		advice := p.advice(ctx, u.Name)
		if u.LDAP.Entry.Name == "" {
			advice = "its keys do not work in cairn: if the person exists, correct the user base or filter before the import"
		}
		u.Disabled, r.differences = true, append(r.differences, advice)
	}
	if e != nil {
		return p.compareUser(ctx, u, r)
	}
	if why, err := p.revoked(ctx, u.Name, ""); why != "" || err != nil {
		return result{kept: why, unusable: true}, err
	}
	if r.unusable, r.missing = false, true; p.apply {
		err = p.m.CreateUser(ctx, u)
	}
	return r, err
}
