//go:build e2e

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"testing"
)

// person does tasks by the labels that a page shows, and counts the clicks.
type person struct {
	*tab
	clicks int
}

func (p *person) click(name string) {
	p.t.Helper()
	p.tab.click(name)
	p.clicks++
}

// page goes to one of the main pages, which are in a menu on a phone.
func (p *person) page(name string) {
	p.t.Helper()
	p.until("the menu, or the pages", find("Menu")+" || "+find(name))
	phone := false
	if err := p.run("!!"+find("Menu"), &phone); err != nil {
		p.t.Fatal(err)
	}
	if phone {
		p.click("Menu")
	}
	p.click(name)
}

// goes opens a page by the navigation and waits for it.
func (p *person) goes(page string) {
	p.t.Helper()
	p.page(page)
	p.until("the page "+page, `document.querySelector('main:not([aria-busy]) h1')?.innerText === `+js(page))
}

// countRequests is a script that keeps the number of a page's unanswered requests in window.unanswered.
const countRequests = `(() => {
	const plain = window.fetch;
	window.unanswered = 0;
	window.fetch = (...how) => {
		const asked = plain(...how);
		window.unanswered++;
		asked.then((r) => r.clone().arrayBuffer()).catch(() => {}).then(() => setTimeout(() => window.unanswered--));
		return asked;
	};
})()`

// arrives opens the console in a new tab and signs in.
func arrives(b *chrome, home string, width int, name, secret string) *person {
	b.t.Helper()
	p := &person{tab: b.tab(width, 800)}
	p.atStart(countRequests)
	p.open(home)
	p.signIn(name, secret)
	p.settles()
	return p
}

// settles waits until the page has all its responses. Actions are hidden until the server has allowed them, so only
// then does it mean something that one is missing.
func (p *person) settles() {
	p.t.Helper()
	p.until("all responses", `window.unanswered === 0 && !document.querySelector('main[aria-busy]')`)
}

// starts opens a page without anything that earlier steps have left there.
func (p *person) starts(hash string) {
	p.t.Helper()
	if err := p.run(`document.querySelectorAll('dialog[open]').forEach((d) => d.close()); document.querySelector('.messages')?.replaceChildren()`, nil); err != nil {
		p.t.Fatal(err)
	}
	p.visit("#/buckets")
	p.visit(hash)
	p.settles()
}

// offered returns the names of the links and buttons in a part of the page, including those in closed menus.
func (p *person) offered(within string) (names []string) {
	p.t.Helper()
	p.settles()
	if err := p.run(`[...document.querySelectorAll(`+js(within)+`)].flatMap((part) => [...part.querySelectorAll('a[href], button, .tools .tick')])
		.filter((e) => !e.closest('[hidden]')).map((e) => e.getAttribute('aria-label') || [...e.childNodes].filter((c) => !c.hidden).map((c) => c.textContent).join('').trim())`, &names); err != nil {
		p.t.Fatal(err)
	}
	return names
}

// noErrors fails if the browser has logged an error, such as a request that was denied.
func (p *person) noErrors() {
	p.t.Helper()
	for _, e := range p.trouble() {
		p.t.Errorf("the console shows %s", e)
	}
}

// fits fails if the page scrolls sideways, at any width that people have.
func (p *person) fits(name string) {
	p.t.Helper()
	p.shot(name)
	var width, height int
	if err := p.run(`innerWidth`, &width); err == nil {
		_ = p.run(`innerHeight`, &height)
	}
	for _, w := range []int{360, 600, 768, 1024, 2000} {
		p.size(w, 800)
		over := 0
		if err := p.run(`new Promise((ok) => requestAnimationFrame(() => setTimeout(() => ok(document.documentElement.scrollWidth - document.documentElement.clientWidth))))`, &over); err != nil || over > 0 {
			p.shot(fmt.Sprint(name, "-", w))
			p.t.Errorf("%s: the page is %d pixels wider than a screen of %d (%v)", name, over, w, err)
		}
	}
	p.size(width, height)
}

func visitURL(t *testing.T, at string) (*http.Response, string) {
	t.Helper()
	resp, err := http.Get(at)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp, string(text)
}
