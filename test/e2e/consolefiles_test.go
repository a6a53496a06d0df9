//go:build e2e

package e2e

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/test/testkit/tier"
)

// inOwnBuckets runs each part as root, in a new tab and with a versioned bucket of the part's name.
func inOwnBuckets(t *testing.T, parts map[string]func(*workplace)) {
	at := freePorts(t, 1)[0]
	p, b := start(t, "--console-listen", at), startChrome(t)
	for name, do := range parts {
		b.part(t, name, func(*testing.T) {
			w := &workplace{server: p, root: p.client(), width: 1280, home: "http://" + at + "/", bucket: name}
			w.signsIn(b)
			defer w.do("Page.close", nil)
			do(w)
			w.noErrors()
		})
	}
}

// shows waits for a text, and checks the page on a desktop and on a phone.
func (w *workplace) shows(name, text string) {
	w.t.Helper()
	w.see(text)
	for _, width := range []int{390, w.width} {
		w.size(width, 800)
		w.checkPage(name)
		w.shot(fmt.Sprint(name, "-", width))
	}
}

// api calls a function of the console's api.js.
func (w *workplace) api(call string) {
	w.t.Helper()
	if err := w.run(`import(performance.getEntriesByType('resource').find((e) => e.name.endsWith('/api.js')).name).then((api) => api.`+call+`).then(() => {})`, nil); err != nil {
		w.t.Fatalf("cannot call api.%s: %v", call, err)
	}
}

func (w *workplace) deletes(key string) {
	w.t.Helper()
	if _, err := w.root.DeleteObject(w.t.Context(), &s3.DeleteObjectInput{Bucket: &w.bucket, Key: &key}); err != nil {
		w.t.Fatal(err)
	}
}

// TestConsoleDescribesBucketsTruly: what the pages say about files, rules and space is what the bucket has.
func TestConsoleDescribesBucketsTruly(t *testing.T) {
	tier.Release(t)
	inOwnBuckets(t, map[string]func(*workplace){
		"lifecycle": (*workplace).readsRules, "deleted": (*workplace).restoresOneDeletion, "search": (*workplace).searchesWords,
		"uploads": (*workplace).seesIncompleteUploads, "text": (*workplace).seesTextAsText, "wording": (*workplace).readsStoreAndSettings,
	})
}

func (w *workplace) readsRules() {
	const day, tag = "<Expiration><Days>1</Days></Expiration>", "<Tag><Key>temp</Key><Value>yes</Value></Tag>"
	rules := []struct{ filter, actions, want string }{
		{"", "<Transition><Days>1</Days><StorageClass>ONEZONE_IA</StorageClass></Transition>",
			"All objects: move to ONEZONE_IA after 1 day if at least 128 KiB"},
		{tag, day, "Objects with the tag temp=yes: delete after 1 day"},
		{"<ObjectSizeGreaterThan>1000000000</ObjectSizeGreaterThan>", day, "Objects larger than 1 GB: delete after 1 day"},
		{"<Prefix>p/</Prefix>", "<Expiration><Date>2099-01-01T00:00:00Z</Date></Expiration><AbortIncompleteMultipartUpload><DaysAfterInitiation>7</DaysAfterInitiation></AbortIncompleteMultipartUpload>",
			"Objects whose names begin with “p/”: delete from Jan 1, 2099 (UTC) on; delete incomplete uploads after 7 days"},
		{"<And><Prefix>q</Prefix>" + tag + "<ObjectSizeLessThan>1025</ObjectSizeLessThan></And>", "<Transition><Days>0</Days><StorageClass>GLACIER</StorageClass></Transition>",
			"Objects whose names begin with “q” and with the tag temp=yes and smaller than 1,025 bytes: move to GLACIER after 0 days"},
		{"", "<NoncurrentVersionTransition><NoncurrentDays>2</NoncurrentDays><StorageClass>GLACIER</StorageClass></NoncurrentVersionTransition><NoncurrentVersionExpiration><NoncurrentDays>9</NoncurrentDays><NewerNoncurrentVersions>3</NewerNoncurrentVersions></NoncurrentVersionExpiration>",
			"All objects: move previous versions to GLACIER after 2 days if at least 128 KiB; delete previous versions after 9 days except the newest 3"},
		{"", "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>", "All objects: remove delete markers without previous versions"},
	}
	doc := ""
	for i, r := range rules {
		doc += fmt.Sprintf("<Rule><ID>rule-%d</ID><Status>Enabled</Status><Filter>%s</Filter>%s</Rule>", i, r.filter, r.actions)
	}
	w.api(`s3('PUT', {bucket: 'lifecycle', ask: {lifecycle: ''}, body: ` + js("<LifecycleConfiguration>"+doc+"</LifecycleConfiguration>") + `})`)
	w.do("Emulation.setTimezoneOverride", map[string]any{"timezoneId": "America/Los_Angeles"}) // where the date is a day earlier
	w.starts("#/settings/lifecycle?tab=lifecycle")
	for _, r := range rules {
		w.see(r.want + "\n")
	}
	w.shows("lifecycle", "Lifecycle rules")
	w.click("Change")
	w.fill("After days", "45")
	w.click("Show the effect")
	w.click("Save")
	w.see("move to ONEZONE_IA after 45 days")
}

