//go:build e2e

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

func TestConsoleShowsHistoryQuotasArchivesAndManyDestinations(t *testing.T) {
	tier.Release(t)
	inOwnBuckets(t, map[string]func(*workplace){
		"history": (*workplace).findsFilesInHistory, "quota": (*workplace).seesQuotas, "archives": (*workplace).restoresArchives,
		"destinations": (*workplace).seesManyDestinations,
	})
}

// runs runs a command of cairn that must succeed.
func (w *workplace) runs(line string) {
	w.t.Helper()
	if code, out, errOut := w.server.admins(strings.Fields(line)...); code != 0 {
		w.t.Fatalf("cairn %s: exit code %d\n%s%s", line, code, out, errOut)
	}
}

func (w *workplace) findsFilesInHistory() {
	w.bucket = "share" // without versioning
	w.runs("bucket create share")
	w.runs("bucket history share --days 30")
	for _, key := range []string{"Old/letter.txt", "budget.xls", "kept.txt", "plan.txt"} {
		put(w.t, w.root, w.bucket, key, []byte(key))
	}
	w.starts(w.place(""))
	for _, key := range []string{"Old/letter.txt", "budget.xls", "plan.txt"} {
		w.deletes(key)
	}
	w.click("Show deleted")
	w.until("the deleted entries", `document.querySelectorAll('.entry.gone').length === 3`)
	const want = "Old|Restore Old|budget.xls|Restore budget.xls|kept.txt|Download kept.txt|plan.txt|Restore plan.txt"
	if got := strings.Join(w.offered(".rows"), "|"); got != want {
		w.t.Errorf("the rows offer %s, want %s", got, want)
	}
	w.shows("history-deleted", "4 entries")
	w.click("Restore budget.xls")
	w.shows("history-deleted-plan", "This changes 1 of 1 file")
	w.click("Restore")
	w.see("Restore finished")
	wantObject(w.t, w.root, w.bucket, "budget.xls", []byte("budget.xls"))
	w.wantGone("plan.txt")

	w.starts(w.place(""))
	w.click("Show deleted")
	w.click("Restore Old")
	w.click("Before the first large burst")
	w.shows("history-deleted-folder", "letter.txt")

	access, secret := w.server.addUser("clerk", w.bucket, "", true)
	clerk := arrives(w.chrome, w.home, w.width, access, secret)
	defer clerk.do("Page.close", nil)
	clerk.click("Show deleted")
	clerk.see("an administrator can restore")
	clerk.shot("history-deleted-user")
	clerk.noErrors()
}

func (w *workplace) seesQuotas() {
	const ofBucket, ofAccount = "Quota: 950 KiB of 1000 KiB 95%", "Account’s quota: "
	w.runs("bucket create other-team")
	w.runs("limits set --bucket quota --size 1000KiB")
	w.runs("limits set --account root --size 1GiB")
	defer w.runs("limits delete --account root")
	put(w.t, w.root, w.bucket, "in/video", make([]byte, 950<<10))
	sees := func(p *person, name string) {
		for i, hash := range []string{"#/buckets", w.place("")} {
			p.starts(hash)
			p.see(ofBucket)
			p.see(ofAccount)
			p.checkPage(name)
			p.fits(fmt.Sprint(name, "-", i))
		}
		p.noErrors()
	}
	sees(w.person, "quota-root")

	access, secret := w.server.addUser("member", w.bucket, "", true)
	member := arrives(w.chrome, w.home, w.width, access, secret)
	sees(member, "quota-member")
	member.do("Page.close", nil)

	access, secret = w.server.addUser("customer", w.bucket, "in/", true)
	customer := arrives(w.chrome, w.home, w.width, access, secret)
	defer customer.do("Page.close", nil)
	customer.see("video")
	customer.settles()
	customer.until("no quota for a user of one folder", `!/quota:/i.test(document.body.innerText)`)
	customer.noErrors()
}

func (w *workplace) restoresArchives() {
	keys := []string{"a.tif", "b.tif", "c.tif", "2019/deep/a+b c.tif"}
	for i := range 8 {
		keys = append(keys, fmt.Sprintf("2019/%d.tif", i))
	}
	for _, key := range keys {
		_, err := w.root.PutObject(w.t.Context(), &s3.PutObjectInput{
			Bucket: &w.bucket, Key: &key, Body: strings.NewReader("scan"), StorageClass: types.StorageClassGlacier,
		})
		testkit.Must(w.t, err)
	}
	put(w.t, w.root, w.bucket, "2019/index.txt", []byte("not archived"))
	put(w.t, w.root, w.bucket, "index.txt", []byte("not archived"))
	wantRequested := func(want ...string) {
		w.t.Helper()
		for _, key := range keys {
			head, err := w.root.HeadObject(w.t.Context(), &s3.HeadObjectInput{Bucket: &w.bucket, Key: &key})
			testkit.Must(w.t, err)
			if got := head.Restore != nil; got != slices.Contains(want, key) {
				w.t.Errorf("the restore of %s is requested: %v, want the opposite", key, got)
			}
		}
	}
	w.starts(w.place(""))
	for _, label := range []string{"Select a.tif", "Select b.tif", "Select index.txt"} {
		w.click(label)
	}
	w.shows("archives-selection", "3 selected")
	w.click("Restore from the archive")
	w.click("Restore")
	w.see("Restoring 2 files from the archive")
	wantRequested("a.tif", "b.tif")

	w.starts(w.place("2019/"))
	w.click("More")
	w.click("Restore archived files…")
	w.shows("archives-folder", "subfolders")
	w.click("Restore")
	w.until("the dialog closes", `!document.querySelector('dialog')`)
	w.see("Restoring 9 files from the archive")
	wantRequested(append([]string{"a.tif", "b.tif"}, keys[3:]...)...)

	w.starts(w.place("") + "?o=c.tif")
	w.click("Restore")
	w.click("Restore")
	w.see("Restoring 1 file from the archive")
	wantRequested(keys...)
}

// seesManyDestinations invents the response of the server. TestConsoleAdministersWithoutCommands has a real one.
func (w *workplace) seesManyDestinations() {
	testkit.Must(w.t, w.run(`{ const plain = fetch; window.fetch = (url, how) => !url.endsWith('v1/replication') ? plain(url, how) :
		Promise.resolve(Response.json(Array.from({length: 24}, (_, i) => ({
			bucket: 'team-' + i, site: 'east', remote_bucket: 'acme-team-' + i, pending: i % 8 ? 0 : 120, pending_bytes: 5e8, failed: 0,
			sent: 91000, sent_bytes: 4e10, lag_seconds: i % 8 ? 0 : 40, complete_until: '2027-01-05T10:00:00Z',
			...(i === 23 && {error: 'the site rejects the access key', error_since: '2027-01-05T10:00:00Z'}),
		})))); }`, nil))
	w.starts("#/replication")
	w.shows("replication-table", "24 destinations · 1 with problems")
	w.until("the stopped destination is first, with its reason",
		`/team-23.*stopped.*rejects the access key/s.test(document.querySelector('tbody tr').innerText)`)
	w.until("the page fits on two screens",
		`document.querySelectorAll('tbody tr').length === 24 && document.documentElement.scrollHeight < 1600`)
	w.fits("replication-table")
}
