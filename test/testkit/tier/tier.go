// Package tier assigns tests to tiers, so that go test ./... is quick. A test that calls nothing here is in the first
// tier and always runs. The environment variable CAIRN_TIER names the last tier to run: "ci", "integration" or
// "release". CONTRIBUTING.md says which tests belong where.
package tier

import (
	"os"
	"testing"
)

const variable = "CAIRN_TIER"

// CI skips the test unless CAIRN_TIER is set. CI runs such tests, and so does the check of any change that reaches
// their package.
func CI(t testing.TB) {
	t.Helper()
	if selected(t) == "" {
		t.Skip("ci tier: set " + variable + "=ci")
	}
}

// Integration skips the test unless CAIRN_TIER is "integration" or "release". CI runs such tests, and so does the check of
// a change in their own package or suite.
func Integration(t testing.TB) {
	t.Helper()
	if name := selected(t); name == "" || name == "ci" {
		t.Skip("integration tier: set " + variable + "=integration")
	}
}

// Release skips the test unless CAIRN_TIER is "release". The release check or a search runs such tests.
func Release(t testing.TB) {
	t.Helper()
	if selected(t) != "release" {
		t.Skip("release tier: set " + variable + "=release")
	}
}

// Unavailable ends a test that this machine cannot run. It fails in the release tier and in all steps of the release
// check, and is skipped otherwise.
func Unavailable(t testing.TB, format string, args ...any) {
	t.Helper()
	if selected(t) == "release" || os.Getenv("CAIRN_TEST_REQUIRE_TOOLS") != "" {
		t.Fatalf("this test must run, but cannot: "+format, args...)
	} else {
		t.Skipf("NOT RUN: "+format, args...)
	}
}

// selected returns the last tier that runs in this test. An unknown value fails it, because a typo must not skip tests.
func selected(t testing.TB) string {
	t.Helper()
	name := os.Getenv(variable)
	if name != "" && name != "ci" && name != "integration" && name != "release" {
		t.Fatalf(`%s is %q: use "ci", "integration" or "release", or unset it`, variable, name)
	}
	return name
}
