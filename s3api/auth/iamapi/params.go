package iamapi

import (
	"net/url"
	"sort"
	"strconv"
	"strings"

	"cairn/s3api/auth/iam"
	"cairn/s3api/wire/query"
)

// spec contains the parameters of an action.
type spec map[string]parameter

type parameter struct {
	required bool
	fields   []string // fields of the members of a list; {""}: the members are texts; nil: not a list
}

// specOf parses a spec such as "UserName* Path TagKeys[] Tags[Key,Value]". A star marks a required parameter, and
// brackets mark a list.
func specOf(takes string) spec {
	sp := spec{}
	for word := range strings.FieldsSeq(takes) {
		var p parameter
		word, p.required = strings.CutSuffix(word, "*")
		name, fields, list := strings.Cut(strings.TrimSuffix(word, "]"), "[")
		if list {
			p.fields = strings.Split(fields, ",")
		}
		sp[name] = p
	}
	return sp
}

func invalid(format string) error {
	return &query.Error{Status: 400, Code: iam.ValidationError, Message: format}
}

// check returns an error if a form has an unknown parameter or lacks a required one.
func (sp spec) check(form url.Values) error {
	there := map[string]bool{}
	for name, values := range form {
		if isCommon(name) || name == iam.ReplayParameter {
			continue
		}
		base, rest, isList := strings.Cut(name, ".")
		p, known := sp[base]
		if !known || len(values) != 1 || isList && !p.isMember(rest) || !isList && p.fields != nil && values[0] != "" {
			return invalid("The parameter " + strconv.Quote(name[:min(len(name), 200)]) + " is not served here.")
		}
		there[base] = there[base] || values[0] != "" || isList
	}
	var without []string
	for name, p := range sp {
		if p.required && !there[name] {
			without = append(without, name)
		}
	}
	if sort.Strings(without); len(without) > 0 {
		return missing(without[0])
	}
	return nil
}

func missing(name string) error {
	return invalid("1 validation error detected: Value null at '" + strings.ToLower(name[:1]) + name[1:] + "' failed to satisfy constraint: Member must not be null")
}

// isCommon reports whether a parameter belongs to the protocol or the signature.
func isCommon(name string) bool {
	return name == "Action" || name == "Version" || strings.HasPrefix(strings.ToLower(name), "x-amz-")
}

// isMember reports whether rest, as in "member.1.Key", is a member of this list.
func (p parameter) isMember(rest string) bool {
	number, is := strings.CutPrefix(rest, "member.")
	number, field, _ := strings.Cut(number, ".")
	if base, more, nested := strings.Cut(field, "."); nested { // a list in a list: ContextKeyValues.member.1
		field = base + "[]"
		is = is && parameter{fields: []string{""}}.isMember(more)
	}
	n, err := strconv.Atoi(number)
	for _, f := range p.fields {
		if is && err == nil && n > 0 && strconv.Itoa(n) == number && f == field {
			return true
		}
	}
	return false
}

func (r *request) text(name string) string { return r.Form.Get(name) }

// optional returns a parameter, or nil if it is missing. An existing parameter can be empty.
func (r *request) optional(name string) *string {
	if !r.Form.Has(name) {
		return nil
	}
	s := r.text(name)
	return &s
}

// number returns a parameter that must be a number from low to high, or nil if it is missing.
func (r *request) number(name string, low, high int) (*int, error) {
	if !r.Form.Has(name) {
		return nil, nil
	}
	n, err := strconv.Atoi(r.text(name))
	if err != nil || n < low || n > high {
		return nil, invalid("1 validation error detected: Value '" + r.text(name) + "' at '" + name + "' failed to satisfy constraint: Member must be between " + itoa(low) + " and " + itoa(high))
	}
	return &n, nil
}

func (r *request) flag(name string) (bool, error) {
	switch strings.ToLower(r.text(name)) {
	case "true":
		return true, nil
	case "false", "":
		return false, nil
	}
	return false, invalid("The value of " + name + " is neither true nor false.")
}

// oneOf returns a parameter that must have one of the values. The first value is the default.
func (r *request) oneOf(name string, values ...string) (string, error) {
	got := r.text(name)
	if got == "" {
		return values[0], nil
	}
	for _, v := range values {
		if v == got {
			return v, nil
		}
	}
	return "", invalid("1 validation error detected: Value at '" + name + "' failed to satisfy constraint: Member must satisfy enum value set: [" + strings.Trim(strings.Join(values, ", "), ", ") + "]")
}

// members returns the sorted member numbers of a list.
func (r *request) members(list string) []int {
	var numbers []int
	seen := map[int]bool{}
	for name := range r.Form {
		if rest, is := strings.CutPrefix(name, list+".member."); is {
			number, _, _ := strings.Cut(rest, ".")
			if n, err := strconv.Atoi(number); err == nil && !seen[n] {
				seen[n], numbers = true, append(numbers, n)
			}
		}
	}
	sort.Ints(numbers)
	return numbers
}

func member(list string, n int) string { return list + ".member." + itoa(n) }

// list returns a parameter that is a list of texts.
func (r *request) list(name string) []string {
	var out []string
	for _, n := range r.members(name) {
		out = append(out, r.text(member(name, n)))
	}
	return out
}

func (r *request) tags() []iam.Tag {
	var out []iam.Tag
	for _, n := range r.members("Tags") {
		out = append(out, iam.Tag{Key: r.text(member("Tags", n) + ".Key"), Value: r.text(member("Tags", n) + ".Value")})
	}
	return out
}

func itoa(n int) string { return strconv.Itoa(n) }

// ---- pages ----

const (
	itemsDefault = 100
	itemsMax     = 1000
	paging       = " Marker MaxItems"
)

// page returns the part of a listing that a request selects.
func (r *request) page() (iam.Page, error) {
	p := iam.Page{PathPrefix: r.text("PathPrefix"), After: r.text("Marker"), Max: itemsDefault}
	n, err := r.number("MaxItems", 1, itemsMax)
	if n != nil {
		p.Max = *n
	}
	if len(p.After) > 2048 || strings.ToValidUTF8(p.After, "") != p.After || len(p.PathPrefix) > 512 {
		err = invalid("The value of Marker or PathPrefix is invalid.")
	}
	return p, err
}

// part returns the requested page of a list that is short enough to be read completely.
func part[T any](r *request, all []T) ([]T, more, error) {
	p, err := r.page()
	if err != nil {
		return nil, more{}, err
	}
	from := 0
	if p.After != "" {
		if from, err = strconv.Atoi(p.After); err != nil || from < 0 {
			return nil, more{}, invalid("Invalid Marker.")
		}
	}
	from = min(from, len(all))
	to := min(from+p.Max, len(all))
	if to < len(all) {
		return all[from:to], more{true, itoa(to)}, nil
	}
	return all[from:to], more{}, nil
}
