package apply

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// parsePolicy reads JSON. Numbers and booleans become strings, which mean the same in a policy.
func parsePolicy(text string) (object, error) {
	d := json.NewDecoder(strings.NewReader(strings.TrimPrefix(text, "\ufeff")))
	d.UseNumber()
	v, err := readJSON(d, 0)
	if _, end := d.Token(); err == nil && (asObject(v) == nil || end != io.EOF) {
		err = errors.New("it is not a single JSON object")
	}
	return asObject(v), err
}

// readJSON rejects repeated keys. json.Unmarshal would drop all but the last, and perhaps a condition with them.
func readJSON(d *json.Decoder, depth int) (any, error) {
	t, err := d.Token()
	open, nested := t.(json.Delim)
	switch {
	case err != nil:
		return nil, err
	case t == nil || depth > depthMax:
		return nil, errors.New("it contains null, or is nested too deeply")
	case !nested:
		return fmt.Sprint(t), nil
	}
	items := []any{}
	for d.More() {
		v, err := readJSON(d, depth+1)
		if err != nil {
			return nil, err
		}
		items = append(items, v)
	}
	if _, err := d.Token(); err != nil || open == '[' {
		return items, err
	}
	o := object{}
	for pair := range slices.Chunk(items, 2) {
		if o.has(asText(pair[0])) {
			return nil, fmt.Errorf("it has the key %.80q twice", pair[0])
		}
		o[asText(pair[0])] = pair[1]
	}
	return o, nil
}

func compactJSON(v any) string {
	var b strings.Builder
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(v) // maps, lists and strings always succeed
	return strings.TrimSpace(b.String())
}

// oneOrMany returns the values of a policy element, which may be a single value or a list.
func oneOrMany(v any) []any {
	if list, is := v.([]any); is || v == nil {
		return list
	}
	return []any{v}
}

// statementKey returns the same text for two spellings of a statement.
func statementKey(doc, statement object, withSid bool) string {
	statement = statement.with(object{" version": doc.text("Version")}) // it decides whether ${...} is a variable
	if !withSid {
		delete(statement, "Sid")
	}
	return canonicalText(statement)
}

func canonicalText(v any) string {
	var parts []string
	if o, is := v.(object); is {
		for _, key := range o.keys() {
			parts = append(parts, fmt.Sprintf("%q:%s", key, canonicalText(o[key])))
		}
		return "{" + strings.Join(parts, ",") + "}"
	}
	for _, item := range oneOrMany(v) {
		parts = append(parts, fmt.Sprintf("%q", item))
	}
	slices.Sort(parts)
	return "[" + strings.Join(parts, ",") + "]"
}

// statementKeys returns the sorted keys of the statements with an effect, or of all if that is empty.
func statementKeys(doc object, effect string, withSid bool) (keys []string) {
	for _, s := range oneOrMany(doc["Statement"]) {
		if effect == "" || asObject(s).text("Effect") == effect {
			keys = append(keys, statementKey(doc, asObject(s), withSid))
		}
	}
	slices.Sort(keys)
	return keys
}

// statementsOf returns copies of the statements with an effect. They have no Sid, so that one policy can combine them.
func statementsOf(doc object, effect string) (all []object) {
	for _, s := range oneOrMany(doc["Statement"]) {
		if s := asObject(s).with(nil); s.text("Effect") == effect {
			delete(s, "Sid")
			all = append(all, s)
		}
	}
	return all
}

// addedStatements returns the statements with an effect that only the second policy has.
func addedStatements(from, to object, effect string) []object {
	known := statementKeys(from, effect, false)
	return slices.DeleteFunc(statementsOf(to, effect), func(s object) bool {
		_, found := slices.BinarySearch(known, statementKey(to, s, false))
		return found
	})
}

// effectOf returns what replacing a policy does. Either may be nil.
func effectOf(before, after object) effect {
	adds := func(from, to object) (e effect) {
		if slices.ContainsFunc(addedStatements(from, to, "Allow"), func(s object) bool {
			_, whole := allowedParts(from, to, s)
			return !whole
		}) {
			e = addsAllow
		}
		if len(addedStatements(from, to, "Deny")) > 0 {
			e |= addsDeny
		}
		return e
	}
	return adds(before, after) | adds(after, before).undone()
}

// isUniqueID reports whether a principal is the ID by which a stored policy shows a deleted user or role.
func isUniqueID(principal any) bool {
	id := asText(principal)
	return len(id) == 21 && (strings.HasPrefix(id, "AIDA") || strings.HasPrefix(id, "AROA"))
}

// withoutDeletedPrincipals returns a policy with the same meaning that a store accepts, or nil if no statement remains.
func withoutDeletedPrincipals(doc object) (_ object, changed bool) {
	var statements []any
	for _, v := range oneOrMany(doc["Statement"]) {
		s, field := asObject(v).with(nil), "Principal"
		if s.has("NotPrincipal") {
			field = "NotPrincipal"
		}
		if named := oneOrMany(s.child(field)["AWS"]); slices.ContainsFunc(named, isUniqueID) {
			rest := s.child(field).with(object{"AWS": slices.DeleteFunc(slices.Clone(named), isUniqueID)})
			if s[field], changed = rest, true; len(asList(rest["AWS"])) == 0 {
				delete(rest, "AWS")
			}
			if len(rest) == 0 && field == "Principal" {
				continue
			} else if len(rest) == 0 { // no exception remains
				delete(s, field)
				s["Principal"] = "*"
			}
		}
		statements = append(statements, s)
	}
	if !changed {
		return doc, false
	}
	return withStatements(doc, statements), true
}

// withStatements returns a policy with other statements, or nil if there are none.
func withStatements(doc object, statements []any) object {
	if len(statements) == 0 {
		return nil
	}
	return doc.with(object{"Statement": compactList(statements)})
}

// compactList is the reverse of oneOrMany.
func compactList(values []any) any {
	if len(values) == 1 {
		return values[0]
	}
	return values
}

// policyText returns the JSON of a policy, or ifNil.
func policyText(doc object, ifNil string) string {
	if doc == nil {
		return ifNil
	}
	return compactJSON(doc)
}
