//go:build integration

package integration

import (
	"testing"
	"time"

	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/iam"
	"cairn/s3api/wire/s3err"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// TestKeysAreGoodOrBadEverywhere: what one node says of a key every other goes by when the call returns. One that is
// cut off lets nobody in who was shut out.
func TestKeysAreGoodOrBadEverywhere(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Seed: seed.Of(t)})
		identities := func(n *netcluster.Node) *iam.Service { return n.Process().(cores.Node).Core.Identities }
		account := config.AccountID("root")
		finders := map[*netcluster.Node]*credentials.Finder{}
		var own []credentials.Account
		cfg := config.Default()
		for _, a := range core.Accounts(&cfg) {
			own = append(own, credentials.Account{ID: a.ID, DisplayName: a.Name, AccessKey: "ROOT", SecretKey: "secret"})
		}
		for _, n := range c.Nodes {
			finders[n] = credentials.New(credentials.Config{Accounts: own, Identities: identities(n)})
		}
		at := func(n *netcluster.Node) *iam.Directory {
			d, err := identities(n).In(account)
			if err != nil {
				t.Fatal(err)
			}
			return d
		}
		ann, err := at(c.Nodes[0]).Create(t.Context(), iam.Entity{Kind: iam.KindUser, Name: "ann"})
		if err != nil {
			t.Fatal(err)
		}
		key, secret, err := at(c.Nodes[1]).CreateKey(t.Context(), "ann")
		if err != nil {
			t.Fatal(err)
		}
		session, err := finders[c.Nodes[2]].Issue(t.Context(), &credentials.Session{Account: account, From: ann.ID, Until: time.Now().Add(time.Hour).Unix()})
		if err != nil {
			t.Fatal(err)
		}
		// code is what a node says to the key; "" is that it is good.
		code := func(n *netcluster.Node, accessKey, token string) string {
			h, err := finders[n].Find(t.Context(), accessKey, token, time.Now())
			if err != nil {
				return s3err.From(err).Code.String()
			}
			if token == "" && h.Secret != secret || h.Account.Identity.Name != "ann" {
				t.Errorf("%s finds %+v", n.Name, h)
			}
			return ""
		}
		set := func(n *netcluster.Node, active bool) {
			if err := at(n).SetKey(t.Context(), "ann", key.ID, active); err != nil {
				t.Fatal(err)
			}
		}
		for _, by := range c.Nodes {
			for _, active := range []bool{false, true} {
				set(by, active)
				for _, n := range c.Nodes {
					if got := code(n, key.ID, ""); (got == "") != active || !active && got != "InvalidAccessKeyId" {
						t.Errorf("%s made the key active=%t, and %s says %q", by.Name, active, n.Name, got)
					}
					if got := code(n, session.AccessKey, session.Token); got != "" {
						t.Errorf("%s says %q to the session", n.Name, got)
					}
				}
			}
		}
		lost := c.Nodes[2]
		c.CutNode(lost, true)
		set(c.Nodes[0], false)
		for _, n := range c.Nodes {
			if got := code(n, key.ID, ""); got == "" || n != lost && got != "InvalidAccessKeyId" {
				t.Errorf("while %s is cut off %s says %q to the disabled key", lost.Name, n.Name, got)
			}
		}
		c.Heal()
		time.Sleep(settle)
		awaitReady(t, c.Nodes...)
		if err := at(c.Nodes[1]).DeleteKey(t.Context(), "ann", key.ID); err != nil {
			t.Fatal(err)
		}
		if err := at(c.Nodes[1]).Delete(t.Context(), iam.KindUser, "ann"); err != nil {
			t.Fatal(err)
		}
		for _, n := range c.Nodes {
			if got := code(n, session.AccessKey, session.Token); got != "InvalidToken" {
				t.Errorf("%s says %q to the session of who is gone", n.Name, got)
			}
		}
		end(t, c)
	})
}
