//go:build integration

package integration

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"cairn/server/core"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// TestOneBadDisk breaks one disk of three: nothing on it returns any more, or everything returns an I/O error. Clients
// must notice that for seconds at most, the store must restart with a disk that returns errors, and the drive must
// return when the disk works again. The test does not run in a bubble, since Pebble holds locks while it waits for a
// disk.
func TestOneBadDisk(t *testing.T) {
	tier.Integration(t)
	for _, hangs := range []bool{true, false} {
		t.Run(fmt.Sprintf("hangs: %v", hangs), func(t *testing.T) {
			t.Parallel()
			badDisk(t, hangs)
		})
	}
}

func badDisk(t *testing.T, hangs bool) {
	const dir = "/data/zone-b/"
	fs := memfs.New()
	begin := func() *core.Core {
		t.Helper()
		began := time.Now()
		c := harness.MustOpen(t, harness.Options{FS: fs, Dir: "/data", Zones: 3, DrivesPerZone: 1, Workers: true,
			Tune: func(t *core.Tuning) {
				t.Raft.HeartbeatTimeout, t.Raft.CommitTimeout = 300*time.Millisecond, 100*time.Millisecond
				t.Controller.Tick, t.Controller.HangAfter = 100*time.Millisecond, 2*time.Second
			}})
		if took := time.Since(began); took > 15*time.Second {
			t.Errorf("the start took %v", took)
		}
		return c
	}
	c := begin()
	b := harness.MustMakeBucket(t, c, "b")
	use := func(when string, most time.Duration) {
		t.Helper()
		for i := range 20 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			key, p, began := fmt.Sprint(when, i), bytes.Repeat([]byte{byte(i)}, 100+i*20_000), time.Now()
			err := b.Put(ctx, key, p)
			got, err2 := b.Get(ctx, key)
			cancel()
			if took := time.Since(began); err != nil || err2 != nil || !bytes.Equal(got, p) || took > most {
				t.Errorf("%s: %v, %v after %v", when, err, err2, took)
			}
		}
	}
	use("well", 5*time.Second)
	healed := make(chan struct{})
	heal := sync.OnceFunc(func() { fs.SetHook(nil); close(healed) })
	defer heal()
	fs.SetHook(func(_ memfs.Op, name string) error {
		if !strings.HasPrefix(name, dir) {
			return nil
		}
		if hangs {
			<-healed
			return nil
		}
		return syscall.EIO
	})
	use("broken", 8*time.Second)
	waitDrives(t, c, time.Minute, 2)
	use("without the drive", 8*time.Second)
	if !hangs {
		if err := c.Close(); err != nil {
			t.Error("close:", err)
		}
		c = begin()
		b.Core = c
		use("started with the broken disk", 8*time.Second)
	}
	heal()
	waitDrives(t, c, time.Minute, 3)
	use("healed", 5*time.Second)
	if err := c.Close(); err != nil {
		t.Error("close:", err)
	}
}
