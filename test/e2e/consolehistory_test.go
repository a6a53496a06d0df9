//go:build e2e

package e2e

import (
	"slices"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/test/testkit"
)

func TestConsoleFindsDamageAndRestoresFolderAndFile(t *testing.T) {
	t.Parallel()
	const bucket, file = "photos", "<img src=x> a+b&c#\u202e.txt"
	address := freePorts(t, 1)[0]
	p := start(t, "--console-listen", address)
	c, b, home := p.client(), startChrome(t), "http://"+address+"/"
	_, err := c.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: aws.String(bucket)})
	testkit.Must(t, err)
	w := &workplace{person: arrives(b, home, 1280, p.access, p.secret)}
	w.size(1280, 1300)
	w.do("Emulation.setTimezoneOverride", map[string]any{"timezoneId": "Asia/Tokyo"})
	w.visit("#/settings/" + bucket)
	w.fill("Keep overwritten and deleted objects for days", "30")
	testkit.Must(t, w.run(`document.querySelector('[data-form=history]').requestSubmit()`, nil))
	w.see("It reaches back to")

	write := func(body string, keys ...string) {
		for _, key := range keys {
			put(t, c, bucket, key, []byte(body))
		}
	}
	want := func(body string, keys ...string) {
		t.Helper()
		for _, key := range keys {
			wantObject(t, c, bucket, key, []byte(body))
		}
	}
	write("good", "trips/rome", "trips/oslo", file, file+".bak")
	time.Sleep(2 * time.Millisecond) // a restore cannot separate the changes of one millisecond
	write("encrypted", "trips/rome", "trips/ransom", file, file+".bak")
	_, err = c.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: aws.String(bucket), Key: aws.String("trips/oslo")})
	testkit.Must(t, err)
	allow(t, c, bucket, "s3:GetObject", "/*")
	confirm := func(plan string) {
		t.Helper()
		w.see(plan)
		w.click("Restore")
		w.until("the dialog closes", `!document.querySelector('dialog')`)
		w.see("Restore finished")
		w.settles()
	}

	w.starts("#/b/" + bucket)
	w.click("More")
	w.click("History and restore")
	w.see("Time (Asia/Tokyo)")
	w.click("Zoom in")
	w.click("Before the first large burst")
	w.see("U+202E")
	w.see("GMT+9")
	var suggested string
	testkit.Must(t, w.run(`location.hash`, &suggested))
	w.click("Show files")
	w.until("the field has the same time, in the browser's zone", `location.hash === `+js(suggested))
	w.fill("Time (Asia/Tokyo)", "2001-01-01T09:00")
	w.click("Show files")
	w.until("a time before the bucket is rejected", `document.querySelector('.problem:not(:empty)') && location.hash.includes('2001-01-01T00')`)
	testkit.Must(t, w.run(`document.querySelector('.plot').click()`, nil)) // at its left end, which is also too early
	w.until("the chart selects a time", `document.querySelector('.problem:not(:empty)') && !location.hash.includes('2001-01-01')`)
	w.settles()
	w.trouble() // the browser notes the 400s
	w.click("Show as table")
	testkit.Must(t, w.run(`[...document.querySelectorAll('details tbody tr')].find((r) => r.cells[2].innerText !== '0').querySelector('button').click()`, nil))
	w.until("the first interval with overwrites gives the same time", `location.hash === `+js(suggested))
	w.see("U+202E")
	w.checkPage("history")
	w.checkKeyboard("history")
	w.fits("history")

	w.click("trips/")
	w.see("oslo")
	w.click("Restore folder…")
	w.see("may become public again")
	w.see("trips/ransom")
	w.checkPage("restore plan")
	w.shot("history-plan")
	want("encrypted", "trips/rome")
	confirm("This changes 3 of 3 files")
	w.shot("history-restored")
	want("good", "trips/rome", "trips/oslo")
	want("encrypted", file)
	if got, err := get(t.Context(), c, bucket, "trips/ransom"); err == nil {
		t.Errorf("the file that was created later has %q, want it removed", got)
	}

	w.click("Parent folder")
	w.click("Restore " + file)
	confirm("This changes 1 of 1 file")
	want("good", file)
	want("encrypted", file+".bak")
	w.click("Undo…")
	confirm("This changes 1 of 1 file")
	want("encrypted", file)
	want("good", "trips/rome")

	// A small restore ends too soon for a click, so the page is told that it still runs. The cancellation is real.
	testkit.Must(t, w.run(`{ const plain = fetch; window.fetch = async (url, how) => {
		const resp = await plain(url, how);
		if (url.includes('restore/cancel')) window.fetch = plain;
		return url.includes('restore?') ? Response.json({...await resp.json(), state: 'running'}) : resp;
	} }`, nil))
	w.starts("#/history/" + bucket)
	w.click("Cancel restore")
	w.see("Restore finished")
	testkit.Must(t, w.run(`{ const plain = fetch; window.fetch = async (url, how) => {
		const resp = await plain(url, how);
		if (!url.includes('restore?')) return resp;
		const notes = ['undo-impossible', 'older-versions'].map((kind) => ({kind, text: 'A note.', keys: 1, examples: []}));
		return Response.json({...await resp.json(), notes});
	} }`, nil))
	w.starts("#/b/" + bucket)
	w.starts("#/history/" + bucket)
	w.see("Restore incomplete")
	w.see("It cannot be undone")
	if got := w.offered("body"); slices.Contains(got, "Undo…") {
		t.Errorf("a restore that cannot be undone offers %q, want no undo", got)
	}
	w.starts("#/usage")
	w.see("B in history")
	w.starts("#/settings/" + bucket)
	w.shot("history-settings")
	w.noErrors()

	access, secret := p.addUser("viewer", bucket, "", true)
	w.api(`iam('PutUserPolicy', {UserName: 'viewer', PolicyName: 'history', PolicyDocument: ` +
		js(`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"cairn:ListBucketHistory","Resource":"*"}]}`) + `})`)
	viewer := arrives(b, home, 390, access, secret)
	viewer.starts(suggested)
	viewer.shot("history-phone")
	viewer.click("Restore bucket…")
	viewer.see("This changes 2 of")
	if got := viewer.offered("body"); slices.Contains(got, "Restore") || slices.Contains(got, "Undo…") {
		t.Errorf("a user without cairn:RestoreBucket gets %q, want only the plan", got)
	}
	viewer.noErrors()
	var code int
	testkit.Must(t, viewer.run(`fetch('api/admin/v1/bucket/restore?bucket=photos&at=' + new Date().toISOString(), {method: 'POST', headers: {'X-Cairn-Console': '1'}}).then((r) => r.status)`, &code))
	if code != 403 {
		t.Errorf("a restore without cairn:RestoreBucket returns %d, want 403", code)
	}
}
