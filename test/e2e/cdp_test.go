//go:build e2e

package e2e

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"cairn/test/testkit"
)

// chrome is a browser that a test steers over two pipes, by the DevTools protocol.
type chrome struct {
	t    *testing.T
	to   io.Writer
	mu   sync.Mutex
	next int
	wait map[int]chan reply
	tabs map[string]*tab

	axeCore string // see axe
}

type reply struct {
	Result json.RawMessage
	Error  *struct{ Message string }
}

// startChrome starts a browser that lives until the test ends and reaches nothing but this machine.
func startChrome(t *testing.T, more ...string) *chrome {
	t.Helper()
	path := tool(t, "chromium", []string{"--version"}, "chromium", "chromium-browser", "google-chrome")
	dir, err := os.MkdirTemp("", "cairn-e2e-browser-")
	if err != nil {
		t.Fatal(err)
	}
	in, to, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	from, out, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"--headless", "--remote-debugging-pipe", "--user-data-dir=" + dir, "--disable-gpu", "--disable-dev-shm-usage", "--no-first-run", "--no-proxy-server", "--hide-scrollbars",
		"--lang=en-US", "--disable-background-networking", "--disable-component-update", "--disable-sync", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE *.localhost, EXCLUDE 127.0.0.1"}
	if os.Getuid() == 0 {
		args = append(args, "--no-sandbox") // it has none for root
	}
	cmd := exec.Command(path, append(append(args, more...), "about:blank")...)
	cmd.ExtraFiles = []*os.File{in, out} // 3 and 4
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Env = append(os.Environ(), "TZ=UTC", "LC_ALL=C.UTF-8") // or it can't open files whose names are not ASCII
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	in.Close()
	out.Close()
	c := &chrome{t: t, to: to, wait: map[int]chan reply{}, tabs: map[string]*tab{}}
	ended := make(chan struct{})
	go func() { defer close(ended); c.read(from) }()
	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait()
		to.Close()
		<-ended
		from.Close()
		os.RemoveAll(dir)
	})
	return c
}

func (c *chrome) read(from io.Reader) {
	in := bufio.NewReaderSize(from, 1<<20)
	for {
		line, err := in.ReadBytes(0)
		if err != nil {
			return
		}
		var m struct {
			ID        int
			SessionID string
			Method    string
			Params    json.RawMessage
			reply
		}
		if json.Unmarshal(line[:len(line)-1], &m) != nil {
			continue
		}
		c.mu.Lock()
		if m.Method == "" {
			if ch := c.wait[m.ID]; ch != nil {
				delete(c.wait, m.ID)
				ch <- m.reply
			}
		} else if p := c.tabs[m.SessionID]; p != nil {
			p.event(m.Method, m.Params)
		}
		c.mu.Unlock()
	}
}

// part is a subtest: what fails in it fails there.
func (c *chrome) part(t *testing.T, name string, fn func(t *testing.T)) {
	t.Run(name, func(t *testing.T) {
		c.t = t
		fn(t)
	})
	c.t = t
}

// call asks the browser, or a tab by its session.
func (c *chrome) call(session, method string, params, into any) error {
	c.mu.Lock()
	c.next++
	id, ch := c.next, make(chan reply, 1)
	c.wait[id] = ch
	m := map[string]any{"id": id, "method": method, "params": params}
	if params == nil {
		m["params"] = map[string]any{}
	}
	if session != "" {
		m["sessionId"] = session
	}
	text, err := json.Marshal(m)
	if err == nil {
		_, err = c.to.Write(append(text, 0))
	}
	c.mu.Unlock()
	if err != nil {
		return err
	}
	select {
	case a := <-ch:
		if a.Error != nil {
			return fmt.Errorf("%s: %s", method, a.Error.Message)
		}
		if into != nil {
			return json.Unmarshal(a.Result, into)
		}
		return nil
	case <-time.After(browserMax):
		return fmt.Errorf("%s: no answer from the browser", method)
	}
}

// tab is a page in it. errors are what its console shows as such, held the requests that wait for round.
type tab struct {
	*chrome
	session string
	errors  []string
	held    []heldRequest
}

type heldRequest struct{ id, url string }

func (p *tab) event(method string, params json.RawMessage) {
	switch method {
	case "Runtime.exceptionThrown", "Log.entryAdded":
		var e struct {
			Entry            struct{ Level, Text, URL string }
			ExceptionDetails *struct {
				Text      string
				Exception struct{ Description string }
			}
		}
		_ = json.Unmarshal(params, &e)
		switch {
		case e.ExceptionDetails != nil:
			p.errors = append(p.errors, e.ExceptionDetails.Text+" "+e.ExceptionDetails.Exception.Description)
		case e.Entry.Level == "error":
			p.errors = append(p.errors, e.Entry.Text+" "+e.Entry.URL)
		}
	case "Fetch.requestPaused":
		var e struct {
			RequestID string
			Request   struct{ URL string }
		}
		_ = json.Unmarshal(params, &e)
		p.held = append(p.held, heldRequest{e.RequestID, e.Request.URL})
	}
}

