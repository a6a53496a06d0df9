// Package tier assigns tests to tiers, so that go test ./... is quick. A test that calls nothing here is in the first
// tier and always runs. The environment variable CAIRN_TIER names the last tier to run: "ci", "integration" or
// "release". CONTRIBUTING.md says which tests belong where.
package tier

import (
	"os"
	"slices"
	"strings"
	"testing"
)

const (
	variable = "CAIRN_TIER"
	// slowVariable has names of tests, separated by commas. They run at least with the tier "integration".
	slowVariable = "CAIRN_TEST_SLOW"
)

// CI skips the test unless CAIRN_TIER is set. CI runs such tests for every change. It must be the test's first
// statement, where test/scripts/package-tests.sh finds it.
func CI(t testing.TB) {
	t.Helper()
	if selected(t) == "" {
		t.Skip("ci tier: set " + variable + "=ci")
	}
}

// Integration skips the test unless CAIRN_TIER is "integration" or "release". The release check runs such tests.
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
	test, _, _ := strings.Cut(t.Name(), "/")
	if name != "release" && slices.Contains(strings.Split(os.Getenv(slowVariable), ","), test) {
		return "integration"
	}
	return name
}
