//go:build e2e

package e2e

import (
	"bytes"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/test/testkit/tier"
)

// Roles in which tasks are done. Each may do less than the one before.
const (
	asRoot = iota
	asBucketUser
	asFolderUser
)

// consoleTask is a common task in the console.
type consoleTask struct {
	name   string
	clicks int    // the most that it may take on a desktop
	menus  int    // more clicks on a phone, where the pages are in a menu
	upTo   int    // the last role that is allowed to do it
	label  string // of the control that other roles must not get
	do     func(*workplace)
}

func consoleTasks() []consoleTask {
	return []consoleTask{
		{"create a bucket", 2, 0, asRoot, "Create bucket", (*workplace).createsBucket},
		{"upload a folder", 1, 0, asFolderUser, "", (*workplace).uploadsFolder},
		{"find a file", 1, 0, asFolderUser, "", (*workplace).findsFile},
		{"share a file for a week", 3, 0, asFolderUser, "", (*workplace).sharesFile},
		{"share a folder for a month", 3, 0, asFolderUser, "", (*workplace).sharesFolder},
		{"restore a deleted file", 2, 0, asFolderUser, "", (*workplace).restoresFile},
		{"delete and restore a folder", 6, 0, asFolderUser, "", (*workplace).restoresFolder},
		{"see what uses the space", 2, 1, asFolderUser, "", (*workplace).seesUsage},
		{"download a folder", 1, 0, asFolderUser, "", (*workplace).downloadsFolder},
		{"move a file", 4, 0, asFolderUser, "", (*workplace).movesFile},
		{"create a login for one folder", 3, 1, asRoot, "Users", (*workplace).createsLogin},
		{"delete after 30 days", 5, 0, asRoot, "Bucket settings", (*workplace).deletesAfter},
		{"check a disk", 2, 1, asRoot, "Store", (*workplace).checksDisk},
		{"empty a bucket", 4, 0, asBucketUser, "Empty bucket…", (*workplace).emptiesBucket},
	}
}

// workplace is a user with a browser, and the bucket or folder that the user works in.
type workplace struct {
	*person
	server         *process
	root           *s3.Client
	role, width    int
	home           string // address of the console
	bucket, prefix string
	took           int // clicks of the task, or -1 before it is done
}

// TestConsoleTasksNeedFewClicks does each common task by the visible labels and counts the clicks: on a desktop, and on
// a phone behind a proxy that serves the console below a prefix; as root, as a user with one bucket and as a user with
// one folder. A task that a role is not allowed to do must not be offered to it.
func TestConsoleTasksNeedFewClicks(t *testing.T) {
	tier.Release(t)
	at := freePorts(t, 1)[0]
	p := start(t, "--console-listen", at)
	behind := http.StripPrefix("/below/here", httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: at}))
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Otherwise, a quick response closes the request's body before the proxy has seen its end, and is then cut off.
		if err := http.NewResponseController(w).EnableFullDuplex(); err != nil {
			t.Error(err)
		}
		behind.ServeHTTP(w, r)
	}))
	t.Cleanup(proxy.Close)
	b := startChrome(t)
	for _, device := range []struct {
		name, home string
		width      int
	}{{"desktop", "http://" + at + "/", 1280}, {"phone", proxy.URL + "/below/here/", 360}} {
		for role, name := range []string{"root", "bucket", "folder"} {
			name += "-" + device.name
			b.part(t, name, func(t *testing.T) {
				w := &workplace{server: p, root: p.client(), role: role, width: device.width, home: device.home, bucket: name}
				w.signsIn(b)
				defer w.do("Page.close", nil)
				for _, task := range consoleTasks() {
					b.part(t, task.name, func(*testing.T) { w.tries(task) })
				}
			})
		}
	}
	b.part(t, "offers", func(t *testing.T) { consoleOffers(t, b, p, "http://"+at+"/") })
}

// versionedBucket creates a bucket that keeps previous versions.
func versionedBucket(t *testing.T, c *s3.Client, name string) {
	t.Helper()
	if _, err := c.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &name}); err != nil {
		t.Fatal(err)
	}
	setVersioning(t, c, name, types.BucketVersioningStatusEnabled)
}

func setVersioning(t *testing.T, c *s3.Client, bucket string, to types.BucketVersioningStatus) {
	t.Helper()
	if _, err := c.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{Bucket: &bucket, VersioningConfiguration: &types.VersioningConfiguration{Status: to}}); err != nil {
		t.Fatal(err)
	}
}

