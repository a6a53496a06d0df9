//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/linear"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// TestDriveOfANodeHangs: a node whose drive hangs starts within seconds, serves clients from the others, names the
// drive, and uses it when it responds.
func TestDriveOfANodeHangs(t *testing.T) {
	tier.Integration(t)
	for name, ops := range map[string]memfs.Op{"all": memfs.OpAny, "read": memfs.OpRead, "write": memfs.OpWrite,
		"sync": memfs.OpSync | memfs.OpSyncDir} {
		for _, encrypt := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, encrypted metadata %v", name, encrypt), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) { nodeHangs(t, ops, encrypt) })
			})
		}
	}
}

// awaitDrive waits until the only drive of a node works.
func awaitDrive(t *testing.T, n *netcluster.Node) {
	t.Helper()
	wait.NoError(t, patience, func() error {
		if d := coreAt(n).Controller.DriveStatus()[0]; !d.Open || d.Trouble != "" {
			return fmt.Errorf("the drive of %s does not work: %+v", n.Name, d)
		}
		return nil
	})
}

func nodeHangs(t *testing.T, ops memfs.Op, encrypt bool) {
	c := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Seed: seed.Of(t), Workers: true,
		Tune: harness.EncryptMetadata(encrypt)})
	defer end(t, c)
	n := c.Nodes[2]
	store := func() linear.Gateway {
		return linear.Gateway{Objects: n.Process().(cores.Node).Core.Objects, Bucket: cores.Bucket}
	}
	want := bytes.Repeat([]byte("acknowledged "), 5000)
	testkit.Must(t, store().Put(t.Context(), "k", want, linear.Condition{}))
	time.Sleep(time.Minute)
	dir := driveDirOf(n)
	testkit.Must(t, n.Stop())
	respond := make(chan struct{})
	release := sync.OnceFunc(func() { close(respond) })
	defer release()
	n.FS().SetHook(func(op memfs.Op, path string) error {
		if op&ops != 0 && strings.HasPrefix(path, dir) {
			<-respond
		}
		return nil
	})
	began := time.Now()
	testkit.Must(t, n.Start(t.Context()))
	if took := time.Since(began); took > 30*time.Second {
		t.Errorf("the start took %s", took)
	}
	time.Sleep(10 * time.Second)
	wait.NoError(t, time.Minute, func() error {
		if d := coreAt(n).Controller.DriveStatus()[0]; d.Open || !strings.Contains(d.Trouble, "not respond") {
			return fmt.Errorf("while it hangs: open %v, %q", d.Open, d.Trouble)
		}
		return coreAt(n).Ready()
	})
	read := func() {
		t.Helper()
		if got, err := store().Get(t.Context(), "k"); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%d bytes, %v", len(got), err)
		}
	}
	read()
	release()
	time.Sleep(5 * time.Minute) // the drive must stay in use
	awaitDrive(t, n)
	read()
}
