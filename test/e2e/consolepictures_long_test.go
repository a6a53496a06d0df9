//go:build e2e && long

package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// view is a page of the console after some clicks, with | between their labels. It is complete when it shows text.
type view struct{ name, hash, clicks, text string }

// TestConsolePagesFitEveryScreen shows every page and dialog in both themes on a phone, a tablet and a wide screen, and
// checks that nothing is cut off. With CAIRN_E2E_PICTURES, it saves a picture of each in that directory, for a review
// before a release.
func TestConsolePagesFitEveryScreen(t *testing.T) {
	at := freePorts(t, 1)[0]
	p := start(t, "--console-listen", at, "--zones", "3", "--drives-per-zone", "2")
	hook := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(hook.Close)
	for _, name := range []string{"hook", "other"} {
		if code, out, errOut := p.cairn("events", "target", "add", name, "webhook", "--set", "url="+hook.URL); code != 0 {
			t.Fatalf("exit %d\n%s%s", code, out, errOut)
		}
	}
	b, home := startChrome(t), "http://"+at+"/"
	door := &person{tab: b.tab(1280, 800)}
	door.open(home)
	door.pictures("sign-in")

	w := arrives(b, home, 1280, p.access, p.secret)
	s := &formStage{w.tab, t}
	s.tools()
	s.must(`forms.begin('full', ` + js(fullObject) + `)`)
	for _, doc := range fullSettings() {
		s.must(`forms.put({bucket: 'full'}, ` + js(doc[0]) + `, ` + js(doc[1]) + `)`)
	}
	const bucket, folder = "marketing-photos-of-the-northern-sales-region-2026", "a folder whose name is as long as those that people really use/"
	versionedBucket(t, p.client(), bucket)
	versionedBucket(t, p.client(), "empty")
	for _, name := range append(tripFiles(), "notes.txt", longName, "日本語のとても長いファイルの名前で、画面の幅には入りきらないもの 2026.txt", folder+"x") {
		put(t, p.client(), bucket, "Trip/"+name, []byte("this is "+name))
	}
	access, secret := p.addUser("ann", bucket, "Trip/", false)
	files, object := "#/b/"+bucket+"?p=Trip%2F", "#/b/full?p=dir%2F&o=dir%2Fa+b%2B%C3%BC.txt"
	w.views(
		view{"buckets", "#/buckets", "", bucket}, view{"create-bucket", "#/buckets", "Create bucket", "Enable versioning"},
		view{"empty-folder", "#/b/empty", "", "This folder is empty"}, view{"files", files, "", "notes.txt"}, view{"selection", files, "Select notes.txt", "1 selected"},
		view{"delete", files, "Select notes.txt|Delete", "Delete 1 entry?"}, view{"empty-bucket", files, "More|Empty bucket…", "What to delete"},
		view{"object", object, "About", "Storage class"}, view{"versions", object, "Versions", "current"}, view{"tags", object, "Tags", "Save"}, view{"lock", object, "Lock", "Legal hold"},
		view{"metadata", object, "About|Change type and metadata", "Content type"}, view{"move", object, "More actions for this file|Rename or move", "New name"},
		view{"usage", "#/usage", "", bucket}, view{"usage-folder", "#/usage/" + bucket + "?p=Trip%2F", "", "By age"},
		view{"reports", "#/reports", "", "Requests per day"},
		view{"settings", "#/settings/full", "", "Versioning"}, view{"lifecycle", "#/settings/full?tab=lifecycle", "", "Lifecycle rules"},
		view{"lifecycle-rule", "#/settings/full?tab=lifecycle", "Change", "Change rule"}, view{"event-rules", "#/settings/full?tab=events", "", "Event rules"},
		view{"event-rule", "#/settings/full?tab=events", "Change", "Change rule"}, view{"access", "#/settings/full?tab=access", "", "Bucket policy"},
		view{"website", "#/settings/full?tab=website", "", "Index page"},
		view{"store", "#/store", "", "Zone c"}, view{"traffic", "#/traffic", "", "Traffic"}, view{"alarms", "#/alarms", "", "Alarms"},
		view{"alarm-notifications", "#/alarms", "Notifications", "Notify these"}, view{"events", "#/events", "", "hook"}, view{"create-target", "#/events", "Create target", "Kind"},
		view{"users", "#/users", "", "ann"}, view{"create-user", "#/users", "Create user", "Only in this folder"}, view{"user", "#/users/ann", "", "Groups and policies"},
		view{"share", files, "Select 2026|Share|Create link", "Active links"},
	)
	var link string
	if err := w.run(`document.querySelector('#share-link').value`, &link); err != nil {
		t.Fatal(err)
	}
	w.views(view{"share-links", files, "More|Share links…", "Revoke"})
	w.starts("#/store")
	s.must(`document.querySelector('.drive').click()`)
	w.pictures("drive")
	w.starts(files)
	w.fill("Search names in this folder and its subfolders", "txt")
	w.see("matches ·")
	w.pictures("search")
	for name, at := range map[string]string{"visitor-folder": link, "visitor-file": link + "?f=Harbour.txt", "visitor-expired": home + "link/none"} {
		door.open(at)
		door.pictures(name)
	}
	r := arrives(b, home, 1280, access, secret)
	r.views(view{"reader-files", files, "", "notes.txt"}, view{"reader-buckets", "#/buckets", "", "Permissions"}, view{"reader-denied", "#/store", "", "You don’t have access"})
}

func (p *person) views(all ...view) {
	p.t.Helper()
	for _, v := range all {
		p.size(1280, 800)
		p.starts(v.hash)
		for label := range strings.FieldsFuncSeq(v.clicks, func(r rune) bool { return r == '|' }) {
			p.click(label)
		}
		p.see(v.text)
		p.settles()
		p.pictures(v.name)
	}
}

// pictures shows the page in both themes and three widths.
func (p *person) pictures(name string) {
	p.t.Helper()
	for _, width := range []int{360, 768, 2000} {
		p.size(width, 900)
		for theme, dark := range map[string]bool{"light": false, "dark": true} {
			p.dark(dark)
			var over int
			if err := p.run(`new Promise((ok) => requestAnimationFrame(() => setTimeout(() => ok(Math.max(...[document.documentElement, ...document.querySelectorAll('dialog[open]')].map((e) => e.scrollWidth - e.clientWidth))))))`, &over); err != nil || over > 0 {
				p.t.Errorf("%s is %d pixels too wide for a screen of %d (%v)", name, over, width, err)
			}
			p.shot(fmt.Sprintf("%s.%d.%s", name, width, theme))
		}
	}
}