func (w *workplace) signsIn(b *chrome) {
	versionedBucket(b.t, w.root, w.bucket)
	access, secret := w.server.access, w.server.secret
	if w.role == asFolderUser {
		w.prefix = "client-01/"
	}
	if w.role != asRoot {
		access, secret = w.server.addUser(w.bucket, w.bucket, w.prefix, true)
	}
	w.person = arrives(b, w.home, w.width, access, secret)
	if w.role != asRoot {
		w.until("the user starts in the bucket or folder", `location.hash === `+js(w.place(""))+` && document.querySelector('.crumbs')`)
	}
}

// place returns the address of a folder of the user.
func (w *workplace) place(folder string) string {
	if w.prefix+folder == "" {
		return "#/b/" + w.bucket
	}
	return "#/b/" + w.bucket + "?p=" + url.QueryEscape(w.prefix+folder)
}

func (w *workplace) tries(task consoleTask) {
	defer w.noErrors()
	if w.role > task.upTo {
		for _, hash := range []string{"#/buckets", w.place("")} {
			if w.starts(hash); slices.Contains(w.offered("body"), task.label) {
				w.t.Errorf("%s offers %q", hash, task.label)
			}
		}
		w.t.Logf("%s: not offered", task.name)
		return
	}
	w.took = -1
	task.do(w)
	w.t.Logf("%s: %d clicks", task.name, w.took)
	most := task.clicks
	if w.width < 600 {
		most += task.menus
	}
	if w.took < 0 || w.took > most {
		w.t.Errorf("it takes %d clicks, want at most %d", w.took, most)
	}
}

// begins opens a page and starts to count clicks.
func (w *workplace) begins(hash string) {
	w.t.Helper()
	w.starts(hash)
	w.clicks = 0
}

// done ends the count.
func (w *workplace) done() {
	w.t.Helper()
	w.took = w.clicks
	w.inspects(w.person)
}

// inspects checks the accessibility and the layout of a page. That takes long, so it is done only for root, whose pages
// have the most controls.
func (w *workplace) inspects(p *person) {
	w.t.Helper()
	if w.role == asRoot {
		name := strings.ReplaceAll(w.t.Name(), "/", "-")
		p.checkPage(name)
		p.fits(name)
	}
}

const longName = "a name that is much too long for the column of a small screen, with its number 2026.txt"

func tripFiles() []string { return []string{"notes.txt", "2026/Harbour.txt", "2026/" + longName} }

// trip stores some files in a folder of the user.
func (w *workplace) trip(folder string) {
	w.t.Helper()
	for _, name := range tripFiles() {
		put(w.t, w.root, w.bucket, w.prefix+folder+name, []byte("this is "+name))
	}
}

func (w *workplace) wantTrip(folder string) {
	w.t.Helper()
	for _, name := range tripFiles() {
		wantObject(w.t, w.root, w.bucket, w.prefix+folder+name, []byte("this is "+name))
	}
}

func (w *workplace) wantGone(key string) {
	w.t.Helper()
	if _, err := get(w.t.Context(), w.root, w.bucket, w.prefix+key); err == nil {
		w.t.Errorf("%s still exists", key)
	}
}

func (w *workplace) createsBucket() {
	bucket := "new-" + w.bucket
	w.begins("#/buckets")
	w.click("Create bucket")
	w.fill("Name", bucket)
	w.click("Create bucket")
	w.see("This folder is empty")
	w.done()

	// A name that is not valid, and one that is in use.
	setVersioning(w.t, w.root, bucket, types.BucketVersioningStatusSuspended)
	w.goes("Buckets")
	w.click("Create bucket")
	w.fill("Name", "My Photos")
	w.click("Create bucket")
	w.see("For example: my-photos")
	w.fill("Name", bucket)
	w.click("Create bucket")
	w.see("is already in use")
	w.checkPage("an error in a form")
	if v, err := w.root.GetBucketVersioning(w.t.Context(), &s3.GetBucketVersioningInput{Bucket: &bucket}); err != nil || v.Status != "Suspended" {
		w.t.Errorf("the existing bucket has versioning %v, %v", v, err)
	}
}

func (w *workplace) uploadsFolder() {
	dir := filepath.Join(w.t.TempDir(), "Trip")
	if err := os.MkdirAll(filepath.Join(dir, "2026"), 0o755); err != nil {
		w.t.Fatal(err)
	}
	for _, name := range tripFiles() {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("this is "+name), 0o644); err != nil {
			w.t.Fatal(err)
		}
	}
	w.begins(w.place(""))
	w.do("Page.setInterceptFileChooserDialog", map[string]any{"enabled": true})
	w.click("Upload folder")
	w.files("input[webkitdirectory]", dir)
	w.see("3 files uploaded")
	w.see("Trip")
	w.done()
	w.wantTrip("Trip/")
	head, err := w.root.HeadObject(w.t.Context(), &s3.HeadObjectInput{Bucket: &w.bucket, Key: aws.String(w.prefix + "Trip/notes.txt")})
	if err != nil || head.CacheControl != nil {
		w.t.Errorf("an upload is stored with the browser's Cache-Control: %+v, %v", head, err)
	}
}

