//go:build integration

package integration

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"testing"
	"time"

	"cairn/s3api/kms"
	"cairn/server/config"
	"cairn/server/keys/escrow"
	"cairn/storage/codec/seal"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// importOffline is 'cairn keys import' without a server.
func (d *disks) importOffline(export []byte) error {
	cfg := config.Default()
	cfg.DataDir = dataDir
	for i := range d.n {
		cfg.Drives = append(cfg.Drives, config.DriveSpec{Path: d.drive(i), Zone: "a"})
	}
	keys, err := escrow.StartKeysOf(export)
	if err == nil {
		_, err = keys.Restore(d.fs, &cfg)
	}
	return err
}

func exportOfAnotherStore(t *testing.T) []byte {
	c := newDisks(t, 1, false).open()
	defer closed(t, c)
	export, err := c.Escrow.Export(t.Context())
	testkit.Must(t, err)
	return export
}

func TestExportOpensEncryptedMetadata(t *testing.T) {
	tier.Integration(t)
	for name, tc := range map[string]struct {
		encryptedBefore bool
		sharesLost      int
	}{"encrypted after the export": {false, 2}, "no drive has a copy": {true, 3}} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				d := newDisks(t, 3, tc.encryptedBefore)
				c := d.open()
				export, err := c.Escrow.Export(t.Context())
				testkit.Must(t, err)
				closed(t, c)
				d.encrypt = true
				c = d.open()
				d.fill(c)
				if s := c.Status(t.Context()).Secrets; len(s) != 1 || !s[0].Exported || !s[0].Encrypts || len(s[0].Splits) != 1 ||
					len(s[0].Splits[0].Drives) != 3 || s[0].Splits[0].Need != 2 {
					t.Errorf("got %+v, want one exported secret that needs two of three drives", s)
				}
				closed(t, c)
				d.remove(dataDir)
				for i := range tc.sharesLost {
					d.remove(d.drive(i) + "/keys.share")
				}
				if err := d.importOffline(exportOfAnotherStore(t)); err == nil || d.read(dataDir+"/identities.key") != nil {
					t.Fatalf("the export of another store must be rejected: %v", err)
				}
				testkit.Must(t, d.importOffline(export))
				c = d.open()
				d.check(c)
				closed(t, c)
			})
		})
	}
}

func TestRunningStoreImportsWithoutItsGeneratedSealKey(t *testing.T) {
	tier.Integration(t)
	for _, earlier := range []bool{false, true} {
		t.Run(fmt.Sprintf("export of an earlier release %t", earlier), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				d := newDisks(t, 3, false) // one of two would have the whole key
				c := d.open()
				d.fill(c)
				export, err := c.Keys.Export(t.Context())
				if !earlier {
					export, err = c.Escrow.Export(t.Context())
				}
				testkit.Must(t, err)
				closed(t, c)
				key := d.read(dataDir + "/identities.key")
				d.remove(dataDir)
				d.remove(d.drive(0) + "/keys.share")
				d.remove(d.drive(1) + "/keys.share")
				c = d.open()
				if s, err := c.Escrow.Safety(t.Context()); err != nil || s.Missing == "" || len(s.Risks) > 0 {
					t.Errorf("lost keys must be reported as missing, not as at risk: %+v, %v", s, err)
				}
				if _, err := c.Escrow.Import(t.Context(), exportOfAnotherStore(t)); err == nil || d.read(dataDir+"/identities.key") != nil {
					t.Errorf("the export of another store must not cause a new seal key: %v", err)
				}
				_, err = c.Escrow.Import(t.Context(), export)
				testkit.Must(t, err)
				d.check(c)
				if !earlier && !bytes.Equal(key, d.read(dataDir+"/identities.key")) {
					t.Error("the key of the users' secrets was not restored")
				}
				time.Sleep(time.Minute)
				closed(t, c)
				d.remove(dataDir) // the drives have shares again
				c = d.open()
				d.check(c)
				closed(t, c)
			})
		})
	}
}

func TestOnlyACompleteExportSavesTheSealKeyOfEncryptedMetadata(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		own := seal.NewKey()
		t.Setenv("CAIRN_SEAL_KEY", hex.EncodeToString(own[:]))
		c := newDisks(t, 1, true).open()
		defer closed(t, c)
		risks := func(when string, want int) {
			t.Helper()
			if s, err := c.Escrow.Safety(t.Context()); err != nil || len(s.Risks) != want {
				t.Errorf("%s: %+v, %v; want %d risks", when, s, err, want)
			}
		}
		testkit.Must(t, c.Keys.NoteExport(t.Context(), time.Now(), nil))
		risks("after an export of an earlier release", 1)
		_, err := c.Escrow.Export(t.Context())
		testkit.Must(t, err)
		risks("after a complete export", 0)
	})
}

func TestDrivesHaveAKeyBeforeItEncryptsAnObject(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		d := newDisks(t, 2, false)
		c := d.open()
		defer closed(t, c)
		d.fill(c)
		time.Sleep(time.Second) // between two steps of the worker
		key, err := c.Keys.Create(t.Context(), kms.Spec{Account: config.AccountID(config.RootName)})
		testkit.Must(t, err)
		_, err = c.Keys.RecoveryKey(t.Context(), key.ID) // as every upload does before it writes
		testkit.Must(t, err)
		for i := range d.n {
			if !bytes.Contains(d.read(d.drive(i)+"/"+kms.RecoveryFileName), []byte(key.ID)) {
				t.Errorf("drive %d lacks a key that is in use", i)
			}
		}
	})
}
