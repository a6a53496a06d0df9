package settings_test

import (
	"slices"
	"strings"
	"testing"

	"cairn/s3api/auth/directory"
	"cairn/s3api/auth/iam"
	"cairn/s3api/minio/miniopolicy"
	"cairn/server/migration/settings"
	"cairn/server/replication/site"
	"cairn/test/testkit/ldaptest"
)

const staff, temps, guests = "cn=staff," + ldaptest.Base, "cn=temps," + ldaptest.Base, "cn=guests," + ldaptest.Base

// ldapBench has a directory with ann in staff and temps, and bob in guests. Only bob is in the export.
type ldapBench struct {
	*bench
	server   *ldaptest.Server
	d        *iam.Directory
	files    map[string]string
	groups   map[string]string // their policies in the old store
	recorded []settings.Item
}

func newLDAPBench(t *testing.T, groups map[string]string) *ldapBench {
	b := &ldapBench{bench: newBench(t), server: ldaptest.New(), groups: groups}
	b.server.AddUser("ann")
	b.server.AddUser("bob")
	b.server.SetGroup("staff", "ann")
	b.server.SetGroup("temps", "ann")
	b.server.SetGroup("guests", "bob")
	var err error
	b.cfg.Directory, err = directory.New(directory.Config{Identities: b.core.Identities, Account: b.cfg.Account, Dial: b.server.Dial})
	b.must(err)
	_, err = b.cfg.Directory.Set(t.Context(), iam.LDAPSettings{URLs: []string{"ldaps://directory"}, CA: string(b.server.CA),
		BindDN: ldaptest.DN("reader"), UserBase: ldaptest.Base}, ldaptest.Password, false)
	b.must(err)
	b.Importer = settings.New(b.cfg)
	b.d, err = b.core.Identities.In(b.cfg.Account)
	b.must(err)
	allow := document(`{'Effect':'Allow','Action':['s3:GetObject'],'Resource':['@*']}`)
	deny := strings.Replace(allow, "Allow", "Deny", 1)
	_, err = b.d.CreatePolicy(t.Context(), "taken", "", "", allow, nil)
	b.must(err)
	b.files = map[string]string{"users": "{}", "groups": "{}", "svcaccts": "{}", "user_mappings": "{}",
		"policies":         `{'read':` + allow + `,'own':` + allow + `,'deny':` + deny + `,'taken':` + deny + `}`,
		"stsuser_mappings": `{'` + ldaptest.DN("bob") + `':{'policy':'own'}}`}
	return b
}

func (b *ldapBench) minio() *site.Link {
	var entries []string
	for dn, policy := range b.groups {
		entries = append(entries, `'`+dn+`':{'policy':'`+policy+`'}`)
	}
	b.files["group_mappings"] = "{" + strings.Join(entries, ",") + "}"
	return b.old("MinIO", map[string]string{"/minio/admin/v3/export-iam": zipped(b.files)}).Link
}

// start imports the users, and checks the number of mappings.
func (b *ldapBench) start(want int) []iam.NamedMapping {
	b.Helper()
	items, err := b.Users(b.Context(), b.minio(), true)
	b.must(err)
	b.recorded = settings.Record(b.recorded, items)
	mappings, err := b.d.Mappings(b.Context())
	if err != nil || len(mappings) != want {
		b.Fatalf("got the mappings %v (%v), want %d: %v", mappings, err, want, items)
	}
	return mappings
}

func (b *ldapBench) finds(lines ...string) {
	b.Helper()
	b.lists(lines...)(itemsOf(b.UserChanges(b.Context(), b.minio(), b.recorded)))
}

func TestNoDirectoryGroupIsMappedWhileADenyIsMissing(t *testing.T) {
	for fault, policy := range map[string]string{"unusable": "taken", "unresolved": "deny"} {
		t.Run(fault, func(t *testing.T) {
			b := newLDAPBench(t, map[string]string{staff: "read", temps: policy, guests: "deny"})
			if fault == "unresolved" {
				b.server.Delete("temps")
			}
			plan, err := b.Users(t.Context(), b.minio(), false)
			b.must(err)
			b.start(0)
			explains := func(it settings.Item) bool {
				return it.Name == staff && strings.Contains(it.Why, "no mapping, because the group "+temps)
			}
			if !slices.ContainsFunc(plan, explains) || !slices.ContainsFunc(b.recorded, explains) {
				t.Errorf("want the cause in %v and %v", plan, b.recorded)
			}
			if bob, err := miniopolicy.NewDirectory(b.d).User(t.Context(), "bob"); err != nil || !bob.Disabled {
				t.Errorf("bob is enabled without the Deny of his group (%v)", err)
			}
			b.finds()
			delete(b.groups, temps)
			b.start(2)
		})
	}
}

func TestRevocationsAreFoundWhileADirectoryGroupIsMapped(t *testing.T) {
	for found, revoke := range map[string]func(*ldapBench){
		"group " + staff + ": kept: removed":        func(b *ldapBench) { delete(b.groups, staff) },
		"group " + staff + ": kept: may allow more": func(b *ldapBench) { b.groups, b.recorded = nil, nil }, // before a second import
		"group " + staff + ": kept: too much":       func(b *ldapBench) { b.groups[temps] = "taken" },
		"policy read: kept: removed":                func(b *ldapBench) { b.files["policies"] = strings.Replace(b.files["policies"], "'read'", "'other'", 1) },
	} {
		t.Run(found, func(t *testing.T) {
			b := newLDAPBench(t, map[string]string{staff: "read"})
			mapping := b.start(1)[0]
			b.finds()
			revoke(b)
			b.start(1)
			b.finds(found)
			b.must(b.d.RemoveMapping(t.Context(), mapping.ID, nil))
			b.finds()
		})
	}
}
