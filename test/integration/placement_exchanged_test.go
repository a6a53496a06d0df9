//go:build integration

package integration

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"cairn/server/core"
	"cairn/storage/drive/aside"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// TestDrivesAreExchangedWhileInUse: the directories of two drives change places while the store writes, before any call
// to the disk. Neither drive loses anything, and both are used in their new places.
func TestDrivesAreExchangedWhileInUse(t *testing.T) {
	tier.Integration(t)
	for _, encrypt := range []bool{false, true} {
		for _, after := range []int{0, 190} {
			t.Run(fmt.Sprintf("encrypted metadata %v, after %d calls", encrypt, after), func(t *testing.T) {
				t.Parallel() // in real time, because a Pebble whose drive has disappeared from its directory never ends
				exchange(t, encrypt, after)
			})
		}
	}
}

func exchange(t *testing.T, encrypt bool, after int) {
	fs := memfs.New()
	open := func() *core.Core {
		t.Helper()
		return harness.MustOpen(t, harness.Options{FS: fs, Dir: "/data", Zones: 1, DrivesPerZone: 3, Workers: true,
			Tune: harness.EncryptMetadata(encrypt)})
	}
	c := open()
	b := harness.MustMakeBucket(t, c, "bucket")
	written := 0
	write := func(n int) {
		for range n {
			// A write may find too few drives while both are opened again.
			wait.NoError(t, 2*time.Minute, func() error {
				return b.Put(t.Context(), fmt.Sprint("key ", written), make([]byte, 300+written%3*100_000))
			})
			written++
		}
	}
	write(20)
	calls, done := make(chan struct{}, 1<<20), make(chan struct{})
	fs.SetHook(func(memfs.Op, string) error {
		select {
		case calls <- struct{}{}:
		default:
		}
		return nil
	})
	one, two := "/data/zone-a/drive-1", "/data/zone-a/drive-2"
	go func() {
		defer close(done)
		for range after {
			<-calls
		}
		fs.SetHook(nil)
		if err := errors.Join(fs.Rename(one, "/data/x"), fs.Rename(two, one), fs.Rename("/data/x", two)); err != nil {
			t.Error(err)
		}
	}()
	write(40)
	<-done
	write(20)
	for range 2 {
		waitDrives(t, c, time.Minute, 3)
		wait.NoError(t, time.Minute, func() error { // until what the drives missed is repaired
			if rep, err := c.Checker.Verify(t.Context(), false, nil); err != nil || rep.Found > 0 {
				return fmt.Errorf("%+v %v", rep.Problems, err)
			}
			return nil
		})
		for i := range written {
			if _, err := b.Get(t.Context(), fmt.Sprint("key ", i)); err != nil {
				t.Errorf("key %d: %v", i, err)
			}
		}
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		for i := range 3 { // nothing was treated as damaged
			names, err := fs.List(fmt.Sprintf("/data/zone-a/drive-%d", i+1))
			if err != nil {
				t.Fatal(err)
			}
			for _, name := range names {
				if aside.ReasonOf(name) != "" || name == "index.rebuild" {
					t.Errorf("drive %d has %s", i+1, name)
				}
			}
		}
		c = open()
		b.Core = c
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
}
