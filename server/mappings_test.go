package server_test

import (
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"cairn/server/admin"
	"cairn/server/status"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

const readOnlyA = `{"Effect":"Allow","Action":"s3:GetObject","Resource":"arn:aws:s3:::team/a"}`

// provider starts and registers an identity provider. token signs a token with groups.
func (l *lab) provider() (issuer, arn string, token func(groups ...string) string) {
	public, private, err := ed25519.GenerateKey(nil)
	l.must(nil, err)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		at := "http://" + r.Host
		_ = json.NewEncoder(w).Encode(map[string]any{"issuer": at, "jwks_uri": at, "keys": []jose.JSONWebKey{{Key: public}}})
	}))
	l.Cleanup(server.Close)
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: private}, nil)
	l.must(nil, err)
	created := l.iam("CreateOpenIDConnectProvider", "Url", server.URL, "ClientIDList.member.1", "cairn")
	return server.URL, element(l.T, created, "OpenIDConnectProviderArn"), func(groups ...string) string {
		now := time.Now().Unix()
		text, err := jwt.Signed(signer).Claims(map[string]any{"iss": server.URL, "sub": "ann", "aud": "cairn", "iat": now, "exp": now + 600,
			"groups": groups}).Serialize()
		l.must(nil, err)
		return text
	}
}

// mapFinance creates the roles staff and guests. For staff, it maps finance to a group that may use all buckets.
func (l *lab) mapFinance(issuer string, trusted ...string) admin.GroupMapping {
	for _, role := range []string{"staff", "guests"} {
		l.iam("CreateRole", "RoleName", role, "AssumeRolePolicyDocument", document(`{"Effect":"Allow","Action":"sts:*",
			"Principal":{"AWS":"*","Federated":["`+strings.Join(trusted, `","`)+`"]}}`))
	}
	l.iam("CreateGroup", "GroupName", "accounting")
	l.iam("AttachGroupPolicy", "GroupName", "accounting", "PolicyArn", "arn:aws:iam::aws:policy/AmazonS3FullAccess")
	m, err := admin.AddGroupMapping.Call(l.Context(), l.admin,
		admin.GroupMapping{Provider: issuer, External: "finance", Group: "accounting", Role: "staff"})
	l.must(nil, err)
	return m
}

func (l *lab) roleARN(name string) string { return "arn:aws:iam::" + l.number + ":role/" + name }

func (l *lab) sessionIn(response string) sdktest.Signer {
	l.Helper()
	return sdktest.Signer{Key: element(l.T, response, "AccessKeyId"), Secret: element(l.T, response, "SecretAccessKey"),
		Token: element(l.T, response, "SessionToken")}
}

func (l *lab) webSession(role, token string, form ...string) sdktest.Signer {
	l.Helper()
	values := url.Values{"Action": {"AssumeRoleWithWebIdentity"}, "Version": {"2011-06-15"}, "RoleArn": {l.roleARN(role)},
		"RoleSessionName": {"ann"}, "WebIdentityToken": {token}}
	for i := 0; i < len(form); i += 2 {
		values.Set(form[i], form[i+1])
	}
	req, err := http.NewRequestWithContext(l.Context(), "POST", l.s3, strings.NewReader(values.Encode()))
	l.must(nil, err)
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	_, text := sdktest.Send(l, http.DefaultClient, req)
	return l.sessionIn(text)
}

func (l *lab) assumeRole(as sdktest.Signer, form ...string) string {
	as.Service = "sts"
	_, text := as.PostForm(l, http.DefaultClient, l.s3+"/", append(form, "Action", "AssumeRole", "Version", "2011-06-15")...)
	return text
}

func (l *lab) sessionGets(want int, as sdktest.Signer, path string) string {
	l.Helper()
	req, err := http.NewRequestWithContext(l.Context(), "GET", l.s3+path, nil)
	l.must(nil, err)
	as.Sign(l, req, sdktest.Hash(""))
	got, text := sdktest.Send(l, http.DefaultClient, req)
	if got != want {
		l.Errorf("GET %s: got %d, want %d: %s", path, got, want, text)
	}
	return text
}

