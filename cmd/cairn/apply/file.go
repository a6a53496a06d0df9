// Package apply makes a store match a file, and exports a store as such a file. It is an ordinary client of the S3, IAM
// and admin APIs, and keeps no state: the server has the lease and the records of revocations.
//
// format.go is the table of all fields. Parse checks a file against it, read.go describes the store in the same terms,
// and NewPlan turns the differences into steps of one request each. order.go explains why every prefix of the steps is
// safe.
package apply

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"cairn/server/config"
	"cairn/storage/base/errs"
	"cairn/storage/base/textfile"
)

// File is a file whose fields and types are valid. NewPlan checks its meaning.
type File struct {
	path    string
	root    *node
	content object
}

// InvalidError lists mistakes in a file. Nothing was changed.
type InvalidError struct {
	path     string
	problems []problem
}

const problemsMax = 20

func (e *InvalidError) Error() string {
	var lines []string
	for _, p := range slices.SortedStableFunc(slices.Values(e.problems), func(a, b problem) int { return a.line - b.line }) {
		lines = append(lines, fmt.Sprintf("%s:%d: %s", e.path, p.line, p.text))
	}
	return strings.Join(lines, "\n")
}

func (e *InvalidError) add(line int, at location, format string, args ...any) {
	if len(e.problems) < problemsMax {
		e.problems = append(e.problems, problem{line, fmt.Sprintf("%s: %s", at, fmt.Sprintf(format, args...))})
	}
}

// location contains the keys that lead to a value.
type location []string

func (l location) in(keys ...string) location { return slices.Concat(l, keys) }

func (l location) String() string {
	quoted := strconv.Quote(strings.Join(l, "."))
	return cmp.Or(quoted[1:len(quoted)-1], "the file")
}