func (w *workplace) findsFile() {
	put(w.t, w.root, w.bucket, w.prefix+"Lost/2026/Old Lighthouse.txt", []byte("here it is"))
	w.begins(w.place(""))
	w.fill("Search names in this folder and its subfolders", "lighth")
	w.see("1 match ·")
	w.click("Lost/2026/Old Lighthouse.txt")
	w.see("here it is")
	w.done()
}

// link creates a share link in the open dialog.
func (w *workplace) link() (link string) {
	w.t.Helper()
	w.click("Create link")
	w.until("the link", `document.querySelector('#share-link')`)
	w.see("Active links")
	w.settles()
	w.done()
	if err := w.run(`document.querySelector('#share-link').value`, &link); err != nil || !strings.HasPrefix(link, w.home) {
		w.t.Fatalf("got the link %q (%v), want one below %s", link, err, w.home)
	}
	return link
}

// visitor opens a link in a browser without a session, and checks that it expires after this many days.
func (w *workplace) visitor(link string, days int) *person {
	w.t.Helper()
	v := &person{tab: w.chrome.tab(w.width, 740)}
	v.open(link)
	var text string
	if err := v.run(`/expires on (.*)\./.exec(document.body.innerText)[1]`, &text); err != nil {
		w.t.Fatal(err)
	}
	if until, err := time.Parse("2 January 2006 at 15:04 UTC", text); err != nil || time.Until(until).Round(24*time.Hour) != time.Duration(days)*24*time.Hour {
		w.t.Errorf("the link expires on %s, want in %d days: %v", text, days, err)
	}
	return v
}

func (w *workplace) revokes(link string) {
	w.t.Helper()
	w.click("Revoke")
	w.see("Link revoked")
	if resp, text := visitURL(w.t, link); resp.StatusCode != http.StatusNotFound || !strings.Contains(text, "expired") {
		w.t.Errorf("a revoked link: %s %s", resp.Status, text)
	}
}

// delayLinks is a script that holds back the response to the next request for the list of links, until answerLinks is
// called. That returns when the page has had the time to show it.
const delayLinks = `(() => {
	const plain = window.fetch;
	window.fetch = (url, how) => {
		if (!String(url).endsWith('/links')) return plain(url, how);
		window.fetch = plain;
		const text = plain(url, how).then((r) => r.text());
		return new Promise((answer) => {
			window.answerLinks = async () => {
				const list = JSON.parse(await text);
				answer({ok: true, status: 200, json: async () => list});
				await new Promise((shown) => setTimeout(shown));
			};
		});
	};
})()`

func (w *workplace) sharesFile() {
	w.trip("Shared/")
	w.begins(w.place("Shared/"))
	w.click("notes.txt")
	if err := w.run(delayLinks, nil); err != nil {
		w.t.Fatal(err)
	}
	w.click("Share")
	link := w.link()
	if err := w.run(`window.answerLinks()`, nil); err != nil {
		w.t.Fatal(err)
	}
	w.see("Active links") // the late response is from before the link
	w.checkKeyboard("a share link")
	const want = "this is notes.txt"
	if resp, text := visitURL(w.t, link+"?as=save"); resp.StatusCode != http.StatusOK || text != want || !strings.HasPrefix(resp.Header.Get("Content-Disposition"), "attachment") {
		w.t.Errorf("%s: got %s %q, want 200 with the attachment %q", link, resp.Status, text, want)
	}
	v := w.visitor(link, 7)
	v.see("notes.txt")
	v.see(fmt.Sprint(len(want), " B"))
	w.inspects(v)
	v.checkKeyboard("a visitor")
	v.do("Page.close", nil)
	w.revokes(link)
}

func (w *workplace) sharesFolder() {
	w.trip("Album/")
	w.begins(w.place(""))
	w.click("Select Album")
	w.click("Share")
	w.fill("Link expires after", fmt.Sprint(30*24*60*60))
	link := w.link()
	v := w.visitor(link, 30)
	v.click("2026/")
	v.see("Harbour.txt")
	w.inspects(v)
	v.do("Page.close", nil)
	if resp, text := visitURL(w.t, link+"?f=2026%2FHarbour.txt&as=save"); text != "this is 2026/Harbour.txt" {
		w.t.Errorf("a file of the folder: %s %q", resp.Status, text)
	}
	w.starts(w.place(""))
	w.click("More")
	w.click("Share links…")
	w.see(w.bucket + "/" + w.prefix + "Album/")
	w.revokes(link)
}

