//go:build integration

package integration

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"cairn/server/core"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// TestFullDataDirectory fills the file system of the data directory, but not those of the drives. Reads, writes and
// restarts must work.
func TestFullDataDirectory(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		fs := memfs.New()
		begin := func() (*core.Core, error) {
			return harness.Open(t.Context(), harness.Options{FS: fs, Dir: "/data", Zones: 3, DrivesPerZone: 1, Workers: true})
		}
		c, err := begin()
		if err != nil {
			t.Fatal(err)
		}
		b := harness.MustMakeBucket(t, c, "b")
		check := func(when string) {
			t.Helper()
			for i := range 20 {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				key, p := fmt.Sprint(when, i), bytes.Repeat([]byte{byte(i)}, i*20_000)
				err := b.Put(ctx, key, p)
				got, err2 := b.Get(ctx, key)
				cancel()
				if err != nil || err2 != nil || !bytes.Equal(got, p) {
					t.Errorf("%s: %v, %v", when, err, err2)
					return
				}
			}
		}
		check("before")
		full := func(op memfs.Op, name string) error {
			if op&(memfs.OpWrite|memfs.OpCreate) != 0 && strings.HasPrefix(name, "/data/") && !strings.HasPrefix(name, "/data/zone-") {
				return syscall.ENOSPC
			}
			return nil
		}
		fs.SetHook(full)
		check("full")
		time.Sleep(10 * time.Minute) // background work meets the full directory
		if _, err := harness.MakeBucket(t.Context(), c, "another"); err != nil {
			t.Error(err)
		}
		check("later")
		if err := c.Close(); err != nil {
			t.Error("close:", err)
		}
		if c, err = begin(); err != nil {
			fs.SetHook(nil)
			if c, err = begin(); err != nil {
				t.Fatal(err)
			}
		}
		b.Core = c
		check("started")
		fs.SetHook(nil)
		time.Sleep(10 * time.Minute) // background work resumes
		waitDrives(t, c, 30*time.Minute, 3)
		check("after")
		if rep, err := c.Checker.Verify(t.Context(), false, nil); err != nil || rep.Found > 0 || len(c.Controller.Drives()) != 3 {
			t.Error(err, rep.Found, rep.Problems, len(c.Controller.Drives()))
		}
		if err := c.Close(); err != nil {
			t.Error("close:", err)
		}
	})
}
