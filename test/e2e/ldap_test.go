//go:build e2e

package e2e

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-ldap/ldap/v3"

	"cairn/server/admin"
	"cairn/test/testkit"
	"cairn/test/testkit/ldaptest"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// ldapStore is a store next to a real directory.
type ldapStore struct {
	*process
	server    *ldapServer
	home      string // of the console
	setOutput string // of the manual's commands that set up the directory
}

func startLDAPStore(t *testing.T, server *ldapServer) *ldapStore {
	at := freePorts(t, 1)[0]
	return &ldapStore{start(t, "--console-listen", at, "--log-level", "debug"), server, "http://" + at + "/", ""}
}

// expect runs a command that must have an exit code, and print some texts.
func (s *ldapStore) expect(code int, line string, parts ...string) string {
	s.t.Helper()
	got, out, stderr := s.admins(strings.Fields(line)...)
	if got != code || slices.ContainsFunc(parts, func(p string) bool { return !strings.Contains(out+stderr, p) }) {
		s.t.Fatalf("%s: got exit code %d, want %d and %q:\n%s%s", line, got, code, parts, out, stderr)
	}
	s.t.Logf("%s\n%s%s", line, out, stderr)
	return out
}

func (s *ldapStore) setCommand(urls string) string {
	return fmt.Sprintf("ldap set %s --ca %s/ldap-ca.pem --password-file %[2]s/ldap.password --bind-dn %s --user-base %s",
		urls, s.server.dir, personDN("cairn"), ldaptest.Base)
}

// withFlag returns a command with another value for one of its flags.
func withFlag(command, flag, value string) string {
	words := strings.Fields(command)
	words[slices.Index(words, flag)+1] = value
	return strings.Join(words, " ")
}

func (s *ldapStore) docs(mark string) string {
	s.t.Helper()
	bin, err := build()
	testkit.Must(s.t, err)
	password := s.server.write("ann.password", ldaptest.Password)
	env := append(s.env(), "PATH="+filepath.Dir(bin)+":"+os.Getenv("PATH"))
	return runDocsBlockWith(s.t, s.process, env, mark, "ldap.example.org", s.server.secure, "https://s3.example.org", s.url(),
		"aws iam", awsTool(s.t)+" --endpoint-url "+s.url()+" iam", "ann.password", password,
		"ldap-ca.pem", s.server.dir+"/ldap-ca.pem", "ldap.password", s.server.dir+"/ldap.password")
}

// ldapSession signs in with the password in the URL, as MinIO allows.
func ldapSession(t *testing.T, base string, want int, name, password, policy string) sdktest.Signer {
	t.Helper()
	form := url.Values{"Action": {"AssumeRoleWithLDAPIdentity"}, "Version": {"2011-06-15"}, "LDAPUsername": {name}, "LDAPPassword": {password}}
	form.Set("Policy", policy)
	r, err := http.NewRequest("POST", base+"/?"+form.Encode(), nil)
	testkit.Must(t, err)
	code, body := sdktest.Send(t, http.DefaultClient, r)
	var out struct {
		Keys struct{ AccessKeyId, SecretAccessKey, SessionToken string } `xml:"AssumeRoleWithLDAPIdentityResult>Credentials"`
	}
	if err := xml.Unmarshal([]byte(body), &out); err != nil || code != want {
		t.Fatalf("sign-in of %q: got %d %s, want %d", name, code, body, want)
	}
	return sdktest.Signer{Key: out.Keys.AccessKeyId, Secret: out.Keys.SecretAccessKey, Token: out.Keys.SessionToken}
}

func (s *ldapStore) signIn(want int, name string) sdktest.Signer {
	s.t.Helper()
	return ldapSession(s.t, s.url(), want, name, ldaptest.Password, "")
}

func expectSigned(t *testing.T, want int, as sdktest.Signer, method, target, body string) {
	t.Helper()
	r, err := http.NewRequest(method, target, strings.NewReader(body))
	testkit.Must(t, err)
	r.Header.Set("Content-Type", "application/octet-stream")
	r.Header.Set("X-Amz-Content-Sha256", sdktest.Hash(body))
	as.Sign(t, r, sdktest.Hash(body))
	if code, text := sdktest.Send(t, http.DefaultClient, r); code != want {
		t.Fatalf("%s %s as %s: got %d %s, want %d", method, target, as.Key, code, text, want)
	}
}

