package rows_test

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"cairn/storage/topology"
)

// place describes a package whose structs with JSON fields are rows or parts of rows. This applies to all structs
// except those in but, or only to those in only.
type place struct {
	only, but []string
	closed    bool // the code that writes them does not support formats yet
}

func places() map[string]place {
	return map[string]place{
		"s3api/auth/iam":    {but: []string{"revocationsRow", "revocationEntry", "Lineage"}}, // older cairn versions do not read their keys
		"s3api/rules/limit": {},
		"s3api/kms": {but: []string{
			"backup", "saved", "recoveryFile", "recoveryOwner", "formerKeys", // files, which have their own format
			"goneRow", "exportedRow", // their keys are not read by older cairn versions
			"keyDescription", // a message to another store, which is never stored
		}},
		// Tokens are not rows, but nodes of both cairn versions must be able to read them, too.
		"s3api/auth/credentials": {only: []string{"Session"}, closed: true},
		"server/status/alarms":   {only: []string{"state"}},
		"server/status":          {only: []string{"Alarm", "Trail"}},
	}
}

// TestNewFieldsHaveTheirFormat: nodes with an older cairn version reject a row with an unknown field. So a field that
// the previous release lacks has the tag since:"N", and is omitted until the store has that format.
// testdata/released lists the released fields.
func TestNewFieldsHaveTheirFormat(t *testing.T) {
	text, err := os.ReadFile("testdata/released")
	if err != nil {
		t.Fatal(err)
	}
	released := strings.Fields(string(text))
	there := map[string]bool{}
	for dir, of := range places() {
		for name, tag := range fields(t, dir, of.only, of.but) {
			there[name] = true
			options := strings.Split(tag.Get("json"), ",")[1:]
			began, _ := strconv.Atoi(tag.Get("since"))
			switch known := slices.Contains(released, name); {
			case known && began != 0:
				t.Errorf("%s was released: remove its tag since", name)
			case known:
			case of.closed:
				t.Errorf("%s is new: write it with rows.JSON first, so that it can be left out before its format", name)
			case began != int(topology.FormatNewest):
				t.Errorf(`%s is new: give it the tag since:"%d", and write its row with package rows`, name, topology.FormatNewest)
			case !slices.Contains(options, "omitempty") && !slices.Contains(options, "omitzero"):
				t.Errorf("%s is new: give it the option omitempty or omitzero, or it is written before its format", name)
			}
		}
	}
	for _, name := range released {
		if !there[name] {
			t.Errorf("%s is missing: rows that were stored have it, and could not be read", name)
		}
	}
	if len(there) < 100 {
		t.Errorf("found %d fields only", len(there))
	}
}

// fields returns the tags of the JSON fields in a package's structs, by package.Struct.field.
func fields(t *testing.T, dir string, only, but []string) map[string]reflect.StructTag {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join("../../..", dir, "*.go"))
	if err != nil || len(paths) == 0 {
		t.Fatalf("%s: %d files, %v", dir, len(paths), err)
	}
	out := map[string]reflect.StructTag{}
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range file.Decls {
			g, _ := d.(*ast.GenDecl)
			if g == nil {
				continue
			}
			for _, s := range g.Specs {
				spec, _ := s.(*ast.TypeSpec)
				if spec == nil || len(only) > 0 && !slices.Contains(only, spec.Name.Name) || slices.Contains(but, spec.Name.Name) {
					continue
				}
				body, _ := spec.Type.(*ast.StructType)
				if body == nil {
					continue
				}
				for name, tag := range jsonFields(t, body) {
					out[file.Name.Name+"."+spec.Name.Name+"."+name] = tag
				}
			}
		}
	}
	return out
}

// jsonFields returns the fields of a struct by their names in JSON. It returns none if no field has one.
func jsonFields(t *testing.T, s *ast.StructType) map[string]reflect.StructTag {
	t.Helper()
	out, tagged := map[string]reflect.StructTag{}, false
	for _, f := range s.Fields.List {
		tag := reflect.StructTag("")
		if f.Tag != nil {
			text, err := strconv.Unquote(f.Tag.Value)
			if err != nil {
				t.Fatal(err)
			}
			tag = reflect.StructTag(text)
		}
		name, _, _ := strings.Cut(tag.Get("json"), ",")
		tagged = tagged || name != ""
		for _, n := range f.Names { // none for an embedded struct, whose fields have their own names
			if name != "-" && n.IsExported() {
				out[cmp.Or(name, n.Name)] = tag
			}
		}
	}
	if !tagged {
		return nil
	}
	return out
}
