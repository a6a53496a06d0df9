package layering

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"cairn/test/testkit"
)

// fixedTexts is the file in which a package may match texts that are stored, or that the previous release sends.
const fixedTexts = "fixedtexts.go"

// textMatchers returns the other functions that may look into a message, with the reason.
func textMatchers() map[string]string {
	const sameError = "it looks for the whole text of another error, whatever its words are"
	return map[string]string{
		// Other programs and libraries have no type for these errors.
		"cluster/controller.Restore":                "the system's ENOSPC, in errors that do not wrap it",
		"cluster/raft/multiraft.replica.load":       "hashicorp/raft defines a missing key by its text",
		"cluster/raft/raftlog.isTruncatedTable":     "Pebble",
		"storage/drive/vfsx.IsLockHeld":             "Pebble",
		"cmd/cairn/cli.explainUsage":                "kong",
		"s3api/wire/awsjson.Call.Decode":            "encoding/json",
		"server/admin.describeOtherService":         "net/http",
		"server/admin.explainTransportError":        "net/http and crypto/tls",
		"server/replication/site.causeOfConnection": "crypto/tls",
		"server/migration/importer.needsKey":        "other S3 stores",
		"server/migration/settings.readExport":      "MinIO",

		// These depend on no words of a message.
		"storage/base/errs.Message":                       sameError,
		"server/events.sendTest":                          sameError,
		"server/migration/importer.ofOldStore":            sameError,
		"server/migration/settings.userImport.findExcess": "it compares with the constant that the same run has assigned",
		"server/status.NameFilter.Refusal":                "it hides whatever is in quotation marks",
		"cluster/controller.innermostCause":               "it keeps the first line",
		"cmd/cairn/cli.firstSentence":                     "it keeps the first sentence of a help text",
		"server/status/overview.withNote":                 "it counts sentences",
		"server/status/conditions.sentence":               "it adds a subject and a capital letter to the words of a node",
		"cmd/cairn-minio/minio.awaitsRecovery":            "it looks for a command, which a waiting server offers only in its advice",
	}
}

var (
	matcher = regexp.MustCompile(`^(strings|bytes)\.(Contains|Has|Cut|TrimPrefix|Index|LastIndex|Replace|Split|EqualFold|NewReplacer)` +
		`|^regexp\.(Must)?Compile$|^fmt\.Sscan`)
	phrase       = regexp.MustCompile(`[A-Za-z]{2} [a-z]{2}|^(is|has|was) $|^[a-z]*[.:] $`) // words, or the end of a sentence or label
	messageField = regexp.MustCompile(`^(Detail|Message|Trouble|Fault|NotReady|Why|Advice|Explanation|Error|GetError)$`)
)

// textSearch finds the places where a package matches messages.
type textSearch struct {
	constants map[string]ast.Expr // of the package
}

// hasPhrase reports whether an expression contains a phrase, directly or as a constant.
func (s textSearch) hasPhrase(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.BasicLit:
		text, err := strconv.Unquote(e.Value)
		return err == nil && phrase.MatchString(text)
	case *ast.BinaryExpr:
		return s.hasPhrase(e.X) || s.hasPhrase(e.Y)
	case *ast.CallExpr: // []byte("...")
		_, converts := e.Fun.(*ast.ArrayType)
		return converts && s.hasPhrase(e.Args[0])
	case *ast.Ident:
		return s.hasPhrase(s.valueOf(e))
	}
	return false
}

// valueOf returns the value of a constant, or the first one of a local variable, or nil.
func (s textSearch) valueOf(id *ast.Ident) ast.Expr {
	if id.Obj == nil {
		return s.constants[id.Name]
	}
	switch d := id.Obj.Decl.(type) {
	case *ast.ValueSpec:
		i := slices.IndexFunc(d.Names, func(n *ast.Ident) bool { return n.Name == id.Name })
		if len(d.Values) == len(d.Names) {
			return d.Values[i]
		}
	case *ast.AssignStmt:
		i := slices.IndexFunc(d.Lhs, func(n ast.Expr) bool { return n.Pos() == id.Obj.Pos() })
		if i >= 0 && len(d.Rhs) == len(d.Lhs) {
			return d.Rhs[i]
		}
	}
	return nil
}

// isMessage reports whether an expression is made of the text of an error, or of a field with a sentence.
func (s textSearch) isMessage(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.SelectorExpr:
		return messageField.MatchString(e.Sel.Name)
	case *ast.BinaryExpr:
		return s.isMessage(e.X) || s.isMessage(e.Y)
	case *ast.CallExpr:
		return s.isMessage(e.Fun) || (strings.HasPrefix(called(e), "strings.To") && s.isMessage(e.Args[0]))
	case *ast.Ident:
		return s.isMessage(s.valueOf(e))
	}
	return false
}

