//go:build e2e

package e2e

import (
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestCommandsShowUserTextAsText: clients can neither forge lines nor send escape sequences to an operator's terminal.
func TestCommandsShowUserTextAsText(t *testing.T) {
	t.Parallel()
	const text, want = "\x1b[31m\u009b\u202e\r\nforged", `\u001b[31m\u009b\u202e\r\nforged`
	drive := filepath.Join(t.TempDir(), "drive")
	if err := os.Mkdir(drive, 0o755); err != nil {
		t.Fatal(err)
	}
	p := start(t, "--drive", "path="+drive)
	bucket := newBucket(t, p.endpoint)
	put(t, p.client(), bucket, text, make([]byte, 200_000))
	denied, _ := visitURL(t, p.url()+"/"+bucket+"/"+url.PathEscape(text))
	if code, out, errOut := p.admins("keys", "create", "--alias", "odd", "--description", text); code != 0 {
		t.Fatalf("exit %d\n%s%s", code, out, errOut)
	}
	bin, err := build()
	if err != nil {
		t.Fatal(err)
	}
	env := append(os.Environ(), "CAIRN_DATA_DIR="+p.data, "CAIRN_ADMIN_LISTEN="+p.admin)
	check := func(args ...string) {
		t.Helper()
		for _, args := range [][]string{args, append(args, "--json")} {
			if out := command(t, env, p.data, bin, args...); !strings.Contains(out, want) || strings.ContainsAny(out, "\x1b\u009b\u202e\r") {
				t.Errorf("%q prints %q, want only the escaped text %s", args, out, want)
			}
		}
	}
	check("auth", "explain", denied.Header.Get("X-Amz-Request-Id"))
	check("keys", "list")
	check("keys", "show", "alias/odd")
	if _, _, errOut := p.admins("keys", "show", text); !strings.Contains(errOut, "forged") || strings.Contains(errOut, "\nforged") || strings.Contains(errOut, "\x1b") {
		t.Errorf("the error is %q, want the name of the key as text", errOut)
	}
	p.stop(time.Minute)
	check("salvage", "list", drive)
}
