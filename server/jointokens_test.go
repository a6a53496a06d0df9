package server_test

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"cairn/cluster/net/pki"
	"cairn/cluster/net/rpc"
	"cairn/proto/nodepb"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/ports"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

func firstNode(t *testing.T) func(*config.Config) {
	return func(c *config.Config) { c.Node, c.ClusterInit, c.ClusterListen = "first", true, ports.Reserve(t) }
}

func (l *lab) joinToken(user string) pki.Token {
	l.Helper()
	out, err := admin.CreateJoinToken.Call(l.Context(), l.adminOf(user), time.Hour)
	l.must(nil, err)
	token, err := pki.ParseToken(out.Token)
	l.must(nil, err)
	return token
}

func (l *lab) wantsJoin(admitted bool, node topology.NodeID, token pki.Token) {
	l.Helper()
	ctx, cancel := context.WithTimeout(l.Context(), time.Minute)
	defer cancel()
	_, err := rpc.Join(ctx, rpc.JoinConfig{Token: token, Node: &nodepb.NodeInfo{Node: string(node), Addresses: []string{ports.Reserve(l.T)}}})
	if admitted && err != nil || !admitted && !errs.Is(err, errs.AccessDenied) {
		l.Errorf("%s: got %v, want admitted to be %v", node, err, admitted)
	}
}

func TestJoinTokenEndsWithItsCreator(t *testing.T) {
	tier.Integration(t)
	l, tokens := newLab(t, firstNode(t)), map[string]pki.Token{}
	for _, name := range []string{"kept", "revoked", "disabled"} {
		l.user(name, everything)
		tokens[name] = l.joinToken(name)
	}
	l.must(admin.RevokeKey.Call(t.Context(), l.admin, admin.RevokeRequest{AccessKey: l.keys["revoked"][0]}))
	l.must(nil, admin.DisableUser.Call(t.Context(), l.admin, admin.UserSelector{Name: "disabled"}))
	for name, token := range tokens {
		l.wantsJoin(name == "kept", topology.NodeID(name), token)
	}
}

func TestReplacedRootCredentialsEndTheirSessionsAndAllJoinTokens(t *testing.T) {
	tier.Integration(t)
	dir := t.TempDir()
	write := func(name, text string) { testkit.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600)) }
	write("access-key", "ROOTKEY")
	write("secret-key", "root-secret-key")
	l := newLab(t, firstNode(t), func(c *config.Config) { c.RootDir = dir })
	l.user("zoe", everything)
	l.wants(200, "root", "PUT", "/team/a", nil)
	ofRoot, ofUser := l.joinToken("root"), l.joinToken("zoe")
	urls := []string{l.presignedBySession("Action", "GetSessionToken")}
	l.keys["zoe"] = l.keys["root"]
	urls = append(urls, l.presignedBySession("Action", "GetSessionToken"),
		l.presignedBySession("Action", "GetFederationToken", "Name", "guest", "Policy", document(everything)))
	wantURLs := func(want ...int) {
		t.Helper()
		for i, url := range urls {
			if got := l.statusOf(http.Get(url)); got != want[i] {
				t.Errorf("session %d: got %d, want %d", i, got, want[i])
			}
		}
	}
	wantURLs(200, 200, 200)

	write("secret-key", "the-new-secret")
	wait.Until(t, time.Minute, "the old secret to end", func() bool { return l.adminStatus(l.keys["root"], "/v1/workers") != 200 })
	l.keys["root"] = [2]string{"ROOTKEY", "the-new-secret"}
	wantURLs(200, 400, 400)
	l.wantsJoin(false, "of-root", ofRoot)
	l.wantsJoin(false, "of-user", ofUser)
	l.wantsJoin(true, "new", l.joinToken("root"))
}