// restoresFile restores a file that was deleted twice, and leaves one deleted whose name begins with the same letters.
func (w *workplace) restoresFile() {
	key := w.prefix + "Bin/notes.txt"
	put(w.t, w.root, w.bucket, key+".old", []byte("unwanted"))
	if _, err := w.root.PutObject(w.t.Context(), &s3.PutObjectInput{Bucket: &w.bucket, Key: &key, Body: strings.NewReader("wanted"), Tagging: aws.String("team=red"),
		StorageClass: types.StorageClassStandardIa, ContentLanguage: aws.String("de")}); err != nil {
		w.t.Fatal(err)
	}
	for _, key := range []string{key, key, key + ".old"} {
		if _, err := w.root.DeleteObject(w.t.Context(), &s3.DeleteObjectInput{Bucket: &w.bucket, Key: &key}); err != nil {
			w.t.Fatal(err)
		}
	}
	w.begins(w.place("Bin/"))
	w.click("Show deleted")
	w.click("Restore notes.txt")
	w.see("Restored 1 file")
	w.done()
	wantObject(w.t, w.root, w.bucket, key, []byte("wanted"))
	w.wantGone("Bin/notes.txt.old")
	got, err := w.root.HeadObject(w.t.Context(), &s3.HeadObjectInput{Bucket: &w.bucket, Key: &key})
	if err != nil || got.StorageClass != types.StorageClassStandardIa || aws.ToString(got.ContentLanguage) != "de" || aws.ToInt32(got.TagCount) != 1 {
		w.t.Errorf("the restored file: %+v, %v", got, err)
	}
}

func (w *workplace) restoresFolder() {
	w.trip("Mistake/")
	w.begins(w.place(""))
	w.click("Select Mistake")
	w.click("Delete")
	w.until("the question", `document.querySelector('dialog[open] form')`)
	w.click("Delete")
	w.see("Deleted 3 files")
	w.wantGone("Mistake/notes.txt")
	w.click("Show deleted")
	w.click("Select Mistake")
	w.click("Restore")
	w.see("Restored 3 files")
	w.done()
	w.wantTrip("Mistake/")
}

func (w *workplace) seesUsage() {
	for range 2 {
		put(w.t, w.root, w.bucket, w.prefix+"Large/video", bytes.Repeat([]byte("x"), 100_000))
	}
	w.begins(w.place(""))
	if w.role == asRoot {
		w.page("Usage")
		w.see("Storage usage")
		w.click(w.bucket)
	} else {
		w.click("More")
		w.click("Storage usage")
	}
	w.see("By age")
	w.until("the largest folder first, with its previous version", `/^Large195 KiB.*1 \(97\.7 KiB\)$/.test(document.querySelector('table.usage tbody tr').textContent)`)
	w.done()
	w.checkKeyboard("usage")
}

func (w *workplace) downloadsFolder() {
	w.trip("Wanted/")
	dir := w.saves()
	w.begins(w.place(""))
	w.click("Download Wanted")
	want := map[string]string{}
	for _, name := range tripFiles() {
		want["Wanted/"+name] = "this is " + name
	}
	if got := w.saved(filepath.Join(dir, "Wanted.zip")); !maps.Equal(got, want) {
		w.t.Errorf("saved %q\nwant %q", got, want)
	}
	w.took = w.clicks
}

func (w *workplace) movesFile() {
	put(w.t, w.root, w.bucket, w.prefix+"Inbox/bill.txt", []byte("paid"))
	w.begins(w.place("Inbox/"))
	w.click("bill.txt")
	w.click("More actions for this file")
	w.click("Rename or move")
	w.fill("New name", w.prefix+"done/")
	w.click("Move")
	w.see("Moved to " + w.prefix + "done/bill.txt")
	w.took = w.clicks
	wantObject(w.t, w.root, w.bucket, w.prefix+"done/bill.txt", []byte("paid"))
	w.wantGone("Inbox/bill.txt")
}

