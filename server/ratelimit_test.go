package server_test

import (
	"bytes"
	"io"
	"mime/multipart"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/ports"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/tier"
)

func (l *lab) setLimits(subject status.LimitSubject, values map[string]string) {
	l.Helper()
	l.must(admin.SetLimits.Call(l.Context(), l.admin, admin.LimitsChange{Subject: subject, Values: values}))
}

// The object is larger than the burst, so its transfer takes a minimum time however fast the machine is.
func TestRateLimitsCoverEveryWayToData(t *testing.T) {
	tier.Integration(t)
	website := ports.Reserve(t)
	l := newLab(t, compat, func(c *config.Config) { c.WebsiteListen = website })
	ctx, data := t.Context(), strings.Repeat("x", 15_000)
	object := &s3.PutObjectInput{Bucket: new("team"), Key: new("a"), Body: strings.NewReader(data)}
	l.must(l.root.PutObject(ctx, object))
	l.user("zoe", everyAction)
	l.mc("ROOTKEY", "root-secret-key").call(200, "PUT add-service-account", `!{"targetUser":"zoe","accessKey":"svc","secretKey":"svc-secret"}`)
	l.keys["svc"] = [2]string{"svc", "svc-secret"}
	trust := document(`{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::` + l.number + `:user/zoe"},"Action":"sts:AssumeRole"}`)
	role := element(t, l.iam("CreateRole", "RoleName", "job", "AssumeRolePolicyDocument", trust), "Arn")
	l.policy(`{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::team/*"}`)
	l.must(l.root.PutBucketWebsite(ctx, &s3.PutBucketWebsiteInput{Bucket: new("team"),
		WebsiteConfiguration: &types.WebsiteConfiguration{IndexDocument: &types.IndexDocument{Suffix: new("a")}}}))
	browser := l.browserOf("zoe")
	link := browser.shares(200, "team", "")
	download := func(url, host string) func() {
		return func() {
			r, err := http.NewRequestWithContext(ctx, "GET", url, nil)
			testkit.Must(t, err)
			r.Host = host
			if code, got := sdktest.Send(t, http.DefaultClient, r); got != data {
				t.Errorf("%s: got %d %.200s, want the object", url, code, got)
			}
		}
	}
	postForm := func() {
		signed, err := s3.NewPresignClient(l.as(l.keys["zoe"][0], l.keys["zoe"][1])).PresignPostObject(ctx, object)
		testkit.Must(t, err)
		var b bytes.Buffer
		form := multipart.NewWriter(&b)
		for name, value := range signed.Values {
			testkit.Must(t, form.WriteField(name, value))
		}
		file, err := form.CreateFormFile("file", "a")
		testkit.Must(t, err)
		l.must(io.WriteString(file, data))
		testkit.Must(t, form.Close())
		if code := l.statusOf(http.Post(l.s3+"/team", form.FormDataContentType(), &b)); code != 204 {
			t.Errorf("the form got %d, want 204", code)
		}
	}
	session := func(form ...string) func() { return download(l.presignedBySession(form...), "") }
	for subject, ways := range map[status.LimitSubject]map[string]func(){
		{User: "zoe"}: {
			"presigned URL":   func() { l.wants(200, "url zoe", "GET", "/team/a", nil) },
			"service account": func() { l.wants(200, "svc", "GET", "/team/a", nil) },
			"session":         session("Action", "GetSessionToken"),
			"federated user":  session("Action", "GetFederationToken", "Name", "joe", "Policy", document(everyAction)),
			"form":            postForm,
			"console":         func() { browser.expects(200, "GET", "/api/file?bucket=team&key=a", "") },
			"ZIP archive":     func() { browser.expects(200, "GET", "/api/zip?bucket=team", "") },
			"share link":      download(l.console+"/"+link.Path+"?as=save&f=a", ""),
		},
		{Role: "job"}:     {"role": session("Action", "AssumeRole", "RoleArn", role, "RoleSessionName", "run")},
		{Bucket: "team"}:  {"website": download("http://"+website, "team")},
		{Account: "root"}: {"anonymous": download(l.s3+"/team/a", "")},
	} {
		l.setLimits(subject, map[string]string{"read-bytes": "10KB", "write-bytes": "10KB", "read-requests": "1000"})
		for name, transfer := range ways {
			began := time.Now()
			if transfer(); time.Since(began) < 250*time.Millisecond {
				t.Errorf("%s: took %v, want a delay by the limit of %+v", name, time.Since(began), subject)
			}
		}
		l.setLimits(subject, map[string]string{"read-bytes": "none", "write-bytes": "none"})
	}

	l.setLimits(status.LimitSubject{User: "zoe"}, map[string]string{"read-requests": "1"})
	if got := browser.expects(200, "GET", "/api/zip?bucket=team", ""); !strings.Contains(got, data) {
		t.Error("the archive lacks the object, want its request to wait for the limit")
	}
}