// Parse reads YAML or JSON. path is for messages, and for the files of secrets.
func Parse(path string, data []byte) (*File, error) {
	if len(data) > textfile.BytesMax {
		return nil, fmt.Errorf("%s is larger than %d MiB: split the file", path, textfile.BytesMax>>20)
	}
	text, err := textfile.Decode(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	root, bad := parseYAML(text)
	if bad != nil {
		return nil, &InvalidError{path, []problem{*bad}}
	}
	d := decoder{&InvalidError{path: path}}
	content := d.decode(fileShape(), entry{line: root.line, value: root}, nil)
	if len(d.problems) > 0 {
		return nil, d.InvalidError
	}
	return &File{path, root, asObject(content)}, nil
}

// line returns the line of a value or, if the file omits it, of the nearest value around it.
func (f *File) line(at location) int {
	e := entry{line: 1, value: f.root}
	for _, key := range at {
		i := slices.IndexFunc(e.value.entries, func(e entry) bool { return e.key == key })
		if i < 0 {
			break
		}
		e = e.value.entries[i]
	}
	return e.line
}

// secret reads the secret that source names. It returns "" if the source is optional and missing, unless it is needed.
func (f *File) secret(source object, needed bool) (secret string, err error) {
	missing := false
	if path := source.text("file"); source.has("file") {
		if !filepath.IsAbs(path) {
			path = filepath.Join(filepath.Dir(f.path), path)
		}
		secret, err = textfile.Read(path)
		missing = errors.Is(err, fs.ErrNotExist)
	} else if secret = os.Getenv(source.text("env")); secret == "" {
		missing, err = true, fmt.Errorf("the variable %s is not set: set it to the secret", source.text("env"))
	}
	switch secret = strings.TrimSpace(secret); {
	case missing && source.isTrue("optional") && !needed:
		return "", nil
	case err == nil && secret == "":
		return "", errors.New("the secret is empty: check its file or variable")
	}
	return secret, err
}

type decoder struct{ *InvalidError }

func (d decoder) decode(s shape, e entry, at location) (v any) {
	n, before := e.value, len(d.problems)
	switch {
	case before >= problemsMax:
	case n.null:
		d.add(e.line, at, "the value is missing: write %s, or remove the line", s.example())
	case s.has(removable) && n.text == "none":
		return none{}
	case s.kind == documentKind && n.kind != listKind:
		v = d.decodePolicy(e, at)
	case s.kind == listKind && n.kind == listKind:
		items := []any{}
		for _, item := range n.entries {
			items = append(items, d.decode(*s.item, item, at))
		}
		if v = items; s.has(unordered) && s.item.kind == textKind {
			v = slices.Compact(sortedList(object{"": items}.texts("")))
		}
	case (s.kind == recordKind || s.kind == mapKind) && n.kind == mapKind:
		v = d.decodeObject(s, e, at)
	case s.kind <= boolKind && n.kind == textKind:
		v = d.decodeScalar(s, e, at)
	default: // the value is not shown, because it may be a secret
		d.add(e.line, at, "the value has the wrong type: write %s", s.example())
	}
	if s.canonical != nil && v != nil && len(d.problems) == before {
		var err error
		if v, err = s.canonical(v); err != nil {
			d.add(e.line, at, "%s", errs.Message(err))
		}
	}
	return v
}

func (d decoder) decodeObject(s shape, e entry, at location) object {
	o, misspelled := object{}, false
	for _, field := range e.value.entries {
		if member := s.member(field.key); member != nil {
			o[field.key] = d.decode(*member, field, at.in(field.key))
		} else if misspelled = true; field.key == "public" && s.member("policy") != nil { // the most similar field does the opposite
			d.add(field.line, at, "there is no field public: to make a bucket public, give it a policy")
		} else if len(d.problems) < problemsMax {
			known := s.fieldNames()
			d.add(field.line, at, "unknown field %.80q%s", field.key, cmp.Or(config.Suggest(field.key, known), fmt.Sprintf("; the fields are: %s", strings.Join(known, ", "))))
		}
	}
	for _, f := range s.fields {
		if _, given := o[f.name]; f.has(required) && !given && !misspelled {
			d.add(e.line, at, "the field %s is missing: add it with %s", f.name, f.example())
		}
	}
	return o
}

func (d decoder) decodeScalar(s shape, e entry, at location) string {
	text := e.value.text
	valid := s.enum == nil || slices.Contains(s.enum, text)
	switch s.kind {
	case numberKind:
		n, err := strconv.ParseUint(text, 10, 63)
		text, valid = strconv.FormatUint(n, 10), err == nil
	case boolKind:
		text = strings.ToLower(text)
		valid = text == "true" || text == "false"
	}
	if !valid {
		d.add(e.line, at, "%.80q is not valid: write %s", e.value.text, s.example())
	}
	return text
}

// decodePolicy accepts a map, or JSON in a text.
func (d decoder) decodePolicy(e entry, at location) any {
	if e.value.kind == mapKind {
		return d.decodeAny(e, at)
	}
	doc, err := parsePolicy(e.value.text)
	if err != nil {
		d.add(e.line, at, "write the policy as a map, or as a text with JSON: %v", err)
	}
	return doc
}

func (d decoder) decodeAny(e entry, at location) any {
	switch n := e.value; {
	case n.null:
		d.add(e.line, at, "a value is missing: add it, or remove the line")
	case n.kind == mapKind:
		o := object{}
		for _, field := range n.entries {
			o[field.key] = d.decodeAny(field, at)
		}
		return o
	case n.kind == listKind:
		items := []any{}
		for _, item := range n.entries {
			items = append(items, d.decodeAny(item, at))
		}
		return items
	}
	return e.value.text
}

// example describes the valid values, for messages.
func (s shape) example() string {
	what := map[kind]string{textKind: "a text", numberKind: "a whole number", boolKind: "true or false",
		mapKind: "lines of NAME: VALUE, or {}", listKind: "a list like [a, b], or []", documentKind: "a policy"}[s.kind]
	switch {
	case s.enum != nil:
		what = strings.Join(s.enum, " or ")
	case s.kind == recordKind && s.member("env") != nil:
		what = "the source of the secret (env, file), like {env: VARIABLE} or {file: PATH}"
	case s.kind == recordKind:
		what = fmt.Sprintf("a map ({}) with fields out of: %s", strings.Join(s.fieldNames(), ", "))
	}
	if s.has(removable) {
		return fmt.Sprintf("none, or %s", what)
	}
	return what
}
