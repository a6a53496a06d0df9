package server_test

import (
	"net/http"
	"regexp"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/server/admin"
	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/sdktest"
)

func TestRestoreNeedsThePermissionsOfItsEffect(t *testing.T) {
	r := run(t)
	r.must(r.as("ROOTKEY", "root-secret-key").CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: aws.String("photos")}))
	r.must(admin.SetHistory.Call(t.Context(), r.admin, status.HistoryChange{Bucket: "photos", Days: 1}))
	iam := func(action string, form ...string) string {
		return r.ask("iam", "ROOTKEY", "root-secret-key", "", append([]string{"Version", "2010-05-08", "Action", action, "UserName", "ann"}, form...)...)
	}
	iam("CreateUser")
	keys := iam("CreateAccessKey")
	part := func(name string) string {
		return regexp.MustCompile("<" + name + ">(.*?)<").FindStringSubmatch(keys)[1]
	}
	const (
		everything = `{"Effect":"Allow","Action":"s3:*","Resource":"*"}`
		ownFolder  = `{"Effect":"Allow","Action":"cairn:RestoreBucket","Resource":"*"},{"Effect":"Allow","Action":"s3:*","Resource":"arn:aws:s3:::photos/ann/*"}`
		denials    = `,{"Effect":"Deny","Action":"s3:DeleteObjectVersion","Resource":"arn:aws:s3:::photos/ann/kept/*"},{"Effect":"Deny","Action":"s3:PutObjectAcl","Resource":"*"}`
	)
	for _, c := range []struct {
		statements, query string
		want              int
	}{
		{everything, "", 403}, {ownFolder, "", 403}, {ownFolder, "&prefix=ann", 403}, {ownFolder, "&key=bob/a", 403},
		{ownFolder, "&prefix=ann/", 200}, {ownFolder, "&prefx=ann/", 400}, {ownFolder, "&key=", 400},
		{ownFolder + denials, "&prefix=ann/", 403}, {ownFolder + denials, "&key=ann/a", 200}, {ownFolder + denials, "&key=ann/a&keep-public=true", 403},
	} {
		iam("PutUserPolicy", "PolicyName", "p", "PolicyDocument", `{"Version":"2012-10-17","Statement":[`+c.statements+`]}`)
		url := r.admin.Base + "/v1/bucket/restore?bucket=photos&at=" + time.Now().UTC().Format(time.RFC3339Nano) + c.query
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, nil)
		testkit.Must(t, err)
		sdktest.SignAdmin(t, req, part("AccessKeyId"), part("SecretAccessKey"))
		resp, err := http.DefaultClient.Do(req)
		testkit.Must(t, err)
		if resp.Body.Close(); resp.StatusCode != c.want {
			t.Errorf("%q with %s: got %d, want %d", c.query, c.statements, resp.StatusCode, c.want)
		}
		if resp.StatusCode == http.StatusOK {
			r.must(admin.CancelRestore.Call(t.Context(), r.admin, "photos"))
		}
	}
}
