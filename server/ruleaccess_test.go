package server_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/server/admin"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// twoLabs returns two stores whose buckets have versioning. The first has the second as its site east.
func twoLabs(t *testing.T) (west, east *lab) {
	west, east = newLab(t), newLab(t)
	for _, l := range []*lab{west, east} {
		for _, name := range []string{"team", "copies"} {
			l.must(l.root.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{Bucket: &name, VersioningConfiguration: &types.VersioningConfiguration{Status: "Enabled"}}))
		}
	}
	west.must(admin.PutSite.Call(t.Context(), west.admin, admin.PutSiteRequest{Name: "east", Spec: &admin.SiteSpec{Endpoint: east.s3, NoTLS: true, AccessKey: "ROOTKEY", SecretKey: "root-secret-key"}}))
	return west, east
}

// ruleTo returns a rule for all objects with a prefix, including those with SSE-KMS.
func ruleTo(bucket, prefix string) types.ReplicationRule {
	return types.ReplicationRule{
		ID: new("to-" + bucket), Status: "Enabled", Priority: new(int32(len(bucket))), Filter: &types.ReplicationRuleFilter{Prefix: &prefix}, DeleteMarkerReplication: &types.DeleteMarkerReplication{Status: "Disabled"},
		SourceSelectionCriteria: &types.SourceSelectionCriteria{SseKmsEncryptedObjects: &types.SseKmsEncryptedObjects{Status: "Enabled"}},
		Destination:             &types.Destination{Bucket: new("arn:aws:s3:east::" + bucket), EncryptionConfiguration: &types.EncryptionConfiguration{ReplicaKmsKeyID: new("alias/aws/s3")}},
	}
}

func (l *lab) putRules(user, bucket string, rules ...types.ReplicationRule) error {
	_, err := l.as(l.keys[user][0], l.keys[user][1]).PutBucketReplication(l.Context(), &s3.PutBucketReplicationInput{Bucket: &bucket, ReplicationConfiguration: &types.ReplicationConfiguration{Role: new(""), Rules: rules}})
	return err
}

const (
	mayAddRules = `{"Effect":"Allow","Action":["s3:PutReplicationConfiguration","cairn:UseSite","kms:Decrypt"],"Resource":"*"},`
	denySecret  = `,{"Effect":"Deny","Action":"s3:GetObject","Resource":"arn:aws:s3:::team/in/secret/*"}`
)

func TestRuleNeedsAllObjectsThatItSelects(t *testing.T) {
	l, _ := twoLabs(t)
	l.must(l.root.PutBucketEncryption(t.Context(), &s3.PutBucketEncryptionInput{Bucket: new("team"), ServerSideEncryptionConfiguration: &types.ServerSideEncryptionConfiguration{
		Rules: []types.ServerSideEncryptionRule{{ApplyServerSideEncryptionByDefault: &types.ServerSideEncryptionByDefault{SSEAlgorithm: "aws:kms"}}}}}))
	for statements, want := range map[string]string{
		mayAddRules + allOwn + denySecret: "AccessDenied",
		mayAddRules + `{"Effect":"Allow","Action":"s3:Get*","NotResource":"arn:aws:s3:::team/in/secret/*"}`:              "AccessDenied",
		mayAddRules + `{"Effect":"Allow","Action":"s3:Get*","Resource":"arn:aws:s3:::team/in/?"}`:                        "AccessDenied",
		mayAddRules + ownIf(`{"StringNotEquals":{"s3:ExistingObjectTag/secret":"yes"}}`):                                 "AccessDenied",
		mayAddRules + allOwn + `,{"Effect":"Deny","Action":"kms:*","Resource":"*"}`:                                      "AccessDenied",
		mayAddRules + allOwn + `,{"Effect":"Deny","Action":"s3:*","Resource":"arn:aws:s3:::team/out/*"}`:                 "",
		mayAddRules + allOwn + `,{"Effect":"Deny","Action":"cairn:UseSite","Resource":"arn:aws:cairn:::site/east/team"}`: "AccessDenied",
		allOwn + `,{"Effect":"Allow","Action":"cairn:UseSite","Resource":"arn:aws:cairn:::site/east/copies"}`:            "AccessDenied",
		allOwn + `,{"Effect":"Allow","Action":"cairn:UseSite","Resource":"arn:aws:cairn:::site/east/team"}`:              "",
	} {
		l.user("zoe", statements)
		if err := l.putRules("zoe", "team", ruleTo("team", "in/")); code(err) != want {
			t.Errorf("%s: %v, want %q", statements, err, want)
		}
	}
}

