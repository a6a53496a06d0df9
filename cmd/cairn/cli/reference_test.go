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

	"cairn/s3api/wire/routing"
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
	for _, n := range parser.Model.Children {
		if n.Group == nil {
			t.Fatalf("%s: want the tag group in commands.go", n.Name)
		}
	}
	operations := server.AdminOperations()
	actions := map[string]bool{}
	for _, r := range admin.Routes(operations) {
		if name, ok := strings.CutPrefix(r.Action, "cairn:"); ok {
			actions[name] = true
		}
	}
	const pageMark = updateCommand + " -->\n"
	checkGenerated(t, "docs/reference/commands.md", pageMark, exitCodeReference()+commandIndex(parser)+commandReference(parser))
	checkGenerated(t, "docs/reference/configuration.md", pageMark, settingsReference(parser))
	checkGenerated(t, "docs/reference/admin-api.md", pageMark, routeReference(t, operations))
	checkGenerated(t, "s3api/auth/policy/adminactions.go", "= `\n", strings.Join(slices.Sorted(maps.Keys(actions)), "\n")+"\n`\n")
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

func escapeMarkdown(text string) string {
	return strings.NewReplacer("*", `\*`, "<", "&lt;", "\n", " ").Replace(text)
}

func exitCodeReference() string {
	page := "\n| Code | Meaning |\n| --- | --- |\n"
	for code, meaning := range exitCodes() {
		page += tableRow(fmt.Sprint(code), meaning)
	}
	return page
}

func commandIndex(parser *kong.Kong) string {
	var groups []string
	links := map[string][]string{}
	for _, n := range children(parser.Model.Node) {
		groups = append(groups, n.Group.Title)
		links[n.Group.Title] = append(links[n.Group.Title], fmt.Sprintf("[%s](#%s)", n.Name, pageName(n)))
	}
	page := "\n## All commands\n\n"
	for _, group := range slices.Compact(groups) {
		page += fmt.Sprintf("- **%s** %s\n", group, strings.Join(links[group], ", "))
	}
	return page
}

func commandReference(parser *kong.Kong) (page string) {
	group := ""
	for _, n := range visible(parser.Model.Node)[1:] {
		if title := n.ClosestGroup().Title; title != group {
			group = title
			page += "\n## " + strings.TrimSuffix(title, ":") + "\n"
		}
		page += fmt.Sprintf("\n%s %s\n\n%s\n", strings.Repeat("#", min(n.Depth()+3, 4)), n.FullPath(), escapeMarkdown(n.Help))
		rows := ""
		for _, p := range n.Positional {
			rows += tableRow(codeList(p.Summary()), escapeMarkdown(p.Help))
		}
		for _, f := range n.Flags {
			if !f.Hidden && f.Group == nil && f.Help != "Print JSON, for programs." && !slices.Contains([]string{"config", "data-dir", "admin-listen", "admin-ca", "context"}, f.Name) {
				rows += tableRow(codeList(f.String()), escapeMarkdown(f.Help))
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
	page := "\n## Routes\n\n| Route | Action | Parameters | Description, or the equivalent command |\n| --- | --- | --- | --- |\n"
	for _, o := range operations {
		doc := o.Doc
		if !strings.HasSuffix(doc, ".") {
			t.Errorf("%s: want a doc that ends with a period, got %q", o.Routes[0].Pattern, doc)
		}
		if len(o.Routes) > 1 {
			doc += " " + codeList(shownPattern(o.Routes[1])) + " only plans."
			if needs := permission(o.Routes[1]); needs != permission(o.Routes[0]) {
				doc += " It needs " + needs + "."
			}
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
		page += tableRow(codeList(shownPattern(o.Routes[0])), permission(o.Routes[0]), codeList(o.Params...), doc)
	}
	for _, r := range admin.Routes(nil) {
		page += tableRow(codeList(shownPattern(r)), permission(r), "", "")
	}
	return page
}

// permission describes what a caller of the route needs.
func permission(r routing.Route) string {
	if r.Access == routing.Public {
		return "none"
	}
	text := codeList(r.Action)
	if r.Resource == routing.Bucket {
		text += " (or one bucket)"
	}
	if d, _ := admin.Revealed(r.Pattern, r.Action, nil); len(d.Actions)+len(d.InHandler) > 0 {
		text += "; reveals " + codeList(append(d.Actions, d.InHandler...)...)
	}
	return text
}

func settingsReference(parser *kong.Kong) (page string) {
	command, _ := deepestCommand(parser.Model.Node, []string{"server"})
	group := ""
	for _, f := range command.Flags {
		if f.Group.Title != group {
			group = f.Group.Title
			page += "\n### " + strings.TrimSpace(strings.TrimSuffix(group, ":")+"\n\n"+f.Group.Description)
			page += "\n\n| Flag and variable | Default | Meaning |\n| --- | --- | --- |\n"
		}
		help := strings.Replace(f.Help, " (default "+f.Default+")", "", 1)
		page += tableRow(codeList(f.String())+"<br>"+codeList(f.Envs...), codeList(strings.Fields(f.Default)...), escapeMarkdown(help))
	}
	return page
}
