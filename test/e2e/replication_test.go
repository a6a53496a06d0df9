//go:build e2e

package e2e

import (
	"bufio"
	"context"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"cairn/server/admin"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// TestDocsReplicationCommandsWork runs every command of docs/guides/replication.md and docs/guides/standby.md,
// word for word but for addresses, in one shell and with two servers behind TLS. Comments in the pages direct it:
//
//	# on east                 the following commands go to that store
//	# west fails              its process is killed
//	# west returns            it is started again
//	# west is replaced        an empty store with other credentials takes its address
//	# register both again     the block that exchanges the root credentials is repeated
//	COMMAND  # prints: TEXT   a line of the command's output begins with TEXT
//	COMMAND  # fails: TEXT    the command fails, and its output contains TEXT
func TestDocsReplicationCommandsWork(t *testing.T) {
	t.Parallel()
	text := []byte(testkit.ReadPage(t, "docs/guides/replication.md") + testkit.ReadPage(t, "docs/guides/standby.md"))
	bin, err := build()
	if err != nil {
		t.Fatal(err)
	}
	script := ""
	for _, m := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllSubmatch(text, -1) {
		if !strings.HasPrefix(string(m[1]), "# ") {
			t.Fatalf("the block does not say where it runs:\n%s", m[1])
		}
		script += string(m[1])
	}
	script = replaced(t, script, "# register both again\n", documented(t, "guides/standby.md", "sh", "> west.keys"))
	dir, stores := t.TempDir(), map[string]*process{"west": start(t), "east": start(t)}
	describe := func(name string) {
		p := stores[name]
		env := fmt.Sprintf("export AWS_ACCESS_KEY_ID='%s' AWS_SECRET_ACCESS_KEY='%s' AWS_ENDPOINT_URL=%s CAIRN_DATA_DIR='%s' CAIRN_ADMIN_LISTEN=%s\n", p.access, p.secret, p.url(), p.data, p.admin)
		if err := os.WriteFile(filepath.Join(dir, name+".env"), []byte(env), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for name, p := range stores {
		describe(name)
		script = strings.ReplaceAll(script, "--endpoint https://s3."+name+".example.com", behindTLS(t, p, filepath.Join(dir, name+".pem")))
		script = strings.ReplaceAll(script, "# on "+name+"\n", ". ./"+name+".env\n")
	}
	if m := regexp.MustCompile(`(?m)^.*(--endpoint\S* https://s3\.|^# on ).*$`).FindString(script); m != "" {
		t.Fatalf("this is neither west nor east: %s", m)
	}
	prints := regexp.MustCompile(`(?m)^([^#\n]+?) +# prints: ([^'\n]+)$`)
	if n := len(prints.FindAllString(script, -1)); n < 2 {
		t.Fatalf("the page says of only %d commands what they print", n)
	}
	script = prints.ReplaceAllString(script, `{ $1; } | tee said; grep -q -e '^$2' said`)
	script = regexp.MustCompile(`(?m)^([^#\n]+?) +# fails: ([^'\n]+)$`).ReplaceAllString(script, `if { $1; } 2>&1 | tee said; then exit 1; fi; grep -qF -e '$2' said`)
	script = regexp.MustCompile(`(?m)^# (west|east) (?:is )?(fails|returns|replaced)$`).ReplaceAllString(script, `echo '@@ $1 $2'; read -r`)

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-xeuo", "pipefail", "-c", script)
	cmd.Dir, cmd.Env = dir, append(stores["west"].env(), "PATH="+filepath.Dir(bin)+":"+awsOnPath(t)+":"+os.Getenv("PATH"), "HOME="+dir)
	proceed, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	output, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var said strings.Builder
	for lines := bufio.NewScanner(output); lines.Scan(); {
		fmt.Fprintln(&said, lines.Text())
		if words := strings.Fields(lines.Text()); len(words) == 3 && words[0] == "@@" {
			switch p := stores[words[1]]; words[2] {
			case "fails":
				p.kill()
			case "returns":
				p.start()
			default:
				p.kill()
				p.data = filepath.Join(t.TempDir(), "data")
				p.start()
				describe(words[1])
			}
			fmt.Fprintln(proceed)
		}
	}
	if err := cmd.Wait(); err != nil {
		t.Fatalf("want the commands of replication.md to succeed, got %v\n%s", err, &said)
	}
	t.Logf("%s", &said)
	testkit.Excerpts(t)(said.String())
}

// Releases before 0.3.0 take the test of a site for another request, and are still recognized.
func TestSiteOfAnOlderReleaseIsRecognized(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	p := start(t)
	client := &admin.Client{Base: "http://" + p.admin, AccessKey: p.access, SecretKey: p.secret}
	for _, from := range convertedReleases() {
		old := prepare(t).runs(from.binary)
		old.start()
		_, err := admin.PutSite.Call(t.Context(), client, admin.PutSiteRequest{Name: "old", Spec: &admin.SiteSpec{Endpoint: old.url(), NoTLS: true, AccessKey: old.access, SecretKey: old.secret}})
		if err == nil || !strings.Contains(err.Error(), "upgrade it") {
			t.Error(err)
		}
	}
}

// behindTLS starts a proxy with TLS in front of a server, and returns the flags with which it is registered as a site.
func behindTLS(t *testing.T, p *process, caFile string) string {
	t.Helper()
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: p.host})
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	front := httptest.NewTLSServer(proxy)
	t.Cleanup(front.Close)
	if err := os.WriteFile(caFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: front.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	return "--endpoint " + front.URL + " --ca " + caFile
}
