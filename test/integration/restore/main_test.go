//go:build integration

package restore

import (
	"os"
	"testing"

	"cairn/test/testkit/shellenv"
)

func TestMain(m *testing.M) {
	shellenv.Clear()
	os.Exit(m.Run())
}
