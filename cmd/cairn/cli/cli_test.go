package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/test/testkit/ports"
	"cairn/test/testkit/tier"
)

// run carries out a command line and gives its exit code and output.
func run(t *testing.T, d Deps, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errOut bytes.Buffer
	d.Stdout, d.Stderr = &out, &errOut
	if d.Now == nil {
		d.Now = time.Now
	}
	d.Version = "v1.2.3"
	code = Run(t.Context(), args, d)
	return code, out.String(), errOut.String()
}

type fakeServer interface {
	Ready() error
	handlers() []admin.Handler
}

// newAPI serves the handlers of s. Of two for the same operation, it uses the later one.
func newAPI(s fakeServer, cfg admin.Config) http.Handler {
	byPattern := map[string]admin.Handler{}
	for _, h := range s.handlers() {
		byPattern[h.Routes[0].Pattern] = h
	}
	cfg.Ready = s.Ready
	return admin.New(slices.Collect(maps.Values(byPattern)), cfg)
}

// backend is a server with a status and verifications.
type backend struct {
	report status.Report
}

func (b *backend) handlers() []admin.Handler {
	return []admin.Handler{
		admin.GetStatus.Handle(b.Status),
		admin.Verify.Handle(b.Verify),
		admin.CountLinks.Handle(func(context.Context, string) (admin.BucketLinks, error) { return admin.BucketLinks{}, nil }),
	}
}

func (b *backend) Ready() error { return nil }
func (b *backend) Status(context.Context, time.Duration) (status.Status, error) {
	return status.Status{Version: "v1.2.3", StoreID: "the-store", Ready: true, Started: time.Now()}, nil
}
func (b *backend) Verify(_ context.Context, opts status.VerifyOptions, progress func(status.Progress)) (status.Report, error) {
	if opts.Sample > 0 {
		return status.Report{Offsite: true, OffsiteReadBytes: int64(opts.Sample)}, nil
	}
	if opts.Repair {
		return status.Report{Found: b.report.Found, Repaired: 2}, nil
	}
	progress(status.Progress{Phase: "drives"})
	return b.report, nil
}

// running starts an admin API with the keys of a data folder.
func running(t *testing.T, b *backend) (dir, addr string) {
	t.Helper()
	return runningAs(t, b)
}

func runningAs(t *testing.T, b fakeServer) (dir, addr string) {
	t.Helper()
	dir = t.TempDir()
	keys, _, err := config.EnsureCredentials(dir)
	if err != nil {
		t.Fatal(err)
	}
	cfg := admin.Config{AccessKey: keys.AccessKey, SecretKey: keys.SecretKey}
	s := httptest.NewServer(newAPI(b, cfg))
	t.Cleanup(s.Close)
	return dir, strings.TrimPrefix(s.URL, "http://")
}

func TestHelpAndUsage(t *testing.T) {
	tier.CI(t)
	for _, args := range [][]string{nil, {"--help"}, {"server", "--help"}, {"status", "--help"}, {"verify", "--help"}, {"dev", "--help"}, {"cluster", "token", "--help"}, {"health", "--help"}} {
		code, out, errOut := run(t, Deps{}, args...)
		if code != ExitOK || !strings.Contains(out, "cairn") || errOut != "" {
			t.Errorf("%q: exit %d\n%s%s", args, code, out, errOut)
		}
	}
	if _, out, _ := run(t, Deps{}, "server", "--help"); !strings.Contains(out, "Examples:") || !strings.Contains(out, "--drives-per-zone") {
		t.Errorf("help does not teach:\n%s", out)
	}
	for _, command := range []string{"credentials", "verify", "recover", "restore keys", "restore metadata"} {
		_, out, _ := run(t, Deps{}, append(strings.Fields(command), "--help")...)
		if n := strings.Count(out, "\n"); n > 60 || strings.Contains(out, "--drives-per-zone") || !strings.Contains(out, "--data-dir") || !strings.Contains(out, "--json") || !strings.Contains(out, "'cairn server --help'") {
			t.Errorf("%s: the help has %d lines:\n%s", command, n, out)
		}
	}
	for _, args := range [][]string{{"srever"}, {"server", "--no-such-flag"}, {"server", "--zones", "x"}, {"server", "--zones", "0"}, {"status", "extra"}} {
		code, _, errOut := run(t, Deps{}, args...)
		if code != ExitUsage || errOut == "" {
			t.Errorf("%q: exit %d %q", args, code, errOut)
		}
	}
	for _, args := range [][]string{{"version"}, {"--version"}, {"status", "--version"}} {
		if code, out, _ := run(t, Deps{}, args...); code != ExitOK || out != "cairn v1.2.3\n" {
			t.Errorf("%q: %d %q", args, code, out)
		}
	}
	for _, args := range [][]string{nil, {"server"}, {"cluster", "token"}} {
		_, want, _ := run(t, Deps{}, append(args, "--help")...)
		if code, out, errOut := run(t, Deps{}, append([]string{"help"}, args...)...); code != ExitOK || out != want || errOut != "" {
			t.Errorf("help of %q: exit %d\n%s%s", args, code, out, errOut)
		}
	}
}

