package server_test

import (
	"errors"
	"regexp"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/server/admin"
	"cairn/test/testkit/tier"
)

// TestRulesNeedTheSamePermissions: through the admin API, a user needs everything that PutBucketReplication needs.
func TestRulesNeedTheSamePermissions(t *testing.T) {
	tier.CI(t)
	west, east := run(t), run(t)
	for _, r := range []*running{west, east} {
		root := r.as("ROOTKEY", "root-secret-key")
		if _, err := root.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: aws.String("photos")}); err != nil {
			t.Fatal(err)
		}
		if _, err := root.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{Bucket: aws.String("photos"), VersioningConfiguration: &types.VersioningConfiguration{Status: "Enabled"}}); err != nil {
			t.Fatal(err)
		}
	}
	st, err := admin.GetStatus.Call(t.Context(), east.admin, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := admin.PutSite.Call(t.Context(), west.admin, admin.PutSiteRequest{Name: "east", Spec: &admin.SiteSpec{Endpoint: st.S3, NoTLS: true, AccessKey: "ROOTKEY", SecretKey: "root-secret-key"}}); err != nil {
		t.Fatal(err)
	}
	iam := func(action string, form ...string) string {
		return west.ask("iam", "ROOTKEY", "root-secret-key", "", append([]string{"Version", "2010-05-08", "Action", action, "UserName", "ann"}, form...)...)
	}
	iam("CreateUser")
	keys := regexp.MustCompile(`<(?:AccessKeyId|SecretAccessKey)>(.*?)<`).FindAllStringSubmatch(iam("CreateAccessKey"), -1)
	ann := &admin.Client{Base: west.admin.Base, AccessKey: keys[0][1], SecretKey: keys[1][1]}
	deny := func(action string) {
		iam("PutUserPolicy", "PolicyName", "p", "PolicyDocument", `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"*","Resource":"*"},{"Effect":"Deny","Action":"`+action+`","Resource":"*"}]}`)
	}
	for _, change := range []func() error{
		func() error {
			return admin.AddReplication.Call(t.Context(), ann, admin.RuleRequest{Bucket: "photos", To: "east"})
		},
		func() error {
			return admin.ReplicateDeletes.Call(t.Context(), ann, admin.DeletesRequest{Bucket: "photos", On: true})
		},
	} {
		for _, action := range []string{"cairn:ChangeReplication", "cairn:UseSite", "s3:PutReplicationConfiguration", "s3:GetObjectVersion"} {
			deny(action)
			err := change()
			if refused, ok := errors.AsType[*admin.RefusedError](err); !ok || refused.Status != 403 || !strings.Contains(refused.Text, action) {
				t.Errorf("without %s: %v", action, err)
			}
		}
		deny("s3:DeleteBucket")
		if err := change(); err != nil {
			t.Fatal(err)
		}
	}
}
