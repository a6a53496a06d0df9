//go:build e2e

package e2e

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/go-ldap/ldap/v3"

	"cairn/test/testkit"
	"cairn/test/testkit/ldaptest"
	"cairn/test/testkit/tier"
)

// start389 installs 389 Directory Server with its sample entries and permissions. ann and bob are in finance.
func start389(t *testing.T) *ldapServer {
	if os.Getuid() != 0 {
		t.Fatal("run this test as root: it creates an instance in /etc/dirsrv")
	}
	create := tool(t, "389-ds-base", []string{"--help"}, "/usr/sbin/dscreate")
	s, at := newLDAPServer(t), freePorts(t, 2)
	_, plain, _ := net.SplitHostPort(at[0])
	_, secure, _ := net.SplitHostPort(at[1])
	s.secure = "localhost:" + secure
	name, env := "cairn-test-"+plain, append(os.Environ(), "PREFIX="+s.dir, "TMPDIR=/tmp")
	defaults, err := os.ReadFile("/usr/share/dirsrv/inf/defaults.inf")
	testkit.Must(t, err)
	testkit.Must(t, os.MkdirAll(s.dir+"/share/dirsrv/inf", 0o755))
	s.write("share/dirsrv/inf/defaults.inf", strings.Replace(string(defaults), "with_systemd = 1", "with_systemd = 0", 1))
	t.Cleanup(func() {
		remove := exec.Command("/usr/sbin/dsctl", name, "remove", "--do-it")
		remove.Env = env
		if out, err := remove.CombinedOutput(); err != nil {
			t.Errorf("cannot remove the instance %s: %v: %s", name, err, out)
		}
	})
	command(t, env, "", create, "from-file", s.write("instance.inf", fmt.Sprintf(`[general]
full_machine_name = localhost
selinux = False
systemd = False
[slapd]
instance_name = %s
port = %s
secure_port = %s
root_password = %s
[backend-userroot]
suffix = %s
sample_entries = yes
`, name, plain, secure, ldaptest.Password, ldaptest.Base)))
	command(t, nil, s.dir, "cp", "/etc/dirsrv/slapd-"+name+"/ca.crt", "ldap-ca.pem")
	s.admin, err = ldap.DialURL("ldap://" + at[0])
	testkit.Must(t, err)
	testkit.Must(t, s.admin.Bind("cn=Directory Manager", ldaptest.Password))
	for i, name := range []string{"cairn", "ann", "bob"} {
		s.add(personDN(name), "objectClass", "nsPerson\nnsAccount\nposixAccount", "cn", name, "uid", name, "displayName", name,
			"uidNumber", fmt.Sprint(2000+i), "gidNumber", "2000", "homeDirectory", "/home/"+name, "userPassword", ldaptest.Password)
	}
	s.addGroup("finance", personDN("ann"), personDN("bob"))
	return s
}

func TestStoreFollows389DirectoryServer(t *testing.T) {
	tier.Release(t)
	d := start389(t)
	s := startLDAPStore(t, d)
	set := s.setCommand("ldaps://" + d.secure)
	s.expect(0, set, "389 Directory Server", "nsUniqueId", "--inactive-days")
	s.mapFinance()
	ann, bob := s.signIn(200, "ann"), s.signIn(200, "bob")
	s.lists(200, ann, bob)

	d.set(groupDN("demo_group"), "member", personDN("bob"))
	d.set(groupDN("finance"), "member", personDN("ann"))
	s.expect(0, "ldap sync")
	s.lists(403, bob)
	d.set(personDN("bob"), "nsAccountLock", "true")
	s.expect(0, "ldap sync")
	s.expect(0, "user show bob", "disabled in the directory")

	d.set(personDN("ann"), "lastLoginTime", "20200101000000Z")
	s.expect(1, set+" --inactive-days 90", "FAILED  locks")
	grant := ldap.NewModifyRequest(ldaptest.Base, nil)
	grant.Add("aci", []string{`(targetattr="lastLoginTime")(version 3.0; acl "cairn"; allow (read,search) userdn="ldap:///` + personDN("cairn") + `";)`})
	testkit.Must(t, d.admin.Modify(grant))
	s.expect(0, set+" --inactive-days 90")
	s.expect(0, set)
	s.expect(0, "ldap sync")
	s.expect(0, "user show ann", "expired in the directory")
	d.set(personDN("ann"), "lastLoginTime", time.Now().UTC().Format("20060102150405Z"))
	s.lists(200, s.signIn(200, "ann"))
	d.set(personDN("ann"), "lastLoginTime", "20200101000000Z")
	s.expect(0, set+" --inactive-days 0")
	s.signIn(200, "ann")
}