func TestOnlyAMappingGrantsAGroup(t *testing.T) {
	l, ctx := newLab(t), t.Context()
	issuer, arn, token := l.provider()
	_, otherARN, otherToken := l.provider()
	m := l.mapFinance(issuer, arn, otherARN)
	member := l.webSession("staff", token("design", "finance"))
	l.sessionGets(200, member, "/team")
	l.sessionGets(403, l.webSession("staff", token()), "/team")
	l.sessionGets(403, l.webSession("staff", token("Finance", "accounting", "AmazonS3FullAccess", m.ID)), "/team")
	l.sessionGets(403, l.webSession("guests", token("finance")), "/team")
	l.sessionGets(403, l.webSession("staff", otherToken("finance")), "/team")
	l.sessionGets(403, l.sessionIn(l.assumeRole(member, "RoleArn", l.roleARN("staff"), "RoleSessionName", "chained")), "/team")
	denial := l.sessionGets(403, l.webSession("staff", token("finance"), "Policy", document(readOnlyA)), "/team")
	for _, q := range []admin.ExplainQuery{
		{Request: element(t, denial, "RequestId")},
		{As: l.roleARN("staff"), Groups: []string{"finance"}, Action: "s3:ListBucket", Resource: "team"},
	} {
		out, err := admin.ExplainAccess.Call(ctx, l.admin, q)
		if out.Allowed != (q.Request == "") || fmt.Sprint(out.Groups) != "[accounting, from finance at "+issuer+"]" {
			t.Errorf("got %+v, %v, want an explanation with the mapped group", out, err)
		}
	}
	l.iam("PutRolePermissionsBoundary", "RoleName", "staff", "PermissionsBoundary", "arn:aws:iam::aws:policy/IAMReadOnlyAccess")
	l.sessionGets(403, member, "/team")
	l.iam("DeleteRolePermissionsBoundary", "RoleName", "staff")

	zoe := &admin.Client{Base: l.admin.Base, AccessKey: l.keys["zoe"][0], SecretKey: l.keys["zoe"][1]}
	const changes = `{"Effect":"Allow","Action":"cairn:ChangeGroupMappings","Resource":"*"},` +
		`{"Effect":"Allow","Action":"iam:*","Resource":"arn:aws:iam::*:group/%s"}`
	l.user("zoe", fmt.Sprintf(changes, "design"))
	if err := admin.RemoveGroupMapping.Call(ctx, zoe, m.ID); !strings.Contains(fmt.Sprint(err), "iam:RemoveUserFromGroup") {
		t.Errorf("got %v, want a denial for the group of another team", err)
	}
	l.sessionGets(200, member, "/team")
	l.user("zoe", fmt.Sprintf(changes, "accounting"))
	l.must(nil, admin.RemoveGroupMapping.Call(ctx, zoe, m.ID))
	l.sessionGets(403, member, "/team")
	for _, name := range []string{"PostMappings", "DeleteMappings"} {
		wait.Until(t, 10*time.Second, "the ID in "+name, func() bool { return strings.Contains(fmt.Sprint(l.records(name)), m.ID) })
	}
}

func TestMappingsReachTheSecondary(t *testing.T) {
	tier.Integration(t)
	l, east := twoLabs(t)
	ctx := t.Context()
	issuer, arn, token := l.provider()
	m := l.mapFinance(issuer, arn)
	east.must(admin.PutSite.Call(ctx, east.admin, admin.PutSiteRequest{Name: "west",
		Spec: &admin.SiteSpec{Endpoint: l.s3, NoTLS: true, AccessKey: "ROOTKEY", SecretKey: "root-secret-key"}}))
	l.must(l.admin.Failover(ctx, status.Failover{Action: "mirror", Site: "east", Versioning: true, Force: true}))
	await := func(n int) {
		wait.Until(t, time.Minute, fmt.Sprint(n, " mappings at east"), func() bool {
			out, err := admin.ListGroupMappings.Call(ctx, east.admin, admin.None{})
			return err == nil && len(out.Mappings) == n
		})
	}
	await(1)
	member := east.webSession("staff", token("finance"))
	east.sessionGets(200, member, "/")
	if _, err := admin.AddGroupMapping.Call(ctx, east.admin, m); err == nil || admin.RemoveGroupMapping.Call(ctx, east.admin, m.ID) == nil {
		t.Error("want the secondary to refuse changes")
	}
	l.must(nil, admin.RemoveGroupMapping.Call(ctx, l.admin, m.ID))
	await(0)
	east.sessionGets(403, member, "/")
}

