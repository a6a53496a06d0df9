package apply

import (
	"maps"
	"reflect"
	"slices"
)

// object is a part of a file, or of a store in the terms of a file. Its values are objects, []any, strings and none.
// Numbers and booleans are strings too, so that nothing is converted against the author's intent.
type object map[string]any

// none is the value of a setting that must not exist.
type none struct{}

func asObject(v any) object { o, _ := v.(object); return o }
func asText(v any) string   { s, _ := v.(string); return s }
func asList(v any) []any    { l, _ := v.([]any); return l }

func (o object) has(key string) bool     { return o[key] != nil }
func (o object) text(key string) string  { return asText(o[key]) }
func (o object) isTrue(key string) bool  { return o.text(key) == "true" }
func (o object) child(key string) object { return asObject(o[key]) }
func (o object) keys() []string          { return slices.Sorted(maps.Keys(o)) }

func (o object) texts(key string) (all []string) {
	for _, v := range asList(o[key]) {
		all = append(all, asText(v))
	}
	return all
}

// isEmpty reports whether o has nothing but empty lists.
func (o object) isEmpty() bool {
	for _, field := range o {
		if list, is := field.([]any); !is || len(list) > 0 {
			return false
		}
	}
	return true
}

// with returns a copy of o in which the fields of other take precedence.
func (o object) with(other object) object {
	merged := object{}
	maps.Copy(merged, o)
	maps.Copy(merged, other)
	return merged
}

func sortedList(texts []string) []any {
	all := []any{}
	for _, text := range slices.Sorted(slices.Values(texts)) {
		all = append(all, text)
	}
	return all
}

// without returns the elements of a that b does not have.
func without(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(s string) bool { return slices.Contains(b, s) })
}

type kind int

const (
	textKind kind = iota
	numberKind
	boolKind
	recordKind // with fixed fields
	mapKind    // by names that the author chooses
	listKind
	documentKind // a policy
)

// shape describes a field of the file. The decoder, the comparison, the export, the conversion to and from S3's XML and
// the JSON Schema all follow it.
type shape struct {
	kind   kind
	name   string
	help   string
	fields []shape  // of a record
	item   *shape   // of a map or list
	enum   []string // of a text
	// canonical checks a value, and returns it as the store would.
	canonical    func(any) (any, error)
	defaultValue string // the value that means the same as its absence
	element      string // its name in XML, if that differs. For a list, this is the name of each item.
	flags        shapeFlag
}

type shapeFlag int

const (
	required   shapeFlag = 1 << iota
	removable            // it can be none
	serverSets           // the server chooses a value if the file has none
	unordered            // a list whose order means nothing
	wrapped              // a list that has an XML element around its items
	marker               // a record that means something even if it is empty
)

func text(name string, enum ...string) shape { return shape{name: name, enum: enum} }
func number(name string) shape               { return shape{kind: numberKind, name: name} }
func boolean(name string) shape              { return shape{kind: boolKind, name: name, defaultValue: "false"} }
func document(name string) shape             { return shape{kind: documentKind, name: name} }
func mapOf(name string, item shape) shape    { return shape{kind: mapKind, name: name, item: &item} }
func names(name string) shape                { return listOf(name, text("")).is(unordered) }

func record(name string, fields ...shape) shape {
	return shape{kind: recordKind, name: name, fields: fields}
}

func listOf(name string, item shape) shape {
	return shape{kind: listKind, name: name, item: &item, element: item.name}
}

func (s shape) is(flags shapeFlag) shape                { s.flags |= flags; return s }
func (s shape) doc(help string) shape                   { s.help = help; return s }
func (s shape) inXML(element string) shape              { s.element = element; return s }
func (s shape) withDefault(value string) shape          { s.defaultValue = value; return s }
func (s shape) checked(fn func(any) (any, error)) shape { s.canonical = fn; return s }
func (s shape) has(flag shapeFlag) bool                 { return s.flags&flag != 0 }

// member returns the shape of a field or entry, or nil if a record does not have it.
func (s shape) member(name string) *shape {
	for i := range s.fields {
		if s.fields[i].name == name {
			return &s.fields[i]
		}
	}
	return s.item
}

func (s shape) fieldNames() (all []string) {
	for _, f := range s.fields {
		all = append(all, f.name)
	}
	return all
}

// matches reports whether a value of the file means the same as one of the store. nil is an absent value.
func (s shape) matches(want, have any) bool {
	switch {
	case want == none{} || want == nil && have == nil:
		return have == nil
	case want == nil && s.has(serverSets):
		return true
	case s.has(marker|removable) && (want == nil) != (have == nil):
		return false
	}
	w, h := asObject(want), asObject(have)
	switch s.kind {
	case documentKind:
		rest := object{"Statement": ""}
		return reflect.DeepEqual(w.with(rest), h.with(rest)) && slices.Equal(statementKeys(w, "", true), statementKeys(h, "", true))
	case recordKind:
		return !slices.ContainsFunc(s.fields, func(f shape) bool { return !f.matches(w[f.name], h[f.name]) })
	case mapKind:
		return maps.EqualFunc(w, h, s.item.matches)
	case listKind:
		if !s.has(unordered) {
			return slices.EqualFunc(asList(want), asList(have), s.item.matches)
		}
		return len(s.missing(want, have)) == 0 && len(asList(want)) == len(asList(have))
	}
	return want == have || want == nil && have == s.defaultValue || have == nil && want == s.defaultValue
}

// missing returns the items of the list want for which have has no counterpart.
func (s shape) missing(want, have any) (items []any) {
	rest := slices.Clone(asList(have))
	for _, w := range asList(want) {
		if i := slices.IndexFunc(rest, func(h any) bool { return s.item.matches(w, h) }); i >= 0 {
			rest = slices.Delete(rest, i, i+1)
		} else {
			items = append(items, w)
		}
	}
	return items
}
