//go:build e2e

package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// TestDocsAccessCommandsWork runs every command of docs/guides/access.md, word for word but for addresses, in one shell, as
// somebody who reads the page from its beginning to its end. What the page says of a command's answer must be so.
func TestDocsAccessCommandsWork(t *testing.T) {
	t.Parallel()
	cli, knows := awsPath(t)
	if !knows {
		tier.Unavailable(t, "aws-cli before 1.29 and 2.13 asks AWS itself for the sessions of profiles with a role")
	}
	cli = readyAWS(t, cli)
	text, err := os.ReadFile(testkit.RepoPath("docs", "guides", "access.md"))
	if err != nil {
		t.Fatal(err)
	}
	var commands strings.Builder
	for _, m := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllSubmatch(text, -1) {
		commands.Write(m[1])
	}
	commands.WriteString(told(t, "recipe website"))
	verdict := regexp.MustCompile(`(?m)^cairn auth explain .*# (ALLOWED|DENIED)$`)
	var want []string
	for _, m := range verdict.FindAllStringSubmatch(commands.String(), -1) {
		want = append(want, m[1])
	}
	if len(want) < 5 {
		t.Fatalf("the page has only %d answers", len(want))
	}

	address := freePorts(t, 1)[0]
	p := start(t, "--website-listen", address, "--website-domain", "localhost")
	login := startDex(t)
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "token"), []byte(login.Token), 0o600); err != nil {
		t.Fatal(err)
	}
	bin, err := build()
	if err != nil {
		t.Fatal(err)
	}
	script := strings.NewReplacer("login.example.com --client-id-list cairn", strings.TrimPrefix(login.URL, "https://")+" --client-id-list cairn --thumbprint-list "+login.Thumbprint,
		"login.example.com", strings.TrimPrefix(login.URL, "https://"), "localhost:8080", "localhost"+address[strings.LastIndexByte(address, ':'):]).Replace(commands.String())
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute) // aws-cli needs half a second of a processor to start
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-xeuo", "pipefail", "-c", script)
	cmd.Dir = dir
	cmd.Env = append(p.env(), "PATH="+filepath.Dir(bin)+":"+filepath.Dir(cli)+":"+os.Getenv("PATH"), "CAIRN_DATA_DIR="+p.data, "CAIRN_LISTEN="+p.host, "CAIRN_ADMIN_LISTEN="+p.admin,
		"HOME="+dir, // where aws-cli remembers sessions of roles, which are called the same in every store
		"AWS_CONFIG_FILE="+filepath.Join(dir, "config"), "AWS_SHARED_CREDENTIALS_FILE="+filepath.Join(dir, "credentials"), "NO_PROXY=127.0.0.1,.localhost")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	var got []string
	for _, m := range regexp.MustCompile(`(?m)^(ALLOWED|DENIED): `).FindAllStringSubmatch(string(out), -1) {
		got = append(got, m[1])
	}
	if !slices.Equal(got, want) {
		t.Errorf("the answers are %q, and the page says %q\n%s", got, want, out)
	}
	if !strings.Contains(string(out), "\n<h1>Hello</h1>\n") {
		t.Errorf("there is no website\n%s", out)
	}
}

// identityProvider is a running provider of OpenID Connect, with a token of its one user.
type identityProvider struct {
	URL, Thumbprint, Token string

	in  io.Writer
	out *bufio.Reader
}

// do sends Dex one of the commands of scripts/dex, and waits until it is done.
func (p *identityProvider) do(t *testing.T, command string) {
	t.Helper()
	if _, err := io.WriteString(p.in, command+"\n"); err != nil {
		t.Fatal(err)
	}
	p.await(t, command)
}

// await reads the state that Dex prints at its start and after each command.
func (p *identityProvider) await(t *testing.T, what string) {
	t.Helper()
	line, err := p.out.ReadBytes('\n')
	if err == nil {
		err = json.Unmarshal(line, p)
	}
	if err != nil {
		t.Fatalf("Dex does not %s: %v", what, err)
	}
}

// startDex builds and starts Dex, which runs until the test ends. Browsers may come back with a code to the URLs.
func startDex(t *testing.T, back ...string) (p identityProvider) {
	t.Helper()
	source, path := testkit.RepoPath("test", "e2e", "scripts", "dex"), filepath.Join(t.TempDir(), "dex")
	command(t, os.Environ(), source, "go", "build", "-o", path, ".")
	module := strings.TrimSpace(command(t, os.Environ(), source, "go", "list", "-m", "-f", "{{.Dir}}", "github.com/dexidp/dex"))
	cmd := exec.Command(path, append([]string{freePorts(t, 1)[0], filepath.Join(module, "web")}, back...)...)
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	var log strings.Builder
	cmd.Stderr = &log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		in.Close() // which ends it
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("Dex's log:\n%.5000s", log.String())
		}
	})
	p.in, p.out = in, bufio.NewReader(out)
	p.await(t, "start")
	return p
}
