//go:build e2e

package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/go-ldap/ldap/v3"

	"cairn/test/testkit"
	"cairn/test/testkit/ldaptest"
	"cairn/test/testkit/wait"
)

// ldapServer is a real directory. ann is in the group payroll, and payroll and bob are in finance. eve is in no group.
type ldapServer struct {
	t             *testing.T
	dir           string
	secure, plain string // addresses
	ad            bool
	adminDN       string
	argv          []string
	admin         *ldap.Conn
	stop          func()
}

func newLDAPServer(t *testing.T) *ldapServer {
	dir, err := os.MkdirTemp("", "ldap") // short, for Samba's sockets
	testkit.Must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	s := &ldapServer{t: t, dir: dir}
	cert, key := ldaptest.Certificate()
	s.write("ldap-ca.pem", string(cert))
	s.write("key.pem", string(key))
	s.write("ldap.password", ldaptest.Password+"\r\n")
	return s
}

func (s *ldapServer) write(name, text string) string {
	path := filepath.Join(s.dir, name)
	testkit.Must(s.t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func startSlapd(t *testing.T) *ldapServer {
	s, at := newLDAPServer(t), freePorts(t, 2)
	s.secure, s.plain, s.adminDN = at[0], at[1], ldaptest.DN("admin")
	// A copy, because Ubuntu's AppArmor profile allows the original only its usual directories.
	command(t, nil, s.dir, "cp", tool(t, "slapd", []string{"-VV"}, "/usr/sbin/slapd"), "slapd")
	s.argv = []string{s.dir + "/slapd", "-d", "none", "-f", "slapd.conf", "-h", "ldaps://" + s.secure + " ldap://" + s.plain}
	s.configureSlapd("")
	s.add(ldaptest.Base, "objectClass", "domain", "dc", "example")
	s.populate()
	return s
}

// configureSlapd starts the server again with another line in its configuration.
func (s *ldapServer) configureSlapd(line string) {
	s.write("slapd.conf", fmt.Sprintf(`include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/nis.schema
include /etc/ldap/schema/inetorgperson.schema
modulepath /usr/lib/ldap
moduleload back_mdb
moduleload ppolicy
sasl-host localhost
allow bind_anon_dn
TLSCertificateFile ldap-ca.pem
TLSCertificateKeyFile key.pem
database mdb
directory .
dbnosync
suffix %s
rootdn %s
rootpw %s
%s
overlay ppolicy
`, ldaptest.Base, s.adminDN, ldaptest.Password, line))
	s.start()
}

// startSamba needs inOwnNetwork, because its ports are fixed. It runs only the LDAP service.
func startSamba(t *testing.T) *ldapServer {
	s := newLDAPServer(t)
	s.ad, s.secure, s.plain, s.adminDN = true, "127.0.0.1:636", "127.0.0.1:389", "cn=Administrator,cn=Users,"+ldaptest.Base
	command(t, nil, s.dir, tool(t, "samba-ad-dc samba-ad-provision", []string{"--version"}, "samba-tool"), "domain", "provision",
		"--configfile="+s.write("smb.conf", ""), "--targetdir="+s.dir, "--realm=EXAMPLE.ORG", "--domain=EXAMPLE", "--host-name=dc",
		"--host-ip=127.0.0.1", "--dns-backend=NONE", "--adminpass="+ldaptest.Password, "--option=vfs objects=dfs_samba4 acl_xattr xattr_tdb")
	s.argv = []string{"/usr/sbin/samba", "--foreground", "--no-process-group", "--debug-stdout", "--model=single",
		"-s", s.dir + "/etc/smb.conf"}
	for _, option := range []string{"server services=ldap", "interfaces=127.0.0.1", "bind interfaces only=yes", "tls cafile=",
		"tls certfile=DIR/ldap-ca.pem", "tls keyfile=DIR/key.pem", "pid directory=DIR", "ncalrpc dir=DIR/rpc", "log file=DIR/log"} {
		s.argv = append(s.argv, "--option="+strings.ReplaceAll(option, "DIR", s.dir))
	}
	s.start()
	s.populate()
	return s
}

// inOwnNetwork reports whether the test runs in its own network namespace. Otherwise, it runs the test there.
func inOwnNetwork(t *testing.T) bool {
	const mark = "CAIRN_E2E_OWN_NETWORK"
	if os.Getenv(mark) != "" {
		return true
	}
	if os.Getuid() != 0 {
		t.Fatal("run this test as root: it needs its own network namespace")
	}
	bin, err := build()
	testkit.Must(t, err)
	t.Log(command(t, append(os.Environ(), mark+"=1", binEnv+"="+bin), "", "unshare", "-n", "sh", "-c", `ip link set lo up && exec "$@"`, "-",
		os.Args[0], "-test.v", "-test.run", "^"+t.Name()+"$"))
	return false
}

// runDaemon runs a server until the test ends, or the result is called.
func runDaemon(t *testing.T, dir string, env []string, argv ...string) (stop func()) {
	cmd, log := exec.Command(argv[0], argv[1:]...), new(testkit.LogBuffer)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = dir, env, log, log, 10*time.Second
	testkit.Must(t, cmd.Start())
	stop = sync.OnceFunc(func() {
		_ = cmd.Process.Signal(syscall.SIGKILL)
		if _ = cmd.Wait(); t.Failed() {
			t.Logf("%s:\n%s", argv[0], log)
		}
	})
	t.Cleanup(stop)
	return stop
}

func (s *ldapServer) start() {
	if s.stop != nil {
		s.stop()
	}
	s.stop = runDaemon(s.t, s.dir, nil, s.argv...)
	ca, err := os.ReadFile(s.dir + "/ldap-ca.pem")
	testkit.Must(s.t, err)
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(ca)
	wait.NoError(s.t, time.Minute, func() error {
		s.admin, err = ldap.DialURL("ldaps://"+s.secure, ldap.DialWithTLSConfig(config))
		return err
	})
	testkit.Must(s.t, s.admin.Bind(s.adminDN, ldaptest.Password))
}

func (s *ldapServer) populate() {
	s.add("ou=people,"+ldaptest.Base, "objectClass", "organizationalUnit", "ou", "people")
	s.add("ou=groups,"+ldaptest.Base, "objectClass", "organizationalUnit", "ou", "groups")
	for _, name := range []string{"cairn", "ann", "bob", "eve"} {
		s.addUser(name)
	}
	s.addGroup("payroll", personDN("ann"))
	s.addGroup("finance", groupDN("payroll"), personDN("bob"))
}

func personDN(name string) string { return "cn=" + ldap.EscapeDN(name) + ",ou=people," + ldaptest.Base }
func groupDN(name string) string  { return "cn=" + name + ",ou=groups," + ldaptest.Base }

func (s *ldapServer) add(dn string, pairs ...string) {
	s.t.Helper()
	r := ldap.NewAddRequest(dn, nil)
	for i := 0; i < len(pairs); i += 2 {
		r.Attribute(pairs[i], strings.Split(pairs[i+1], "\n"))
	}
	testkit.Must(s.t, s.admin.Add(r))
}

func (s *ldapServer) set(dn, attribute string, values ...string) {
	s.t.Helper()
	r := ldap.NewModifyRequest(dn, nil)
	r.Replace(attribute, values)
	testkit.Must(s.t, s.admin.Modify(r))
}

func (s *ldapServer) either(slapd, ad string) string {
	if s.ad {
		return ad
	}
	return slapd
}

func (s *ldapServer) addUser(name string) {
	if s.ad {
		utf16 := strings.Join(strings.Split(`"`+ldaptest.Password+`"`, ""), "\x00") + "\x00"
		s.add(personDN(name), "objectClass", "user", "sAMAccountName", name, "unicodePwd", utf16, "userAccountControl", "512")
	} else {
		s.add(personDN(name), "objectClass", "inetOrgPerson\nshadowAccount", "cn", name, "sn", name, "uid", name,
			"userPassword", ldaptest.Password)
	}
}

func (s *ldapServer) addGroup(name string, members ...string) {
	s.add(groupDN(name), "objectClass", s.either("groupOfNames", "group"), "cn", name, "member", strings.Join(members, "\n"))
}

func (s *ldapServer) disable(name string) {
	s.set(personDN(name), s.either("pwdAccountLockedTime", "userAccountControl"), s.either("000001010000Z", "514"))
}

func (s *ldapServer) enable(name string) {
	s.set(personDN(name), s.either("pwdAccountLockedTime", "userAccountControl"), strings.Fields(s.either("", "512"))...)
}
