//go:build e2e

package e2e

import (
	"bytes"
	"fmt"
	"image"
	"image/color"
	"image/jpeg"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/test/testkit/tier"
)

// signIn signs in at the console's first page.
func (p *tab) signIn(name, secret string) {
	p.t.Helper()
	p.fill("User or access key", name)
	p.fill("Password or secret key", secret)
	p.until("the form works", `!document.querySelector('form.sign-in button:disabled')`)
	p.click("Sign in")
	p.until("the first page", `document.querySelector('nav') && document.querySelector('main h1')`)
}

// TestConsole has a browser do what people come for: objects up, looked at, shared, deleted and back; rules after their
// simulation; a user who may only read.
func TestConsole(t *testing.T) {
	t.Parallel()
	at := freePorts(t, 1)[0]
	p := start(t, "--console-listen", at, "--zones", "3", "--drives-per-zone", "2")
	c := p.client()
	b := startChrome(t)
	w := b.tab(1280, 800)
	home := "http://" + at + "/"
	w.open(home)
	w.see("Where are my keys?")
	w.checkPage("sign in")
	w.checkKeyboard("sign in")
	w.shot("sign-in")
	w.fill("User or access key", p.access)
	w.fill("Password or secret key", "wrong")
	w.click("Sign in")
	w.see("The access key or its secret is wrong")
	w.trouble() // the browser notes the 401
	w.signIn(p.access, p.secret)
	w.checkPage("no buckets")

	w.click("Create bucket")
	w.fill("Name", "photos")
	w.click("Create bucket")
	w.see("This folder is empty")
	w.checkPage("an empty bucket")

	b.part(t, "upload", func(t *testing.T) { uploadFolder(t, w, c) })
	b.part(t, "keys", func(t *testing.T) { strangeKeys(t, w, c) })
	b.part(t, "look", func(t *testing.T) { lookAndShare(t, w, c) })
	b.part(t, "pictures", func(t *testing.T) { lookAtPictures(t, w, c) })
	b.part(t, "delete", func(t *testing.T) { deleteAndBack(t, w, c) })
	b.part(t, "rules", func(t *testing.T) { ruleAfterSimulation(t, w, c) })
	for name, hash := range map[string]string{"buckets": "#/buckets", "store": "#/store", "traffic": "#/traffic", "limits": "#/limits", "alarms": "#/alarms", "events": "#/events", "replication": "#/replication", "users": "#/users",
		"settings": "#/settings/photos", "access": "#/settings/photos?tab=access", "notifications": "#/settings/photos?tab=events", "website": "#/settings/photos?tab=website"} {
		w.visit(hash)
		time.Sleep(100 * time.Millisecond) // what comes after the first look
		w.checkPage(name)
		w.checkKeyboard(name)
		w.shot(name)
		w.dark(true)
		w.checkPage(name + " in the dark")
		w.shot(name + "-dark")
		w.size(390, 800)
		w.checkPage(name + " on a phone")
		w.shot(name + "-phone")
		w.size(1280, 800)
		w.dark(false)
	}
	b.part(t, "others", func(t *testing.T) { otherSites(t, w, home) })
	b.part(t, "reader", func(t *testing.T) { onlyReads(t, b, w, home) })
}

// visit goes to a page of the console and waits until it is shown.
func (p *tab) visit(hash string) {
	p.t.Helper()
	if err := p.run(`new Promise((ok) => { if (location.hash === `+js(hash)+`) ok(); addEventListener('hashchange', () => ok(), {once: true}); location.hash = `+js(hash)+`; })`, nil); err != nil {
		p.t.Fatal(err)
	}
	p.until("the page "+hash, `document.querySelector('main:not([aria-busy]) h1')`)
}

// awkward are names that a folder can have and that a page must show as text.
var awkward = []string{"plain.txt", "with space & ampersand.txt", "<script>alert(1)<script>.txt", "über 日本語.txt", "\u202egnp.exe", "a+b=c%20d#e?f.txt", "' onerror='alert(1).png"}

const largeFile = 200 << 20

