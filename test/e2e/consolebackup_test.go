//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/provider"
)

// TestConsoleShowsTheBackup follows a backup from before its start until its provider fails.
func TestConsoleShowsTheBackup(t *testing.T) {
	t.Parallel()
	at := freePorts(t, 1)[0]
	p, cloud := start(t, "--console-listen", at), startCloud(t, provider.AWS())
	versionedBucket(t, p.client(), "photos")
	put(t, p.client(), "photos", "a", []byte(strings.Repeat("text", 50_000)))
	b, home := startChrome(t), "http://"+at+"/"
	w := arrives(b, home, 1280, p.access, p.secret)
	w.goes("Store")
	w.click("Show the backup")
	w.see("cairn backup start cloud/BUCKET")
	w.checkPage("no backup")
	w.fits("backup-none")

	cloud.register(p)
	_, release := cloud.stall(func(r *http.Request) bool {
		return r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/data/")
	})
	cloud.attach(p, backupBucket, "backup", "start", "cloud/"+backupBucket, "--every", "6h", "--keep", "9d")
	w.refreshesUntil("Running round")
	w.see("No rounds")
	release()
	p.awaitRound()
	w.click("Refresh")
	for _, text := range []string{"cloud/" + backupBucket, "Every 6 hours", "9 days", "Could destroy the backup, because", "complete"} {
		w.see(text)
	}
	w.checkPage("a backup")
	w.checkKeyboard("a backup")
	w.fits("backup")

	for _, pack := range cloud.packs(backupBucket) {
		bucket, key, _ := strings.Cut(pack[1:], "/")
		_, err := cloud.store.client().DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: &bucket, Key: &key})
		testkit.Must(t, err)
	}
	w.click("Refresh")
	w.see("that the provider has lost")
	w.until("no round is complete", `!document.querySelector('main').innerText.includes('complete')`)

	cloud.disconnect()
	w.click("Refresh")
	w.see("Can’t list the rounds")
	w.see("Every 6 hours")
	w.noErrors()

	b.part(t, "denied", func(t *testing.T) {
		access, secret := p.addUser("reader", "photos", "", false)
		r := arrives(b, home, 1280, access, secret)
		if got := strings.Join(r.offered("nav"), "|"); got != "Buckets" {
			t.Errorf("a reader gets the pages %s", got)
		}
		r.visit("#/backup")
		r.see("You don’t have access to this page")
		r.see("cairn:ExportKeys")
	})
	b.part(t, "many", func(t *testing.T) { manyRounds(t, arrives(b, home, 1280, p.access, p.secret)) })
}

// refreshesUntil loads the page again until it has a text.
func (p *person) refreshesUntil(text string) {
	p.t.Helper()
	p.until("the text "+text, `document.body.innerText.includes(`+js(text)+`) || (window.unanswered === 0 && `+find("Refresh")+`.click())`)
}

// manyRounds gives the page responses that would take a store months: thousands of rounds, and a provider whose texts are HTML.
func manyRounds(t *testing.T, w *person) {
	const markup, total = "<img src=x>", 5000
	rounds := make([]status.Round, total)
	for i := range rounds {
		at := time.Now().Add(time.Duration(i-total) * time.Hour)
		rounds[i] = status.Round{Name: fmt.Sprint("round-", i), Kind: "backup", Ended: at}
		if i >= total-50 {
			rounds[i].Began, rounds[i].Versions, rounds[i].Bytes = at, 120_000, 5e11
		}
	}
	rounds[total-2].Absent, rounds[total-2].Without = 3, []string{"GLACIER"}
	rounds[total-3].Unreadable = markup
	rounds[total-4].Kind = "tier"
	for i := range rounds {
		rounds[i].State = rounds[i].Describe()
	}
	lists, err := json.Marshal([]status.BucketRounds{{Location: "cloud/b", Rounds: rounds}, {Location: "cloud/cold", Error: markup}})
	testkit.Must(t, err)
	buckets, err := json.Marshal([]status.OffsiteBucket{{
		Location: "cloud/b", Schedule: &status.BackupSchedule{EverySeconds: 3600, KeepDays: 365, Without: []string{"GLACIER"}},
		Policy: status.ProviderPolicy{Expiry: markup, Hoards: true},
	}, {Location: "cloud/cold", Classes: []string{"GLACIER"}}})
	testkit.Must(t, err)
	testkit.Must(t, w.run(`{
		const plain = fetch, plainInterval = setInterval;
		Object.assign(window, {listings: 0, timers: 0});
		window.setInterval = (...how) => { timers++; return plainInterval(...how); };
		window.fetch = async (url, how) => {
			if (url.endsWith('backup/offsite')) return new Response(`+js(string(buckets))+`);
			if (!url.endsWith('backup/rounds')) return plain(url, how);
			listings++;
			return new Response(`+js(string(lists))+`);
		};
	}`, nil))
	w.goes("Backup")
	for _, text := range []string{
		"The provider will delete files (" + markup + ")", "Never freed", "unreadable: " + markup, "Can’t list the rounds: " + markup,
		rounds[total-2].State, rounds[total-4].State, "not opened",
	} {
		w.see(text)
	}
	w.until("the latest round comes first", `document.querySelector('main td').innerText === 'round-4999'`)
	w.until("no text is HTML", `!document.querySelector('main img')`)
	w.checkPage("many rounds")
	w.fits("backup-many")
	w.click("Show older rounds (4,900)")
	w.until("200 rounds", `document.querySelectorAll('main tbody tr').length === 200`)
	w.until("one listing, and no timer for another", `listings === 1 && timers === 0`)
}
