package server_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/server/admin"
	"cairn/server/status"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

func TestEventStreamEndsWithItsUser(t *testing.T) {
	tier.CI(t)
	l := newLab(t)
	l.user("zoe", `{"Effect":"Allow","Action":"cairn:ReadEvents","Resource":"arn:aws:s3:::team"}`)
	l.must(l.root.PutBucketNotificationConfiguration(t.Context(), &s3.PutBucketNotificationConfigurationInput{Bucket: new("team"),
		NotificationConfiguration: &types.NotificationConfiguration{EventBridgeConfiguration: &types.EventBridgeConfiguration{}}}))
	ctx, cancel := context.WithTimeout(t.Context(), 40*time.Second)
	defer cancel()
	zoe, lines := &admin.Client{Base: l.admin.Base, AccessKey: l.keys["zoe"][0], SecretKey: l.keys["zoe"][1]}, 0
	err := admin.StreamEvents.Call(ctx, zoe, admin.StreamQuery{Bucket: "team", Follow: true}, func(e *status.EventLine) error {
		if lines++; lines == 1 {
			l.must(nil, admin.DisableUser.Call(ctx, l.admin, admin.UserSelector{Name: "zoe"}))
		}
		return nil
	})
	if lines == 0 || !strings.Contains(fmt.Sprint(err), "no longer accepted") {
		t.Errorf("got %d lines and %v, want a stream that ends with its reason", lines, err)
	}
}

func TestLeakedKeyStaysInactiveAfterFailover(t *testing.T) {
	tier.Integration(t)
	l, east := twoLabs(t)
	ctx := t.Context()
	l.user("zoe", allOwn)
	l.secondKey("leaked", "zoe")
	l.must(nil, admin.DisableUser.Call(ctx, l.admin, admin.UserSelector{Name: "zoe", AccessKey: l.keys["leaked"][0]}))
	l.must(nil, admin.DisableUser.Call(ctx, l.admin, admin.UserSelector{Name: "zoe"}))
	east.must(admin.PutSite.Call(ctx, east.admin, admin.PutSiteRequest{Name: "west", Spec: &admin.SiteSpec{Endpoint: l.s3, NoTLS: true, AccessKey: "ROOTKEY", SecretKey: "root-secret-key"}}))
	l.must(l.admin.Failover(ctx, status.Failover{Action: "mirror", Site: "east", Versioning: true, Force: true}))
	wait.Until(t, time.Minute, "zoe at east", func() bool {
		u, err := admin.GetUser.Call(ctx, east.admin, "zoe")
		return err == nil && u.Disabled && len(u.Keys) == 2
	})
	wait.Until(t, time.Minute, "the failover", func() bool {
		_, err := l.admin.Failover(ctx, status.Failover{Action: "move", Site: "east"})
		return err == nil
	})
	l.must(nil, admin.EnableUser.Call(ctx, east.admin, admin.UserSelector{Name: "zoe"}))
	east.keys["leaked"] = l.keys["leaked"]
	east.wants(403, "leaked", "GET", "/team", nil)
}

func TestTurningDeletesOffRevivesNoRule(t *testing.T) {
	tier.Integration(t)
	l, _ := twoLabs(t)
	l.user("zoe", `{"Effect":"Allow","Action":"*","Resource":"*"}`)
	zoe := &admin.Client{Base: l.admin.Base, AccessKey: l.keys["zoe"][0], SecretKey: l.keys["zoe"][1]}
	l.must(nil, admin.AddReplication.Call(t.Context(), zoe, admin.RuleRequest{Bucket: "team", To: "east", Deletes: true}))
	l.must(nil, admin.DisableUser.Call(t.Context(), l.admin, admin.UserSelector{Name: "zoe"}))
	if got := l.sends("a"); got != "FAILED" {
		t.Fatal("control: ", got)
	}
	l.must(nil, admin.ReplicateDeletes.Call(t.Context(), l.admin, admin.DeletesRequest{Bucket: "team"}))
	if got := l.sends("b"); got != "FAILED" {
		t.Errorf("got %s, want FAILED", got)
	}
}