func TestAssumeRoleWithoutARole(t *testing.T) {
	l := newLab(t, compat)
	l.wants(200, "root", "PUT", "/team/a", nil)
	const everything = `{"Effect":"Allow","Action":"*","Resource":"*"}`
	l.user("zoe", everything)
	l.policy(`{"Effect":"Allow","Principal":{"AWS":["` + l.number + `","arn:aws:iam::` + l.number + `:user/zoe"]},` +
		`"Action":"s3:*","Resource":"arn:aws:s3:::team"}`)
	l.iam("CreateRole", "RoleName", "reader", "AssumeRolePolicyDocument",
		document(`{"Effect":"Allow","Action":"sts:*","Principal":{"AWS":"*"}}`))
	zoe, root := sdktest.Signer{Key: l.keys["zoe"][0], Secret: l.keys["zoe"][1]}, sdktest.Signer{Key: "ROOTKEY", Secret: "root-secret-key"}
	const dummy = "arn:aws:iam::000000000000:role/dummy"
	for _, arn := range []string{"", "arn:xxx:xxx:xxx:xxxx", dummy, "arn:minio:iam:::role/dummy"} {
		for _, caller := range []sdktest.Signer{zoe, root} {
			session := l.sessionIn(l.assumeRole(caller, "RoleArn", arn, "Policy", document(readOnlyA), "DurationSeconds", "604800"))
			l.sessionGets(200, session, "/team/a")
			l.sessionGets(403, session, "/team")
			l.sessionGets(403, session, "/team?policy")
		}
	}
	refused := func(l *lab, as sdktest.Signer, form ...string) {
		t.Helper()
		if text := l.assumeRole(as, append(form, "RoleSessionName", "test")...); !strings.Contains(text, "<Error>") {
			t.Errorf("%v: got a session, want an error", form)
		}
	}
	for _, mistyped := range []string{l.roleARN("raeder"), "reader", " " + l.roleARN("reader"), "arn:aws:iam:" + l.number + ":role/reader",
		"arn:aws:iam::123456789012:role/Reader", "arn:aws:iam:::role/reader", "arn:aws:iam::111122223333:role/raeder"} {
		refused(l, zoe, "RoleArn", mistyped, "Policy", document(everything))
	}
	refused(l, zoe, "RoleArn", dummy)
	refused(l, zoe, "Policy", "{")
	refused(newLab(t), root)
	l.sessionGets(403, l.sessionIn(l.assumeRole(zoe, "RoleArn", l.roleARN("reader"), "RoleSessionName", "real")), "/team/a")

	session := l.sessionIn(l.assumeRole(zoe))
	l.sessionGets(200, session, "/team")
	refused(l, session)
	forIAM := session
	forIAM.Service = "iam"
	if code, _ := forIAM.PostForm(l, http.DefaultClient, l.s3+"/", "Action", "CreateAccessKey", "Version", "2010-05-08"); code != 403 {
		t.Errorf("got %d from IAM, want 403", code)
	}
	l.user("zoe", everything+`,{"Effect":"Deny","Action":"sts:AssumeRole","Resource":"*"}`)
	refused(l, zoe)
	l.must(nil, admin.DisableUser.Call(t.Context(), l.admin, admin.UserSelector{Name: "zoe"}))
	l.sessionGets(403, session, "/team") // MinIO's status for an invalid token
}
