package cli

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// shell finds the blocks of commands in a page, each with the mark in front of it, by which a test runs it.
var shell = regexp.MustCompile("(?ms)^(?:<!-- ([a-z: ]+) -->\n)?[ ]*```sh\n(.*?)^[ ]*```")

// comment is at the end of a line.
var comment = regexp.MustCompile(`\s+#\s.*`)

// TestDocumentedBlocks: a test runs each block of commands that has a mark. TestManualCommandBlocksWork in
// test/integration runs those without one.
func TestDocumentedBlocks(t *testing.T) {
	var tests strings.Builder
	for _, dir := range []string{"e2e", "release/dist", "integration"} {
		files, err := filepath.Glob("../../../test/" + dir + "/*_test.go")
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range files {
			text, err := os.ReadFile(f)
			if err != nil {
				t.Fatal(err)
			}
			tests.Write(text)
		}
	}
	marks := 0
	for _, page := range manual(t) {
		for _, m := range shell.FindAllStringSubmatch(page.text, -1) {
			if m[1] == "" || strings.HasPrefix(m[1], "tour") { // TestTour finds these by itself
				continue
			}
			if marks++; !strings.Contains(tests.String(), `"`+m[1]+`"`) {
				t.Errorf("%s: no test runs the commands marked %q", page.name, m[1])
			}
		}
	}
	if marks < 10 {
		t.Errorf("only %d marks were found", marks)
	}
}

// page is one of the manual.
type page struct{ name, text string }

// manual returns all pages, with README.md.
func manual(t *testing.T) (all []page) {
	t.Helper()
	for _, name := range testkit.ManualPages(t) {
		all = append(all, page{name, testkit.ReadPage(t, name)})
	}
	return all
}

// TestDocumentedPaths: the manual names only those files in the directories of the package that the package has, that
// the service makes, or that a documented command makes.
func TestDocumentedPaths(t *testing.T) {
	known := regexp.MustCompile(`^/var/lib/cairn(/(credentials\.json|zone-.*|\*))?$|^/etc/cairn$`)
	packaged, err := os.ReadFile("../../../packaging/packages.go")
	if err != nil {
		t.Fatal(err)
	}
	pages, made := manual(t), string(packaged)
	for _, page := range pages {
		for _, m := range regexp.MustCompile(`(?m)(?:> |install .* )(/etc/cairn/\S+)`).FindAllStringSubmatch(page.text, -1) {
			made += "\"" + m[1] + "\""
		}
	}
	found := 0
	for _, page := range pages {
		for _, m := range shell.FindAllStringSubmatch(page.text, -1) {
			for _, path := range regexp.MustCompile(`/(?:etc|var/lib|usr/share/doc)/cairn[^\s'";)]*`).FindAllString(comment.ReplaceAllString(m[2], ""), -1) {
				if found++; !known.MatchString(path) && !strings.Contains(made, `"`+path+`"`) {
					t.Errorf("%s: neither the package nor a documented command makes %s", page.name, path)
				}
			}
		}
	}
	if found < 5 {
		t.Errorf("only %d paths were found", found)
	}
}

// TestDocumentedCommands: cairn accepts every command that the manual shows in blocks, and knows those that sentences
// mention.
func TestDocumentedCommands(t *testing.T) {
	tier.CI(t)
	file := serviceFile(t)
	tried := 0
	try := func(page, line string, whole bool) {
		line = regexp.MustCompile(`"(\$\w+)"`).ReplaceAllString(line, "$1") // other double quotes end the command
		m := regexp.MustCompile(`(?:^|[\s"(/])cairn ([a-z][^|&;#<>)"]*)`).FindStringSubmatch(line)
		if m == nil || regexp.MustCompile("docker run|kubectl|helm |rclone config").MatchString(line) { // there, cairn is a name
			return
		}
		tried++
		var args []string
		command := strings.NewReplacer("/etc/cairn/cairn.yaml", file, " ...", "").Replace(m[1])
		for _, word := range regexp.MustCompile(`(?:'[^']*'|\S)+`).FindAllString(command, -1) {
			args = append(args, strings.ReplaceAll(word, "'", ""))
		}
		err := accepted(t, args)
		if err != nil && (whole || regexp.MustCompile("unknown flag|unexpected argument").MatchString(err.Error())) {
			t.Errorf("%s: cairn %s: %v", page, strings.Join(args, " "), err)
		}
	}
	for _, page := range manual(t) {
		for _, m := range shell.FindAllStringSubmatch(page.text, -1) {
			for line := range strings.SplitSeq(strings.ReplaceAll(m[2], "\\\n", " "), "\n") {
				try(page.name, comment.ReplaceAllString(line, ""), true)
			}
		}
		for _, m := range regexp.MustCompile("`((?:sudo )?cairn [a-z][^`\n]*)`").FindAllStringSubmatch(page.text, -1) {
			try(page.name, m[1], false)
		}
	}
	if tried < 200 {
		t.Errorf("only %d commands were found", tried)
	}
}

