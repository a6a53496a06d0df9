//go:build e2e

package e2e

import (
	"archive/zip"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"cairn/test/testkit/tier"
)

// saves has the browser put what this tab downloads into a folder, and answers it.
func (p *tab) saves() string {
	p.t.Helper()
	dir := p.t.TempDir()
	var at struct {
		TargetInfo struct{ BrowserContextID string }
	}
	err := p.call(p.session, "Target.getTargetInfo", nil, &at)
	if err == nil {
		err = p.chrome.call("", "Browser.setDownloadBehavior", map[string]any{"behavior": "allow", "browserContextId": at.TargetInfo.BrowserContextID, "downloadPath": dir}, nil)
	}
	if err != nil {
		p.t.Fatal(err)
	}
	return dir
}

// saved waits for an archive and answers what is in its files.
func (p *tab) saved(path string) map[string]string {
	p.t.Helper()
	for end := time.Now().Add(browserMax); ; time.Sleep(50 * time.Millisecond) {
		if _, err := os.Stat(path); err == nil { // it has another name until all is there
			break
		}
		if time.Now().After(end) {
			there, _ := filepath.Glob(filepath.Join(filepath.Dir(path), "*"))
			p.t.Fatalf("the browser saves no %s, only %q; errors %q", filepath.Base(path), there, p.trouble())
		}
	}
	z, err := zip.OpenReader(path)
	if err != nil {
		p.t.Fatal(err)
	}
	defer os.Remove(path) // the next one has the same name
	defer z.Close()
	got := map[string]string{}
	for _, f := range z.File {
		r, err := f.Open()
		if err != nil {
			p.t.Fatal(err)
		}
		b, err := io.ReadAll(r)
		if err != nil {
			p.t.Fatal(err)
		}
		got[f.Name] = string(b)
	}
	return got
}

// TestConsoleDownloadsChosen: what is chosen comes as one archive, whatever it is called, and after a new sign-in if
// the session has ended. The console has another name than that of this machine, and no TLS: browsers say less of where
// a form comes from then.
func TestConsoleDownloadsChosen(t *testing.T) {
	tier.Release(t)
	at := freePorts(t, 1)[0]
	p := start(t, "--console-listen", at)
	c := p.client()
	bucket := newBucket(t, p.endpoint)
	want := map[string]string{"odd/_/twice": "", "odd/__/up": "", "odd/<b>&amp;%20+?#.txt": "", "odd/line\nfeed": "", "odd/\u202etxt.exe": "", "odd/" + strings.Repeat("ü", 115): ""}
	for key, name := range map[string]string{"odd//twice": "odd/_/twice", "odd/../up": "odd/__/up", "odd/<b>&amp;%20+?#.txt": "odd/<b>&amp;%20+?#.txt", "odd/line\nfeed": "odd/line\nfeed",
		"odd/\u202etxt.exe": "odd/\u202etxt.exe", "odd/" + strings.Repeat("ü", 510): "odd/" + strings.Repeat("ü", 115)} {
		want[name] = "of " + key
		put(t, c, bucket, key, []byte(want[name]))
	}
	put(t, c, bucket, "odd/unwanted", []byte("this was not chosen"))
	_, port, _ := net.SplitHostPort(at)
	w := startChrome(t, "--host-resolver-rules=MAP console.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1").tab(1280, 800)
	dir := w.saves()
	w.open("http://console.test:" + port + "/")
	w.signIn(p.access, p.secret)
	w.trouble() // the browser notes that there is no TLS
	w.visit("#/b/" + bucket + "?p=odd%2F")
	w.click("Select unwanted")
	w.click(fmt.Sprint("Select all ", len(want)+1))
	w.click("Select unwanted")
	w.see(fmt.Sprint(len(want), " selected"))
	w.checkPage("what is chosen")
	w.shot("chosen")
	w.click("Download")
	if got := w.saved(filepath.Join(dir, "odd.zip")); !maps.Equal(got, want) {
		t.Errorf("saved %q\nwant %q", got, want)
	}

	if err := w.run(`fetch('api/session', {method: 'DELETE', headers: {'X-Cairn-Console': '1'}})`, nil); err != nil {
		t.Fatal(err)
	}
	w.click("Download")
	w.see("Your session has expired")
	w.trouble() // the browser notes the 401
	w.fill("User or access key", p.access)
	w.fill("Password or secret key", p.secret)
	w.click("Sign in")
	if got := w.saved(filepath.Join(dir, "odd.zip")); !maps.Equal(got, want) {
		t.Errorf("saved %q\nwant %q", got, want)
	}
	w.checkPage("after a new sign-in")
}
