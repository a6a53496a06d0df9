package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/keys/escrow"
	"cairn/server/keys/keyfile"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// The system disk takes the data directory, the operator's seal key and one of two shares with it.
func TestImportOfKeysNeedsNoServer(t *testing.T) {
	tier.CI(t)
	dir := t.TempDir()
	cfg := config.Default()
	cfg.DataDir, cfg.SealKeyFile, cfg.Reserve = filepath.Join(dir, "data"), filepath.Join(dir, "seal.key"), 1
	file := filepath.Join(dir, "keys.json")
	args := []string{"keys", "import", file, "--passphrase", "@" + filepath.Join(dir, "passphrase"), "--data-dir", cfg.DataDir}
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "passphrase"), []byte("secret"), 0o600))
	testkit.Must(t, os.WriteFile(cfg.SealKeyFile, []byte(strings.Repeat("5a", 32)), 0o600))
	for i := range 2 {
		path := filepath.Join(dir, fmt.Sprint("disk", i))
		testkit.Must(t, os.Mkdir(path, 0o755))
		cfg.Drives, args = append(cfg.Drives, config.DriveSpec{Path: path, Zone: "a"}), append(args, "--drive", "path="+path+",zone=a")
	}
	want, _, err := config.EnsureCredentials(cfg.DataDir)
	testkit.Must(t, err)
	c, err := core.Open(t.Context(), cfg, core.Env{})
	testkit.Must(t, err)
	wait.Met(time.Minute, func() bool { return c.Escrow.CurrentSplit() != "" })
	export, err := c.Escrow.Export(t.Context())
	testkit.Must(t, err)
	testkit.Must(t, c.Close())
	sealed, err := keyfile.Seal(export, "secret")
	testkit.Must(t, err)
	testkit.Must(t, writeNew(file, sealed))
	for _, lost := range []string{cfg.DataDir, cfg.SealKeyFile, filepath.Join(cfg.Drives[0].Path, shareFileName)} {
		testkit.Must(t, os.RemoveAll(lost))
	}

	d := Deps{Now: time.Now, Dial: func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }}
	expect := func(exit int, text string, more ...string) {
		t.Helper()
		if code, out, errOut := run(t, d, append(args, more...)...); code != exit || !strings.Contains(out+errOut, text) {
			t.Fatalf("exit %d, %s%s; want exit %d and %q", code, out, errOut, exit, text)
		}
	}
	expect(ExitUsage, "specify its file with --seal-key-file")
	outdated, err := escrow.StartKeysOf(export)
	testkit.Must(t, err)
	outdated.SealKeys[0][0]++
	if _, err := restoreSealKey(d, &cfg, &outdated); err == nil || !strings.Contains(err.Error(), "outdated") {
		t.Errorf("an export with another seal key than the drives: got %v, want a refusal", err)
	}
	expect(ExitOK, "identities.key", "--seal-key-file", cfg.SealKeyFile)
	expect(ExitFailed, "only a running server can import master keys", "--seal-key-file", cfg.SealKeyFile)
	if got, err := config.ReadCredentials(cfg.DataDir); err != nil || got != want {
		t.Errorf("the root credentials were not restored: %v", err)
	}
	c, err = core.Open(t.Context(), cfg, core.Env{})
	testkit.Must(t, err)
	if root, err := c.Keys.Root(t.Context()); err != nil || !root.Opens {
		t.Errorf("the keys must open after the import: %+v, %v", root, err)
	}
	testkit.Must(t, c.Close())
}

func TestServerRecordsNoExportThatCannotBeWritten(t *testing.T) {
	tier.CI(t)
	dir := t.TempDir()
	root, _, err := config.EnsureCredentials(dir)
	testkit.Must(t, err)
	var recorded atomic.Bool
	export := func(context.Context, []string, *admin.ExportFile) ([]byte, *admin.ExportReceipt, error) {
		return []byte("{}"), &admin.ExportReceipt{}, nil
	}
	record := func(context.Context, *admin.ExportReceipt) error {
		recorded.Store(true)
		return nil
	}
	cfg := admin.Config{AccessKey: root.AccessKey, SecretKey: root.SecretKey}
	server := httptest.NewServer(admin.New(admin.KeyBackupHandlers(export, record, nil), cfg))
	defer server.Close()
	for _, c := range []struct {
		file string
		code int
	}{{"missing/keys.json", ExitFailed}, {"keys.json", ExitOK}} {
		code, _, why := run(t, Deps{}, "keys", "export", filepath.Join(dir, c.file), "--data-dir", dir, "--admin", server.URL)
		if code != c.code || recorded.Load() != (code == ExitOK) {
			t.Errorf("%s: got exit code %d and recorded=%t, want %d and a record only of a success: %s", c.file, code, recorded.Load(), c.code, why)
		}
	}
}

type fullOutput struct{}

func (fullOutput) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

func TestNothingFollowsAnOutputThatHasFailed(t *testing.T) {
	for w, want := range map[io.Writer]int{io.Discard: 2, fullOutput{}: 0} {
		out, confirmed := &output{w: w}, 0
		command := func(d Deps) error {
			fmt.Fprintln(d.Stdout, "passphrase")
			d.afterOutput(func() { confirmed++ })
			return nil
		}
		d := Deps{Stdout: out, output: out}
		if err := errors.Join(printMessage(d, command), command(d)); confirmed != want {
			t.Errorf("%T: %d confirmations (%v), want %d", w, confirmed, err, want)
		}
	}
}
