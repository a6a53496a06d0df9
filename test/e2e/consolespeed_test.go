//go:build e2e

package e2e

import (
	"cmp"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"testing"

	"cairn/test/testkit/tier"
)

// seenAt notes when the page shows something to work with, and when its buttons work, in milliseconds since it was
// asked for; and what the server was asked for until then.
const seenAt = `(() => {
	const now = (then) => requestAnimationFrame(() => setTimeout(() => then(performance.now())));
	const o = new MutationObserver(() => {
		const shown = [...document.querySelectorAll('form.sign-in, main h1')].find((e) => e.checkVisibility());
		if (shown && !window.shows) {
			window.shows = true;
			now((ms) => { window.first = ms; });
		}
		if (!shown || document.querySelector('main button:disabled')) return;
		o.disconnect();
		now((ms) => {
			const asked = [...performance.getEntriesByType('navigation'), ...performance.getEntriesByType('resource')].filter((e) => e.transferSize);
			window.seen = {Ms: window.first, Works: ms, Bytes: asked.reduce((n, e) => n + e.transferSize, 0), Requests: asked.length};
		});
	});
	o.observe(document, {childList: true, subtree: true, attributes: true});
})()`

// allLoaded is true once the browser has every part of every page: these come last.
const allLoaded = `['users', 'objects', 'empty', 'notifications', 'settings', 'store', 'history']
	.every((m) => performance.getEntriesByType('resource').some((e) => e.name.endsWith('/' + m + '.js')))`

// bareBrowser keeps the browser from loading pages of its own with each new tab, as that of its address bar: these
// would take the time that is measured.
const bareBrowser = "--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup,WebUIOmniboxFullPopup,PreloadTopChromeWebUI"

// firstViewBytes is how much a first view may load.
const firstViewBytes = 300_000

// TestConsoleFirstView: the first view waits for the page, then for all of its parts at once, then for what it shows,
// and the next one for less. What that takes is logged: run it alone with -v on a machine with nothing else to do.
func TestConsoleFirstView(t *testing.T) {
	tier.Release(t)
	at := freePorts(t, 1)[0]
	p := start(t, "--console-listen", at)
	bucket := newBucket(t, p.endpoint)
	home := "http://" + at + "/"
	b := startChrome(t, bareBrowser)
	w := b.tab(1280, 800)
	w.hold()
	w.run(`setTimeout(() => { location.href = `+js(home)+` })`, nil)
	w.round("/")
	w.round("/style.css", "/main.js", "/dom.js", "/api.js", "/xml.js", "/ui.js", "/format.js",
		"/rights.js", "/route.js", "/quotas.js", "/buckets.js")
	w.until("the page to sign in, without another answer", `document.querySelector('form.sign-in')`)
	w.letGo()
	w.signIn(p.access, p.secret)
	w.until("what is loaded while nobody waits", allLoaded)

	w.hold()
	w.run(`setTimeout(() => location.reload())`, nil)
	w.round("/")
	w.round("/api/session", "/api/s3?", "/api/admin/v1/usage") // and none of the page's parts, which the browser has kept
	w.until("the buckets", `document.querySelector('main table.list')`)
	w.letGo()
	w.until("what is loaded while nobody waits", allLoaded)

	w.hold()
	w.run(`location.hash = '#/b/`+bucket+`'`, nil)
	w.round("ask=versioning", "max-keys%3D200")
	w.see("This folder is empty")
	w.letGo()

	// Whose session is over is remembered in vain.
	if err := w.run(`fetch('api/session', {method: 'DELETE', headers: {'X-Cairn-Console': '1'}})`, nil); err != nil {
		t.Fatal(err)
	}
	w.run(`setTimeout(() => location.reload())`, nil)
	w.until("the page to sign in again", `document.querySelector('main.door form.sign-in') && !document.querySelector('dialog') && !localStorage.getItem('who')`)

	type view struct{ Ms, Works, Bytes, Requests float64 }
	took := map[string][]view{}
	empty := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		io.WriteString(w, "<!doctype html><main><h1>Nothing</h1></main>")
	}))
	defer empty.Close()
	for range 5 {
		var w *tab
		look := func(what, url string) {
			w.open(url)
			w.until(what, `window.seen`)
			var v view
			if err := w.run(`window.seen`, &v); err != nil {
				t.Fatal(err)
			}
			took[what] = append(took[what], v)
		}
		fresh := func() { // a tab with nothing kept
			w = b.tab(1280, 800)
			w.atStart(seenAt)
		}
		fresh()
		look("an empty page, which is the browser's own time", empty.URL)
		w.do("Page.close", nil)
		fresh()
		w.do("Network.enable", nil)
		w.do("Network.emulateNetworkConditions", map[string]any{"offline": false, "latency": 100, "downloadThroughput": 250_000, "uploadThroughput": 250_000})
		look("the page to sign in, from afar (100 ms, 2 Mbit/s)", home)
		w.do("Page.close", nil)
		fresh()
		look("the page to sign in", home)
		w.signIn(p.access, p.secret)
		w.until("what is loaded while nobody waits", allLoaded)
		look("the buckets", home)
		w.do("Page.close", nil)
	}
	for what, all := range took {
		slices.SortFunc(all, func(a, b view) int { return cmp.Compare(a.Ms, b.Ms) })
		v := all[len(all)/2]
		if v.Bytes > firstViewBytes {
			t.Errorf("%s: %.1f KB, want at most %d", what, v.Bytes/1000, firstViewBytes/1000)
		}
		t.Logf("%s: %.0f ms in the middle, %.0f to %.0f, and it works after %.0f; %.1f KB in %.0f requests", what, v.Ms, all[0].Ms, all[len(all)-1].Ms, v.Works, v.Bytes/1000, v.Requests)
	}
}

