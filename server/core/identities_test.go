package core

import (
	"errors"
	iofs "io/fs"
	"testing"
	"time"

	"cairn/s3api/auth/iam"
	"cairn/server/config"
	"cairn/server/keys/escrow"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// TestUsersOfAnAdoptedStore: keys that were created in a single-node store still work after the store has become a
// cluster, even without the file with the key that sealed them.
func TestUsersOfAnAdoptedStore(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := memfs.New()
		open := func(node bool) *Core {
			t.Helper()
			c, err := openAdopted(t, fs, node)
			if err != nil {
				t.Fatal(err)
			}
			if node {
				<-c.Controller.Ready()
			}
			return c
		}
		c := open(false)
		d, err := c.Identities.In(config.AccountID("root"))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := d.Create(t.Context(), iam.Entity{Kind: iam.KindUser, Name: "ann"}); err != nil {
			t.Fatal(err)
		}
		key, secret, err := d.CreateKey(t.Context(), "ann")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.eventKey(true); err != nil {
			t.Fatal(err)
		}
		wantFiles := func(what string, there bool) {
			t.Helper()
			for _, name := range []string{escrow.UsersKey().Name, escrow.EventsKey().Name} {
				if _, err := fs.Stat("/data/" + name); errors.Is(err, iofs.ErrNotExist) == there {
					t.Errorf("%s: %s should exist: %v; the result is %v", what, name, there, err)
				}
			}
		}
		for _, what := range []string{"one process", "adopted", "started again"} {
			if got, err := c.Identities.Credential(t.Context(), key.ID); err != nil || got.Secret != secret {
				t.Errorf("%s: %q %v", what, got.Secret, err)
			}
			if what != "one process" { // a store of an earlier release has no shares
				time.Sleep(time.Minute)
				wantFiles(what, what == "adopted")
				if _, _, err := c.Escrow.Step(t.Context()); err != nil {
					t.Fatal(err)
				}
				copies := func(of escrow.KeyFile) int {
					return len(c.Escrow.FormerKeys(of.Name, "")) - len(c.Escrow.FormerKeys("", "")) // without those of the cluster
				}
				if copies(escrow.UsersKey()) != 1 || copies(escrow.EventsKey()) != 1 {
					t.Errorf("%s: the drives lack keys that an old backup needs", what)
				}
			}
			time.Sleep(2 * time.Minute)
			wantFiles(what, what == "one process")
			if err := c.Close(); err != nil {
				t.Error(err)
			}
			c = open(true)
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
}