// networkChanged is what the browser notes of requests under way when any network interface of the machine comes or
// goes, as those of other tests do.
const networkChanged = "ERR_NETWORK_CHANGED"

// trouble answers what the console has shown as errors since the last time.
func (p *tab) trouble() (out []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	out, p.errors = p.errors, nil
	return slices.DeleteFunc(out, func(e string) bool { return strings.Contains(e, networkChanged) })
}

func (c *chrome) tab(width, height int) *tab {
	c.t.Helper()
	var target struct{ TargetID string }
	var session struct{ SessionID string }
	var context struct{ BrowserContextID string } // cookies of its own
	testkit.Must(c.t, c.call("", "Target.createBrowserContext", nil, &context))
	testkit.Must(c.t, c.call("", "Target.createTarget", map[string]any{"url": "about:blank", "browserContextId": context.BrowserContextID}, &target))
	testkit.Must(c.t, c.call("", "Target.attachToTarget", map[string]any{"targetId": target.TargetID, "flatten": true}, &session))
	p := &tab{chrome: c, session: session.SessionID}
	c.mu.Lock()
	c.tabs[p.session] = p
	c.mu.Unlock()
	for _, domain := range []string{"Runtime", "Log", "Page", "DOM", "Accessibility"} {
		testkit.Must(c.t, p.call(p.session, domain+".enable", nil, nil))
	}
	p.size(width, height)
	return p
}

func (p *tab) do(method string, params any) {
	p.t.Helper()
	if err := p.call(p.session, method, params, nil); err != nil {
		p.t.Fatal(err)
	}
}

func (p *tab) size(width, height int) {
	p.t.Helper()
	p.do("Emulation.setDeviceMetricsOverride", map[string]any{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600})
}

func (p *tab) dark(on bool) {
	p.t.Helper()
	value := "light"
	if on {
		value = "dark"
	}
	p.do("Emulation.setEmulatedMedia", map[string]any{"features": []map[string]string{{"name": "prefers-color-scheme", "value": value}, {"name": "prefers-reduced-motion", "value": "reduce"}}})
}

// offline cuts the page off from every server, or lets it reach them again.
func (p *tab) offline(on bool) {
	p.t.Helper()
	p.do("Network.enable", nil)
	p.do("Network.emulateNetworkConditions", map[string]any{"offline": on, "latency": 0, "downloadThroughput": -1, "uploadThroughput": -1})
}

// atStart has a script run in every page before its own.
func (p *tab) atStart(script string) {
	p.t.Helper()
	p.do("Page.addScriptToEvaluateOnNewDocument", map[string]any{"source": script})
}

// hold keeps what the page asks for from being answered, until round lets it.
func (p *tab) hold() {
	p.t.Helper()
	p.do("Fetch.enable", nil)
}

// letGo ends hold.
func (p *tab) letGo() {
	p.t.Helper()
	p.do("Fetch.disable", nil)
	p.mu.Lock()
	p.held = nil
	p.mu.Unlock()
}

// round waits until the page has asked for all of these, by the ends of their addresses, while it has an answer to
// none. Then it lets all that was asked for be answered.
func (p *tab) round(ends ...string) {
	p.t.Helper()
	for end := time.Now().Add(browserMax); ; time.Sleep(20 * time.Millisecond) {
		p.mu.Lock()
		held := slices.Clone(p.held)
		p.mu.Unlock()
		missing := slices.DeleteFunc(slices.Clone(ends), func(want string) bool {
			return slices.ContainsFunc(held, func(r heldRequest) bool { return strings.HasSuffix(r.url, want) })
		})
		if len(missing) == 0 {
			break
		}
		if time.Now().After(end) {
			p.t.Fatalf("the page asks for %q only after an answer to some of %v", missing, held)
		}
	}
	p.mu.Lock()
	held := p.held
	p.held = nil
	p.mu.Unlock()
	for _, r := range held {
		_ = p.call(p.session, "Fetch.continueRequest", map[string]any{"requestId": r.id}, nil) // the page may have given it up
	}
}

func (p *tab) open(url string) {
	p.t.Helper()
	for range 5 {
		p.do("Page.navigate", map[string]any{"url": url})
		p.until("the page is loaded", `document.readyState === 'complete'`)
		p.mu.Lock()
		again := slices.ContainsFunc(p.errors, func(e string) bool { return strings.Contains(e, networkChanged) })
		p.mu.Unlock()
		if !again {
			return
		}
		p.trouble()
	}
}

// run evaluates an expression in the page and waits for its promise.
func (p *tab) run(js string, into any) error {
	var out struct {
		Result           struct{ Value json.RawMessage }
		ExceptionDetails *struct {
			Text      string
			Exception struct{ Description string }
		}
	}
	if err := p.call(p.session, "Runtime.evaluate", map[string]any{"expression": js, "awaitPromise": true, "returnByValue": true, "userGesture": true}, &out); err != nil {
		return err
	}
	if e := out.ExceptionDetails; e != nil {
		return fmt.Errorf("%s %s", e.Text, e.Exception.Description)
	}
	if into == nil || len(out.Result.Value) == 0 {
		return nil
	}
	return json.Unmarshal(out.Result.Value, into)
}

