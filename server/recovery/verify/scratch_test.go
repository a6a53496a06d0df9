package verify

import (
	"os"
	"path/filepath"
	"testing"

	"cairn/test/testkit"
)

func TestScratchDataMovesToTheDataDirectory(t *testing.T) {
	cfg := Config{TempDir: filepath.Join(t.TempDir(), "missing"), DataDir: t.TempDir()}
	testkit.Must(t, os.WriteFile(filepath.Join(cfg.DataDir, "drives.json"), nil, 0o600))
	s, err := openScratch(&cfg, sortBytes, false)
	if err != nil || filepath.Dir(s.dir) != cfg.DataDir {
		t.Fatalf("got %+v and %v, want scratch data in %s", s, err, cfg.DataDir)
	}
	Cleanup(cfg.DataDir)
	if left, err := os.ReadDir(cfg.DataDir); err != nil || len(left) != 1 {
		t.Errorf("the start after a crash leaves %v (%v), want only drives.json", left, err)
	}
}
