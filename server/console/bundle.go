package console

import (
	"bytes"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// bundles returns, by module, the parts that no other module needs, each after those that it imports. A module is
// served together with its parts: they always load together, and compress much better as one file.
func bundles() map[string][]string {
	return map[string][]string{
		"objects.js":  {"rows.js", "uploads.js", "share.js", "archives.js", "object.js"},
		"settings.js": {"lifecycle.js"},
		"main.js":     {"signin.js"},
	}
}

// bundle returns a compacted module, followed by its parts. Each part becomes a function that returns its exports. The
// line numbers of the module stay the same.
//
// All imports and the module's own declarations then share one scope, so their names must differ.
func bundle(scripts map[string][]byte, module string, parts []string) []byte {
	imported := map[string][]string{} // names, by the module that exports them
	importLine := regexp.MustCompile(`(?m)^import\{(.*)\}from'\./(.*)';?$`)
	withoutImports := func(name string) []byte {
		for _, m := range importLine.FindAllStringSubmatch(string(scripts[name]), -1) {
			imported[m[2]] = append(imported[m[2]], strings.Split(m[1], ",")...)
		}
		return importLine.ReplaceAll(scripts[name], nil)
	}
	namesOf := func(from string) string {
		return strings.Join(slices.Compact(slices.Sorted(slices.Values(imported[from]))), ",")
	}
	own := withoutImports(module)
	bodies := make([][]byte, len(parts))
	for i, part := range parts {
		bodies[i] = regexp.MustCompile(`(?m)^export `).ReplaceAll(withoutImports(part), nil)
	}
	var calls, rest bytes.Buffer
	for i, part := range parts {
		fmt.Fprintf(&calls, "let{%s}=part%d();", namesOf(part), i)
		fmt.Fprintf(&rest, "function part%d(){%sreturn{%s}}\n", i, bodies[i], namesOf(part))
		delete(imported, part)
	}
	for _, from := range slices.Sorted(maps.Keys(imported)) {
		fmt.Fprintf(&rest, "import{%s}from'./%s'\n", namesOf(from), from)
	}
	return slices.Concat(calls.Bytes(), own, rest.Bytes())
}

// compactFiles returns the files as they are served, by their names.
func compactFiles(sources map[string][]byte) map[string][]byte {
	files := maps.Clone(sources)
	for name, text := range files {
		switch {
		case strings.HasSuffix(name, ".js"):
			files[name] = compactScript(text)
		case strings.HasSuffix(name, ".css"):
			files[name] = compactStyle(text)
		}
	}
	for module, parts := range bundles() {
		files[module] = bundle(files, module, parts)
		for _, part := range parts {
			delete(files, part)
		}
	}
	return files
}