func TestRuleCannotWriteToAnotherBucketOfTheWholeStore(t *testing.T) {
	l, _ := twoLabs(t)
	whole := ruleTo("copies", "")
	whole.ID, whole.Destination.EncryptionConfiguration = new("cairn-whole-store"), nil // as GetBucketReplication returns it
	l.must(nil, l.putRules("root", "copies", whole))
	for more, want := range map[string]string{"": "AccessDenied", `,{"Effect":"Allow","Action":"s3:Replicate*","Resource":"arn:aws:s3:::copies/*"}`: ""} {
		l.user("zoe", mayAddRules+allOwn+more)
		if err := l.putRules("zoe", "team", ruleTo("copies", "")); code(err) != want {
			t.Errorf("with %q: %v, want %q", more, err, want)
		}
	}
}

func TestRuleSendsOnlyWhatItsAuthorMayReadNow(t *testing.T) {
	tier.Integration(t)
	l, east := twoLabs(t)
	ctx, rule := t.Context(), ruleTo("team", "in/")
	rights := mayAddRules + ownIf(`{"IpAddress":{"aws:SourceIp":"127.0.0.0/8"}}`)
	l.user("zoe", rights)
	l.must(nil, l.putRules("zoe", "team", rule))
	arrives := func(key string) {
		t.Helper()
		wait.Until(t, time.Minute, key+" at east", func() bool { return get(ctx, east.root, "team", key) == "" })
	}
	stays := func(key string, header map[string]string) {
		t.Helper()
		l.wants(200, "root", "PUT", "/team/"+key, header)
		wait.Until(t, time.Minute, "an attempt to send "+key, func() bool {
			out, err := l.root.HeadObject(ctx, &s3.HeadObjectInput{Bucket: new("team"), Key: &key})
			return err == nil && out.ReplicationStatus != "PENDING"
		})
		east.wants(404, "root", "GET", "/team/"+key, nil)
	}
	l.user("zoe", rights+denySecret+`,{"Effect":"Deny","Action":"kms:*","Resource":"*"}`)
	stays("in/secret/a", nil)
	stays("in/kms", map[string]string{"X-Amz-Server-Side-Encryption": "aws:kms"})
	l.must(nil, admin.DisableUser.Call(ctx, l.admin, admin.UserSelector{Name: "zoe"}))
	stays("in/disabled", nil)
	l.must(nil, admin.EnableUser.Call(ctx, l.admin, admin.UserSelector{Name: "zoe"}))
	arrives("in/disabled")

	l.must(nil, admin.RemoveUser.Call(ctx, l.admin, admin.UserSelector{Name: "zoe"}))
	l.must(nil, l.putRules("root", "team", rule, ruleTo("copies", "out/")))                    // another change does not revive it
	l.must(l.root.PutBucketReplication(ctx, &s3.PutBucketReplicationInput{Bucket: new("team"), // nor does the retry of a change
		ReplicationConfiguration: &types.ReplicationConfiguration{Role: new(""), Rules: []types.ReplicationRule{rule, ruleTo("copies", "off/")}}},
		func(o *s3.Options) { o.RetryMaxAttempts, o.HTTPClient = 2, &losesFirstResponse{} }))
	l.must(nil, l.putRules("root", "team", rule, ruleTo("copies", "out/")))
	stays("in/deleted", nil)
	all, err := admin.GetReplication.Call(ctx, l.admin, "team")
	if text := fmt.Sprintf("%+v", all); err != nil || !strings.Contains(text, "user/zoe") {
		t.Errorf("%s, %v, want a status that names the author", text, err)
	}
	l.must(nil, l.putRules("root", "team", rule, ruleTo("copies", "out/")))
	arrives("in/deleted")
}

// losesFirstResponse is an HTTP client whose first request seems to fail, although the server has processed it.
type losesFirstResponse struct{ lost bool }

func (c *losesFirstResponse) Do(r *http.Request) (*http.Response, error) {
	resp, err := http.DefaultClient.Do(r)
	if err == nil && !c.lost {
		c.lost, resp.StatusCode = true, http.StatusBadGateway
	}
	return resp, err
}