func (w *workplace) restoresOneDeletion() {
	w.trip("Invoices/")
	w.trip("Kept/")
	put(w.t, w.root, w.bucket, "Invoices/draft.txt", []byte("unwanted"))
	w.deletes("Invoices/draft.txt")
	w.deletes("Kept/notes.txt")
	time.Sleep(2 * time.Second) // the documented pause between two deletions
	for _, undo := range []bool{true, false} {
		w.starts(w.place(""))
		w.click("Select Invoices")
		w.click("Delete")
		w.click("Delete")
		w.see("Deleted 3 files")
		if undo {
			w.click("Undo")
		} else {
			w.click("Show deleted")
			w.until("the folder is marked", `document.querySelector('.entry.gone')`)
			if got, want := strings.Join(w.offered(".rows"), "|"), "Invoices|Restore Invoices|Kept|Download Kept"; got != want {
				w.t.Errorf("the rows offer %s, want %s", got, want)
			}
			w.shows("deleted-folder", "deleted")
			w.click("Restore Invoices")
			w.shows("restore-folder", "1 other file was deleted earlier")
			w.click("Restore")
		}
		w.see("Restored 3 files")
		w.wantTrip("Invoices/")
		w.wantGone("Invoices/draft.txt")
	}
}

const searchField = "Search names in this folder and its subfolders"

func (w *workplace) searchesWords() {
	const invoice, long = "Projekt Müller/Rechnungen/Invoice 2026-001.pdf", "Projekt Müller/The second reminder for the invoice of last December.txt"
	for _, key := range []string{invoice, long, "Old/gone.pdf"} {
		put(w.t, w.root, w.bucket, key, []byte("text"))
	}
	w.deletes("Old/gone.pdf")
	finds := func(text, want string) {
		w.t.Helper()
		w.fill(searchField, text)
		w.until(text+" finds "+want, `[...document.querySelectorAll('.entry .name a')].map((e) => e.ariaLabel).join('|') === `+js(want))
	}
	w.starts(w.place(""))
	finds("invoice 001", invoice)
	finds("muller", "Projekt Müller")
	finds("*.pdf", invoice)
	finds("invoice muller", invoice+"|"+long)
	w.shows("search", "2 matches")
	w.size(390, 800)
	w.until("the word is visible on a phone", `(() => { const e = document.querySelector('.around > :last-child'); return e.innerText.startsWith('invoice') && e.getBoundingClientRect().left + 60 < e.closest('.name').getBoundingClientRect().right; })()`)
	finds("gone", "")
	w.shows("search-nothing", "To include deleted files")
	w.click("Show deleted")
	w.click("Restore Old/gone.pdf")
	w.see("Restored 1 file")
	wantObject(w.t, w.root, w.bucket, "Old/gone.pdf", []byte("text"))
}

func (w *workplace) seesIncompleteUploads() {
	put(w.t, w.root, w.bucket, "video/small", make([]byte, 3000))
	up, err := w.root.CreateMultipartUpload(w.t.Context(), &s3.CreateMultipartUploadInput{Bucket: &w.bucket, Key: aws.String("video/a b+c.mov")})
	if err == nil {
		_, err = w.root.UploadPart(w.t.Context(), &s3.UploadPartInput{Bucket: &w.bucket, Key: up.Key, UploadId: up.UploadId, PartNumber: aws.Int32(1), Body: bytes.NewReader(make([]byte, 60_000))})
	}
	if err != nil {
		w.t.Fatal(err)
	}
	for i, hash := range []string{"#/usage", "#/buckets", "#/usage/uploads"} {
		w.starts(hash)
		w.shows(fmt.Sprint("uploads-", i), "58.6 KiB in 1 incomplete upload")
	}
	w.starts("#/usage/uploads?p=video%2F")
	w.see("video/a b+c.mov\n58.6 KiB")
	w.click("Delete upload")
	w.click("Delete upload")
	w.see("Upload deleted")
	if left, err := w.root.ListMultipartUploads(w.t.Context(), &s3.ListMultipartUploadsInput{Bucket: &w.bucket}); err != nil || len(left.Uploads) > 0 {
		w.t.Errorf("%+v, %v; want no uploads", left, err)
	}
}

// seesTextAsText looks at a name in a sentence, and on the page of a share link.
func (w *workplace) seesTextAsText() {
	put(w.t, w.root, w.bucket, "inbox/a", []byte("text"))
	w.starts("#/b/text?p=inbox%2F&o=inbox%2Fa")
	w.click("More actions for this file")
	w.click("Rename or move")
	w.fill("New name", "inbox/<b>\u202egnp.exe")
	w.click("Move")
	w.shows("text", "Moved to inbox/<b>U+202Egnp.exe")
	w.starts(w.place(""))
	w.click("Select inbox")
	w.click("Share")
	link := w.link()
	for _, at := range []string{link, link + "?f=%3Cb%3E%E2%80%AEgnp.exe"} {
		if _, page := visitURL(w.t, at); strings.Contains(page, "\u202e") || !strings.Contains(page, `&lt;b&gt;\u202egnp.exe`) {
			w.t.Errorf("want the escaped name in the page:\n%s", page)
		}
	}
	w.until("copying is the main action", `[...document.querySelectorAll('dialog .main')].map((e) => e.innerText).join() === 'Copy link'`)
	w.revokes(link)
	w.until("the revoked link is gone", `!document.querySelector('#share-link')`)
}

func (w *workplace) readsStoreAndSettings() {
	w.starts("#/store")
	w.see("There is one copy")
	w.shows("store", "for objects")
	w.starts("#/settings/wording")
	w.fill("Encrypt new objects with", "aws:kms")
	w.see("Use a bucket key")
	w.fill("Encrypt new objects with", "AES256")
	w.until("no fields of SSE-KMS", `!document.body.innerText.includes('Use a bucket key')`)
	w.shows("encryption", "Encryption")
}