// equalsText reports whether a comparison depends on words. A named constant alone is a value, not a text.
func (s textSearch) equalsText(variable, text ast.Expr) bool {
	_, literal := text.(*ast.BasicLit)
	return s.hasPhrase(text) && (literal || s.isMessage(variable))
}

func (s textSearch) matches(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.CallExpr:
		what := called(n)
		if !matcher.MatchString(what) || len(n.Args) == 0 {
			return false
		}
		if what == "strings.NewReplacer" || strings.HasPrefix(what, "regexp.") {
			return s.hasPhrase(n.Args[0])
		}
		return s.isMessage(n.Args[0]) || (len(n.Args) > 1 && s.hasPhrase(n.Args[1]))
	case *ast.BinaryExpr:
		return (n.Op == token.EQL || n.Op == token.NEQ) && (s.equalsText(n.X, n.Y) || s.equalsText(n.Y, n.X))
	case *ast.SwitchStmt:
		return s.isMessage(n.Tag)
	}
	return false
}

// TestNoCodeMatchesMessages: an edit of the English must not change what cairn does. Give an error a kind, a reason or a
// type, and let a node report a cause with its values.
func TestNoCodeMatchesMessages(t *testing.T) {
	files := sources(t)
	searches := map[*goPackage]textSearch{}
	for _, f := range files {
		if searches[f.pkg].constants == nil {
			searches[f.pkg] = textSearch{map[string]ast.Expr{}}
		}
		for name, o := range f.ast.Scope.Objects {
			if o.Kind == ast.Con {
				searches[f.pkg].constants[name] = textSearch{}.valueOf(&ast.Ident{Name: name, Obj: o})
			}
		}
	}
	allowed, unused := textMatchers(), textMatchers()
	for _, f := range files {
		if f.name == fixedTexts {
			continue
		}
		for _, d := range f.ast.Decls {
			name := f.pkg.rel()
			if fn, ok := d.(*ast.FuncDecl); ok {
				name += "." + receiver(fn) + fn.Name.Name
			}
			ast.Inspect(d, func(n ast.Node) bool {
				if !searches[f.pkg].matches(n) {
					return true
				}
				delete(unused, name)
				if allowed[name] == "" {
					t.Errorf("%s: %s matches a message: use a kind, a type or a cause, or justify it in textMatchers", f.pos(n), name)
				}
				return true
			})
		}
	}
	for name := range unused {
		t.Errorf("%s no longer matches a message: remove it from textMatchers", name)
	}
}

func TestMatchesOfMessagesAreFound(t *testing.T) {
	for code, want := range map[string]bool{
		`_ = strings.Contains(err.Error(), "SSE-C")`:            true,
		`text := err.Error(); _ = strings.HasPrefix(text, "x")`: true,
		`_ = strings.HasPrefix(e.Detail, "history")`:            true,
		`const few = "too few"; _ = strings.Contains(s, few)`:   true,
		`_, _, _ = strings.Cut(s, ". ")`:                        true,
		`_ = state == "not reached"`:                            true,
		`_ = regexp.MustCompile("was retired")`:                 true,
		`switch err.Error() {}`:                                 true,
		`_ = strings.HasPrefix(header, "Bearer ")`:              false,
		`_ = e.Detail == ""`:                                    false,
		`_ = err.Error() != last`:                               false,
	} {
		f, err := parser.ParseFile(token.NewFileSet(), "", "package p; func f() {"+code+"}", 0)
		testkit.Must(t, err)
		got := false
		for n := range ast.Preorder(f) {
			got = got || textSearch{}.matches(n)
		}
		if got != want {
			t.Errorf("%s: found %v, want %v", code, got, want)
		}
	}
}

func TestConsoleMatchesNoMessages(t *testing.T) {
	const text = `\.(message|why|trouble|not_ready)`
	match := regexp.MustCompile(text + `\??\.(includes|startsWith|endsWith|match|indexOf|replace)\([^)]*\)|/[^/]*/\w*\.test\(\w+` + text +
		`\)`)
	allowed := []string{
		// AWS's sentence, which alone tells the limit of versions from that of the size
		"/versions/i.test(err.message)",
		// a flag, which the console has as a field
		".message.replace('--kind s3', 'the kind “Another S3 store”')",
	}
	files, err := filepath.Glob(testkit.RepoPath("server/console/app/*.js"))
	if err != nil || len(files) == 0 {
		t.Fatalf("found no scripts of the console: %v", err)
	}
	for _, name := range files {
		code, err := os.ReadFile(name)
		testkit.Must(t, err)
		for _, found := range match.FindAllString(string(code), -1) {
			if !slices.Contains(allowed, found) {
				t.Errorf("%s: %s matches a message: use the code of the error, or a field", filepath.Base(name), found)
			}
		}
	}
}
