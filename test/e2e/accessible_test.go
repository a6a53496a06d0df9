//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"strings"
)

// checkPage fails if the page has shown errors, or can't be used by everybody.
func (p *tab) checkPage(name string) {
	p.t.Helper()
	for _, e := range p.trouble() {
		p.t.Errorf("%s: the console shows %s", name, e)
	}
	checks, err := os.ReadFile(filepath.Join("testdata", "accessible.js"))
	if err != nil {
		p.t.Fatal(err)
	}
	var found []string
	if err := p.run(string(checks), &found); err != nil {
		p.t.Errorf("%s: %v", name, err)
	}
	found = append(found, p.nameless()...)
	if found = append(found, p.violations()...); len(found) > 0 {
		p.shot("inaccessible-" + strings.ReplaceAll(name, " ", "-"))
		p.t.Errorf("%s: not everybody can use it:\n  %s", name, strings.Join(found, "\n  "))
	}
}

// violations are what axe-core finds: by WCAG 2.2, levels A and AA, and what it calls best practice.
func (p *tab) violations() (found []string) {
	p.t.Helper()
	err := p.run(p.axe()+`
		axe.run(document, {resultTypes: ['violations']}).then((r) => r.violations.map((v) => v.id + ' (' + v.help + '): ' + v.nodes.slice(0, 3).map((n) => n.html.slice(0, 120)).join(' ')))`, &found)
	if err != nil {
		p.t.Error(err)
	}
	return found
}

// axe is the script of axe-core. The browser brings it along for its developer tools, as a text within one of their
// scripts.
func (c *chrome) axe() (script string) {
	c.t.Helper()
	if c.axeCore != "" {
		return c.axeCore
	}
	w := c.tab(800, 600)
	defer w.do("Page.close", nil)
	w.do("Page.navigate", map[string]any{"url": "devtools://devtools/bundled/inspector.html"})
	w.until("a page of the developer tools", `location.protocol === 'devtools:'`)
	var literal string
	err := w.run(`fetch('devtools://devtools/bundled/third_party/lighthouse/lighthouse-dt-bundle.js').then((r) => r.text()).then((s) => {
		const from = s.indexOf('\x60/*! axe v');
		let to = from + 1;
		while (s[to] !== '\x60') to += s[to] === '\\' ? 2 : 1;
		return s.slice(from, to + 1);
	})`, &literal)
	if err == nil {
		err = w.run(literal, &c.axeCore)
	}
	if err != nil || !strings.Contains(c.axeCore, "axe v") {
		c.t.Fatalf("this browser brings no axe-core along: %v", err)
	}
	return c.axeCore
}

// nameless are the things without a name in the tree that the browser gives to screen readers.
func (p *tab) nameless() (found []string) {
	p.t.Helper()
	type value struct{ Value any }
	var tree struct {
		Nodes []struct {
			Ignored    bool
			Role, Name value
		}
	}
	if err := p.call(p.session, "Accessibility.getFullAXTree", nil, &tree); err != nil {
		p.t.Error(err)
	}
	const named = " button link textbox searchbox combobox checkbox tab menuitem spinbutton progressbar image img table dialog Video Audio Iframe region navigation "
	for _, n := range tree.Nodes {
		role, _ := n.Role.Value.(string)
		text, _ := n.Name.Value.(string)
		if !n.Ignored && role != "" && strings.Contains(named, " "+role+" ") && strings.TrimSpace(text) == "" {
			found = append(found, "a "+role+" without a name")
		}
	}
	return found
}

// checkKeyboard goes around a page by the tab key, from wherever the focus is, and fails if something that can be used
// is left out, comes out of turn or does not show that it has the focus.
func (p *tab) checkKeyboard(name string) {
	p.t.Helper()
	const redrawsMax = 5 // they are seconds apart, so a walk that begins after one usually ends before the next
	for range redrawsMax {
		if p.walkControls(name) {
			return
		}
	}
	p.t.Errorf("%s: the page replaces its controls faster than the tab key can visit them", name)
}

// walkControls checks the controls that the page has now. It returns false if the page has replaced them before the end.
func (p *tab) walkControls(name string) bool {
	p.t.Helper()
	var want []string
	err := p.run(`(() => {
		for (const m of document.querySelectorAll('.message')) m.remove(); // they go by themselves, and might now
		const within = document.querySelector('dialog[open]') || document.body;
		window.order = [...within.querySelectorAll('a[href], button, input, select, textarea, summary, [tabindex]')].filter((e) => e.tabIndex >= 0 && !e.disabled && e.checkVisibility({visibilityProperty: true}));
		return window.order.map((e) => '<' + e.localName + '> ' + (e.getAttribute('aria-label') || e.textContent || e.name).trim().slice(0, 40));
	})()`, &want)
	if err != nil {
		p.t.Fatalf("%s: %v", name, err)
	}
	last := -1
	// A page that only shows text has the focus behind all controls.
	if err := p.run(`window.order.every((e) => e.compareDocumentPosition(document.activeElement) === Node.DOCUMENT_POSITION_FOLLOWING) ? window.order.length - 1 : -1`, &last); err != nil {
		p.t.Fatalf("%s: %v", name, err)
	}
	for range min(len(want), 60) + 1 { // once it is the browser's own turn
		for _, kind := range []string{"rawKeyDown", "keyUp"} {
			p.do("Input.dispatchKeyEvent", map[string]any{"type": kind, "key": "Tab", "code": "Tab", "windowsVirtualKeyCode": 9})
		}
		var at struct {
			Index int
			Shows bool
			Date  bool // several presses lead through its parts
			Stale bool // a page with live figures has replaced its controls
			What  string
		}
		err := p.run(`(() => {
			const e = document.activeElement, s = getComputedStyle(e);
			return {index: window.order.indexOf(e), shows: s.outlineStyle !== 'none' && parseFloat(s.outlineWidth) > 0,
				date: e.matches('[type^=date]'), stale: window.order.some((c) => !c.isConnected), what: e.outerHTML.slice(0, 100)};
		})()`, &at)
		if err != nil {
			p.t.Fatalf("%s: %v", name, err)
		}
		switch {
		case at.Stale:
			return false
		case at.Index < 0 && last == len(want)-1:
		case at.Date && at.Index == last:
		case at.Index < 0 || last >= 0 && at.Index != (last+1)%len(want):
			p.t.Errorf("%s: from %s the tab key does not lead to what comes next, but to %d of %q: %s", name, want[max(last, 0)], at.Index, want, at.What)
			return true
		case !at.Shows:
			p.t.Errorf("%s: %s does not show that it has the focus", name, want[at.Index])
		}
		last = at.Index
	}
	return true
}