// js is a text as JavaScript has it.
func js(text string) string {
	b, _ := json.Marshal(text)
	return string(b)
}

// until waits until an expression is true.
func (p *tab) until(what, condition string) {
	p.t.Helper()
	var err error
	for end := time.Now().Add(browserMax); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		yes := false
		if err = p.run("!!("+condition+")", &yes); err == nil && yes {
			return
		}
	}
	var text string
	_ = p.run("document.body.innerText.slice(0, 3000)", &text)
	p.shot("failed")
	p.t.Fatalf("%s: never (%v); errors %q; the page:\n%s", what, err, p.trouble(), text)
}

// find is an expression for the first thing that can be clicked and has a name, as people read it, in a dialog if one
// is open.
func find(name string) string {
	return `[...(([...document.querySelectorAll('dialog[open]')].pop()) || document).querySelectorAll('a, button, summary, label, [role=tab], input[type=checkbox]')].find((e) => e.checkVisibility() && ((e.getAttribute('aria-label') || e.innerText || '').trim().replace(/\s+/g, ' ') === ` + js(name) + `))`
}

// click clicks on what has a name.
func (p *tab) click(name string) {
	p.t.Helper()
	p.until("something called "+name, find(name))
	if err := p.run(find(name)+".click()", nil); err != nil {
		p.t.Fatalf("click %s: %v", name, err)
	}
}

// see waits until a text is in the page.
func (p *tab) see(text string) {
	p.t.Helper()
	p.until("the text "+text, `document.body.innerText.includes(`+js(text)+`)`)
}

// fill types into a field by its label.
func (p *tab) fill(label, value string) {
	p.t.Helper()
	field := `[...(([...document.querySelectorAll('dialog[open]')].pop()) || document).querySelectorAll('input, select, textarea')].find((e) => e.checkVisibility() && ((e.labels?.[0]?.innerText || e.getAttribute('aria-label') || '').trim() === ` + js(label) + `))`
	p.until("a field called "+label, field)
	if err := p.run(`(() => { const e = `+field+`; e.focus(); e.value = `+js(value)+`; e.dispatchEvent(new Event('input', {bubbles: true})); e.dispatchEvent(new Event('change', {bubbles: true})); })()`, nil); err != nil {
		p.t.Fatalf("fill %s: %v", label, err)
	}
}

// files puts files, or a folder, into a file input.
func (p *tab) files(selector string, paths ...string) {
	p.t.Helper()
	var doc struct{ Root struct{ NodeID int } }
	var node struct{ NodeID int }
	err := p.call(p.session, "DOM.getDocument", nil, &doc)
	if err == nil {
		err = p.call(p.session, "DOM.querySelector", map[string]any{"nodeId": doc.Root.NodeID, "selector": selector}, &node)
	}
	if err == nil {
		err = p.call(p.session, "DOM.setFileInputFiles", map[string]any{"nodeId": node.NodeID, "files": paths}, nil)
	}
	if err != nil {
		p.t.Fatalf("files for %s: %v", selector, err)
	}
}

// shot keeps a picture of the page where CAIRN_E2E_PICTURES says; without it none.
func (p *tab) shot(name string) {
	p.t.Helper()
	if dir := os.Getenv("CAIRN_E2E_PICTURES"); dir != "" {
		p.capture(filepath.Join(dir, name+".png"), map[string]any{"format": "png"})
	}
}

// docsPictureMax is how large a picture in the docs may be, in bytes: every clone has them all.
const docsPictureMax = 60 << 10

// shotForDocs makes a picture of the docs anew, if CAIRN_E2E_DOCS is set (make pictures).
func (p *tab) shotForDocs(name string) {
	p.t.Helper()
	if os.Getenv("CAIRN_E2E_DOCS") == "" {
		return
	}
	p.run(`document.querySelector('.messages')?.replaceChildren(); document.activeElement.blur()`, nil)
	if n := p.capture(testkit.RepoPath("docs", "pictures", "console-"+name+".webp"), map[string]any{"format": "webp", "quality": 82}); n > docsPictureMax {
		p.t.Errorf("picture %s has %d bytes: %d at most", name, n, docsPictureMax)
	}
}

// capture writes a picture of the page and answers its size.
func (p *tab) capture(path string, how map[string]any) int {
	p.t.Helper()
	var pic struct{ Data string }
	if err := p.call(p.session, "Page.captureScreenshot", how, &pic); err != nil {
		p.t.Logf("no picture: %v", err)
		return 0
	}
	b, err := base64.StdEncoding.DecodeString(pic.Data)
	if err == nil {
		err = os.WriteFile(path, b, 0o644)
	}
	if err != nil {
		p.t.Errorf("picture %s: %v", path, err)
	}
	return len(b)
}