// formSeen notes whether the form to sign in was in any frame that the browser painted.
const formSeen = `(() => {
	const look = () => { window.formSeen ||= !!document.querySelector('main form.sign-in')?.checkVisibility(); requestAnimationFrame(look); };
	look();
})()`

// TestConsoleFormFirst: the form to sign in is there before the scripts, and keeps what is typed meanwhile. Who has
// signed in never sees it again.
func TestConsoleFormFirst(t *testing.T) {
	tier.Release(t)
	at := freePorts(t, 1)[0]
	p := start(t, "--console-listen", at)
	home := "http://" + at + "/"
	w := startChrome(t).tab(1280, 800)
	w.do("Fetch.enable", map[string]any{"patterns": []map[string]string{{"urlPattern": "*/main.js"}}})
	w.run(`setTimeout(() => { location.href = `+js(home)+` })`, nil)
	w.until("the form", `document.querySelector('main form.sign-in')?.checkVisibility()`)
	w.fill("User or access key", p.access)
	w.fill("Password or secret key", p.secret)
	var before, after string
	const state = `[...document.querySelectorAll('main input')].map((e) => e.value).join(' ') + ' ' + document.activeElement.name`
	if err := w.run(state, &before); err != nil || before != p.access+" "+p.secret+" secret" {
		t.Errorf("before the scripts: %q, %v", before, err)
	}
	w.until("the button waits", `document.querySelector('main form.sign-in button').disabled`)
	w.round("/main.js")
	w.letGo()
	w.until("the form works", `!document.querySelector('main form.sign-in button').disabled`)
	if err := w.run(state, &after); err != nil || after != before {
		t.Errorf("after the scripts: %q, %v", after, err)
	}
	w.checkPage("the form")
	w.click("Sign in")
	w.until("the first page", `document.querySelector('nav') && document.querySelector('main h1')`)

	w.atStart(formSeen)
	seen := true
	for _, way := range []string{"remembered", "not remembered"} {
		w.open(home)
		w.until("the first page", `document.querySelector('nav') && document.querySelector('main h1')`)
		if err := w.run(`window.formSeen`, &seen); err != nil || seen {
			t.Errorf("%s: who has signed in is asked to do so again for a moment (%v)", way, err)
		}
		w.run(`localStorage.clear()`, nil)
	}
	w.click("Sign out")
	w.until("the page to sign in", `document.querySelector('main form.sign-in')?.checkVisibility()`)
	w.until("it is there at once the next time", `!document.cookie.includes('cairn-known')`)
}

// slowClock gives the page timers that go only when pass says so.
const slowClock = `(() => {
	const timers = new Map();
	let last = 1e6, now = 0, open = 0;
	const ask = window.fetch;
	window.fetch = (...what) => { open++; return ask(...what).finally(() => open--); };
	window.setInterval = (fn, ms) => { timers.set(++last, {fn, ms, at: now + ms}); return last; };
	window.clearInterval = (id) => timers.delete(id);
	window.pass = async (seconds) => {
		for (let still = 0; still < 6; still = open ? 0 : still + 1) await new Promise((ok) => setTimeout(ok, 20)); // what the page asked for at first
		performance.clearResourceTimings();
		for (const end = now + seconds * 1000; now < end;) {
			now += 500;
			for (const t of [...timers.values()]) if (t.at <= now) { t.at += t.ms; await t.fn(); }
		}
		return performance.getEntriesByType('resource').length;
	};
	Object.defineProperty(document, 'hidden', {get: () => !!window.away});
})()`

// TestConsoleIdleTab: a tab that is left open asks for little while it can be seen, and for nothing while it can't.
func TestConsoleIdleTab(t *testing.T) {
	tier.Release(t)
	at := freePorts(t, 1)[0]
	p := start(t, "--console-listen", at)
	bucket := newBucket(t, p.endpoint)
	w := startChrome(t).tab(1280, 800)
	w.atStart(slowClock)
	w.open("http://" + at + "/")
	w.signIn(p.access, p.secret)
	w.until("what is loaded while nobody waits", allLoaded)
	for hash, most := range map[string]int{"#/store": 14, "#/b/" + bucket: 2, "#/buckets": 2, "#/alarms": 8, "#/events": 14, "#/traffic": 4} {
		w.visit(hash)
		for _, hidden := range []bool{false, true} {
			var asked int
			if err := w.run(`window.away = `+strconv.FormatBool(hidden)+`; pass(60)`, &asked); err != nil {
				t.Fatal(err)
			}
			if hidden && asked > 0 || asked > most || !hidden && asked == 0 {
				t.Errorf("%s, hidden %v: %d requests a minute, want at most %d", hash, hidden, asked, most)
			}
			t.Logf("%s, hidden %v: %d requests a minute", hash, hidden, asked)
		}
	}
}
