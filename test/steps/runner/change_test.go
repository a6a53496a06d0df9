//go:build unix

package main

import (
	"os"
	"path/filepath"
	"testing"

	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

const changedSteps = `
	step base always 1h
	  run mark base
	step a changed,release 1h
	  paths a
	  run mark a
	step b changed,release 1h
	  paths b/*.go
	  run mark b
	step search explore 1h
	  paths a
	  run mark search`

func TestCIRunsEveryStepWhoseFilesHaveChangedAndNamesAllOthers(t *testing.T) {
	repository(t, changedSteps)
	sh(t, "git update-ref refs/remotes/origin/main HEAD; touch about.md b/b.txt")
	expect(t, "", true, "base", `until the release check runs them: a b\n`, `they are searches.*: search\n`)
	sh(t, "touch b/b.go; "+commit)
	expect(t, "", true, "base b", `differ from origin/main`)
	sh(t, "mkdir a/deep; touch a/deep/a.go")
	expect(t, "plan", true, "", `\n  a \(`)
	expect(t, "", true, "base a b", `although they cover the changed files.*: search\n`)
	t.Setenv("CI_BASE", "HEAD")
	expect(t, "", true, "base a")
	t.Setenv("CI_BASE", "typo")
	expect(t, "", false, "")
}

func TestChangeOfAFreshCloneConsistsOfItsLatestCommits(t *testing.T) {
	t.Setenv("GIT_COMMITTER_DATE", "2030-01-01T08:00:00Z")
	repository(t, changedSteps)
	sh(t, "touch a/a.go; "+commit)
	expect(t, "", true, "base", "no older commit", `until the release check runs them: a b\n`)
	t.Setenv("GIT_COMMITTER_DATE", "2030-01-01T20:00:00Z")
	sh(t, "touch b/b.go; "+commit)
	t.Setenv("GIT_COMMITTER_DATE", "2030-01-01T22:00:00Z")
	sh(t, "touch about.md; "+commit+"; git update-ref refs/remotes/origin/main HEAD")
	expect(t, "", true, "base b")
}

func TestCheckRunsThePackagesAndSuitesThatAChangeReaches(t *testing.T) {
	tier.CI(t)
	repository(t, `
		step packages check 1s
		  run mark $CHANGED / $REACHED
		step one always 1s
		  paths low
		  run mark one; : test/scripts/suites.sh one
		step all always 1s
		  run mark all`)
	for name, text := range map[string]string{
		"go.mod":                            "module m\ngo 1.27",
		"low/low.go":                        "package low",
		"low/low_test.go":                   "package low",
		"low/web/page.html":                 "",
		"middle/middle.go":                  "package middle\nimport _ \"m/low\"",
		"top/top_test.go":                   "package top\nimport _ \"m/middle\"",
		"pages/pages_test.go":               "package pages // testkit.ReadPage",
		"test/integration/one_a_test.go":    "package integration",
		"test/integration/two_a_test.go":    "package integration",
		"test/integration/shared_a_test.go": "package integration",
	} {
		testkit.Must(t, os.MkdirAll(filepath.Dir(name), 0o755))
		testkit.Must(t, os.WriteFile(name, []byte(text+"\n"), 0o644))
	}
	sh(t, commit)
	for file, marks := range map[string]string{
		"low/low.go":                        "./low / ./top one",
		"low/low_test.go":                   "./low / one",
		"low/web/page.html":                 "./low / ./pages ./top one",
		"middle/middle.go":                  "./middle / ./top",
		"README.md":                         "/ ./pages",
		"go.mod":                            "/ ./low ./pages ./test/integration ./top",
		"test/integration/one_a_test.go":    "./test/integration / one",
		"test/integration/two_a_test.go":    "./test/integration /",
		"test/integration/shared_a_test.go": "./test/integration / one",
	} {
		sh(t, "echo >>"+file)
		expect(t, "check", true, marks, `until CI runs them:.* all\n`)
		sh(t, commit)
	}
	expect(t, "check middle", true, "./middle / ./top", "the tests of 3 packages", `until CI runs them: one all\n`)
	expect(t, "check plan low", true, "", `\n  one \(`)
	expect(t, "check typo", false, "")
}
