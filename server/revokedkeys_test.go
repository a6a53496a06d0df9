package server_test

import (
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/server/admin"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

func serviceLab(t *testing.T, more string) (*lab, mc) {
	l := newLab(t, compat)
	l.wants(200, "root", "PUT", "/team/a", nil)
	l.user("zoe", allOwn)
	m := l.mc("ROOTKEY", "root-secret-key")
	m.call(200, "PUT add-service-account", `!{"targetUser":"zoe","accessKey":"svc","secretKey":"svc-secret"`+more+`}`)
	l.keys["svc"] = [2]string{"svc", "svc-secret"}
	return l, m
}

func TestDeletingAnInactiveKeyRevivesNothing(t *testing.T) {
	l, _ := serviceLab(t, "")
	link := l.browserOf("zoe").shares(200, "team", "")
	l.must(nil, admin.DisableUser.Call(t.Context(), l.admin, admin.UserSelector{Name: "zoe", AccessKey: l.keys["zoe"][0]})) // as earlier releases disabled a user
	l.visits(403, link, "a")
	l.wants(403, "svc", "GET", "/team/a", nil)
	l.iam("DeleteAccessKey", "UserName", "zoe", "AccessKeyId", l.keys["zoe"][0])
	l.visits(403, link, "a")
	l.wants(403, "svc", "GET", "/team/a", nil)
}

func TestExpirySurvivesReplacingTheKey(t *testing.T) {
	tier.Integration(t)
	end := time.Now().Add(8 * time.Second)
	l, _ := serviceLab(t, `,"expiration":"`+end.Format(time.RFC3339)+`"`)
	link := l.browserOf("svc").shares(200, "team", "")
	time.Sleep(time.Until(end))
	l.visits(403, link, "a")
	l.iam("DeleteAccessKey", "UserName", "svc", "AccessKeyId", "svc")
	l.secondKey("new", "svc")
	l.wants(403, "new", "GET", "/team/a", nil)
	l.visits(403, link, "a")
}

func TestServiceAccountCannotGetKeysOfItsParent(t *testing.T) {
	l, _ := serviceLab(t, `,"expiration":"`+time.Now().Add(time.Hour).Format(time.RFC3339)+`"`)
	l.user("zoe", allOwn+`,{"Effect":"Allow","Action":"iam:*AccessKey*","Resource":"arn:aws:iam::*:user/${aws:username}"}`)
	if text := l.ask("iam", "svc", "svc-secret", "", "Action", "CreateAccessKey", "Version", "2010-05-08", "UserName", "zoe"); strings.Contains(text, "SecretAccessKey") {
		t.Error("an expiring service account got a permanent key of its parent, want AccessDenied")
	}
}

func TestEnablingAUserLeavesALeakedKeyInactive(t *testing.T) {
	l, _ := serviceLab(t, "")
	l.secondKey("leaked", "zoe")
	l.must(nil, admin.DisableUser.Call(t.Context(), l.admin, admin.UserSelector{Name: "zoe", AccessKey: l.keys["leaked"][0]}))
	l.must(nil, admin.DisableUser.Call(t.Context(), l.admin, admin.UserSelector{Name: "zoe"}))
	l.must(nil, admin.EnableUser.Call(t.Context(), l.admin, admin.UserSelector{Name: "zoe"}))
	l.wants(403, "leaked", "GET", "/team/a", nil)
	l.must(nil, admin.EnableUser.Call(t.Context(), l.admin, admin.UserSelector{Name: "zoe"})) // a retry
	l.wants(403, "leaked", "GET", "/team/a", nil)
}

func TestEnablingAUserWithOneKeyRevokesTheOther(t *testing.T) {
	l, m := serviceLab(t, "")
	for _, c := range []struct {
		user   string
		enable func()
	}{
		{"svc", func() { m.call(204, "POST update-service-account?accessKey=svc", `!{"newStatus":"on"}`) }},
		{"zoe", func() {
			l.must(nil, admin.EnableUser.Call(t.Context(), l.admin, admin.UserSelector{Name: "zoe", AccessKey: l.keys["zoe"][0]}))
		}},
	} {
		l.secondKey("replaced", c.user)
		l.must(nil, admin.DisableUser.Call(t.Context(), l.admin, admin.UserSelector{Name: c.user}))
		c.enable()
		l.wants(403, "replaced", "GET", "/team/a", nil)
		l.must(nil, admin.DisableUser.Call(t.Context(), l.admin, admin.UserSelector{Name: c.user}))
		l.must(nil, admin.EnableUser.Call(t.Context(), l.admin, admin.UserSelector{Name: c.user}))
		l.wants(403, "replaced", "GET", "/team/a", nil)
		l.wants(200, c.user, "GET", "/team/a", nil)
	}
}

func TestEditingADescriptionKeepsTheSecondKey(t *testing.T) {
	l, m := serviceLab(t, "")
	l.secondKey("new", "svc")
	l.iam("UpdateAccessKey", "UserName", "svc", "AccessKeyId", "svc", "Status", "Inactive")
	l.wants(200, "new", "GET", "/team/a", nil)
	m.call(204, "POST update-service-account?accessKey=svc", `!{"newDescription":"rotated"}`)
	l.wants(200, "new", "GET", "/team/a", nil)
}

func TestWhoeverTurnsOnDeletesIsTheAuthor(t *testing.T) {
	tier.Integration(t)
	l, _ := twoLabs(t)
	l.user("zoe", mayAddRules+allOwn)
	l.user("bob", `{"Effect":"Allow","Action":"*","Resource":"*"}`)
	l.must(nil, l.putRules("zoe", "team", ruleTo("team", "")))
	if status, text := l.browserOf("bob").do("POST", "/api/admin/v1/replication/deletes?bucket=team&on=true", "", ""); status >= 300 {
		t.Fatalf("turning on deletes returned %d %s, want success", status, text)
	}
	l.must(nil, admin.DisableUser.Call(t.Context(), l.admin, admin.UserSelector{Name: "bob"}))
	if got := l.sends("a"); got != "FAILED" {
		t.Errorf("the version is %s, want FAILED", got)
	}
}

func (l *lab) secondKey(name, user string) {
	text := l.iam("CreateAccessKey", "UserName", user)
	l.keys[name] = [2]string{element(l.T, text, "AccessKeyId"), element(l.T, text, "SecretAccessKey")}
}

func (l *lab) sends(key string) (status types.ReplicationStatus) {
	l.wants(200, "root", "PUT", "/team/"+key, nil)
	wait.Until(l.T, time.Minute, "an attempt", func() bool {
		out, err := l.root.HeadObject(l.Context(), &s3.HeadObjectInput{Bucket: new("team"), Key: &key})
		l.must(nil, err)
		status = out.ReplicationStatus
		return status != "PENDING"
	})
	return status
}

func TestServiceAccountIsListedAsSuspendedWithItsParent(t *testing.T) {
	l, _ := serviceLab(t, "")
	check := func(status int) {
		t.Helper()
		l.wants(status, "svc", "GET", "/team/a", nil)
		shown, err := admin.GetUser.Call(t.Context(), l.admin, "svc")
		l.must(nil, err)
		l.must(nil, admin.ListUsers.Call(t.Context(), l.admin, admin.None{}, func(u *admin.User) error {
			if want := status == 403; u.Name == "svc" && (u.Suspended != want || shown.Suspended != want) {
				t.Errorf("got %+v and %+v, want suspended to be %v", u, shown, want)
			}
			return nil
		}))
	}
	l.must(nil, admin.DisableUser.Call(t.Context(), l.admin, admin.UserSelector{Name: "zoe"}))
	check(403)
	l.must(nil, admin.EnableUser.Call(t.Context(), l.admin, admin.UserSelector{Name: "zoe"}))
	check(200)
	l.iam("DeleteAccessKey", "UserName", "zoe", "AccessKeyId", l.keys["zoe"][0])
	l.iam("DeleteUserPolicy", "UserName", "zoe", "PolicyName", element(t, l.iam("ListUserPolicies", "UserName", "zoe"), "member"))
	l.iam("DeleteUser", "UserName", "zoe")
	check(403)
}