func uploadFolder(t *testing.T, w *tab, c *s3.Client) {
	dir := filepath.Join(t.TempDir(), "trip")
	if err := os.MkdirAll(filepath.Join(dir, "day 1"), 0o755); err != nil {
		t.Fatal(err)
	}
	for _, name := range awkward {
		if err := os.WriteFile(filepath.Join(dir, "day 1", name), []byte("this is "+name), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	large := filepath.Join(t.TempDir(), "large.bin")
	if err := os.WriteFile(large, bytes.Repeat([]byte("0123456789abcdef"), largeFile/16), 0o644); err != nil {
		t.Fatal(err)
	}
	w.files("input[webkitdirectory]", dir)
	w.files("input[type=file]:not([webkitdirectory])", large)
	w.until("some of it is sent", `document.querySelector('.uploads progress').value > 0`)
	w.offline(true)
	w.see("Waiting for the connection")
	w.offline(false)
	w.see("trip")
	w.until("all is uploaded", `document.querySelector('.uploads').hidden && [...document.querySelectorAll('.entry')].some((e) => e.innerText.includes('large.bin'))`)
	for _, name := range awkward {
		wantObject(t, c, "photos", "trip/day 1/"+name, []byte("this is "+name))
	}
	if head, err := c.HeadObject(t.Context(), &s3.HeadObjectInput{Bucket: aws.String("photos"), Key: aws.String("large.bin")}); err != nil || aws.ToInt64(head.ContentLength) != largeFile || !strings.Contains(aws.ToString(head.ETag), "-") {
		t.Errorf("the large file: %+v, %v", head, err)
	}
	w.trouble() // the browser notes what was cut off
	w.checkPage("objects")
	w.click("trip")
	w.click("day 1")
	w.see("with space & ampersand.txt")
	w.see("U+202E")
	w.checkPage("awkward names")
	w.shot("objects")
}

// strangeKeys are those that no folder can have. Each is listed, and opens.
func strangeKeys(t *testing.T, w *tab, c *s3.Client) {
	for _, key := range []string{"odd/" + strings.Repeat("ü", 510), "///", "odd/../up", "odd//twice", "odd/<img src=x onerror=alert(1)>", "odd/\u202etxt.exe\u200b", "odd/line\nfeed"} {
		put(t, c, "photos", key, []byte("of "+key))
		w.run(`location.hash = '#/b/photos?' + new URLSearchParams({p: `+js(key[:strings.LastIndexByte(key, '/')+1])+`, o: `+js(key)+`})`, nil)
		size := fmt.Sprint(len("of "+key), " B")
		if len(key) > 1000 {
			size = "1.0 KiB (1,027 bytes)"
		}
		w.until(fmt.Sprintf("the object %.40q", key), `document.querySelector('.entry') && [...document.querySelectorAll('.details dd')].some((e) => e.innerText === `+js(size)+`)`)
	}
	w.checkPage("strange keys")
	w.shot("strange")
	w.run(`location.hash = '#/b/photos?p=trip%2Fday+1%2F'`, nil)
}

// otherSites: a page of another origin can't frame the console, read from it or have it do anything for who has signed
// in there. Its address is of the same site, to which the browser sends the cookie.
func otherSites(t *testing.T, w *tab, home string) {
	other := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) {
		rw.Header().Set("Content-Type", "text/html")
		fmt.Fprintf(rw, `<!doctype html><iframe src=%q></iframe>`, home)
	}))
	defer other.Close()
	w.open(other.URL)
	w.until("the other page", `document.querySelector('iframe')`)
	var got []string
	if err := w.run(`Promise.all([
		fetch(`+js(home+"api/session")+`, {credentials: 'include'}).then((r) => r.text(), (e) => e.name),
		fetch(`+js(home+"api/iam")+`, {method: 'POST', mode: 'no-cors', credentials: 'include', body: new URLSearchParams({Action: 'CreateUser', Version: '2010-05-08', UserName: 'mallory'})}).then((r) => r.type, (e) => e.name),
	])`, &got); err != nil || len(got) != 2 || got[0] != "TypeError" {
		t.Errorf("another site is answered %q, %v", got, err)
	}
	if shown := strings.Join(w.trouble(), "\n"); !strings.Contains(shown, "frame") {
		t.Errorf("the console can be framed: %s", shown)
	}
	w.open(home)
	w.until("the console", `document.querySelector('main h1')`)
	var status int
	if err := w.run(`fetch('api/admin/v1/users/mallory', {headers: {'X-Cairn-Console': '1'}}).then((r) => r.status)`, &status); err != nil || status != http.StatusNotFound {
		t.Errorf("asked for a user that only another site wanted: %d, %v", status, err)
	}
	w.trouble()
}