func TestDenyOfReplicationReadsHolds(t *testing.T) {
	l, _ := twoLabs(t)
	l.user("zoe", mayAddRules+allOwn+`,{"Effect":"Deny","Action":"s3:GetObjectVersionForReplication","Resource":"*"}`)
	if l.putRules("zoe", "team", ruleTo("team", "")) == nil && l.sends("a") == "COMPLETED" {
		t.Error("replicated in spite of the Deny")
	}
}

func TestEnablingRestoresServiceAccounts(t *testing.T) {
	l, _ := serviceLab(t, "")
	l.iam("CreateLoginProfile", "UserName", "zoe", "Password", "Correct-horse 1")
	l.must(nil, admin.DisableUser.Call(t.Context(), l.admin, admin.UserSelector{Name: "zoe"}))
	l.must(nil, admin.RemoveUser.Call(t.Context(), l.admin, admin.UserSelector{Name: "zoe", AccessKey: l.keys["zoe"][0]}))
	l.must(nil, admin.EnableUser.Call(t.Context(), l.admin, admin.UserSelector{Name: "zoe"}))
	l.signIn("zoe", "Correct-horse 1")
	l.wants(200, "svc", "GET", "/team/a", nil)
}

func TestServiceAccountKeepsItsExpiry(t *testing.T) {
	l, m := serviceLab(t, "")
	m.call(200, "PUT add-service-account", `!{"targetUser":"zoe","accessKey":"short","secretKey":"short-secret","expiration":"`+time.Now().Add(time.Hour).Format(time.RFC3339)+`"}`)
	l.user("zoe", allOwn+`,{"Effect":"Allow","Action":"iam:*AccessKey*","Resource":["arn:aws:iam::*:user/zoe","arn:aws:iam::*:user/svc"]}`)
	if text := l.ask("iam", "short", "short-secret", "", "Action", "CreateAccessKey", "Version", "2010-05-08", "UserName", "svc"); strings.Contains(text, "SecretAccessKey") {
		t.Error("an expiring service account got a permanent key with its parent's permissions")
	}
}

func TestRuleSendsNoDeniedTags(t *testing.T) {
	tier.Integration(t)
	l, _ := twoLabs(t)
	l.user("zoe", mayAddRules+allOwn+`,{"Effect":"Deny","Action":"s3:GetObjectTagging","Resource":"*"}`)
	l.must(nil, l.putRules("zoe", "team", ruleTo("team", "")))
	if got := l.sends("untagged"); got != "COMPLETED" {
		t.Errorf("got %s without tags, want COMPLETED", got)
	}
	l.wants(200, "root", "PUT", "/team/a", map[string]string{"X-Amz-Tagging": "patient=smith"})
	wait.Until(t, time.Minute, "a version that has failed", func() bool {
		out, err := l.root.HeadObject(t.Context(), &s3.HeadObjectInput{Bucket: new("team"), Key: new("a")})
		return err == nil && out.ReplicationStatus == "FAILED"
	})
}

func TestSiteNamesThePermissionThatIsMissing(t *testing.T) {
	l, east := twoLabs(t)
	east.user("west", `{"Effect":"Allow","Action":["s3:Replicate*","s3:ListBucketVersions"],"Resource":"*"}`)
	l.must(admin.PutSite.Call(t.Context(), l.admin, admin.PutSiteRequest{Name: "east", Spec: &admin.SiteSpec{Endpoint: east.s3, NoTLS: true, Replace: true, AccessKey: east.keys["west"][0], SecretKey: east.keys["west"][1]}}))
	if err := admin.AddReplication.Call(t.Context(), l.admin, admin.RuleRequest{Bucket: "team", To: "east", Deletes: true}); !strings.Contains(fmt.Sprint(err), "s3:DeleteObjectVersion") {
		t.Errorf("got %v, want an error that names s3:DeleteObjectVersion", err)
	}
}
