//go:build integration

package integration

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/server/admin"
	"cairn/test/testkit"
	"cairn/test/testkit/ldaptest"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/tier"
)

type signInFunc func(s *failoverSite, name, want string)

// withDirectoryUser runs a test with a mirrored store, and the key of the directory user ann.
func withDirectoryUser(t *testing.T, test func(*world, *ldaptest.Server, admin.UserKey, signInFunc)) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		directory := ldaptest.New()
		l, err := w.network.Host(netsim.Place{Node: "directory", Zone: "directory"}).Listen(ldaptest.Address)
		testkit.Must(w.T, err)
		defer l.Close()
		go directory.Serve(l)
		directory.AddUser("ann")
		directory.SetGroup("staff", "ann", "reader")
		w.mirrored("docs")
		set := "ldap set " + strings.Join(directory.Arguments(w.TempDir()), " ")
		w.east.fails(set, "primary")
		w.west.do(set)
		client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true,
			DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return w.east.host.Dial(ctx, addr) }}}
		root := w.west.root.link.Site
		for _, action := range [][]string{{"CreateGroup"}, {"AttachGroupPolicy", "PolicyArn", "arn:aws:iam::aws:policy/ReadOnlyAccess"}} {
			sdktest.Signer{Key: root.AccessKey, Secret: root.SecretKey, Service: "iam"}.PostForm(w.T, client, root.Endpoint+"/",
				append([]string{"Version", "2010-05-08", "GroupName", "readers", "Action"}, action...)...)
		}
		w.west.do("mapping add staff --provider ldap --group readers")
		signIn := func(s *failoverSite, name, want string) {
			w.Helper()
			r, err := http.NewRequest("POST", s.root.link.Site.Endpoint, strings.NewReader(
				"Action=AssumeRoleWithLDAPIdentity&Version=2011-06-15&LDAPUsername="+name+"&LDAPPassword="+ldaptest.Password))
			testkit.Must(w.T, err)
			_, body := sdktest.Send(w.T, client, r)
			testkit.Must(w.T, says(body, want))
		}
		signIn(w.west, "ann", "SessionToken")
		var key admin.UserKey
		testkit.Must(w.T, json.Unmarshal([]byte(w.west.do("user rotate ann --json")), &key))
		w.east.as(key.AccessKey, key.SecretKey).accepts("GET docs")
		test(w, directory, key, signIn)
	})
}

func TestLocalBlocksReplicateAfterAFailoverWithoutTheDirectory(t *testing.T) {
	for _, name := range []string{"forced", "planned", "immediate failback"} {
		t.Run(name, func(t *testing.T) {
			withDirectoryUser(t, func(w *world, directory *ldaptest.Server, key admin.UserKey, _ signInFunc) {
				ann := w.west.as(key.AccessKey, key.SecretKey)
				w.west.halt()
				directory.SetDisabled("ann", true)
				w.east.do("ldap sync")
				directory.Fail(ldaptest.Down)
				if name == "forced" {
					w.east.do("replication failover --force --yes")
				}
				w.west.start()
				time.Sleep(20 * time.Second)
				if name != "forced" {
					w.west.do("replication failover --to east --yes")
				}
				if name == "planned" {
					time.Sleep(80 * time.Second)
				}
				if name != "immediate failback" {
					ann.rejects("GET docs", "", "InvalidAccessKeyId")
				}
				w.east.do("replication failover --to west --yes")
				ann.rejects("GET docs", "", "InvalidAccessKeyId")
				directory.Fail(ldaptest.None)
				directory.SetDisabled("ann", false)
				w.west.do("ldap sync")
				ann.do("GET docs", "")
			})
		})
	}
}

func TestDisableNamesARenamedDirectoryUser(t *testing.T) {
	withDirectoryUser(t, func(w *world, directory *ldaptest.Server, _ admin.UserKey, _ signInFunc) {
		directory.SetAttribute("ann", "uid", "anna")
		w.west.do("ldap sync")
		w.west.do("user disable ann", "this user is anna")
	})
}

func TestSecondaryBlocksDirectoryUsersWithoutItsPrimary(t *testing.T) {
	withDirectoryUser(t, func(w *world, directory *ldaptest.Server, key admin.UserKey, signIn signInFunc) {
		ann := w.east.as(key.AccessKey, key.SecretKey)
		signIn(w.east, "ann", "SessionToken")
		signIn(w.east, "reader", "primary store first")

		w.west.halt()
		directory.SetDisabled("ann", true)
		time.Sleep(70 * time.Second)
		ann.rejects("GET docs", "", "InvalidAccessKeyId")

		directory.Fail(ldaptest.Down)
		w.west.start() // it still has her enabled
		time.Sleep(20 * time.Second)
		w.west.do("replication failover --to east --yes")
		ann.rejects("GET docs", "", "InvalidAccessKeyId")
		directory.Fail(ldaptest.None)
		directory.SetDisabled("ann", false)
		w.east.do("ldap sync")
		ann.do("GET docs", "")
		signIn(w.east, "reader", "SessionToken")
	})
}