func lookAndShare(t *testing.T, w *tab, c *s3.Client) {
	w.click("plain.txt")
	w.see("this is plain.txt")
	w.checkPage("an object")
	w.shot("object")
	w.click("Share")
	w.click("Create link")
	w.until("the link", `document.querySelector('#share-link')`)
	w.checkPage("a link")
	var link string
	if err := w.run(`document.querySelector('#share-link').value`, &link); err != nil {
		t.Fatal(err)
	}
	resp, err := http.Get(link + "?as=save")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if text, err := io.ReadAll(resp.Body); err != nil || string(text) != "this is plain.txt" {
		t.Errorf("%s: %s %q, %v", link, resp.Status, text, err)
	}
	w.click("Close")
}

// lookAtPictures: a picture is shown beside the list, in the light and in the dark.
func lookAtPictures(t *testing.T, w *tab, c *s3.Client) {
	const wide, high = 480, 300
	pic := image.NewRGBA(image.Rect(0, 0, wide, high))
	for y := range high {
		for x := range wide {
			at := color.RGBA{246, uint8(200 - y/3), uint8(140 - y/6), 255}
			if hills := 200 + 40*math.Sin(float64(x)/70) + 18*math.Sin(float64(x)/23); float64(y) > hills {
				at = color.RGBA{43, 66, 80, 255}
			} else if math.Hypot(float64(x-330), float64(y-110)) < 30 {
				at = color.RGBA{255, 243, 214, 255}
			}
			pic.Set(x, y, at)
		}
	}
	var file bytes.Buffer
	if err := jpeg.Encode(&file, pic, nil); err != nil {
		t.Fatal(err)
	}
	for i, name := range []string{"harbour.jpg", "hills/a.jpg", "lighthouse.jpg", "morning.jpg", "quay.jpg"} {
		body := append(file.Bytes(), make([]byte, 7919*i*i)...) // what comes behind a picture is not looked at
		if _, err := c.PutObject(t.Context(), &s3.PutObjectInput{Bucket: aws.String("photos"), Key: aws.String("2026/" + name), Body: bytes.NewReader(body), ContentType: aws.String("image/jpeg")}); err != nil {
			t.Fatal(err)
		}
	}
	w.run(`location.hash = '#/b/photos?p=2026%2F&o=2026%2Fmorning.jpg'`, nil)
	w.until("the picture", `document.querySelector('.preview img')?.naturalWidth === `+fmt.Sprint(wide))
	w.checkPage("a picture")
	w.shotForDocs("objects")
	w.dark(true)
	w.shotForDocs("objects-dark")
	w.dark(false)
	w.checkKeyboard("a picture")
}

func deleteAndBack(t *testing.T, w *tab, c *s3.Client) {
	w.run(`location.hash = '#/b/photos?p=trip%2Fday+1%2F'`, nil)
	w.until("the list", `!document.querySelector('.details:not([hidden])')`)
	w.click("Select plain.txt")
	w.until("two rows further", `(() => {
		const boxes = [...document.querySelectorAll('.entry input')];
		return boxes[boxes.findIndex((e) => e.getAttribute('aria-label') === 'Select plain.txt') + 2].dispatchEvent(new MouseEvent('click', {shiftKey: true}));
	})()`)
	w.see("3 selected")
	w.checkPage("several objects")
	w.click(fmt.Sprint("Select all ", len(awkward)))
	w.see(fmt.Sprint(len(awkward), " selected"))
	w.click("Clear selection")
	w.until("none is chosen", `!document.querySelector('.entry input:checked') && document.querySelector('.chosen').hidden`)
	w.click("Select plain.txt")
	w.click("Delete")
	w.until("the question", `document.querySelector('dialog[open] form')`)
	w.run(`document.querySelector('dialog[open] button[type=submit]').click()`, nil)
	w.until("it is gone", `!document.querySelector('dialog[open]') && ![...document.querySelectorAll('.entry')].some((e) => e.innerText.includes('plain.txt'))`)
	if _, err := get(t.Context(), c, "photos", "trip/day 1/plain.txt"); err == nil {
		t.Error("it is still there")
	}
	w.click("Show deleted")
	w.click("Restore plain.txt")
	w.see("Restored 1 file")
	wantObject(t, c, "photos", "trip/day 1/plain.txt", []byte("this is plain.txt"))
	w.checkPage("deleted objects")
}