// TestNearest: what is misspelt, or stands below another command, is named as it should be.
func TestNearest(t *testing.T) {
	tier.CI(t)
	for wrong, right := range map[string]string{
		"srever": `"server"`, "events tial": `"tail"`, "tail": `"cairn events tail"`, "token": `"cairn cluster token"`, "help srever": `"server"`,
		"server --datadir x": `"--data-dir"`, "status --jsn": `"--json"`, "events target ad x y": `"add"`,
		"server -data-dir=x": "--data-dir", "server /srv/data": "--data-dir /srv/data", "status -json": "--json", "-help": "--help",
	} {
		code, _, errOut := run(t, Deps{}, strings.Fields(wrong)...)
		if code != ExitUsage || !strings.Contains(errOut, "did you mean "+right+"?") {
			t.Errorf("%s: exit %d %s", wrong, code, errOut)
		}
	}
	if code, _, errOut := run(t, Deps{}, "--data-dir", "x", "status"); code != ExitUsage || !strings.Contains(errOut, "must follow a command") {
		t.Errorf("exit %d %s", code, errOut)
	}
}

func TestServerFails(t *testing.T) {
	d := Deps{Serve: func(context.Context, config.Config, *slog.Logger) error { return errors.New("port is taken") }}
	code, _, errOut := run(t, d, "server", "--data-dir", t.TempDir())
	if code != ExitFailed || !strings.HasSuffix(errOut, "\ncairn: port is taken\n") {
		t.Errorf("exit %d %q", code, errOut)
	}
}

func TestStopIsBounded(t *testing.T) {
	cfg := config.Default()
	cfg.ShutdownBound = time.Millisecond
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	stuck := make(chan struct{})
	defer close(stuck)
	d := Deps{Serve: func(context.Context, config.Config, *slog.Logger) error { <-stuck; return nil }}
	if err := serve(ctx, d, cfg, slog.New(slog.DiscardHandler), time.Millisecond); err == nil || !strings.Contains(err.Error(), "not stopped") {
		t.Fatalf("%v", err)
	}
	d.Serve = func(ctx context.Context, _ config.Config, _ *slog.Logger) error { <-ctx.Done(); return nil }
	if err := serve(ctx, d, cfg, slog.New(slog.DiscardHandler), time.Minute); err != nil {
		t.Fatalf("a clean stop: %v", err)
	}
}

func TestStatus(t *testing.T) {
	dir, addr := running(t, &backend{})
	code, out, errOut := run(t, Deps{}, "status", "--data-dir", dir, "--admin-listen", addr)
	if code != ExitOK || !strings.Contains(out, "the-store") {
		t.Fatalf("exit %d\n%s%s", code, out, errOut)
	}
	code, out, _ = run(t, Deps{}, "status", "--data-dir", dir, "--admin-listen", addr, "--json")
	var s status.Status
	if err := json.Unmarshal([]byte(out), &s); code != ExitOK || err != nil || s.StoreID != "the-store" {
		t.Fatalf("exit %d %v\n%s", code, err, out)
	}
	other := t.TempDir()
	if code, _, errOut := run(t, Deps{}, "status", "--data-dir", other, "--admin-listen", addr); code != ExitFailed || !strings.Contains(errOut, "--data-dir") {
		t.Errorf("no keys: exit %d %s", code, errOut)
	}
	if left, _ := os.ReadDir(other); len(left) != 0 {
		t.Errorf("status made %v", left)
	}
	if _, _, err := config.EnsureCredentials(other); err != nil {
		t.Fatal(err)
	}
	if code, _, errOut := run(t, Deps{}, "status", "--data-dir", other, "--admin-listen", addr); code != ExitFailed || !strings.Contains(errOut, "rejected the root credentials") {
		t.Errorf("other keys: exit %d %s", code, errOut)
	}
	for _, at := range []string{"http://" + addr, "http://" + addr + "/", "HTTP://" + addr} {
		for _, args := range [][]string{{"status", "--data-dir", dir, "--admin-listen", at}, {"verify", "--data-dir", dir, "--admin-listen", at}, {"verify", "--data-dir", dir, "--admin", at}, {"health", "--admin", at}} {
			if code, _, errOut := run(t, Deps{}, args...); code != ExitOK {
				t.Errorf("%q: exit %d %s", args, code, errOut)
			}
		}
	}
	if code, _, errOut := run(t, Deps{}, "status", "--data-dir", dir, "--admin-listen", ports.Reserve(t)); code != ExitFailed || !strings.Contains(errOut, "check that it is running") {
		t.Errorf("nobody there: exit %d %s", code, errOut)
	}
}

