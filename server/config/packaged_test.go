package config

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"cairn/test/testkit"
)

// packaged returns the configuration file of the packages, and which of its lines are settings with a # in front.
func packaged(t *testing.T) (lines []string, off []int) {
	t.Helper()
	data, err := os.ReadFile(testkit.RepoPath("packaging/files/cairn.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	lines = strings.Split(string(data), "\n")
	setting := regexp.MustCompile(`^#( *- |[a-z-]+:)`)
	for i, l := range lines {
		if setting.MatchString(l) {
			off = append(off, i)
		}
	}
	if len(off) < 6 {
		t.Fatalf("%d settings are prepared", len(off))
	}
	return lines, off
}

// TestPackagedFile removes the # of every subset of the settings that the packages' file has prepared. The file works,
// or the message says which line is missing.
func TestPackagedFile(t *testing.T) {
	lines, off := packaged(t)
	for subset := range 1 << len(off) {
		on, set := slices.Clone(lines), map[string]bool{}
		for bit, i := range off {
			if subset&(1<<bit) != 0 {
				on[i] = on[i][1:]
				set[strings.SplitN(strings.TrimSpace(on[i]), " ", 2)[0]] = true
			}
		}
		want := ""
		switch {
		case set["-"] && !set["drives:"]:
			want = "the line with the key, such as drives:, must be above it"
		case set["drives:"] && !set["-"]:
			want = "drives: want a list, each with path and zone"
		case set["tls-cert:"] != set["tls-key:"]:
			want = "tls-cert and tls-key go together"
		}
		_, err := load(t, "--config", file(t, strings.Join(on, "\n")))
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("with %v: %v, want %q", set, err, want)
		}
	}
}

// TestPackagedFileAsEdited: the file works however a line is written, or the message names the cause.
func TestPackagedFileAsEdited(t *testing.T) {
	lines, _ := packaged(t)
	text := strings.Join(lines, "\n")
	for edited, want := range map[string]string{
		"listen: \":9000\"": "", "listen: ':9000'": "", "listen:\t:9000": "", "listen: :9000\t": "", "listen: :9000 # for all": "", "listen: :9000\r": "",
		"drives:\n  - path: /mnt/a\n    zone: a": "", "drives:\n- {path: /mnt/a}": "", "drives:\n  - {path: \"/mnt/a\"}": "",
		"listen: “:9000”": "typographic quotation marks", "listen: ‘:9000’": "typographic quotation marks", "drives:\n  - {path: „/mnt/a“}": "typographic quotation marks", "drives: [“/mnt/a”]": "typographic quotation marks",
		"\tlisten: :9000": "begins with a tab", "drives:\n\t- {path: /mnt/a}": "begins with a tab", " listen: :9000": "begins with a space",
		"listen::9000": "with a colon and a space", "listen = :9000": "with a colon and a space", "listen=:9000": "with a colon and a space", "Listen: :9000": "did you mean listen?", "listen: 9000": "want HOST:PORT",
		"listen: \":9000": "end character", "drives: /mnt/a": "want a list",
	} {
		c, err := load(t, "--config", file(t, strings.Replace(text, "#listen: :9000", edited, 1)))
		if want == "" && (err != nil || c.Listen != ":9000" && len(c.Drives) != 1) || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: %s %v %v, want %q", edited, c.Listen, c.Drives, err, want)
		}
	}
}
