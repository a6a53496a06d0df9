// Package testkit contains the small helpers that most tests need. It imports nothing of cairn, so the tests of every
// package can use it. test/README.md lists the larger helpers in its subdirectories.
package testkit

import "testing"

// Must ends the test if a step has failed that it depends on.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
