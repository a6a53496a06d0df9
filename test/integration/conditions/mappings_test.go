//go:build integration

package conditions

import (
	"context"
	"net"
	"net/http"

	"cairn/server/config"
	"cairn/test/testkit/sdktest"
)

// staffRole creates what docs/logins.md creates with aws-cli.
func (r *reader) staffRole() {
	keys, err := config.ReadCredentials(r.dir)
	r.must(err)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return r.host.Dial(ctx, addr) }}}
	iam := func(action string, form ...string) string {
		signer := sdktest.Signer{Key: keys.AccessKey, Secret: keys.SecretKey, Service: "iam"}
		_, text := signer.PostForm(r, client, "http://"+r.name+":9000/", append(form, "Action", action, "Version", "2010-05-08")...)
		return text
	}
	iam("CreateOpenIDConnectProvider", "Url", "https://login.example.com")
	iam("CreateRole", "RoleName", "staff", "AssumeRolePolicyDocument",
		`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":{"AWS":"*"},"Action":"sts:AssumeRole"}}`)
	r.copy("123456789012", `iam::(\d+):`, iam("CreateGroup", "GroupName", "accounting"))
}
