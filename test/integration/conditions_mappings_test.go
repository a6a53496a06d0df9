//go:build integration

package integration

import (
	"context"
	"net"
	"net/http"

	"cairn/server/config"
	"cairn/test/testkit/sdktest"
)

// iam sends an action of IAM with the root credentials, and returns the response.
func (m *machine) iam(action string, form ...string) string {
	keys, err := config.ReadCredentials(m.dir)
	m.must(err)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return m.host.Dial(ctx, addr) }}}
	signer := sdktest.Signer{Key: keys.AccessKey, Secret: keys.SecretKey, Service: "iam"}
	_, text := signer.PostForm(m, client, "http://"+m.name+":9000/", append(form, "Action", action, "Version", "2010-05-08")...)
	return text
}

// staffRole creates what docs/guides/openid-connect.md creates with aws-cli.
func (r *reader) staffRole() {
	r.iam("CreateOpenIDConnectProvider", "Url", "https://login.example.com")
	r.iam("CreateRole", "RoleName", "staff", "AssumeRolePolicyDocument",
		`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":{"AWS":"*"},"Action":"sts:AssumeRole"}}`)
	r.copy("123456789012", `iam::(\d+):`, r.iam("CreateGroup", "GroupName", "accounting"))
	r.iam("AttachGroupPolicy", "GroupName", "accounting", "PolicyArn", "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess")
}
