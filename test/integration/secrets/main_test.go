//go:build integration

package secrets

import (
	"os"
	"testing"

	"cairn/test/testkit/harness"
)

// TestMain turns off the default encryption of the harness. Each test turns on the encryption that it examines, and
// another layer of encryption would hide a leak from the search.
func TestMain(m *testing.M) {
	if err := os.Setenv(harness.UnencryptedVariable, "1"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}
