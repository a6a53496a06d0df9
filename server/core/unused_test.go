package core

import (
	"fmt"
	"path"
	"strings"
	"sync"
	"testing"

	"cairn/cluster/controller"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// TestUnusedStoreMakesWay: the store that the first start of a package has created does not prevent a node from joining
// a cluster, even if the power fails at any step. A store in which anything is stored or configured stays.
func TestUnusedStoreMakesWay(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		owner := objects.Account{ID: "owner"}
		bucket := func(c *Core) error {
			return c.Objects.CreateBucket(t.Context(), owner, "mine", objects.BucketOptions{Region: "us-east-1"})
		}
		for _, test := range []struct {
			name string
			use  func(c *Core) error
			used bool
		}{
			{name: "never used", use: func(*Core) error { return nil }},
			{name: "tried", use: func(c *Core) error {
				if err := bucket(c); err != nil {
					return err
				}
				return c.Objects.DeleteBucket(t.Context(), owner, "mine")
			}},
			{name: "bucket", use: bucket, used: true},
			{name: "target", used: true, use: func(c *Core) error {
				hook := &metapb.SysTarget{Name: "hook", Kind: "webhook", Settings: []*metapb.KV{{Name: "url", Value: "http://127.0.0.1:1/"}}}
				return c.Events.AddTarget(t.Context(), hook, nil, false)
			}},
		} {
			fs := memfs.New()
			c, err := openAdopted(t, fs, false)
			if err != nil {
				t.Fatal(err)
			}
			if err := test.use(c); err != nil {
				t.Fatalf("%s: %v", test.name, err)
			}
			joining := &Core{cfg: c.cfg, env: c.env}
			if err := c.Close(); err != nil {
				t.Fatal(err)
			}
			joining.cfg.Node, joining.cfg.Zone, joining.cfg.Machine, joining.cfg.JoinToken = "b1", "a", "host1", "token"
			look := joining.env
			look.MustExist = true
			if c, err := Open(t.Context(), joining.cfg, look); err == nil {
				t.Errorf("%s: opened a node to look at it", test.name)
				_ = c.Close()
			}
			if id, err := controller.SingleNodeStoreID(fs, "/data"); err != nil || id == "" {
				t.Fatalf("%s: whoever only looks has moved the store aside: %v", test.name, err)
			} else if test.used { // after an interrupted start that was about to move it
				if err := fs.MkdirAll("/data/unused-"+id, 0o700); err != nil {
					t.Fatal(err)
				}
			}
			var mu sync.Mutex
			var cuts []*memfs.Mem
			fs.SetHook(func(op memfs.Op, name string) error {
				if (op == memfs.OpRename && strings.Contains(name, "unused-")) || (op == memfs.OpSync && path.Dir(name) == "/") {
					mu.Lock()
					defer mu.Unlock()
					cuts = append(cuts, fs.CrashClone(uint64(len(cuts))))
				}
				return nil
			})
			check := func(what string, fs vfsx.FS) {
				t.Helper()
				joining.env.FS = fs
				if err := joining.setUnusedAside(t.Context(), true); err != nil {
					t.Errorf("%s: %v", what, err)
				}
				left, err := controller.SingleNodeStoreID(fs, "/data")
				_, drive := fs.Stat("/data/zone-a")
				if err != nil || (left != "") != test.used || (drive == nil) != test.used {
					t.Errorf("%s: store %q, %v; its drive: %v", what, left, err, drive)
				}
			}
			check(test.name, fs)
			fs.SetHook(nil)
			if !test.used && len(cuts) < 3 {
				t.Errorf("%s: %d cuts", test.name, len(cuts))
			}
			for i, cut := range cuts {
				check(fmt.Sprintf("%s, cut %d of %d", test.name, i, len(cuts)), cut)
			}
		}
	})
}
