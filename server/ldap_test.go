package server_test

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"cairn/server/admin"
	"cairn/test/testkit/ldaptest"
)

// connectDirectory starts a directory whose user dora has signed in, and has the mapped group readers.
func (l *lab) connectDirectory() (*ldaptest.Server, *admin.LDAPSpec) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	l.must(nil, err)
	l.Cleanup(func() { listener.Close() })
	d := ldaptest.New()
	go d.Serve(listener)
	d.AddUser("dora")
	d.SetGroup("staff", "dora")
	spec := &admin.LDAPSpec{Password: ldaptest.Password, URLs: []string{"ldaps://" + listener.Addr().String()},
		CA: string(d.CA), BindDN: ldaptest.DN("reader"), UserBase: ldaptest.Base}
	l.must(admin.SetLDAP.Call(l.Context(), l.admin, spec))
	l.iam("CreateGroup", "GroupName", "readers")
	l.must(admin.AddGroupMapping.Call(l.Context(), l.admin, admin.GroupMapping{Provider: "ldap", External: "staff", Group: "readers"}))
	l.signIn("dora", ldaptest.Password)
	return d, spec
}

func TestSecretOfAnInactiveKeyNeverReachesTheDirectory(t *testing.T) {
	l, ctx := newLab(t), t.Context()
	d, _ := l.connectDirectory()
	l.must(admin.AddUser.Call(ctx, l.admin, &admin.UserSpec{Name: "app", Bucket: "team", AccessKey: "dora", SecretKey: "a-local-secret"}))
	l.must(nil, admin.DisableUser.Call(ctx, l.admin, admin.UserSelector{Name: "app"}))
	b, _ := l.signIn("ldap:dora", ldaptest.Password)
	status, _ := b.do("POST", "/api/session", "application/json", `{"name":"dora","secret":"a-local-secret"}`)
	if status == 200 || d.WrongPasswords() != 0 {
		t.Errorf("got %d and %d binds, want a denial and none", status, d.WrongPasswords())
	}
}

func TestDenyOnOneUserOrGroupProtectsTheDirectorySettings(t *testing.T) {
	l := newLab(t)
	_, spec := l.connectDirectory()
	for resource, denied := range map[string]bool{"user/ldap/dora": true, "group/readers": true, "user/local": false} {
		l.user("zoe", `{"Effect":"Allow","Action":["cairn:*","iam:*"],"Resource":"*"},`+
			`{"Effect":"Deny","Action":"iam:*","Resource":"arn:aws:iam::*:`+resource+`"}`)
		zoe := &admin.Client{Base: l.admin.Base, AccessKey: l.keys["zoe"][0], SecretKey: l.keys["zoe"][1]}
		if _, err := admin.SetLDAP.Call(t.Context(), zoe, spec); (err != nil) != denied || denied && !strings.Contains(err.Error(), resource) {
			t.Errorf("Deny on %s: got %v, want a denial: %v", resource, err, denied)
		}
	}
}

func TestDirectoryUserIsShownWithItsGroupsAndState(t *testing.T) {
	l, ctx := newLab(t, compat), t.Context()
	d, _ := l.connectDirectory()
	if u, err := admin.GetUser.Call(ctx, l.admin, "dora"); err != nil || fmt.Sprint(u.MappedGroups) != "[readers]" {
		t.Errorf("got %+v, %v, want the mapped group", u, err)
	}
	key, err := admin.CreateUserKey.Call(ctx, l.admin, "dora")
	l.must(nil, err)
	l.must(nil, admin.DisableUser.Call(ctx, l.admin, admin.UserSelector{Name: "dora", AccessKey: key.AccessKey}))
	m := l.mc("ROOTKEY", "root-secret-key")
	m.call(200, "GET user-info?accessKey=dora", "", "enabled", "readers")
	l.must(admin.CreateUserKey.Call(ctx, l.admin, "dora"))
	d.SetDisabled("dora", true)
	l.must(admin.SyncLDAP.Call(ctx, l.admin, admin.None{}))
	m.call(200, "GET user-info?accessKey=dora", "", "disabled")
}
