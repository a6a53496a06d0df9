package cli

import (
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"cairn/server/config"
)

// serving is a server that ends at once; it keeps how it was started.
func serving(served *[]config.Config) Deps {
	return Deps{Serve: func(_ context.Context, cfg config.Config, _ *slog.Logger) error {
		*served = append(*served, cfg)
		return nil
	}}
}

// TestFirstStartShowsTheKeys to who started the server in a terminal, until a start makes a store; the next ones say
// how to see them.
func TestFirstStartShowsTheKeys(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	var served []config.Config
	d := serving(&served)
	d.Terminal = true
	code, out, errOut := run(t, d, "server", "--data-dir", dir, "--listen", ":9123", "--zones", "3")
	if code != ExitOK {
		t.Fatalf("exit %d: %s", code, errOut)
	}
	m := regexp.MustCompile(`export AWS_ACCESS_KEY_ID=(\S{20}) AWS_SECRET_ACCESS_KEY=(\S{40})\n    export AWS_ENDPOINT_URL=http://127.0.0.1:9123 AWS_DEFAULT_REGION=us-east-1\n    aws s3 ls\n`).FindStringSubmatch(out)
	if m == nil || served[0].RootAccessKey != m[1] || served[0].RootSecretKey != m[2] {
		t.Fatalf("the lines to paste are not there or have other keys:\n%s", out)
	}
	if !strings.Contains(out, "3 drives in 3 zones") {
		t.Errorf("first line:\n%s", out)
	}
	if _, out, _ = run(t, d, "server", "--data-dir", dir); !strings.Contains(out, m[2]) {
		t.Errorf("a start after one that made no store:\n%s", out)
	}
	if err := os.WriteFile(filepath.Join(dir, "drives.json"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	_, out, _ = run(t, d, "server", "--data-dir", dir)
	if strings.Contains(out, m[2]) || !strings.Contains(out, filepath.Join(dir, config.CredentialsFile)) || !strings.Contains(out, "cairn credentials --data-dir "+dir) {
		t.Errorf("second start:\n%s", out)
	}
	if served[2].RootSecretKey != m[2] {
		t.Error("second start has other keys")
	}
	t.Setenv("CAIRN_ROOT_ACCESS_KEY", "MYKEY")
	t.Setenv("CAIRN_ROOT_SECRET_KEY", "my-secret-key")
	_, out, _ = run(t, d, "server", "--data-dir", dir)
	if strings.Contains(out, "my-secret-key") || served[3].RootSecretKey != "my-secret-key" {
		t.Errorf("keys of the environment:\n%s", out)
	}
}

// TestLogShowsNoKeys: a log is told where the keys are, and the command that it names shows them, also after a first
// start that failed.
func TestLogShowsNoKeys(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "the data")
	var served []config.Config
	code, out, log := run(t, serving(&served), "server", "--data-dir", dir, "--listen", ":9123")
	if code != ExitOK || out != "" || strings.Contains(log, served[0].RootSecretKey) || strings.Contains(log, served[0].RootAccessKey) {
		t.Fatalf("exit %d\n%s%s", code, out, log)
	}
	m := regexp.MustCompile(`cairn (credentials .*)"`).FindStringSubmatch(log)
	if m == nil {
		t.Fatalf("no command in\n%s", log)
	}
	words, err := exec.Command("sh", "-c", `printf '%s\n' `+m[1]).Output()
	if err != nil {
		t.Fatal(err)
	}
	code, out, errOut := run(t, Deps{}, strings.Split(strings.TrimSpace(string(words)), "\n")...)
	if code != ExitOK || !strings.Contains(out, served[0].RootSecretKey) || !strings.Contains(out, "http://127.0.0.1:9123 ") {
		t.Errorf("exit %d\n%s%s", code, out, errOut)
	}
}

func TestCredentials(t *testing.T) {
	dir := t.TempDir()
	keys, _, err := config.EnsureCredentials(dir)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "cairn.yaml")
	if err := os.WriteFile(file, []byte("data-dir: "+dir+"\nlisten: :9123\nregion: eu-north-1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	code, out, errOut := run(t, Deps{}, "credentials", "--config", file)
	if code != ExitOK || !strings.Contains(out, filepath.Join(dir, config.CredentialsFile)) {
		t.Fatalf("exit %d\n%s%s", code, out, errOut)
	}
	// A shell can take in all of it.
	text, err := exec.Command("sh", "-c", out+`echo "$AWS_ACCESS_KEY_ID $AWS_SECRET_ACCESS_KEY $AWS_ENDPOINT_URL $AWS_DEFAULT_REGION"`).CombinedOutput()
	if want := keys.AccessKey + " " + keys.SecretKey + " http://127.0.0.1:9123 eu-north-1\n"; err != nil || string(text) != want {
		t.Errorf("%q %v, want %q", text, err, want)
	}
	_, out, _ = run(t, Deps{}, "credentials", "--config", file, "--json")
	var shown shownCredentials
	if err := json.Unmarshal([]byte(out), &shown); err != nil || shown != (shownCredentials{keys.AccessKey, keys.SecretKey, "http://127.0.0.1:9123", "eu-north-1", filepath.Join(dir, config.CredentialsFile)}) {
		t.Errorf("%+v %v", shown, err)
	}
	t.Setenv("CAIRN_ROOT_ACCESS_KEY", "MYKEY")
	t.Setenv("CAIRN_ROOT_SECRET_KEY", "it's$HOME")
	_, out, _ = run(t, Deps{}, "credentials", "--data-dir", dir)
	if !strings.Contains(out, "from CAIRN_ROOT_ACCESS_KEY") || !strings.Contains(out, "contains different credentials") || strings.Contains(out, keys.SecretKey) {
		t.Errorf("keys of the environment:\n%s", out)
	}
	if text, err := exec.Command("sh", "-c", out+`echo "$AWS_SECRET_ACCESS_KEY"`).CombinedOutput(); err != nil || string(text) != "it's$HOME\n" {
		t.Errorf("%q %v", text, err)
	}
}

// TestCredentialsElsewhere: who names no place is told of the others that there are; none is made.
func TestCredentialsElsewhere(t *testing.T) {
	t.Chdir(t.TempDir())
	if code, _, errOut := run(t, Deps{}, "credentials"); code != ExitFailed || !strings.Contains(errOut, "--data-dir") || strings.Contains(errOut, "data-dev") {
		t.Errorf("exit %d %s", code, errOut)
	}
	if _, _, err := config.EnsureCredentials(devDataDir); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"credentials", "status"} {
		if code, _, errOut := run(t, Deps{}, command); code != ExitFailed || !strings.Contains(errOut, "--data-dir ./data-dev") {
			t.Errorf("%s: exit %d %s", command, code, errOut)
		}
	}
	if left, _ := os.ReadDir("."); len(left) != 1 {
		t.Errorf("made: %v", left)
	}
}
