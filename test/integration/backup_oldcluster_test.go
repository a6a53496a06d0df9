//go:build integration

package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"testing"
	"time"

	"cairn/cluster/plan"
	"cairn/proto/metapb"
	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/iam"
	"cairn/s3api/kms"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/events/target"
	"cairn/server/events/target/catalog"
	"cairn/server/recovery/backup"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// guarded is a target that wants the right token.
type guarded struct{ token string }

func (g guarded) Send(_ context.Context, batch []target.Message) (int, error) {
	return len(batch), g.Check(nil)
}

func (g guarded) Check(context.Context) error {
	if g.token != "right" {
		return errors.New("wrong token")
	}
	return nil
}

func (g guarded) Close() error { return nil }

func withGuarded(env *core.Env) {
	env.Kinds = catalog.Catalog{catalog.Log(), {Name: "guarded", Settings: []catalog.Setting{{Name: "token", Secret: true}}, Adapter: func(v *catalog.Values) *catalog.Adapter {
		return catalog.AdapterOf(guarded{v.Text("token")}, func(*guarded) error { return nil }, func(g guarded) (target.Target, error) { return g, nil })
	}}}
}

// secrets are those in the metadata that a key outside of it seals.
type secrets struct{ accessKey, secretKey string }

func makeSecrets(t *testing.T, c *core.Core) (s secrets) {
	t.Helper()
	d, err := c.Identities.In(config.AccountID("root"))
	if err == nil {
		_, err = d.Create(t.Context(), iam.Entity{Kind: iam.KindUser, Name: "ann"})
	}
	if err == nil {
		var key iam.AccessKey
		key, s.secretKey, err = d.CreateKey(t.Context(), "ann")
		s.accessKey = key.ID
	}
	if err == nil {
		err = c.Events.AddTarget(t.Context(), &metapb.SysTarget{Name: "hooks", Kind: "guarded"}, map[string]string{"token": "right"}, false)
	}
	if err == nil {
		_, err = c.Keys.Create(t.Context(), kms.Spec{Account: config.AccountID("root")})
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// wantSecrets has a node use them.
func wantSecrets(t *testing.T, name string, c *core.Core, s secrets) {
	t.Helper()
	cfg := config.Default()
	var own []credentials.Account
	for _, a := range core.Accounts(&cfg) {
		own = append(own, credentials.Account{ID: a.ID, DisplayName: a.Name, AccessKey: "ROOT", SecretKey: "secret"})
	}
	h, err := credentials.New(credentials.Config{Accounts: own, Identities: c.Identities}).Find(t.Context(), s.accessKey, "", time.Now())
	if err != nil || h.Secret != s.secretKey {
		t.Errorf("%s does not find the secret key of a user: %v", name, err)
	}
	if err := c.Events.TestTarget(t.Context(), "hooks"); err != nil {
		t.Errorf("%s does not open the secrets of a target: %v", name, err)
	}
	if root, err := c.Keys.Root(t.Context()); err != nil || !root.Made || !root.Opens {
		t.Errorf("%s does not open the encryption keys: %+v, %v", name, root, err)
	}
}

// TestBackupFromBeforeOtherAuthorities restores a backup from before the certificate authority was replaced three
// times. All that an earlier authority's key seals can be used on all nodes, and the newest one is recorded again.
func TestBackupFromBeforeOtherAuthorities(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Seed: seed.Of(t), Workers: true, Env: withGuarded})
		defer end(t, c)
		first, old := c.Nodes[0], identityOf(t, c.Nodes[0]).Pin()
		s := makeSecrets(t, first.Process().(cores.Node).Core)
		time.Sleep(time.Minute) // until the drives have copies of the keys
		b := backedUp(t, first)
		for range 3 {
			before := identityOf(t, first).Pin()
			rotate(t, c)
			awaitNewAuthority(t, c, before)
			time.Sleep(2 * time.Minute) // until the drives have copies of the keys
		}
		newest := identityOf(t, first).Pin()
		loseAll(t, c)
		if err := restore(t, c, first, b, backup.RestoreOptions{}); err != nil {
			t.Fatal(err)
		}
		if err := first.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Minute)
		awaitNewAuthority(t, c, old)
		for _, n := range c.Nodes {
			if identityOf(t, n).Pin() != newest {
				t.Errorf("%s has a certificate of another authority than the newest", n.Name)
			}
			wantSecrets(t, string(n.Name), n.Process().(cores.Node).Core, s)
		}
	})
}