func (s *ldapStore) lists(want int, all ...sdktest.Signer) {
	s.t.Helper()
	for _, as := range all {
		expectSigned(s.t, want, as, "GET", s.url()+"/", "")
	}
}

func TestDocsLDAPCommandsWorkWithSlapd(t *testing.T) {
	t.Parallel()
	d := startSlapd(t)
	s := startLDAPStore(t, d)
	ann := s.followDirectory()
	testkit.Excerpts(t)(s.setOutput)

	d.add(groupDN("unix"), "objectClass", "posixGroup", "cn", "unix", "gidNumber", "7", "memberUid", "eve")
	s.expect(0, "mapping add unix --provider ldap --group auditors")
	eve := s.signIn(200, "eve")
	hide := func(what string) string { return "access to " + what + " by * none\naccess to * by * read" }
	for line, why := range map[string]string{
		"sizelimit 1": "Size Limit Exceeded", hide("attrs=entryUUID"): "cannot read entryUUID", hide("attrs=member,memberUid"): "sees no groups",
	} {
		d.configureSlapd(line)
		s.expect(1, "ldap sync", why)
		s.lists(200, ann, eve)
	}
	d.configureSlapd("")
	d.disable("eve")
	s.expect(0, "ldap sync")
	d.configureSlapd(hide("attrs=pwdAccountLockedTime"))
	s.expect(1, "ldap sync", "stays blocked")
	d.configureSlapd("")
	d.enable("eve")
	eve = s.signIn(200, "eve")
	testkit.Must(t, d.admin.Del(ldap.NewDelRequest(groupDN("unix"), nil)))
	d.add(groupDN("unix"), "objectClass", "referral\nextensibleObject", "cn", "unix", "ref", "ldap://"+d.plain+"/"+groupDN("unix"))
	s.expect(1, "ldap sync", "does not follow referrals", groupDN("unix"))
	s.lists(200, eve)
	testkit.Must(t, d.admin.Del(ldap.NewDelRequest(personDN("eve"), nil)))
	d.add(personDN("eve"), "objectClass", "referral\nextensibleObject", "cn", "eve", "ref", "ldap://"+d.plain+"/"+personDN("eve"))
	s.expect(1, "ldap sync", "does not follow referrals", personDN("eve"))
	s.lists(200, eve)
	s.docs("ldap remove")
	s.lists(400, ann, eve)
}

func TestSlapdWithADuplicateUIDAndWithoutPersons(t *testing.T) {
	t.Parallel()
	d := startSlapd(t)
	s := startLDAPStore(t, d)
	set := s.setCommand("ldaps://" + d.secure)
	s.expect(0, set)
	sdktest.Signer{Key: s.access, Secret: s.secret, Service: "iam"}.PostForm(t, http.DefaultClient, s.url()+"/",
		"Version", "2010-05-08", "Action", "CreateGroup", "GroupName", "auditors")
	d.add(groupDN("unix"), "objectClass", "posixGroup", "cn", "unix", "gidNumber", "7", "memberUid", "eve")
	s.expect(0, "mapping add unix --provider ldap --group auditors")
	s.signIn(200, "eve")
	s.expect(1, set+" --user-filter (uid=ann)", "including eve", "not saved")
	s.expect(0, set+" --name-attribute cn")
	d.set(personDN("bob"), "uid", "eve")
	s.signIn(403, "bob")
	testkit.Must(t, d.admin.ModifyDN(ldap.NewModifyDNRequest(groupDN("unix"), "cn=linux", true, "")))
	s.expect(0, "ldap sync")
	s.expect(0, "mapping list", groupDN("linux"))
	s.expect(0, "user show eve", "auditors, mapped")
	for _, name := range []string{"ann", "bob", "eve"} {
		testkit.Must(t, d.admin.Del(ldap.NewDelRequest(personDN(name), nil)))
	}
	s.expect(1, "ldap sync", "sees no users")
	s.expect(0, "user show eve", "not found in the directory")
	s.expect(0, set+" --force")
}

