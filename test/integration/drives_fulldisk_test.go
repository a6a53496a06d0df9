//go:build integration

package integration

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"cairn/server/core"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// TestOthersFillTheDisk has another program fill the file system of all drives and of the data directory. Once there is
// free space again, everything must work without a restart. The test does not run in a bubble, since a drive that
// failed leaves goroutines behind that never end.
func TestOthersFillTheDisk(t *testing.T) {
	tier.Integration(t)
	for _, left := range []int64{0, 64 << 10} {
		t.Run(fmt.Sprintf("%d bytes are left", left), func(t *testing.T) {
			t.Parallel()
			fullDisk(t, left)
		})
	}
}

func fullDisk(t *testing.T, left int64) {
	fs := memfs.New()
	c := harness.MustOpen(t, harness.Options{FS: fs, Dir: "/data", Zones: 3, DrivesPerZone: 1, Workers: true, Tune: func(t *core.Tuning) {
		t.Raft.HeartbeatTimeout, t.Raft.CommitTimeout, t.Controller.Tick = 300*time.Millisecond, 100*time.Millisecond, 100*time.Millisecond
	}})
	defer func() {
		if err := c.Close(); err != nil {
			t.Error("close:", err)
		}
	}()
	b := harness.MustMakeBucket(t, c, "b")
	within := func(limit time.Duration, fn func(context.Context) error) error {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		return fn(ctx)
	}
	body := func(key string) []byte { return bytes.Repeat([]byte(key), 1000) }
	const objects = 300
	for i := range objects {
		key := fmt.Sprint("object", i)
		if err := b.Put(t.Context(), key, body(key)); err != nil {
			t.Fatal(err)
		}
	}
	fs.SetCapacity(fs.Used() + left)
	deleted := 0
	for ; deleted < objects-20 && len(c.Controller.Drives()) == 3; deleted++ { // deletes are accepted below the reserve
		_ = within(time.Second, func(ctx context.Context) error { return b.Delete(ctx, fmt.Sprint("object", deleted)) })
	}
	if len(c.Controller.Drives()) == 3 {
		t.Error("no drive has noticed that the disk is full: this proves nothing")
	}
	fs.SetCapacity(-1)
	wait.NoError(t, time.Minute, func() error {
		err := within(5*time.Second, func(ctx context.Context) error { return b.Put(ctx, "after", body("after")) })
		if n := len(c.Controller.Drives()); err != nil || n != 3 {
			return fmt.Errorf("with free space, %d of 3 drives are in use, and a write returns: %v", n, err)
		}
		return nil
	})
	for i := deleted; i < objects; i++ {
		key := fmt.Sprint("object", i)
		if got, err := b.Get(t.Context(), key); err != nil || !bytes.Equal(got, body(key)) {
			t.Errorf("%s: %d bytes, %v", key, len(got), err)
		}
	}
}
