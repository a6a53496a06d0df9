//go:build integration

package conditions

import (
	"os"
	"testing"

	"cairn/test/testkit/shellenv"
)

func TestMain(m *testing.M) {
	shellenv.Clear()
	os.Exit(m.Run())
}