// callIAM sends an action as root, which must succeed.
func (p *process) callIAM(action string, form ...string) {
	p.t.Helper()
	root := sdktest.Signer{Key: p.access, Secret: p.secret, Service: "iam"}
	if code, text := root.PostForm(p.t, http.DefaultClient, p.url()+"/", append(form, "Action", action, "Version", "2010-05-08")...); code != 200 {
		p.t.Fatalf("%s: got %d %s, want 200", action, code, text)
	}
}

// mapFinance lets the group finance read.
func (s *ldapStore) mapFinance() {
	s.callIAM("CreateGroup", "GroupName", "auditors")
	s.callIAM("AttachGroupPolicy", "GroupName", "auditors", "PolicyArn", "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess")
	s.expect(0, "mapping add finance --provider ldap --group auditors")
}

func TestSlapdDoesNotLockTheServiceAccountAfterANewPassword(t *testing.T) {
	tier.Integration(t)
	t.Parallel()
	d := startSlapd(t)
	s := startLDAPStore(t, d)
	d.add(ldaptest.DN("policy"), "objectClass", "device\npwdPolicy", "cn", "policy", "pwdAttribute", "userPassword",
		"pwdLockout", "TRUE", "pwdMaxFailure", "3")
	d.set(personDN("cairn"), "pwdPolicySubentry", ldaptest.DN("policy"))
	set := s.setCommand("ldaps://" + d.secure)
	s.expect(0, set)
	s.mapFinance()
	d.set(personDN("cairn"), "userPassword", "another")
	for range 5 {
		s.signIn(503, "ann")
	}
	s.expect(1, "ldap sync", "pauses its binds")
	s.expect(0, withFlag(set, "--password-file", d.write("new.password", "another")))
	s.lists(200, s.signIn(200, "ann"))
}

func TestStoreFollowsSambaActiveDirectory(t *testing.T) {
	tier.Release(t)
	if !inOwnNetwork(t) {
		return
	}
	s := startLDAPStore(t, startSamba(t))
	s.followDirectory()
	s.expect(0, `mapping add cn=Domain\20Users,cn=Users,`+ldaptest.Base+" --provider ldap --group auditors") // a primary group
	eve := s.signIn(200, "eve")
	s.lists(200, eve)
	s.server.disable("eve")
	wait.Poll(5*time.Minute, 5*time.Second, func() bool {
		_, out, _ := s.admins("user", "show", "eve")
		return strings.Contains(out, "disabled in the directory")
	})
	s.lists(400, eve)
}