// serviceFile is a configuration like that of the package.
func serviceFile(t *testing.T) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "cairn.yaml")
	if err := os.WriteFile(file, []byte("data-dir: /var/lib/cairn\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// accepted is nil if cairn accepts a command line: its commands, flags and arguments. It is not carried out.
func accepted(t *testing.T, args []string) (err error) {
	one := grammar(args)
	if one == nil {
		one = &commands{}
	}
	all, err := newParser(t.Context(), Deps{Stdout: io.Discard, Stderr: io.Discard}, one)
	if err == nil {
		err = misplaced(all, args)
	}
	if err != nil {
		return err
	}
	defer func() { // --help ends the program
		if p := recover(); p != nil {
			if _, help := p.(exitPanic); !help {
				panic(p)
			}
		}
	}()
	_, err = all.Parse(respell(all, args))
	return err
}

// inText finds commands in a text, and what is in front of each.
var inText = regexp.MustCompile(`(^|.)\bcairn ([a-z-]+)`)

// mentions are texts of the program that name a command without recommending it as it stands.
func mentions() []string {
	return []string{
		"this file was not created by 'cairn keys export'", "keys are brought in by 'cairn keys import'", "run the same 'cairn restore metadata' again",
		"run the same 'cairn restore store' again", examples,
		"cairn keys", "cairn keys backup", // these seal keys
		"This is the admin address of a cairn server", "What cairn status warns of.",
	}
}

// TestAdvisedCommands: each command that a text of the program recommends is in quotes, and cairn accepts it as it
// stands. Then an operator can copy it.
func TestAdvisedCommands(t *testing.T) {
	tier.CI(t)
	all, err := newParser(t.Context(), Deps{}, &commands{})
	if err != nil {
		t.Fatal(err)
	}
	known := map[string]bool{}
	for _, c := range all.Model.Children {
		known[c.Name] = true
	}
	values := strings.NewReplacer("--%s %s --%s LIMIT", "--bucket b1 --size 1TB", "--%s", "--json", "%s", "b1", "%d", "7")
	found := 0
	texts(t, func(where, text string) {
		if slices.ContainsFunc(mentions(), func(m string) bool { return text == m || len(m) > 20 && strings.Contains(text, m) }) {
			return
		}
		for _, at := range inText.FindAllStringSubmatchIndex(text, -1) {
			if !known[text[at[4]:at[5]]] {
				continue
			}
			found++
			begin := at[4] - len("cairn ")
			rest := text[begin:]
			command, _, ends := strings.Cut(rest, "'")
			if begin > 0 && text[begin-1] == '`' {
				command, _, ends = strings.Cut(rest, "`")
			}
			if begin == 0 || text[begin-1] != '\'' && text[begin-1] != '`' {
				if begin > 0 && text[begin-1] == ' ' && strings.HasSuffix(text[:begin], "\n    ") || begin == 0 { // a line of its own, or a part of another text
					continue
				}
				t.Errorf("%s: put the command in quotes: %s", where, text)
				continue
			}
			if !ends {
				command += "b1" // the rest follows
			}
			if err := accepted(t, strings.Fields(values.Replace(command))[1:]); err != nil {
				t.Errorf("%s: '%s': %v", where, command, err)
			}
		}
	})
	if found < 80 {
		t.Errorf("only %d commands were found", found)
	}
}

// texts calls fn with all texts of the program, but for its help and the tags of fields.
func texts(t *testing.T, fn func(where, text string)) {
	t.Helper()
	for _, dir := range []string{"cmd", "server", "cluster", "storage", "s3api"} {
		err := filepath.WalkDir("../../../"+dir, func(path string, _ os.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			set := token.NewFileSet()
			f, err := parser.ParseFile(set, path, nil, parser.SkipObjectResolution)
			if err != nil {
				return err
			}
			ast.Inspect(f, func(n ast.Node) bool {
				switch n := n.(type) {
				case *ast.FuncDecl:
					return n.Name.Name != "Help"
				case *ast.Field:
					return n.Tag == nil
				case *ast.KeyValueExpr: // the doc of an operation appears only in the manual, and is checked there
					key, ok := n.Key.(*ast.Ident)
					return !ok || key.Name != "doc" || f.Name.Name != "admin"
				case *ast.ImportSpec:
					return false
				case *ast.ValueSpec:
					return n.Names[0].Name != "description"
				case *ast.BasicLit:
					if text, err := strconv.Unquote(n.Value); err == nil && n.Kind == token.STRING {
						fn(strings.TrimPrefix(set.Position(n.Pos()).String(), "../../../"), text)
					}
				}
				return true
			})
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