// loseAll removes the metadata of all nodes. All but the first run afterwards.
func loseAll(t *testing.T, c *netcluster.Cluster) {
	t.Helper()
	dirs := map[*netcluster.Node]string{}
	for _, n := range c.Nodes {
		dirs[n] = driveDirOf(n)
	}
	for _, n := range c.Nodes {
		if err := n.Stop(); err != nil {
			t.Fatal(err)
		}
		loseMetadata(t, n, dirs[n])
	}
	for _, n := range c.Nodes[1:] {
		if err := n.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// TestBackupFromBeforeTheCluster restores the backup of a single-node store that has become a cluster since, which
// moved most of the data to other nodes. All that is in the backup can be read on all nodes, and they are all members
// again.
func TestBackupFromBeforeTheCluster(t *testing.T) {
	tier.Integration(t)
	for _, rotated := range []bool{false, true} {
		t.Run(fmt.Sprintf("authority replaced %v", rotated), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { backupFromBeforeTheCluster(t, rotated) })
		})
	}
}

func backupFromBeforeTheCluster(t *testing.T, rotated bool) {
	c := cores.New(cores.Options{Zones: 3, NodesPerZone: 1, Seed: seed.Of(t), Logf: t.Logf, Log: *verbose, Workers: true, Env: withGuarded})
	first := c.Nodes[0]
	one := harness.MustOpen(t, harness.Options{FS: first.FS(), Dir: first.Dir, Zones: 1, DrivesPerZone: 1, Workers: true, Env: withGuarded})
	b, err := harness.MakeBucket(t.Context(), one, cores.Bucket)
	for i := range 20 {
		if err == nil {
			err = b.Put(t.Context(), fmt.Sprintf("k%d", i), bytes.Repeat([]byte{byte(i)}, []int{10, 5_000, 200_000, 3 << 20}[i%4]))
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	s := makeSecrets(t, one)
	before := contents(t, one)
	time.Sleep(time.Minute) // until the drives have copies of the keys
	to := backup.Folder{FS: memfs.New(), Path: "/backup"}
	if _, err = backup.Write(t.Context(), clusterSource{one}, to, backup.Options{Now: time.Now}); err == nil {
		err = one.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	from, err := backup.Open(t.Context(), to)
	if err == nil {
		err = cores.Start(t.Context(), c)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer end(t, c)
	wait.Until(t, 2*time.Hour, "the data is written again for three zones", func() bool {
		st := coreAt(first).Status(t.Context())
		return st.Protection.Zone && len(plan.NeedReencoding(coreAt(first).Controller.Topology())) == 0
	})
	time.Sleep(2 * time.Minute) // the old chunks are removed
	if rotated {
		old := identityOf(t, first).Pin()
		rotate(t, c)
		awaitNewAuthority(t, c, old)
		time.Sleep(2 * time.Minute) // until the drives have copies of the keys
	}
	loseAll(t, c)
	if err := restore(t, c, first, from, backup.RestoreOptions{}); err != nil {
		t.Fatal(err)
	}
	if err := first.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	time.Sleep(10 * time.Minute)
	awaitReady(t, c.Nodes...)
	for _, n := range c.Nodes {
		at := n.Process().(cores.Node).Core
		if after := contents(t, at); !maps.Equal(before, after) {
			t.Errorf("%s has %d versions, there were %d, or they differ", n.Name, len(after), len(before))
		}
		wantSecrets(t, string(n.Name), at, s)
	}
	if nodes := first.Process().(cores.Node).Core.Controller.Topology().SortedNodes(); len(nodes) != 3 {
		t.Errorf("the cluster has %d nodes", len(nodes))
	}
	old := identityOf(t, first).Pin()
	rotate(t, c) // the authority is there again
	awaitNewAuthority(t, c, old)
}