// followDirectory checks what holds for every server. It returns a session that has access at the end.
func (s *ldapStore) followDirectory() sdktest.Signer {
	t, d := s.t, s.server
	s.expect(0, "audit start --file")
	s.signIn(400, "ann")
	set := s.setCommand("ldap://" + d.plain)
	otherCA, _ := ldaptest.Certificate()
	s.expect(1, s.setCommand("ldaps://"+freePorts(t, 1)[0]), "FAILED  connect", "not saved")
	s.expect(1, withFlag(set, "--ca", d.write("other.pem", string(otherCA))), "FAILED  TLS")
	s.expect(1, withFlag(set, "--password-file", d.write("wrong", "wrong")), "FAILED  bind")
	s.expect(1, withFlag(set, "--user-base", "ou=none,"+ldaptest.Base), "FAILED  users")
	s.expect(0, set, d.either("LDAP", "Active Directory"))
	s.setOutput = s.docs("ldap set")
	if out := s.docs("ldap use"); !strings.Contains(out, "<SessionToken>") {
		t.Fatalf("got %s, want credentials", out)
	}
	s.expect(1, "ldap test eve", "FAILED  access")
	for _, name := range []string{"eve", "nobody", "an*", "ann)(cn=*", `\61nn`, "ann\x00"} {
		s.signIn(403, name)
	}
	ldapSession(t, s.url(), 400, "ann", "", "")
	ldapSession(t, s.url(), 403, "ann", "hush-wrong", "")
	s.lists(403, ldapSession(t, s.url(), 200, "ann", ldaptest.Password, `{"Statement":{"Effect":"Allow","Action":"s3:Get*","Resource":"*"}}`))
	ann, bob := s.signIn(200, "ANN"), s.signIn(200, "bob")
	var k admin.UserKey
	testkit.Must(t, json.Unmarshal([]byte(s.expect(0, "user rotate bob --json")), &k))
	key := sdktest.Signer{Key: k.AccessKey, Secret: k.SecretKey}
	s.lists(200, ann, bob, key)
	consoleSignIn := s.useConsole()
	consoleSignIn("ann", ldaptest.Password, "user/ldap/ann")

	d.set(groupDN("finance"), "member", personDN("bob"))
	s.expect(0, "ldap sync")
	s.lists(403, ann)

	// A new name with characters that DNs and filters escape, and groups that contain each other.
	const renamed = "Müller, Anna (*)"
	testkit.Must(t, d.admin.ModifyDN(ldap.NewModifyDNRequest(personDN("ann"), "cn="+ldap.EscapeDN(renamed), true, "")))
	d.set(personDN(renamed), d.either("uid", "sAMAccountName"), "anna")
	d.set(groupDN("payroll"), "member", personDN(renamed), groupDN("finance"))
	d.set(groupDN("finance"), "member", personDN("bob"), groupDN("payroll"))
	s.lists(200, s.signIn(200, "anna"), ann)
	s.signIn(403, "ann")

	for _, action := range [][]string{{"CreateUser"}, {"CreateLoginProfile", "Password", "hush-Local-2!"}} { // another person with her new name
		sdktest.Signer{Key: s.access, Secret: s.secret, Service: "iam"}.PostForm(t, http.DefaultClient, s.url()+"/",
			append([]string{"Version", "2010-05-08", "UserName", "anna", "Action"}, action...)...)
	}
	consoleSignIn("ldap:anna", ldaptest.Password, "user/ldap/ann")

	d.disable("bob")
	s.signIn(403, "bob")
	s.expect(0, "ldap sync", "checked: 2", "directory: 1")
	s.lists(403, key)
	d.stop()
	s.expect(1, "ldap sync")
	s.signIn(503, "anna")
	consoleSignIn("anna", "hush-Local-2!", "user/anna")
	s.lists(200, ann)
	s.lists(403, key)
	d.start()
	d.enable("bob")
	s.expect(0, "ldap sync")
	s.lists(200, key)
	s.lists(400, bob)
	d.set(personDN("bob"), d.either("shadowExpire", "accountExpires"), d.either("1", "130000000000000000"))
	s.expect(0, "ldap sync")
	s.expect(0, "user show bob", "expired in the directory")
	testkit.Must(t, d.admin.Del(ldap.NewDelRequest(personDN("bob"), nil)))
	s.expect(0, "ldap sync")
	s.expect(0, "user show bob", "not found in the directory")
	s.expect(0, "user list", "blocked")
	s.wantClean()
	s.checkRecords()
	return ann
}

func (s *ldapStore) checkRecords() {
	_, records, _ := s.admins("audit", "find", "--limit", "1000", "--json")
	for _, want := range []string{"AssumeRoleWithLDAPIdentity", "UpdateDirectoryUser", "PutLdap", s.server.secure} {
		if !strings.Contains(records, want) {
			s.t.Errorf("the audit trail lacks %s", want)
		}
	}
	log, err := os.ReadFile(s.log.Name())
	if testkit.Must(s.t, err); strings.Contains(records, "hush") || bytes.Contains(log, []byte("hush")) {
		s.t.Error("the audit trail or the log contains a password")
	}
}

// useConsole edits and tests the settings in a browser. It returns a function that signs in there as another user.
func (s *ldapStore) useConsole() func(name, password, wantARN string) {
	p := arrives(startChrome(s.t), s.home, 1280, s.access, s.secret)
	p.goes("Company logins")
	p.see(s.server.secure)
	p.shot("ldap")
	p.click("Edit settings")
	p.fill("Password", ldaptest.Password)
	p.shot("ldap-settings")
	p.click("Test and save")
	p.until("the dialog closes", `!document.querySelector('dialog[open]')`)
	p.click("Test directory")
	p.fill("User", "eve")
	p.click("Run test")
	p.see("none of these groups is mapped")
	p.shot("ldap-test")
	return func(name, password, wantARN string) {
		p.do("Network.clearBrowserCookies", nil)
		p.open(s.home)
		p.signIn(name, password)
		p.until("the session of "+wantARN, `document.querySelector(`+js(`[title$="`+wantARN+`"]`)+`)`)
	}
}
