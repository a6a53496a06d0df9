package layering

import (
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// retiredWords maps words that readers cannot guess or search for to their standard replacements.
var retiredWords = map[string]string{
	"answering": "timeout, responsive",
	"cramped":   "lacks a drive, full",
	"crowd":     "admission, load",
	"leaver":    "removal",
	"lifted":    "reencoded",
	"lifting":   "reencoding",
	"mended":    "repaired",
	"rehearsal": "dry run",
	"roomiest":  "emptiest",
	"rotten":    "corrupt",
	"seat":      "ticket, slot",
	"situation": "state",
	"wish":      "options",
}

var wordInName = regexp.MustCompile(`[A-Z]?[a-z]+`)

// retiredIn returns the retired words in an identifier or path.
func retiredIn(name string) (found []string) {
	for _, word := range wordInName.FindAllString(name, -1) {
		if word = strings.ToLower(word); retiredWords[word] != "" {
			found = append(found, word)
		}
	}
	return found
}

// declaredNames returns the functions, methods, types, fields, constants and variables of a file, without parameters
// and local names.
func declaredNames(f *ast.File) (names []*ast.Ident) {
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncType, *ast.BlockStmt:
			return false
		case *ast.FuncDecl:
			names = append(names, n.Name)
			return false
		case *ast.TypeSpec:
			names = append(names, n.Name)
		case *ast.ValueSpec:
			names = append(names, n.Names...)
		case *ast.Field:
			names = append(names, n.Names...)
		}
		return true
	})
	return names
}

// TestNamesAvoidRetiredWords ignores strings and tags, because stored and released names never change.
func TestNamesAvoidRetiredWords(t *testing.T) {
	for _, f := range sources(t) {
		check := func(at ast.Node, name string) {
			for _, word := range retiredIn(name) {
				t.Errorf("%s: the name %s contains the retired word %q; use instead: %s", f.pos(at), name, word, retiredWords[word])
			}
		}
		check(f.ast, f.pkg.rel()+"/"+f.name)
		for _, name := range declaredNames(f.ast) {
			check(name, name.Name)
		}
	}
}

func TestRetiredWordsMatchWholeWordsOfDeclarations(t *testing.T) {
	f, err := parser.ParseFile(token.NewFileSet(), "", `package p
		const rottenMax, recommended = 1, "rotten"
		type seat struct{ PGMended, Repaired bool "mended" }
		type drive interface{ IsRotten(seat int) }
		func (s seat) lifted() { var rotten int }`, 0)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, name := range declaredNames(f) {
		if len(retiredIn(name.Name)) > 0 {
			got = append(got, name.Name)
		}
	}
	if want := []string{"rottenMax", "seat", "PGMended", "IsRotten", "lifted"}; !slices.Equal(got, want) {
		t.Errorf("rejected names are %v, want %v", got, want)
	}
}
