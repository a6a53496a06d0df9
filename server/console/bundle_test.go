package console

import (
	"regexp"
	"strings"
	"testing"
)

func TestBundleKeepsPartsApartAndTheLinesOfItsModule(t *testing.T) {
	scripts := map[string][]byte{
		"page.js": compactScript([]byte("import { h } from './dom.js';\nimport { a } from './a.js';\nconst own = 1;\nexport const page = a(h);")),
		"a.js":    compactScript([]byte("import { h, fill } from './dom.js';\nimport { b } from './b.js';\nconst own = 2;\nexport const a = b;")),
		"b.js":    compactScript([]byte("export function b() {}")),
	}
	const want = "let{b}=part0();let{a}=part1();\n\nlet own=1\nexport let page=a(h);\n" +
		"function part0(){function b(){}\nreturn{b}}\n" +
		"function part1(){\n\nlet own=2\nlet a=b;\nreturn{a}}\n" +
		"import{fill,h}from'./dom.js'\n"
	if got := string(bundle(scripts, "page.js", []string{"b.js", "a.js"})); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestStartPreparesNoPages(t *testing.T) {
	pages := testing.AllocsPerRun(1, func() {
		if _, err := newPages(nil); err != nil {
			t.Error(err)
		}
	})
	if start := testing.AllocsPerRun(1, func() { New(Config{}) }); start >= pages {
		t.Errorf("a start makes %.0f allocations, want fewer than the %.0f of the pages", start, pages)
	}
}

// A browser rejects a whole module that declares a name twice.
func TestBundlesDeclareNoNameTwice(t *testing.T) {
	all, err := newPages(nil)
	if err != nil {
		t.Fatal(err)
	}
	lists := regexp.MustCompile(`(?:import|let)\{([\w,]+)\}(?:from|=part\d)`)
	declaration := regexp.MustCompile(`(?m)^(?:export )?(?:async )?(?:const|let|function|class) (\w+)`)
	for module := range bundles() {
		source, err := app.ReadFile("app/" + module)
		if err != nil {
			t.Fatal(err)
		}
		seen := map[string]bool{}
		for _, m := range append(lists.FindAllSubmatch(all.files["/app/"+module].text, -1), declaration.FindAllSubmatch(source, -1)...) {
			for name := range strings.SplitSeq(string(m[1]), ",") {
				if seen[name] {
					t.Errorf("%s and its parts declare or import %s twice: rename one", module, name)
				}
				seen[name] = true
			}
		}
	}
}

func TestServedModulesImportOnlyServedModules(t *testing.T) {
	all, err := newPages(nil)
	if err != nil {
		t.Fatal(err)
	}
	imports := regexp.MustCompile(`\b(?:from|import)[\s(]*'\./([^']+)`)
	for name, p := range all.files {
		for _, m := range imports.FindAllSubmatch(p.text, -1) {
			if all.files["/app/"+string(m[1])] == nil {
				t.Errorf("%s imports %s, so that cannot be a part of a bundle", name, m[1])
			}
		}
	}
}