func (w *workplace) deletesAfter() {
	w.begins("#/buckets")
	w.click("Settings of " + w.bucket)
	w.click("Lifecycle")
	w.click("Create rule")
	w.fill("Delete after days", "30")
	w.click("Show the effect")
	w.see("Nothing was changed")
	w.click("Save")
	w.see("delete after 30 days")
	w.done()
	rules, err := w.root.GetBucketLifecycleConfiguration(w.t.Context(), &s3.GetBucketLifecycleConfigurationInput{Bucket: &w.bucket})
	if err != nil || len(rules.Rules) != 1 || aws.ToInt32(rules.Rules[0].Expiration.Days) != 30 {
		w.t.Errorf("got %+v (%v), want one rule that expires after 30 days", rules, err)
	}
}

func (w *workplace) checksDisk() {
	w.begins("#/buckets")
	w.goes("Store")
	// The label ends with the percentage that is in use, which can change at any time.
	if err := w.run(`document.querySelector('button[aria-label^="Drive "]').click()`, nil); err != nil {
		w.t.Fatal(err)
	}
	w.clicks++
	w.until("the state of the drive", `/State\s+\w+[^]*Space/.test(document.querySelector('dialog[open]').innerText)`)
	w.done()
}

func (w *workplace) createsLogin() {
	for _, key := range []string{"client-01/ours.txt", "client-010/theirs.txt"} {
		put(w.t, w.root, w.bucket, key, []byte(key))
	}
	user := "ann-" + w.bucket
	w.begins("#/buckets")
	w.goes("Users")
	w.click("Create user")
	w.fill("Name", user)
	w.fill("Bucket", w.bucket)
	w.fill("Only in this folder", "/client-01")
	w.see("Grants access to the folder " + w.bucket + "/client-01/.")
	w.click("Create user")
	w.see("Copy the secret key now")
	w.done()
	var keys []string
	if err := w.run(`[...document.querySelectorAll('dialog[open] code')].map((e) => e.textContent)`, &keys); err != nil || len(keys) < 2 {
		w.t.Fatalf("the dialog shows %q (%v), want an access key and a secret key", keys, err)
	}
	r := arrives(w.chrome, w.home, w.width, keys[0], keys[1])
	defer r.do("Page.close", nil)
	r.see("ours.txt")
	r.checkPage("a folder of a limited user")
	as := endpoint{w.server.host, keys[0], keys[1]}.client()
	if got, err := get(w.t.Context(), as, w.bucket, "client-010/theirs.txt"); err == nil {
		w.t.Errorf("the user can read the folder of another client: %q", got)
	}

	// A second bucket, with a preview of what the user sees.
	second := newBucket(w.t, w.server.endpoint)
	w.click("Show permissions")
	w.see(user + " sees this in the console:")
	w.click("Add access")
	w.fill("Bucket", second)
	w.fill("Permissions", "1")
	w.click("Add access")
	w.see("read, upload, delete")
	w.checkPage("a user")
	w.checkKeyboard("a user")
	r.open("about:blank")
	r.open(w.home)
	places := slices.Sorted(slices.Values([]string{w.bucket + "/client-01/", second}))
	r.until("both places", `[...document.querySelectorAll('main table a')].map((e) => e.innerText).sort().join() === `+js(strings.Join(places, ",")))
	r.checkPage("the buckets of a limited user")
	r.click(second)
	r.see("This folder is empty")
}

// emptiesBucket deletes all files and restores them. Root then deletes everything permanently, which is not offered to
// a user who cannot delete versions.
func (w *workplace) emptiesBucket() {
	w.trip("Last/")
	w.begins(w.place(""))
	w.click("More")
	w.click("Empty bucket…")
	w.see("so you can restore them")
	var options []string
	if err := w.run(`[...document.querySelectorAll('dialog[open] option')].map((e) => e.value)`, &options); err != nil || slices.Contains(options, "all") != (w.role == asRoot) {
		w.t.Errorf("the options are %q, %v", options, err)
	}
	w.click("Delete")
	w.until("the end", find("Undo"))
	w.wantGone("Last/notes.txt")
	w.click("Undo")
	w.until("the result", `/Restored \d+ files\./.test(document.body.innerText)`)
	w.done()
	w.wantTrip("Last/")
	if w.role != asRoot {
		return
	}
	w.starts("#/usage/" + w.bucket)
	w.click("Empty bucket…")
	w.fill("What to delete", "all")
	w.see("Permanently deletes")
	w.fill("To confirm, type “"+w.bucket+"”", w.bucket)
	w.click("Delete")
	w.until("the result", `/Deleted \d+ versions\./.test(document.body.innerText)`)
	w.starts(w.place(""))
	w.see("This folder is empty")
	if _, err := w.root.DeleteBucket(w.t.Context(), &s3.DeleteBucketInput{Bucket: &w.bucket}); err != nil {
		w.t.Errorf("the bucket is not empty: %v", err)
	}
}
