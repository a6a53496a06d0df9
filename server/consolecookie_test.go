package server_test

import (
	"encoding/json"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

const ownKeys = `,{"Effect":"Allow","Action":"iam:*AccessKey*","Resource":"arn:aws:iam::*:user/${aws:username}"}`

// recipient returns a browser that knows only a presigned URL.
func (l *lab) recipient(presigned string) *browser {
	u, err := url.Parse(presigned)
	l.must(nil, err)
	key, _, _ := strings.Cut(u.Query().Get("X-Amz-Credential"), "/")
	jar, _ := cookiejar.New(nil)
	at, _ := url.Parse(l.console + "/api/")
	jar.SetCookies(at, []*http.Cookie{{Name: "cairn-console", Value: key + ".0." + u.Query().Get("X-Amz-Security-Token")}})
	return &browser{l, http.Client{Jar: jar}}
}

func (l *lab) presignedBySession(form ...string) string {
	text := l.ask("sts", l.keys["zoe"][0], l.keys["zoe"][1], "", append(form, "Version", "2011-06-15")...)
	c := s3.New(l.root.Options(), func(o *s3.Options) {
		o.Credentials = credentials.NewStaticCredentialsProvider(element(l.T, text, "AccessKeyId"), element(l.T, text, "SecretAccessKey"), element(l.T, text, "SessionToken"))
	})
	out, err := s3.NewPresignClient(c).PresignGetObject(l.Context(), &s3.GetObjectInput{Bucket: new("team"), Key: new("a")})
	l.must(nil, err)
	return out.URL
}

func TestPresignedURLIsNoSignIn(t *testing.T) {
	l := newLab(t)
	l.user("zoe", allOwn+ownKeys)
	l.wants(200, "root", "PUT", "/copies/secret", nil)
	role := element(t, l.iam("CreateRole", "RoleName", "job", "AssumeRolePolicyDocument", document(`{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::`+l.number+`:user/zoe"},"Action":"sts:AssumeRole"}`)), "Arn")
	l.iam("PutRolePolicy", "RoleName", "job", "PolicyName", "p", "PolicyDocument", document(allOwn))
	var shared struct{ URL string }
	l.must(nil, json.Unmarshal([]byte(l.browserOf("root").expects(200, "POST", "/api/share", `{"endpoint":"`+l.s3+`","bucket":"team","key":"a","seconds":60}`)), &shared))
	for name, u := range map[string]string{"api/share of root": shared.URL, "GetSessionToken": l.presignedBySession("Action", "GetSessionToken"),
		"AssumeRole": l.presignedBySession("Action", "AssumeRole", "RoleArn", role, "RoleSessionName", "run")} {
		b := l.recipient(u)
		if code, text := b.do("GET", "/api/file?bucket=copies&key=secret", "", ""); code != 401 {
			t.Errorf("%s: another object: %d %s, want 401", name, code, text)
		}
		if code, _ := b.do("POST", "/api/links", "application/json", `{"bucket":"copies","folder":true,"until":"`+time.Now().AddDate(0, 0, 360).Format(time.RFC3339)+`"}`); code != 401 {
			t.Errorf("%s: a link for 360 days: %d, want 401", name, code)
		}
		if _, text := b.do("POST", "/api/iam", "application/x-www-form-urlencoded", "Action=CreateAccessKey&Version=2010-05-08"); strings.Contains(text, "SecretAccessKey") {
			t.Errorf("%s: got a permanent key", name)
		}
		p, _ := url.Parse(u)
		resp, err := http.Get(u)
		l.must(nil, err)
		resp.Body.Close()
		if strings.Contains(strings.Join(l.records(""), ""), p.Query().Get("X-Amz-Security-Token")) {
			t.Errorf("%s: the token is in the audit trail", name)
		}
	}
}
