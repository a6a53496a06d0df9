//go:build e2e

package e2e

import (
	"testing"

	"cairn/test/testkit/tier"
)

// TestConsoleImportsAnotherStore takes the steps of an import in the browser, from a second store.
func TestConsoleImportsAnotherStore(t *testing.T) {
	tier.Release(t)
	at := freePorts(t, 1)[0]
	p, old := start(t, "--console-listen", at), start(t)
	versionedBucket(t, old.client(), "photos")
	put(t, old.client(), "photos", "a", []byte("text"))
	w := startChrome(t).tab(1280, 900)
	w.open("http://" + at + "/")
	w.signIn(p.access, p.secret)
	check := func(text, name string) {
		t.Helper()
		w.see(text)
		w.checkPage(name)
		w.shot(name)
	}
	w.visit("#/import")
	check("No import yet", "import-none")
	w.click("Plan an import")
	w.fill("Endpoint", *old.client().Options().BaseEndpoint)
	w.fill("Access key", old.access)
	w.fill("Secret key", old.secret)
	w.click("Show the plan")
	w.see("without TLS, anyone")
	w.trouble() // the browser notes the 400
	check("Plan an import", "import-form")
	if err := w.run(`document.querySelector('[name=plain]').click()`, nil); err != nil {
		t.Fatal(err)
	}
	w.click("Show the plan")
	check("includes 1 bucket with 1 version", "import-plan")
	w.click("Start the import")
	w.see("Point your clients at cairn now")
	check("1 of 1 version", "import-running")
	w.checkKeyboard("import")
	w.click("Clients have switched")
	w.click("Confirm")
	w.see("Finish the import when")
	w.click("Finish")
	w.see("lifecycle rules begin")
	w.click("Finish")
	check("Verified by hash", "import-finished")
}
