// Package shellenv protects tests that parse flags from the settings in a developer's shell.
package shellenv

import (
	"os"
	"slices"
	"strings"
)

// Clear removes the environment variables that configure cairn, and keeps those that configure tests. Call it in
// TestMain.
func Clear() {
	kept := []string{"CAIRN_TIER", "CAIRN_SEED", "CAIRN_SEEDS", "CAIRN_ROUNDS", "CAIRN_OBJECTS", "CAIRN_VERSIONS", "CAIRN_LINEAR_DIR"}
	for _, entry := range os.Environ() {
		name, _, _ := strings.Cut(entry, "=")
		forTests := strings.HasPrefix(name, "CAIRN_TEST_") || slices.Contains(kept, name)
		if strings.HasPrefix(name, "CAIRN_") && !forTests {
			_ = os.Unsetenv(name)
		}
	}
}
