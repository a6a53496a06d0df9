package server_test

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base64"
	"io"
	"mime/multipart"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/tier"
)

const everyAction = `{"Effect":"Allow","Action":"*","Resource":"*"}`

func (l *lab) statusOf(resp *http.Response, err error) int {
	l.Helper()
	l.must(nil, err)
	resp.Body.Close()
	return resp.StatusCode
}

func (l *lab) adminStatus(keys [2]string, path string) int {
	l.Helper()
	r, err := http.NewRequestWithContext(l.Context(), "GET", l.admin.Base+path, nil)
	l.must(nil, err)
	sdktest.SignAdmin(l.T, r, keys[0], keys[1])
	return l.statusOf(http.DefaultClient.Do(r))
}

func TestFormsHaveTheKeysOfTheirSignature(t *testing.T) {
	l := newLab(t)
	v4, err := s3.NewPresignClient(l.root).PresignPostObject(t.Context(), &s3.PutObjectInput{Bucket: new("team"), Key: new("a")})
	l.must(nil, err)
	text := base64.StdEncoding.EncodeToString([]byte(`{"expiration":"2100-01-01T00:00:00Z","conditions":[{"bucket":"team"},{"key":"a"}]}`))
	mac := hmac.New(sha1.New, []byte(l.keys["root"][1]))
	io.WriteString(mac, text)
	v2 := map[string]string{"key": "a", "policy": text, "AWSAccessKeyId": l.keys["root"][0], "signature": base64.StdEncoding.EncodeToString(mac.Sum(nil))}
	post := func(fields map[string]string) int {
		var b bytes.Buffer
		form := multipart.NewWriter(&b)
		for name, value := range fields {
			l.must(nil, form.WriteField(name, value))
		}
		l.must(form.CreateFormFile("file", "a"))
		l.must(nil, form.Close())
		return l.statusOf(http.Post(l.s3+"/team", form.FormDataContentType(), &b))
	}
	for condition, want := range map[string][2]int{
		`{"StringNotEquals":{"s3:signatureversion":"AWS4-HMAC-SHA256"}}`: {403, 204},
		`{"StringNotEquals":{"s3:authType":"POST"}}`:                     {204, 204},
		`{"NumericGreaterThan":{"s3:signatureAge":"86400000"}}`:          {403, 204},
		`{"NumericGreaterThanEquals":{"s3:signatureAge":"0"}}`:           {403, 403},
	} {
		l.policy(denyIf("s3:PutObject", condition))
		if got := [2]int{post(v2), post(v4.Values)}; got != want {
			t.Errorf("%s: got %v for versions 2 and 4, want %v", condition, got, want)
		}
	}
}

func TestBucketPolicyOnlyDeniesInTheAdminAPI(t *testing.T) {
	l := newLab(t)
	l.user("boss", everyAction)
	for effect, want := range map[string]int{"Allow": 200, "Deny": 403} {
		l.policy(`{"Effect":"` + effect + `","Principal":"*","Action":"*","Resource":"arn:aws:s3:::team"}`)
		for user, want := range map[string]int{"boss": want, "zoe": 403, "root": 200} {
			if got := l.adminStatus(l.keys[user], "/v1/inventory?bucket=team"); got != want {
				t.Errorf("%s, %s: got %d, want %d", effect, user, got, want)
			}
		}
		l.browserOf("root").expects(200, "GET", "/api/admin/v1/inventory?bucket=team", "")
	}
}

func TestConsolePassesTheUserAgent(t *testing.T) {
	l := newLab(t)
	l.user("zoe", everyAction+`,{"Effect":"Deny","Action":"*","Resource":"*","Condition":{"StringLike":{"aws:UserAgent":"Go-*"}}}`)
	b := l.browserOf("zoe")
	for _, path := range []string{"file?bucket=team&key=a", "zip?bucket=team", "admin/v1/users"} {
		b.expects(403, "GET", "/api/"+path, "")
	}
	if got, text := b.do("POST", "/api/iam", "application/x-www-form-urlencoded", "Action=ListUsers&Version=2010-05-08"); got != 403 {
		t.Errorf("IAM: got %d %s, want 403", got, text)
	}
}

func TestSigningOutEndsStreams(t *testing.T) {
	tier.Integration(t)
	l := newLab(t)
	l.user("zoe", everyAction)
	l.must(l.root.PutBucketNotificationConfiguration(t.Context(), &s3.PutBucketNotificationConfigurationInput{Bucket: new("team"),
		NotificationConfiguration: &types.NotificationConfiguration{EventBridgeConfiguration: &types.EventBridgeConfiguration{}}}))
	b := l.browserOf("zoe")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, "GET", l.console+"/api/admin/v1/events/stream?bucket=team&follow=true", nil)
	l.must(nil, err)
	r.Header.Set("X-Cairn-Console", "1")
	resp, err := b.Client.Do(r)
	l.must(nil, err)
	defer resp.Body.Close()
	b.expects(200, "DELETE", "/api/session", "")
	if text, _ := io.ReadAll(resp.Body); resp.StatusCode != 200 || ctx.Err() != nil {
		t.Errorf("got %d %s, want a stream that ends", resp.StatusCode, text)
	}
}

func TestGuessesDoNotLockRootOut(t *testing.T) {
	tier.CI(t)
	l := newLab(t)
	for n := 0; l.adminStatus([2]string{l.keys["root"][0], "wrong"}, "/v1/sites") != 429; n++ {
		if n == 1000 {
			t.Fatal("guesses are not throttled")
		}
	}
	if got := l.adminStatus(l.keys["root"], "/v1/sites"); got != 200 {
		t.Errorf("got %d, want 200", got)
	}
}

func TestPoliciesOfASimulationHaveALimit(t *testing.T) {
	doc := document(strings.Repeat(everyAction+strings.Repeat(" ", 100)+",", 500) + everyAction)
	text := newLab(t).try("SimulateCustomPolicy", "ActionNames.member.1", "s3:GetObject", "PolicyInputList.member.1", doc, "PolicyInputList.member.2", doc)
	if !strings.Contains(text, "131072 bytes together") {
		t.Errorf("got %.200s, want an error with the limit", text)
	}
}