func TestVerify(t *testing.T) {
	b := &backend{}
	dir, addr := running(t, b)
	offline := 0
	d := Deps{VerifyOffline: func(_ context.Context, cfg config.Config, _ func(status.Progress)) (status.Report, error) {
		offline++
		if cfg.DataDir != dir || cfg.Zones != 3 {
			t.Errorf("offline with %+v", cfg)
		}
		return status.Report{Found: 1, Problems: []status.Problem{{Kind: "shard missing", Bucket: "b", Key: "k"}}}, nil
	}}
	args := []string{"verify", "--data-dir", dir, "--zones", "3", "--admin-listen"}
	if code, out, errOut := run(t, d, append(args, addr)...); code != ExitOK || !strings.Contains(out, "clean") || offline != 0 {
		t.Fatalf("online: exit %d\n%s%s", code, out, errOut)
	}
	b.report = status.Report{Found: 2}
	if code, _, errOut := run(t, d, append(args, addr)...); code != ExitProblems || errOut != "" {
		t.Errorf("problems: exit %d %s", code, errOut)
	}
	if code, out, errOut := run(t, d, append(args, addr, "--repair")...); code != ExitOK || !strings.Contains(out, "2 of them repaired") {
		t.Errorf("all mended: exit %d %s%s", code, out, errOut)
	}
	b.report.Found = 3
	if code, _, errOut := run(t, d, append(args, addr, "--repair")...); code != ExitProblems || errOut != "" {
		t.Errorf("one is left: exit %d %s", code, errOut)
	}
	if code, _, _ := run(t, d, append(args, ports.Reserve(t), "--repair")...); code != ExitFailed || offline != 0 {
		t.Errorf("--repair without a server: exit %d, %d times offline", code, offline)
	}
	if code, _, _ := run(t, d, append(args, addr, "--repair", "--offline")...); code != ExitUsage {
		t.Errorf("--repair --offline: exit %d", code)
	}
	if code, out, _ := run(t, d, append(args, addr, "--sample", "7")...); code != ExitOK || !strings.Contains(out, "a sample of 7 B") {
		t.Errorf("--sample: exit %d\n%s", code, out)
	}
	if code, _, _ := run(t, d, append(args, ports.Reserve(t), "--sample", "7")...); code != ExitFailed || offline != 0 {
		t.Errorf("--sample without a server: exit %d, %d times offline", code, offline)
	}
	for _, flags := range [][]string{{addr, "--sample=-1"}, {addr, "--sample=1", "--offline"}} {
		if code, _, _ := run(t, d, append(args, flags...)...); code != ExitUsage {
			t.Errorf("%v: exit %d", flags, code)
		}
	}
	if code, out, _ := run(t, d, append(args, addr, "--offline")...); code != ExitProblems || offline != 1 || !strings.Contains(out, `shard missing: b/"k"`) {
		t.Errorf("--offline: exit %d\n%s", code, out)
	}
	if code, _, errOut := run(t, d, append(args, ports.Reserve(t))...); code != ExitProblems || offline != 2 || !strings.Contains(errOut, "opening the drive directories") {
		t.Errorf("no server: exit %d %s", code, errOut)
	}
	d.VerifyOffline = func(context.Context, config.Config, func(status.Progress)) (status.Report, error) {
		return status.Report{}, errors.New("locked by another process")
	}
	if code, _, errOut := run(t, d, append(args, ports.Reserve(t))...); code != ExitFailed || !strings.Contains(errOut, "locked") {
		t.Errorf("cannot: exit %d %s", code, errOut)
	}
}
