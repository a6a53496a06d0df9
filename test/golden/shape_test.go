//go:build integration

package golden

import (
	"cmp"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"time"
)

// declare adds the path and JSON type of everything that a value of type t can contain.
func (f facts) declare(path string, t reflect.Type, outer ...reflect.Type) {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if slices.Contains(outer, t) { // a recursive type has no end
		f.add(path, "any")
		return
	}
	kind := declaredKind(t)
	f.add(path, kind)
	switch kind {
	case "list":
		f.declare(path+"[]", t.Elem(), outer...)
	case "map":
		f.declare(path+"{}", t.Elem(), outer...)
	case "object":
		f.declareFields(path, t, true, append(outer, t))
	}
}

func (f facts) declareFields(path string, t reflect.Type, always bool, outer []reflect.Type) {
	for field := range t.Fields() {
		name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
		switch embedded := field.Anonymous && name == ""; {
		case embedded && field.Type.Kind() == reflect.Pointer:
			f.declareFields(path, field.Type.Elem(), false, outer)
		case embedded:
			f.declareFields(path, field.Type, always, outer)
		case field.IsExported() && name != "-":
			at := member(path, cmp.Or(name, field.Name))
			f.declare(at, field.Type, outer...)
			if always && !strings.Contains(options, "omit") {
				f.add(at, "always")
			}
		}
	}
}

func declaredKind(t reflect.Type) string {
	switch pointer := reflect.PointerTo(t); {
	case t == reflect.TypeFor[time.Time]():
		return "time"
	case t.Kind() == reflect.Interface, pointer.Implements(reflect.TypeFor[json.Marshaler]()):
		return "any"
	case t.Kind() == reflect.String, pointer.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return "string"
	case t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		return "base64"
	}
	switch t.Kind() {
	case reflect.Slice, reflect.Array:
		return "list"
	case reflect.Map:
		return "map"
	case reflect.Struct:
		return "object"
	case reflect.Bool:
		return "boolean"
	case reflect.Float32, reflect.Float64:
		return "number"
	}
	return "integer"
}

// member returns the path of a field. The path of a whole document ends in a period, as in jq.
func member(path, name string) string { return strings.TrimSuffix(path, ".") + "." + name }

// kindOf returns the JSON type of a decoded value.
func kindOf(v any) string {
	switch v.(type) {
	case map[string]any:
		return "object"
	case []any:
		return "list"
	case string:
		return "string"
	case bool:
		return "boolean"
	case json.Number:
		return "number"
	}
	return "null"
}

// walk calls visit with the path of v and of every value in it, except for null. If f declares a map, its keys are not
// part of the paths.
func (f facts) walk(path string, v any, visit func(path string, v any)) {
	if v == nil {
		return
	}
	visit(path, v)
	switch v := v.(type) {
	case []any:
		for _, element := range v {
			f.walk(path+"[]", element, visit)
		}
	case map[string]any:
		for name, value := range v {
			if f.has(path, "map") {
				f.walk(path+"{}", value, visit)
			} else {
				f.walk(member(path, name), value, visit)
			}
		}
	}
}

// mismatches compares a real value with the declaration at its path. This proves that the Go types in bodies_test.go
// are those that the server uses.
func (f facts) mismatches(path string, v any) (problems []string) {
	onWire := map[string]string{"time": "string", "base64": "string", "integer": "number", "map": "object"}
	f.walk(path, v, func(path string, v any) {
		declared, ok := f[path]
		if !ok || declared[0] == "any" {
			return // its parent reports an undeclared field
		}
		if want := cmp.Or(onWire[declared[0]], declared[0]); kindOf(v) != want {
			problems = append(problems, fmt.Sprintf("%s: got %s, want %s", path, kindOf(v), want))
		} else if declared[0] == "object" {
			problems = append(problems, f.mismatchedFields(path, v.(map[string]any))...)
		}
	})
	slices.Sort(problems)
	return slices.Compact(problems)
}

func (f facts) mismatchedFields(path string, object map[string]any) (problems []string) {
	for name := range object {
		if _, ok := f[member(path, name)]; !ok {
			problems = append(problems, member(path, name)+" was sent, but the type in bodies_test.go lacks it")
		}
	}
	prefix := member(path, "")
	for subject := range f {
		name, below := strings.CutPrefix(subject, prefix)
		if !below || strings.ContainsAny(name, ".[{") || !f.has(subject, "always") {
			continue
		}
		if _, sent := object[name]; !sent {
			problems = append(problems, subject+" was not sent, want it always")
		}
	}
	return problems
}

// documents decodes one JSON document, or lines of them.
func documents(text string) (all []any, err error) {
	dec := json.NewDecoder(strings.NewReader(text))
	dec.UseNumber()
	for {
		var v any
		switch err := dec.Decode(&v); {
		case errors.Is(err, io.EOF):
			return all, nil
		case err != nil:
			return all, fmt.Errorf("want JSON, got %q: %w", text, err)
		}
		all = append(all, v)
	}
}
