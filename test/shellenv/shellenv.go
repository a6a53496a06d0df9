// Package shellenv protects tests that parse flags from the settings in a developer's shell.
package shellenv

import (
	"os"
	"strings"
)

// Clear removes the environment variables that configure cairn, and keeps those that configure tests. Call it in
// TestMain.
func Clear() {
	for _, entry := range os.Environ() {
		name, _, _ := strings.Cut(entry, "=")
		forTests := strings.HasPrefix(name, "CAIRN_TEST_") || name == "CAIRN_SEED" || name == "CAIRN_LINEAR_DIR"
		if strings.HasPrefix(name, "CAIRN_") && !forTests {
			_ = os.Unsetenv(name)
		}
	}
}
