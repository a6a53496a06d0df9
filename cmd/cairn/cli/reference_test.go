package cli

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"cairn/s3api/routing"
	"cairn/server"
	"cairn/server/admin"
	"cairn/test/testkit"
)

var update = flag.Bool("update", false, "write the generated references")

const updateCommand = "go test ./cmd/cairn/cli -run TestReferences -update"

// TestReferencesAreCurrent compares the generated files with the declarations of commands and admin operations.
func TestReferencesAreCurrent(t *testing.T) {
	parser, err := newParser(t.Context(), Deps{}, &commands{})
	if err != nil {
		t.Fatal(err)
	}
	operations := server.AdminOperations()
	actions := map[string][]routing.Route{}
	for _, r := range admin.Routes(operations) {
		if name, ok := strings.CutPrefix(r.Action, "cairn:"); ok {
			actions[name] = append(actions[name], r)
		}
	}
	const pageMark = updateCommand + " -->\n"
	checkGenerated(t, "docs/commands.md", pageMark, commandReference(parser))
	checkGenerated(t, "docs/admin-api.md", pageMark, routeReference(t, operations)+actionReference(actions))
	checkGenerated(t, "s3api/policy/adminactions.go", "= `\n", strings.Join(slices.Sorted(maps.Keys(actions)), "\n")+"\n`\n")
}

// checkGenerated checks or updates the part of a file that follows mark.
func checkGenerated(t *testing.T, file, mark, want string) {
	t.Helper()
	text, err := os.ReadFile(testkit.RepoPath(file))
	head, got, found := strings.Cut(string(text), mark)
	switch {
	case !found:
		t.Errorf("want %q in %s (%v)", mark, file, err)
	case got == want:
	case !*update:
		t.Errorf("%s is out of date: run %s", file, updateCommand)
	default:
		if err := os.WriteFile(testkit.RepoPath(file), []byte(head+mark+want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func tableRow(cells ...string) string {
	for i := range cells {
		cells[i] = strings.ReplaceAll(cells[i], "|", `\|`)
	}
	return "| " + strings.Join(cells, " | ") + " |\n"
}

func codeList(names ...string) string {
	if len(names) == 0 {
		return ""
	}
	return "`" + strings.Join(names, "`, `") + "`"
}

func commandReference(parser *kong.Kong) (page string) {
	escape := strings.NewReplacer("*", `\*`, "<", "&lt;", "\n", " ").Replace
	for _, n := range visible(parser.Model.Node)[1:] {
		page += fmt.Sprintf("\n%s %s\n\n%s\n", strings.Repeat("#", min(n.Depth()+2, 4)), n.FullPath(), escape(n.Help))
		rows := ""
		for _, p := range n.Positional {
			rows += tableRow(codeList(p.Summary()), escape(p.Help))
		}
		for _, f := range n.Flags {
			if !f.Hidden && f.Group == nil && !slices.Contains([]string{"config", "data-dir", "admin-listen", "context"}, f.Name) {
				rows += tableRow(codeList(f.String()), escape(f.Help))
			}
		}
		if rows != "" {
			page += "\n| Argument or flag | Meaning |\n| --- | --- |\n" + rows
		}
	}
	return page
}

func shownPattern(r routing.Route) string {
	return regexp.MustCompile(`\{\w+\}`).ReplaceAllStringFunc(r.Pattern, func(s string) string {
		return strings.ToUpper(strings.Trim(s, "{}"))
	})
}

func routeReference(t *testing.T, operations []admin.Handler) string {
	page := "\n## Routes\n\n| Route | Parameters | Description, or the equivalent command |\n| --- | --- | --- |\n"
	for _, o := range operations {
		doc := o.Doc
		if !strings.HasSuffix(doc, ".") {
			t.Errorf("%s: want a doc that ends with a period, got %q", o.Routes[0].Pattern, doc)
		}
		if len(o.Routes) > 1 {
			doc += " " + codeList(shownPattern(o.Routes[1])) + " only plans."
		}
		if o.Body != nil {
			var fields []string
			for _, f := range reflect.VisibleFields(o.Body) {
				if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" && name != "-" {
					fields = append(fields, name)
				}
			}
			doc += " Body: " + codeList(fields...) + "."
		}
		if o.Response != "" {
			doc += " The response is " + o.Response + "."
		}
		page += tableRow(codeList(shownPattern(o.Routes[0])), codeList(o.Params...), doc)
	}
	return page
}

func actionReference(actions map[string][]routing.Route) string {
	page := "\n## Actions\n\n| Action | Resource | Routes |\n| --- | --- | --- |\n"
	for _, name := range slices.Sorted(maps.Keys(actions)) {
		resource := "store"
		var patterns []string
		for _, r := range actions[name] {
			if patterns = append(patterns, shownPattern(r)); r.Resource == routing.Bucket {
				resource = "store or one bucket"
			}
		}
		page += tableRow(codeList("cairn:"+name), resource, codeList(patterns...))
	}
	return page
}
