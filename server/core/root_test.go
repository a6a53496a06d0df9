package core

import (
	"testing"

	"cairn/proto/nodepb"
	"cairn/server/config"
)

// TestTakeRoot: a node that joins uses the cluster's root credentials in place of those that it has generated, but not
// in place of those that were configured.
func TestTakeRoot(t *testing.T) {
	cluster := config.Credentials{AccessKey: "CLUSTERKEY", SecretKey: "a-long-secret"}
	for _, configured := range []bool{false, true} {
		c := &Core{cfg: config.Default()}
		c.env.SetDefaults()
		c.cfg.DataDir = t.TempDir()
		own, _, err := config.EnsureCredentials(c.cfg.DataDir)
		if err != nil {
			t.Fatal(err)
		}
		want := cluster
		if configured {
			own = config.Credentials{AccessKey: "OPERATORKEY", SecretKey: "another-long-secret"}
			want = own
		}
		c.cfg.RootAccessKey, c.cfg.RootSecretKey = own.AccessKey, own.SecretKey
		keys := &nodepb.RootKeys{AccessKey: []byte(cluster.AccessKey), SecretKey: []byte(cluster.SecretKey)}
		if err := (&node{c: c}).takeRoot(keys); err != nil {
			t.Fatal(err)
		}
		if c.Root() != want {
			t.Errorf("configured %v: uses %s", configured, c.Root().AccessKey)
		}
		if kept, err := config.ReadCredentials(c.cfg.DataDir); err != nil || (kept == cluster) == configured {
			t.Errorf("configured %v: keeps %s, %v", configured, kept.AccessKey, err)
		}
	}
}
