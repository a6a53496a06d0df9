//go:build e2e

package e2e

import (
	"crypto/rand"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"

	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// checkLooks checks a page in both themes and on a phone.
func (p *person) checkLooks(name string) {
	p.t.Helper()
	for _, look := range []struct {
		name  string
		width int
		dark  bool
	}{{"-dark", 1280, true}, {"-phone", 390, false}, {"", 1280, false}} {
		p.size(look.width, 800)
		p.dark(look.dark)
		p.checkPage(name + look.name)
		p.shot(name + look.name)
	}
	p.fits(name)
}

// answers makes the page get another result for the status. change is a script that alters s.
func (p *person) answers(change string) {
	p.t.Helper()
	if err := p.run(`(() => { const plain = fetch; window.fetch = async (url, how) => {
		const resp = await plain(url, how);
		if (!url.includes('v1/status')) return resp;
		const s = await resp.json();
		`+change+`;
		return Response.json(s);
	}; })()`, nil); err != nil {
		p.t.Fatal(err)
	}
}

func TestConsoleFirstTenMinutes(t *testing.T) {
	tier.Release(t)
	at, dir := freePorts(t, 1)[0], t.TempDir()
	args := []string{"--console-listen", at}
	for _, disk := range []string{"disk1", "disk2", "disk3"} {
		path := filepath.Join(dir, disk, "cairn")
		if err := os.MkdirAll(path, 0o755); err != nil {
			t.Fatal(err)
		}
		args = append(args, "--drive", "path="+path+",zone=a")
	}
	p := start(t, args...)
	bucket := newBucket(t, p.endpoint)
	put(t, p.client(), bucket, "notes.txt", []byte("notes"))
	w := arrives(startChrome(t), "http://"+at+"/", 1280, p.access, p.secret)
	w.see("http://" + p.host)
	w.until("the free space", `/Free space\s+[\d.]+ [MGT]iB/.test(document.body.innerText)`)
	w.checkLooks("first-page")

	w.starts("#/b/" + bucket)
	w.until("the file", `document.querySelector('.entry .name a')`)
	w.run(`document.querySelector('.entry .name a').focus(); document.activeElement.click()`, nil)
	w.until("the focus in the details", `document.activeElement.matches('.details h2')`)
	w.do("Input.dispatchKeyEvent", map[string]any{"type": "rawKeyDown", "key": "Escape", "windowsVirtualKeyCode": 27})
	w.until("the focus on the file again", `document.activeElement.matches('.entry .name a') && document.querySelector('.details').hidden`)

	wantDownload := func(want int) {
		t.Helper()
		if resp, _ := visitURL(t, "http://"+p.host+"/"+bucket+"/notes.txt"); resp.StatusCode != want {
			t.Errorf("a download without a key returns %d, want %d", resp.StatusCode, want)
		}
	}
	w.starts("#/settings/" + bucket + "?tab=access")
	w.run(`document.querySelector('#public').focus(); document.activeElement.click()`, nil)
	w.see("without a key. That includes")
	w.checkLooks("public-warning")
	wantDownload(http.StatusForbidden)
	w.click("Make public")
	w.until("the switch is on", `document.querySelector('#public:checked') && !document.querySelector('dialog[open]')`)
	w.checkLooks("public")
	wantDownload(http.StatusOK)
	w.run(`document.querySelector('#public').click()`, nil)
	w.until("the switch is off", `document.querySelector('#public:not(:checked)')`)
	wantDownload(http.StatusForbidden)

	w.answers(`s.moves = [{kind: 'repair', bytes_left: 3e11, bytes_done: 2e11, bytes_per_second: 1e8, seconds: 3000}]`)
	w.starts("#/store")
	w.until("names that differ", `[...document.querySelectorAll('.drive small')].map((e) => e.innerText).join() === 'disk1,disk2,disk3'`)
	w.see("About 50 minutes left, until")
	w.until("folded details", `!/GLACIER|Writes\/s/.test(document.body.innerText)`)
	w.checkLooks("progress")
	w.click("Empty storage classes")
	w.see("GLACIER")
	w.click("Metadata load")
	w.see("Writes/s")
}

func TestConsoleShowsWhyAFullStoreRejectsAnUpload(t *testing.T) {
	tier.Release(t)
	at, disk := freePorts(t, 1)[0], t.TempDir()
	if err := syscall.Mount("none", disk, "tmpfs", 0, "size=512m"); err != nil {
		t.Fatalf("cannot mount a small file system, which needs root: %v", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(disk, syscall.MNT_DETACH) })
	p := start(t, "--console-listen", at, "--drive", "path="+disk)
	bucket, file := newBucket(t, p.endpoint), filepath.Join(t.TempDir(), "film.bin")
	film := make([]byte, 20<<20)
	rand.Read(film) // never fails
	if err := os.WriteFile(file, film, 0o644); err != nil {
		t.Fatal(err)
	}
	w := arrives(startChrome(t), "http://"+at+"/", 1280, p.access, p.secret)
	fillUp(t, disk)
	w.starts("#/store")
	w.until("the drive is full", `document.querySelector('.drive.warn')?.innerText.includes('full')`)
	w.starts("#/b/" + bucket)
	w.files("input[type=file]:not([webkitdirectory])", file)
	w.see("1 file not uploaded")
	w.until("the reason", `/space|full|storage/i.test(document.querySelector('.uploads .problem').innerText)`)
	w.trouble() // the browser notes the 507
	w.checkLooks("upload-refused")
}

func TestConsoleWithoutAMajorityShowsRootOnlyTheStatus(t *testing.T) {
	tier.Release(t)
	c := startNodes(t, 3, 1, "--console-listen", "127.0.0.1:0")
	p, b := c.all[0], startChrome(t)
	home := func() string {
		log, err := os.ReadFile(p.log.Name())
		at := regexp.MustCompile(`console=(http://\S+)`).FindAllSubmatch(log, -1)
		if at == nil {
			t.Fatalf("the log names no console (%v):\n%s", err, log)
		}
		return string(at[len(at)-1][1]) + "/"
	}
	access, secret := p.addUser("ann", c.bucket, "", true)
	before := arrives(b, home(), 1280, p.access, p.secret)
	before.starts("#/store")
	c.all[1].kill()
	c.all[2].kill()
	before.see("As node a1 sees it")

	w := &person{tab: b.tab(1280, 800)}
	w.atStart(countRequests)
	w.open(home())
	w.fill("User or access key", access)
	w.fill("Password or secret key", secret)
	w.until("the form works", `!document.querySelector('form.sign-in button:disabled')`)
	w.click("Sign in")
	w.see("only root can sign in")
	w.trouble()
	w.signIn(p.access, p.secret)
	w.see("As node a1 sees it")
	w.checkLooks("no-majority")
	for _, tab := range []*person{before, w} {
		var got string
		err := tab.run(`Promise.all(['admin/v1/workers', 'admin/v1/status/../workers', 's3'].map((path) =>
			fetch('api/' + path, {headers: {'X-Cairn-Console': '1'}}).then((r) => r.status))).then(String)`, &got)
		if err != nil || got != "503,503,503" {
			t.Errorf("other requests return %s (%v), want 503 for all", got, err)
		}
	}
	w.click("Sign out")
	w.until("the form", `document.querySelector('main.door form.sign-in')?.checkVisibility()`)

	p.kill() // so that it has no keys of sessions in memory
	p.launch()
	wait.Until(t, clusterMax, "the console of the restarted node", func() bool {
		resp, err := http.Get(home())
		return err == nil && resp.Body.Close() == nil
	})
	w.open(home())
	w.signIn(p.access, p.secret)
	w.see("Status only")
	w.shot("no-majority-restarted")
	c.all[1].launch()
	w.until("the sign-in after the outage", `document.querySelector('form.sign-in')?.checkVisibility()`)
}
