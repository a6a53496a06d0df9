package show

import (
	"strings"
	"testing"

	"cairn/server/status"
)

// TestPrintTargets: a target takes one line, regardless of its settings.
func TestPrintTargets(t *testing.T) {
	var out strings.Builder
	Targets(&out, []status.EventTarget{{Name: "hooks", Kind: "webhook", WhenFull: "drop", Secrets: []string{"secret"},
		Settings: map[string]string{
			"url": "http://h/", "ca": "\n-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n",
			"headers": "a: b\t1\r\nc: d\n", "end": "x\n",
		}}})
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	const want = "ca=(PEM) end=x headers=a: b 1... secret=(secret) url=http://h/"
	if last := lines[len(lines)-1]; len(lines) != 3 || !strings.HasSuffix(last, want) {
		t.Errorf("%q\n%s", last, out.String())
	}
}

func TestListOfTargetsShowsNoTokenOfAURL(t *testing.T) {
	for _, url := range []string{"https://h/token", "https://h?token", " https://token@h"} {
		var out strings.Builder
		Targets(&out, []status.EventTarget{{Settings: map[string]string{"url": url}}})
		if !strings.Contains(out.String(), "url=https://h/...\n") {
			t.Errorf("got %s, want only the host of %s", &out, url)
		}
	}
}

func TestFailingEventIsNamedOnlyToThoseWhoMayList(t *testing.T) {
	oldest := &status.FailingEvent{Bucket: "photos", Key: "private\x1b.jpg", Error: "cannot open private"}
	e := status.Events{Targets: []status.EventLoad{{Target: "hooks", Oldest: oldest}},
		Workers: []status.EventWorker{{Oldest: oldest, Error: oldest.Error}}}
	for _, hidden := range []bool{true, false} {
		var out strings.Builder
		shown := status.NameFilter(func(string) bool { return hidden }).Events(e)
		Events(&out, &shown, oldest.Time)
		if strings.Contains(out.String()+shown.Workers[0].Oldest.Key, "private") == hidden || strings.Contains(out.String(), "\x1b") {
			t.Errorf("got %q, want the key escaped, and hidden: %v", out.String(), hidden)
		}
	}
}
