package server_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/server/admin"
	"cairn/server/config"
	"cairn/test/testkit/ports"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// TestExplain: the deciding policy is named, both for the permissions of a principal and for a denied request.
func TestExplain(t *testing.T) {
	r := run(t)
	root := r.as("ROOTKEY", "root-secret-key")
	if _, err := root.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: aws.String("photos")}); err != nil {
		t.Fatal(err)
	}
	viewer, err := admin.AddUser.Call(t.Context(), r.admin, &admin.UserSpec{Name: "viewer", Bucket: "photos", Prefix: "2027/"})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		q       admin.ExplainQuery
		allowed bool
		why     string // a part of it; "!" before: of the error
	}{
		{admin.ExplainQuery{As: "root", Action: "s3:PutObject", Resource: "photos/a"}, true, "the account itself"},
		{admin.ExplainQuery{As: "ann", Action: "s3:PutObject", Resource: "photos/a"}, false, "another account"},
		{admin.ExplainQuery{As: "anonymous", Action: "s3:GetObject", Resource: "photos/a"}, false, "s3:GetObject"},
		{admin.ExplainQuery{As: "viewer", Action: "s3:GetObject", Resource: "arn:aws:s3:::photos/2027/a"}, true, ""},
		{admin.ExplainQuery{As: "viewer", Action: "s3:PutObject", Resource: "s3://photos/2027/a"}, false, "no statement allows s3:PutObject"},
		{admin.ExplainQuery{As: "viewer", Action: "iam:CreateUser", Resource: "arn:aws:iam::123456789012:user/x"}, false, "iam:CreateUser"},
		{admin.ExplainQuery{As: "nobody", Action: "s3:GetObject", Resource: "photos/a"}, false, "!nobody"},
		{admin.ExplainQuery{As: "viewer", Action: "s3:GetObject", Resource: "other/a"}, false, `!bucket "other" does not exist`},
		{admin.ExplainQuery{As: "viewer", Action: "s3:GetObject", Resource: "photos/a", Context: []string{"x"}}, false, "!KEY=VALUE"},
		{admin.ExplainQuery{Request: "0123456789ABCDEF"}, false, "!no node remembers"},
	} {
		out, err := admin.ExplainAccess.Call(t.Context(), r.admin, c.q)
		if want, is := strings.CutPrefix(c.why, "!"); is {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%+v: %v", c.q, err)
			}
		} else if err != nil || out.Allowed != c.allowed || !strings.Contains(out.Why, c.why) || out.Why == "" {
			t.Errorf("%+v: %+v %v", c.q, out, err)
		}
	}
	_, err = r.as(viewer.AccessKey, viewer.SecretKey).PutObject(t.Context(), &s3.PutObjectInput{Bucket: aws.String("photos"), Key: aws.String("2027/a"), Body: strings.NewReader("x")})
	var refused *awshttp.ResponseError
	if !errors.As(err, &refused) {
		t.Fatal(err)
	}
	out, err := admin.ExplainAccess.Call(t.Context(), r.admin, admin.ExplainQuery{Request: refused.ServiceRequestID()})
	if err != nil || out.Allowed || !strings.HasSuffix(out.Who, ":user/viewer") || out.Action != "s3:PutObject" || out.Resource != "photos/2027/a" || !strings.Contains(out.Why, "no statement allows") || out.Request.Operation != "PutObject" {
		t.Errorf("%+v %v", out, err)
	}
}

func TestAnyNodeExplainsADeniedRequest(t *testing.T) {
	tier.CI(t)
	l := newLab(t, firstNode(t))
	token, err := admin.CreateJoinToken.Call(t.Context(), l.admin, time.Hour)
	l.must(nil, err)
	second := run(t, func(c *config.Config) { c.Node, c.JoinToken, c.ClusterListen = "second", token.Token, ports.Reserve(t) })
	id := element(t, l.wants(403, "zoe", "GET", "/team/a", nil), "RequestId")
	wait.Until(t, time.Minute, "the explanation at the second node", func() bool {
		out, err := admin.ExplainAccess.Call(t.Context(), second.admin, admin.ExplainQuery{Request: id})
		return err == nil && out.Resource == "team/a" && strings.Contains(out.Why, "no statement allows s3:GetObject")
	})
	_, err = admin.ExplainAccess.Call(t.Context(), second.admin, admin.ExplainQuery{Request: "0123456789ABCDEF"})
	if err == nil || !strings.Contains(err.Error(), "no node remembers") {
		t.Errorf("an unknown request: %v", err)
	}
}
