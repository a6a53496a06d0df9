package console

import (
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// In a cycle, the order in which the browser loads the modules decides whether their constants exist yet.
func TestModulesHaveNoImportCycle(t *testing.T) {
	names, err := fs.Glob(app, "app/*.js")
	if err != nil {
		t.Fatal(err)
	}
	imports := regexp.MustCompile(`\b(?:from|import)[\s(]*['"]\./([^'"]+)`)
	done := map[string]bool{}
	var visit func(name string, path []string)
	visit = func(name string, path []string) {
		if slices.Contains(path, name) {
			t.Fatalf("import cycle: %s -> %s; move what they share to another module", strings.Join(path, " -> "), name)
		}
		module, err := app.ReadFile(name)
		if err != nil {
			t.Fatalf("%q import %s, which does not exist", path, name)
		}
		if !done[name] {
			done[name] = true
			for _, m := range imports.FindAllSubmatch(module, -1) {
				visit("app/"+string(m[1]), append(path, name))
			}
		}
	}
	visit("app/main.js", nil)
	for _, name := range names {
		if !done[name] {
			t.Errorf("no module imports %s", name)
		}
	}
}
