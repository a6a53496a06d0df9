//go:build e2e && stores

package e2e

import (
	"fmt"
	"os"
	"testing"

	"github.com/go-ldap/ldap/v3"

	"cairn/s3api/minio/miniocrypt"
	"cairn/test/testkit"
	"cairn/test/testkit/ldaptest"
	"cairn/test/testkit/sdktest"
)

func TestImportKeepsTheKeysOfMinIOsDirectoryUsers(t *testing.T) {
	if os.Getenv("MINIO") == "" {
		t.Fatal("set MINIO to the path of a minio binary")
	}
	if !inOwnNetwork(t) {
		return
	}
	d, at := startSlapd(t), freePorts(t, 1)[0]
	old, root := "http://"+at, sdktest.Signer{Key: "oldroot", Secret: ldaptest.Password}
	env := []string{"HOME=" + d.dir, "MINIO_ROOT_USER=oldroot", "MINIO_ROOT_PASSWORD=" + root.Secret, "MINIO_UPDATE=off", "MINIO_BROWSER=off"}
	for _, v := range []string{"SERVER_ADDR=" + d.plain, "SERVER_INSECURE=on", "LOOKUP_BIND_DN=" + personDN("cairn"),
		"LOOKUP_BIND_PASSWORD=" + ldaptest.Password, "USER_DN_SEARCH_BASE_DN=ou=people," + ldaptest.Base, "USER_DN_SEARCH_FILTER=(uid=%s)",
		"GROUP_SEARCH_BASE_DN=ou=groups," + ldaptest.Base, "GROUP_SEARCH_FILTER=(member=%d)"} {
		env = append(env, "MINIO_IDENTITY_LDAP_"+v)
	}
	runDaemon(t, d.dir, env, os.Getenv("MINIO"), "server", "--address", at, t.TempDir())
	command(t, nil, "", "curl", "-fsS", "--retry", "60", "--retry-delay", "1", "--retry-all-errors", old+"/minio/health/cluster")
	api := old + "/minio/admin/v3/"
	sealed := func(as sdktest.Signer, method, path, format string, args ...any) {
		t.Helper()
		body, err := miniocrypt.Encrypt(as.Secret, fmt.Appendf(nil, format, args...))
		testkit.Must(t, err)
		expectSigned(t, 200, as, method, api+path, string(body))
	}
	expectSigned(t, 200, root, "PUT", old+"/homes", "")
	expectSigned(t, 200, root, "PUT", api+"add-canned-policy?name=home",
		`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["s3:GetObject"],`+
			`"Resource":["arn:aws:s3:::homes/${ldap:username}/*"]}]}`)
	d.addUser("gone")
	sealed(root, "POST", "idp/ldap/policy/attach", `{"policies":["readonly"],"group":%q}`, groupDN("finance"))
	keys := map[string]sdktest.Signer{}
	for _, name := range []string{"ann", "bob", "eve", "gone"} {
		if name != "bob" {
			sealed(root, "POST", "idp/ldap/policy/attach", `{"policies":["home"],"user":%q}`, personDN(name))
		}
		keys[name] = sdktest.Signer{Key: "key-of-" + name, Secret: "secret-of-" + name}
		sealed(root, "PUT", "idp/ldap/add-service-account", `{"targetUser":%q,"accessKey":%q,"secretKey":%q}`,
			name, keys[name].Key, keys[name].Secret)
		expectSigned(t, 200, root, "PUT", old+"/homes/"+name+"/file", "data")
		expectSigned(t, 200, keys[name], "GET", old+"/homes/"+name+"/file", "")
	}
	testkit.Must(t, d.admin.Del(ldap.NewDelRequest(personDN("gone"), nil)))

	s := startLDAPStore(t, d)
	from := " --endpoint " + old + " --no-tls --access-key oldroot --secret-key-file " + d.dir + "/ldap.password"
	s.expect(0, "import plan"+from, "cairn ldap set")
	s.expect(0, s.setCommand("ldaps://"+d.secure))
	s.expect(0, "import plan"+from, "nested group", "not found in the directory")
	s.expect(0, "import start"+from)
	s.expect(0, "import switched")
	s.expect(0, "import status --wait")
	for _, base := range []string{old, s.url()} {
		for _, eve := range []sdktest.Signer{keys["eve"], ldapSession(t, base, 200, "eve", ldaptest.Password, "")} {
			expectSigned(t, 200, eve, "GET", base+"/homes/eve/file", "")
			expectSigned(t, 403, eve, "GET", base+"/homes/bob/file", "")
		}
		expectSigned(t, 200, keys["bob"], "GET", base+"/homes/eve/file", "")
		expectSigned(t, 403, keys["bob"], "PUT", base+"/homes/eve/file", "other")
		expectSigned(t, 403, keys["ann"], "GET", base+"/homes/eve/file", "") // MinIO does not follow nested groups
	}
	expectSigned(t, 403, keys["gone"], "GET", s.url()+"/homes/gone/file", "")
	d.disable("bob")
	s.expect(0, "ldap sync")
	expectSigned(t, 403, keys["bob"], "GET", s.url()+"/homes/eve/file", "")
	s.expect(0, "import compare")
	s.expect(0, "import finish --yes")
	s.wantClean()
}