func ruleAfterSimulation(t *testing.T, w *tab, c *s3.Client) {
	w.run(`location.hash = '#/settings/photos?tab=lifecycle'`, nil)
	w.click("Create rule")
	w.fill("Objects whose names begin with", "trip/")
	w.fill("Delete after days", "30")
	w.click("Show the effect")
	w.see("Nothing was changed")
	w.checkPage("a simulation")
	w.shot("lifecycle")
	if _, err := c.GetBucketLifecycleConfiguration(t.Context(), &s3.GetBucketLifecycleConfigurationInput{Bucket: aws.String("photos")}); err == nil {
		t.Error("the rule is there before it was saved")
	}
	w.click("Save")
	w.see("delete after 30 days")
	rules, err := c.GetBucketLifecycleConfiguration(t.Context(), &s3.GetBucketLifecycleConfigurationInput{Bucket: aws.String("photos")})
	if err != nil || len(rules.Rules) != 1 || aws.ToInt32(rules.Rules[0].Expiration.Days) != 30 {
		t.Fatalf("%+v, %v", rules, err)
	}
	// Somebody else changes it while it is being changed here.
	w.click("Change")
	w.fill("Delete after days", "60")
	w.click("Show the effect")
	w.see("Nothing was changed")
	if _, err := c.DeleteBucketLifecycle(t.Context(), &s3.DeleteBucketLifecycleInput{Bucket: aws.String("photos")}); err != nil {
		t.Fatal(err)
	}
	w.click("Save")
	w.see("Another user changed these settings")
	w.click("Cancel")
	w.trouble() // the browser notes each 404 of what is not configured
}

func onlyReads(t *testing.T, b *chrome, w *tab, home string) {
	w.run("location.hash = '#/users'", nil)
	w.click("Create user")
	w.fill("Name", "reader")
	w.fill("Bucket", "photos")
	w.click("Create user")
	w.see("Copy the secret key now")
	w.checkPage("new keys")
	var keys []string
	if err := w.run(`[...document.querySelectorAll('dialog[open] code')].map((e) => e.textContent)`, &keys); err != nil || len(keys) < 2 {
		t.Fatal(keys, err)
	}
	r := b.tab(1280, 800)
	r.open(home)
	r.signIn(keys[0], keys[1])
	r.run("location.hash = '#/b/photos'", nil)
	r.see("large.bin")
	r.trouble()
	r.click("Select large.bin")
	r.until("only what a reader may do is offered", `(() => { const offered = [...document.querySelectorAll('.browser button')].filter((e) => e.checkVisibility()).map((e) => e.innerText.trim());
		return offered.includes('Download') && !offered.some((n) => /Delete|Upload/.test(n)); })()`)
	r.trouble() // a reader may not ask for versions
	r.run("location.hash = '#/store'", nil)
	r.see("You don’t have access to this page")
	r.shot("refused")
}

// alarmEar is a webhook that is told of alarms.
type alarmEar struct {
	t     *testing.T
	heard chan string
}

// listenForAlarms has a server tell a webhook of its alarms.
func listenForAlarms(t *testing.T, p *process) *alarmEar {
	t.Helper()
	e := &alarmEar{t, make(chan string, 100)}
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		e.heard <- string(body)
	}))
	t.Cleanup(hook.Close)
	for _, args := range [][]string{{"events", "target", "add", "ops", "webhook", "--set", "url=" + hook.URL}, {"alarms", "tell", "ops"}} {
		if code, out, errOut := p.cairn(args[0], args[1:]...); code != 0 {
			t.Fatalf("%q: exit %d\n%s%s", args, code, out, errOut)
		}
	}
	return e
}

// hears waits for an alarm of a kind. What is told twice, or of another kind than those that may come beside it, is
// wrong.
func (e *alarmEar) hears(kind string, beside ...string) {
	e.t.Helper()
	for end := time.After(browserMax); ; {
		select {
		case body := <-e.heard:
			if strings.Contains(body, `"Id":"`+kind) && strings.Contains(body, `"State":"ALARM"`) {
				return
			}
			if !slices.ContainsFunc(beside, func(other string) bool { return strings.Contains(body, `"Id":"`+other) }) {
				e.t.Errorf("the webhook heard %s before %s", body, kind)
			}
		case <-end:
			e.t.Fatal("the webhook hears nothing of " + kind)
		}
	}
}

