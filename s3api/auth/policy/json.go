package policy

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"io"
	"strings"
	"unicode"
)

// member is a member of a JSON object. Objects are decoded as []member, in the order of the document, to detect
// duplicate names: encoding/json would use the last value, and a reader the first.
type member struct {
	name  string
	value any
	at    int // offset in the document, after the name
}

// decode parses a document, which must be an object.
func decode(doc []byte) ([]member, error) {
	d := json.NewDecoder(bytes.NewReader(doc))
	d.UseNumber()
	v, err := node(d, 0)
	if err == nil {
		if _, more := d.Token(); more != io.EOF {
			err = bad("something follows the document")
		}
	}
	if err != nil {
		at, why := findSyntaxError(doc)
		switch {
		case why != "":
		case endsEarly(doc):
			at, why = len(doc), "the document ends before it is complete: a closing bracket is missing"
		default:
			at, why = int(d.InputOffset()), err.Error()
		}
		return nil, bad("This policy contains invalid Json: %s: %s", describePosition(doc, at), why)
	}
	root, _ := v.([]member)
	return root, nil
}

// endsEarly reports whether a document is valid as far as it goes. The errors of json.Decoder.Token do not say that.
func endsEarly(doc []byte) bool {
	err := jsontext.NewDecoder(bytes.NewReader(doc), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)).SkipValue()
	return err == io.EOF || errors.Is(err, io.ErrUnexpectedEOF)
}

func node(d *json.Decoder, depth int) (any, error) {
	t, err := d.Token()
	if err != nil {
		return nil, err
	}
	if depth > depthMax {
		return nil, bad("it is nested too deeply: the limit is %d levels", depthMax)
	}
	switch t {
	case json.Delim('{'):
		members := []member{}
		for d.More() {
			name, err := d.Token()
			if err != nil {
				return nil, err
			}
			m := member{name: name.(string), at: int(d.InputOffset())} // the decoder accepts only a text here
			for _, other := range members {
				if other.name == m.name {
					return nil, bad("%s stands twice", m.name)
				}
			}
			if m.value, err = node(d, depth+1); err != nil {
				return nil, err
			}
			members = append(members, m)
		}
		_, err = d.Token()
		return members, err
	case json.Delim('['):
		list := []any{}
		for d.More() {
			v, err := node(d, depth+1)
			if err != nil {
				return nil, err
			}
			list = append(list, v)
		}
		_, err = d.Token()
		return list, err
	}
	if s, ok := t.(string); ok && strings.ContainsFunc(s, unicode.IsControl) {
		return nil, bad("a text has control characters")
	}
	return t, nil
}

// listOf returns a text or a list of texts as a list.
func listOf(v any) ([]string, bool) {
	if s, ok := v.(string); ok {
		return []string{s}, true
	}
	list, ok := v.([]any)
	out := make([]string, len(list))
	for i := range list {
		var is bool
		if out[i], is = list[i].(string); !is {
			return nil, false
		}
	}
	return out, ok && len(out) > 0
}
