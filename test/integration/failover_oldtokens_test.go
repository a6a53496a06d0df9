//go:build integration

package integration

import (
	"context"
	"strings"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/cluster/net/pki"
	"cairn/cluster/net/rpc"
	"cairn/proto/nodepb"
	"cairn/server"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/recovery/backup"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memnet"
	"cairn/test/testkit/tier"
)

func TestRestoredJoinTokenOfAUserWaitsForTheConfirmation(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		sim := netsim.New(1)
		defer sim.Close()
		s := newFailoverSite(t, memnet.New(sim), "west", 0, true, nil)
		defer s.halt()
		s.root.makeBucket("docs")
		ann := s.addAdministrator("ann")
		api := &admin.Client{Base: "http://" + s.node + ":9001", AccessKey: ann.AccessKey, SecretKey: ann.SecretKey, HTTP: s.httpClient()}
		created, err := admin.CreateJoinToken.Call(t.Context(), api, time.Hour)
		testkit.Must(t, err)
		token, err := pki.ParseToken(created.Token)
		testkit.Must(t, err)
		join := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			node := &nodepb.NodeInfo{Node: "new", Addresses: []string{"new:9002"}}
			_, err := rpc.Join(ctx, rpc.JoinConfig{Dial: s.host.Dial, Token: token, Node: node})
			return err
		}

		from, err := backup.Open(t.Context(), backup.Folder{FS: vfsx.OS(), Path: s.backUp()})
		testkit.Must(t, err)
		s.halt()
		cfg := config.Default()
		cfg.DataDir, cfg.Reserve = s.dir, 1
		s.cluster(&cfg)
		env := core.Env{FS: s.fs, Dial: s.host.Dial}
		_, err = server.RestoreMetadata(t.Context(), cfg, env, from, backup.RestoreOptions{Replace: true}, nil)
		testkit.Must(t, err)
		s.start()
		if err := join(); err == nil || !strings.Contains(err.Error(), "cairn confirm") {
			t.Fatalf("the join returns %v, want it to wait for the confirmation", err)
		}
		s.do("confirm --yes")
		testkit.Must(t, join())
	})
}
