package apply

import (
	"context"
	"encoding/json"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Exported is a store as a file.
type Exported struct {
	Notes   []string // about what the file lacks
	content object
}

// Export reads a store. In place of each secret, the result names a variable.
func Export(ctx context.Context, s Store) (*Exported, error) {
	have, err := s.read(ctx, nil)
	if err != nil {
		return nil, err
	}
	out, arns := &Exported{content: have}, policyARNs(have)
	shorten := func(arn string) string {
		if name := path.Base(arn); arns[name] == arn && name != "none" {
			return name
		}
		return arn
	}
	for _, section := range fileShape().fields {
		entries := have.child(section.name)
		if section.kind != mapKind {
			dropDefaults(section, entries)
			continue
		}
		for _, name := range entries.keys() {
			o := entries.child(name)
			if o.has(lockedField) {
				out.Notes = append(out.Notes, fmt.Sprintf("The permissions of %s are incomplete, because 'cairn apply FILE' has not finished. Run it again, then repeat the export.", name))
			}
			if isExternal(o) {
				out.Notes = append(out.Notes, fmt.Sprintf("The file omits %s, which is a service account or a directory user.", name))
				delete(entries, name)
			}
			for i, arn := range o.texts("policies") {
				asList(o["policies"])[i] = shorten(arn)
			}
			if o.has("boundary") {
				o["boundary"] = shorten(o.text("boundary"))
			}
			out.dropDeletedPrincipals(name, o)
			if section.name == "buckets" {
				o["confirm"] = confirmationsToCreate(resource{name: name, shape: section.item, want: o}, have.child("account"))
			}
			moveURLToSecrets(name, o)
			dropDefaults(*section.item, o)
		}
	}
	dropDefaults(fileShape(), have)
	if _, err := Parse("export", []byte(out.YAML())); err != nil {
		out.Notes = append(out.Notes, fmt.Sprintf("Split or edit the file before you apply it: %v", err))
	}
	return out, nil
}

// moveURLToSecrets replaces the URL of an event target with a variable. Any part of it can be a token, even the host.
func moveURLToSecrets(name string, target object) {
	if target.child("settings").has(urlSetting) {
		delete(target.child("settings"), urlSetting)
		target.child("secrets")[urlSetting] = secretSource("TARGET", name, urlSetting)
	}
}

// dropDeletedPrincipals removes deleted users and roles from the policy of a bucket, or the trust policy of a role.
func (e *Exported) dropDeletedPrincipals(name string, o object) {
	for _, field := range []string{"policy", "trustPolicy"} {
		doc, changed := withoutDeletedPrincipals(o.child(field))
		switch {
		case !changed:
			continue
		case doc != nil:
			o[field] = doc
		case field == "policy":
			delete(o, field)
		default:
			o[field], _ = parsePolicy(noTrust) // a valid constant
		}
		e.Notes = append(e.Notes, fmt.Sprintf("The file omits deleted users and roles from the %s of %s.", field, name))
	}
}

func isExternal(user object) bool { return user.text(parentField)+user.text(directoryField) != "" }

// dropDefaults removes the fields of a record that a file need not or cannot have.
func dropDefaults(s shape, o object) {
	for name, v := range o {
		if f := s.member(name); f == nil || f.matches(nil, v) {
			delete(o, name)
		}
	}
}

// Value returns the file for a JSON encoder.
func (e *Exported) Value() any { return fileShape().typed(e.content) }

// typed returns a value with real numbers and booleans.
func (s shape) typed(v any) any {
	switch {
	case v == nil || v == none{}:
		return nil
	case s.kind == numberKind:
		return json.Number(asText(v))
	case s.kind == boolKind:
		return v == "true"
	case s.kind == listKind:
		items := []any{}
		for _, item := range asList(v) {
			items = append(items, s.item.typed(item))
		}
		return items
	case s.kind == recordKind || s.kind == mapKind:
		o := object{}
		for name, field := range asObject(v) {
			if member := s.member(name); member != nil && field != nil {
				o[name] = member.typed(field)
			}
		}
		return o
	}
	return v
}

// YAML returns the text of the file. It has no control characters except line feeds.
func (e *Exported) YAML() string {
	w := yamlWriter{plain: regexp.MustCompile(`^([A-Za-z/]([\w./:*@=+-]*[\w/*])?|\d+[KMGTP]i?B)$`)}
	w.write(fileShape(), e.Value(), "", false)
	return strings.TrimSpace(w.String()) + "\n"
}

// yamlWriter quotes every text that any version of YAML could take for something else.
type yamlWriter struct {
	strings.Builder
	plain *regexp.Regexp
}

func (w *yamlWriter) quote(text string) string {
	if w.plain.MatchString(text) && !slices.Contains([]string{"y", "n", "yes", "no", "on", "off", "true", "false", "null"}, strings.ToLower(text)) {
		return text
	}
	return strconv.Quote(text)
}

// write writes the value after a colon or a dash.
func (w *yamlWriter) write(s shape, v any, indent string, afterDash bool) {
	member := func(name string) shape {
		if s.kind == documentKind {
			return s
		}
		return *s.member(name)
	}
	o, list := asObject(v), asList(v)
	if text, is := v.(string); is {
		w.WriteString(" " + w.quote(text))
	} else if len(o)+len(list) == 0 {
		w.WriteString(" " + compactJSON(v))
	}
	for _, item := range list {
		w.WriteString("\n" + indent + "-")
		w.write(member(""), item, indent+"  ", true)
	}
	order := s.fieldNames()
	if s.kind == documentKind {
		order = []string{"Version", "Id", "Sid", "Effect", "Principal", "Action", "Resource"}
	}
	for _, name := range append(order, without(o.keys(), order)...) {
		if !o.has(name) {
			continue
		}
		start := "\n" + indent
		if afterDash {
			start, afterDash = " ", false
		}
		w.WriteString(start + w.quote(name) + ":")
		w.write(member(name), o[name], indent+"  ", false)
	}
}
