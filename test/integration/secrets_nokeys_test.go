//go:build integration

package integration

import (
	"encoding/hex"
	"testing"
	"time"

	"cairn/s3api/kms"
	"cairn/server/core"
	"cairn/storage/codec/seal"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// TestNotHealthyWithoutKeys guards this: the key that encrypts all others was gone, so that no encrypted object could
// be read, and verify and status found nothing wrong.
func TestNotHealthyWithoutKeys(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		fs := memfs.New()
		start := func() *core.Core {
			t.Helper()
			return harness.MustOpen(t, harness.Options{FS: fs, Dir: "/data", Zones: 1, DrivesPerZone: 3, Workers: true,
				Tune: harness.EncryptMetadata(false)}) // otherwise, it does not start without the key
		}
		check := func(c *core.Core, healthy bool) {
			t.Helper()
			time.Sleep(10 * time.Minute) // the state must last
			wait.Met(30*time.Minute, func() bool { return c.Status(t.Context()).Redundancy.Whole == healthy })
			if r := c.Status(t.Context()).Redundancy; r.Whole != healthy {
				t.Errorf("status before verify: healthy %v, faults %v, not known: %q", r.Whole, r.Faults, r.NotKnown)
			}
			rep, err := c.Checker.Verify(t.Context(), false, nil)
			if err != nil || rep.Found == 0 != healthy {
				t.Errorf("verify: %v, %d problems: %v", err, rep.Found, rep.Problems)
			}
			if r := c.Status(t.Context()).Redundancy; r.Whole != healthy {
				t.Errorf("status: healthy %v, faults %v, not known: %q", r.Whole, r.Faults, r.NotKnown)
			}
		}
		a, b := seal.NewKey(), seal.NewKey()
		t.Setenv("CAIRN_SEAL_KEY", hex.EncodeToString(a[:]))
		c := start()
		if _, err := c.Keys.Create(t.Context(), kms.Spec{}); err != nil {
			t.Fatal(err)
		}
		write(t, c, "new")
		check(c, true)
		closed(t, c)
		t.Setenv("CAIRN_SEAL_KEY", hex.EncodeToString(b[:]))
		c = start()
		check(c, false)
		closed(t, c)
		t.Setenv("CAIRN_SEAL_KEY", hex.EncodeToString(a[:]))
		c = start()
		read(t, c, "new")
		if rep, err := c.Checker.Verify(t.Context(), false, nil); err != nil || rep.Found > 0 {
			t.Errorf("with the key: %v, %v", err, rep.Problems)
		}
		check(c, true)
		closed(t, c)
	})
}