// TestConsoleShowsTrouble: a drive that is full and one that is emptied are on the map within ten seconds, and a
// webhook has heard of them.
func TestConsoleShowsTrouble(t *testing.T) {
	tier.Release(t)
	at, dir := freePorts(t, 1)[0], t.TempDir()
	small := filepath.Join(dir, "disk-c")
	if err := os.Mkdir(small, 0o755); err != nil {
		t.Fatal(err)
	}
	mounted := syscall.Mount("none", small, "tmpfs", 0, "size=512m") == nil
	if mounted {
		t.Cleanup(func() { _ = syscall.Unmount(small, syscall.MNT_DETACH) })
	} else {
		t.Log("NOT TESTED: a full drive, since only root may mount a small file system")
	}
	args := []string{"--console-listen", at}
	for _, zone := range []string{"a", "b", "c"} {
		path := filepath.Join(dir, "disk-"+zone, "cairn")
		if err := os.MkdirAll(path, 0o755); err != nil {
			t.Fatal(err)
		}
		args = append(args, "--drive", "path="+path+",zone="+zone)
	}
	p := start(t, args...)
	ear := listenForAlarms(t, p)
	w := startChrome(t).tab(1280, 800)
	w.open("http://" + at + "/")
	w.signIn(p.access, p.secret)
	w.run("location.hash = '#/store'", nil)
	w.see("Zone c")
	if mounted {
		began := time.Now()
		filler := fillUp(t, small)
		w.until("the drive is full", `document.querySelector('.zone[aria-label="Zone c"] .drive.warn')?.innerText.includes('full')`)
		seen := time.Since(began)
		ear.hears("zone-full") // the store needs that zone, so its alarm covers those of the zone and the drive
		t.Logf("full: on the map after %v, told after %v", seen.Round(100*time.Millisecond), time.Since(began).Round(100*time.Millisecond))
		w.checkPage("a full drive")
		w.shot("full")
		if err := os.Remove(filler); err != nil {
			t.Fatal(err)
		}
		w.until("the drive has room", `document.querySelector('.zone[aria-label="Zone c"] .drive.good')`)
	}
	lose(t, filepath.Join(dir, "disk-b", "cairn"))
	began := time.Now()
	w.until("the drive is marked", `document.querySelector('.zone[aria-label="Zone b"] .drive.bad')`)
	seen := time.Since(began)
	ear.hears("drive-failing:"+filepath.Join(dir, "disk-b"), "drive-full:", "zone-full") // which are over by and by
	t.Logf("emptied: on the map after %v, told after %v", seen.Round(100*time.Millisecond), time.Since(began).Round(100*time.Millisecond))
	w.checkPage("a lost drive")
	w.shot("trouble")
	w.run("location.hash = '#/alarms'", nil)
	w.click("Acknowledge")
	w.see("acknowledged by root")
	w.checkPage("an alarm")
	w.shot("alarm")
	if _, out, errOut := p.cairn("alarms"); !strings.Contains(out, "acknowledged by root") {
		t.Errorf("cairn alarms: %s%s", out, errOut)
	}
}

// fillUp leaves a small file system less than the reserve of a drive, but not nothing, and answers the file that does
// it.
func fillUp(t *testing.T, dir string) string {
	t.Helper()
	f, err := os.Create(filepath.Join(dir, "filler"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var fs syscall.Statfs_t
	if err = syscall.Statfs(dir, &fs); err == nil {
		err = syscall.Fallocate(int(f.Fd()), 0, 0, int64(fs.Bavail)*fs.Bsize-10<<20)
	}
	if err != nil {
		t.Fatal(err)
	}
	return f.Name()
}

// TestConsoleShowsLostNode: a node that is killed is on the map of another one within ten seconds, and a webhook has
// heard of it.
func TestConsoleShowsLostNode(t *testing.T) {
	tier.Release(t)
	c := startNodes(t, 3, 1, "--console-listen", "127.0.0.1:0")
	p := c.all[0]
	log, err := os.ReadFile(p.log.Name())
	if err != nil {
		t.Fatal(err)
	}
	at := regexp.MustCompile(`console=(http://\S+)`).FindSubmatch(log)
	if at == nil {
		t.Fatalf("the log names no console:\n%s", log)
	}
	ear := listenForAlarms(t, p)
	w := startChrome(t).tab(1280, 800)
	w.open(string(at[1]) + "/")
	w.signIn(p.access, p.secret)
	w.run("location.hash = '#/store'", nil)
	w.see("Zone c")
	c.all[2].kill()
	began := time.Now()
	w.until("the node is marked", `document.querySelector('.zone[aria-label="Zone c"] .node.down')`)
	seen := time.Since(began)
	ear.hears("node-away:c1", "metadata:") // which may look for a leader for a moment
	t.Logf("killed: on the map after %v, told after %v", seen.Round(100*time.Millisecond), time.Since(began).Round(100*time.Millisecond))
	w.checkPage("a lost node")
	w.until("the store has noted it", `document.querySelector('.node.down .badge')?.innerText === 'down'`)
	w.shotForDocs("store")
	w.dark(true)
	w.shotForDocs("store-dark")
}
