package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/server/core"
)

// TestRestoreKeys loses the data directory of a store with three drives. The root credentials come back from the
// drives; while only one of them has its share, no new ones are generated.
func TestRestoreKeys(t *testing.T) {
	dir := t.TempDir()
	cfg := config.Default()
	cfg.DataDir, cfg.Reserve = filepath.Join(dir, "data"), 1
	args := []string{"--data-dir", cfg.DataDir}
	for i := range 3 {
		path := filepath.Join(dir, fmt.Sprint("disk", i))
		if err := os.Mkdir(path, 0o755); err != nil {
			t.Fatal(err)
		}
		cfg.Drives = append(cfg.Drives, config.DriveSpec{Path: path, Zone: "a"})
		args = append(args, "--drive", "path="+path+",zone=a")
	}
	want, _, err := config.EnsureCredentials(cfg.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	c, err := core.Open(t.Context(), cfg, core.Env{})
	if err != nil {
		t.Fatal(err)
	}
	shares := func(i int) string { return filepath.Join(dir, fmt.Sprint("disk", i), shareFileName) }
	for i := range 3 {
		for _, err := os.Stat(shares(i)); err != nil; _, err = os.Stat(shares(i)) {
			select {
			case <-t.Context().Done():
				t.Fatal(err)
			case <-time.After(10 * time.Millisecond):
			}
		}
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(cfg.DataDir); err != nil {
		t.Fatal(err)
	}
	away := filepath.Join(dir, "away")
	if err := os.Mkdir(away, 0o755); err != nil {
		t.Fatal(err)
	}
	for i := range 2 {
		if err := os.Rename(shares(i), filepath.Join(away, fmt.Sprint(i, "-", shareFileName))); err != nil {
			t.Fatal(err)
		}
	}
	d := Deps{Now: time.Now}
	if code, _, errOut := run(t, d, append([]string{"server"}, args...)...); code == ExitOK || !strings.Contains(errOut, "2 of the store's 3 drives are needed") {
		t.Errorf("with one share: exit %d, %s", code, errOut)
	}
	if _, err := config.ReadCredentials(cfg.DataDir); !os.IsNotExist(err) {
		t.Errorf("new root credentials took the place of the old ones: %v", err)
	}
	if code, out, errOut := run(t, d, append([]string{"restore", "keys", away}, args...)...); code != ExitOK || !strings.Contains(out, "credentials.json") {
		t.Errorf("with all shares: exit %d, %s%s", code, out, errOut)
	}
	if got, err := config.ReadCredentials(cfg.DataDir); err != nil || got != want {
		t.Errorf("%v, %v", got, err)
	}
}
