package main

import (
	"crypto/sha256"
	"fmt"
	"os"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"cairn/test/testkit"
)

func TestVersionNeedsNoTag(t *testing.T) {
	commit := []debug.BuildSetting{{Key: "vcs.revision", Value: "0123456789abcdef"}, {Key: "vcs.modified", Value: "true"}}
	for module, want := range map[string]string{
		"":                                   release,
		"(devel)":                            release,
		"v0.0.0-20261221053805-0123456789ab": release,
		"v0.3.1-0.20261221053805-0123456789ab+dirty": release,
		"v1.2.3":      "v1.2.3",
		"v1.2.3-rc.1": "v1.2.3-rc.1",
	} {
		got := describeBuild(&debug.BuildInfo{Main: debug.Module{Version: module}, Settings: commit})
		if !strings.HasPrefix(got, want+" (") || !strings.HasSuffix(got, ", commit 0123456789ab+dirty)") {
			t.Errorf("module version %q is shown as %q, want %s and the commit", module, got, want)
		}
	}
}

// go get can add or raise these lines. An older Go then downloads a compiler, which fails without a network.
func TestModuleDemandsNoPatchReleaseOfGo(t *testing.T) {
	text, err := os.ReadFile(testkit.RepoPath("go.mod"))
	if err != nil {
		t.Fatal(err)
	}
	got, want := regexp.MustCompile(`(?m)^(go|toolchain) \S+`).FindAllString(string(text), -1), []string{"go 1.27.0"}
	if !slices.Equal(got, want) {
		t.Errorf("go.mod demands %q, want only %q. The Dockerfile pins Go for releases.", got, want)
	}
}

// changelogSections returns the text of each release, newest first.
func changelogSections(t *testing.T) []string {
	t.Helper()
	text, err := os.ReadFile(testkit.RepoPath("CHANGELOG.md"))
	if err != nil {
		t.Fatal(err)
	}
	releases, _, _ := strings.Cut(string(text), "\n# Stores of earlier releases\n")
	return strings.Split(releases, "\n## ")[1:]
}

func TestChangelogBeginsWithThisReleaseAndItsActions(t *testing.T) {
	for i, section := range changelogSections(t) {
		name, _, _ := strings.Cut(section, "\n")
		if i == 0 && "v"+name != release {
			t.Errorf("the first section is %s, want %s", name, release)
		}
		got, want := regexp.MustCompile(`(?m)^### .*`).FindAllString(section, 2), []string{"### Action required", "### Security"}
		if !slices.Equal(got, want) {
			t.Errorf("section %s begins with %q, want %q", name, got, want)
		}
	}
}

// A change that is entered under an old release makes its users believe that they have it.
func TestChangelogOfPastReleasesStaysTheSame(t *testing.T) {
	const want = "8ce25e0e0025c361"
	past := regexp.MustCompile(`\]\([^)]*\)`).ReplaceAllString(strings.Join(changelogSections(t)[1:], ""), "") // links may move
	if got := fmt.Sprintf("%.8x", sha256.Sum256([]byte(past))); got != want {
		t.Errorf("the past releases have the hash %s, want %s. Enter changes under %s. Update the hash after a release.", got, want, release)
	}
}
