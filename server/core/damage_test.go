package core

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"cairn/server/config"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// A record in clear text would be encrypted later under its absolute name, and could then no longer be read.
func TestDamageRecordsAreEncryptedInARelativeDataDirectory(t *testing.T) {
	tier.CI(t)
	t.Chdir(t.TempDir())
	cfg := config.Default()
	cfg.DataDir = "data"
	c, err := Open(t.Context(), cfg, Env{Tune: func(tune *Tuning) { tune.Workers = false }})
	testkit.Must(t, err)
	name := []byte("name of a damaged object")
	testkit.Must(t, c.found.File.Save(name))
	testkit.Must(t, c.Close())
	stored, err := os.ReadFile(filepath.Join("data", foundName))
	testkit.Must(t, err)
	if bytes.Contains(stored, name) {
		t.Errorf("%s is in clear text", foundName)
	}
}
