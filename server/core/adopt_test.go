package core

import (
	"context"
	"errors"
	"fmt"
	iofs "io/fs"
	"net"
	"path"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/server/events/target/catalog"
	"cairn/server/keys/escrow"
	"cairn/storage/drive"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// silence is a listener without any connections.
type silence struct {
	open context.Context
	end  context.CancelFunc
}

func (s silence) Accept() (net.Conn, error) { <-s.open.Done(); return nil, net.ErrClosed }
func (s silence) Close() error              { s.end(); return nil }
func (s silence) Addr() net.Addr            { return &net.TCPAddr{} }

// openAdopted opens a data directory as a single-node store, or as node a1 of a cluster that it creates.
func openAdopted(t *testing.T, fs vfsx.FS, node bool, drives ...config.DriveSpec) (*Core, error) {
	if node {
		return openAs(t, fs, "a1", drives...)
	}
	return openAs(t, fs, "", drives...)
}

// openAs is openAdopted with the name of the node, or "" for a single-node store.
func openAs(t *testing.T, fs vfsx.FS, node string, drives ...config.DriveSpec) (*Core, error) {
	cfg := config.Default()
	cfg.DataDir, cfg.CacheBytes, cfg.BufferBytes, cfg.Reserve = "/data", 4<<20, 32<<20, 1
	cfg.Drives = drives
	if node != "" {
		cfg.Node, cfg.Zone, cfg.ClusterInit, cfg.ClusterListen, cfg.ClusterAdvertise = node, "a", true, "a1:9002", "a1:9002"
	}
	return Open(t.Context(), cfg, Env{
		FS: fs,
		Listen: func(context.Context, string) (net.Listener, error) {
			open, end := context.WithCancel(context.Background())
			return silence{open, end}, nil
		},
		Tune: func(tune *Tuning) {
			tune.Workers = false
			tune.Raft.HeartbeatTimeout, tune.Raft.LogMemTableBytes, tune.Raft.StateMemTableBytes = 200*time.Millisecond, 1<<20, 1<<20
			tune.Drive = func(d *drive.Config) { d.ExtentBytes, d.MemTableBytes, d.FlushBytes = 8<<20, 256<<10, 2<<20 }
		},
	})
}

// holds checks that the store still has its bucket and can read the secret of its target, and closes it.
func holds(t *testing.T, c *Core, what string) {
	t.Helper()
	if c.node != nil {
		select {
		case <-c.Controller.Ready():
		case <-time.After(time.Minute):
			t.Errorf("%s: not ready: %s", what, c.Controller.NotReady())
		}
	}
	if _, err := c.Objects.HeadBucket(t.Context(), objects.Account{ID: "owner"}, "mine"); err != nil {
		t.Errorf("%s: the bucket: %v", what, err)
	}
	err := c.Meta.System(t.Context(), func(r sysstate.Reader) error {
		targets, err := r.Targets()
		if err != nil || len(targets) != 1 {
			return fmt.Errorf("%d targets, %w", len(targets), err)
		}
		key, err := c.eventKey(false)
		if err != nil {
			return err
		}
		secrets, err := catalog.Unseal(key, targets[0])
		if err == nil && secrets["secret"] != "sesame" {
			err = fmt.Errorf("the secret is %q", secrets["secret"])
		}
		return err
	})
	if err != nil {
		t.Errorf("%s: the target: %v", what, err)
	}
	if err := c.Close(); err != nil {
		t.Errorf("%s: %v", what, err)
	}
}

// storeToAdopt returns a stopped single-node store with what holds checks.
func storeToAdopt(t *testing.T) *memfs.Mem {
	fs := memfs.New()
	c, err := openAdopted(t, fs, false)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Objects.CreateBucket(t.Context(), objects.Account{ID: "owner"}, "mine", objects.BucketOptions{Region: "us-east-1"}); err != nil {
		t.Fatal(err)
	}
	hook := &metapb.SysTarget{Name: "hook", Kind: "webhook", Settings: []*metapb.KV{{Name: "url", Value: "http://127.0.0.1:1/"}}}
	if err := c.Events.AddTarget(t.Context(), hook, map[string]string{"secret": "sesame"}, false); err != nil {
		t.Fatal(err)
	}
	holds(t, c, "one process")
	return fs
}

// TestAdoptCutOff: the power fails at every step of the start that makes a single-node store the first node of a
// cluster. The next start continues. A start without the cluster's settings opens the store as before, or reports how
// to continue.
func TestAdoptCutOff(t *testing.T) {
	tier.CI(t)
	bubble.Test(t, func(t *testing.T) {
		fs := storeToAdopt(t)

		type cut struct {
			at string
			fs *memfs.Mem
		}
		var mu sync.Mutex
		var cuts []cut
		fs.SetHook(func(op memfs.Op, name string) error {
			if (op == memfs.OpRename && strings.Contains(name, ".json")) ||
				(op == memfs.OpSync && (path.Dir(name) == "/data" || path.Ext(name) == ".log")) {
				mu.Lock()
				defer mu.Unlock()
				cuts = append(cuts, cut{fmt.Sprintf("%d, at %s", len(cuts), name), fs.CrashClone(uint64(len(cuts)))})
			}
			return nil
		})
		c, err := openAdopted(t, fs, true)
		fs.SetHook(nil)
		if err != nil {
			t.Fatal(err)
		}
		holds(t, c, "adopted")
		if _, err := fs.Stat("/data/" + sealedName); !errors.Is(err, iofs.ErrNotExist) {
			t.Errorf("%s is left: %v", sealedName, err)
		}
		opened, refused := 0, 0
		for _, at := range cuts {
			if c, err := openAdopted(t, at.fs.CrashClone(1), false); err == nil {
				holds(t, c, at.at+", as one process")
				opened++
			} else if refused++; !strings.Contains(err.Error(), "--node a1 --zone a") {
				t.Errorf("%s, as one process: %v", at.at, err)
			}
			c, err := openAdopted(t, at.fs, true)
			if err != nil {
				t.Errorf("%s: %v", at.at, err)
				continue
			}
			holds(t, c, at.at)
		}
		if opened < 3 || refused < 3 {
			t.Errorf("of %d starts %d opened the store as before, %d said how to go on", len(cuts), opened, refused)
		}
	})
}

// TestInterruptedAdoptionKeepsItsKey: the secrets of targets are sealed with the key of the new CA before the node is
// complete. No later start may replace that key.
func TestInterruptedAdoptionKeepsItsKey(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := storeToAdopt(t)
		for _, fault := range []memfs.Fault{{Ops: memfs.OpRename, Path: "/data/node.json"}, {Ops: memfs.OpRead, Path: "/data/" + sealedName}} {
			fault.Err = errors.New("it fails")
			cancel := fs.Inject(fault)
			if c, err := openAs(t, fs, "a1"); err == nil {
				t.Fatal("opened despite an error of", fault.Path, c.Close())
			}
			cancel()
		}
		c, err := openAs(t, fs, "renamed")
		if err != nil {
			t.Fatal(err)
		}
		holds(t, c, "under another name")
	})
}

// TestNewClusterOverwritesNoCertificate: an operator has restored only node.pem, and the drives are not mounted.
func TestNewClusterOverwritesNoCertificate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		old, fs := memfs.New(), memfs.New()
		c, err := openAs(t, old, "a1")
		if err != nil {
			t.Fatal(err)
		}
		file, err := escrow.ReadKeyFile(old, "/data/"+escrow.IdentityFile)
		if err = errors.Join(err, c.Close(), escrow.CreateKeyFile(fs, "/data", escrow.IdentityFile, file)); err != nil {
			t.Fatal(err)
		}
		if c, err = openAs(t, fs, "a1"); err == nil {
			err = c.Close()
		}
		if now, _ := escrow.ReadKeyFile(fs, "/data/"+escrow.IdentityFile); string(now) != string(file) || !strings.Contains(fmt.Sprint(err), "cairn restore keys") {
			t.Errorf("the file must stay, and the start must give advice: %v", err)
		}
	})
}
