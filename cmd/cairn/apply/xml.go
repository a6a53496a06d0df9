package apply

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"cairn/s3api/wire/s3xml"
)

// tagsAt returns the tags in the elements at a path.
func tagsAt(e *s3xml.Element, path ...string) object {
	tags := object{}
	for _, tag := range e.All(path...) {
		tags[tag.Text("Key")] = tag.Text("Value")
	}
	return tags
}

// policyAt returns the policy in a child of e, which has the encoding of IAM.
func policyAt(e *s3xml.Element, name string) (object, error) {
	text, err := url.QueryUnescape(e.Text(name))
	if err != nil {
		return nil, err
	}
	return parsePolicy(text)
}

// fromXML converts an element. An unknown one is an error, because a file without it would mean something else.
func (s shape) fromXML(e *s3xml.Element) (v any, err error) {
	v = e.Value
	if s.kind == recordKind {
		o := object{}
		for _, c := range e.Children {
			i := slices.IndexFunc(s.fields, func(f shape) bool { return c.Name == f.name || c.Name == f.element })
			if i < 0 {
				return nil, fmt.Errorf("the store has the unknown setting %s: use the release of cairn that the store runs", c.Name)
			}
			f, items := s.fields[i], []*s3xml.Element{c}
			if f.has(wrapped) {
				items = c.Children
			}
			for _, item := range items {
				value, err := cmp.Or(f.item, &f).fromXML(item)
				if err != nil {
					return nil, err
				}
				if f.kind == listKind {
					value = append(asList(o[f.name]), value)
				}
				o[f.name] = value
			}
		}
		v = o
	}
	if s.canonical != nil {
		return s.canonical(v)
	}
	return v, nil
}

func (s shape) toXML(w *s3xml.Writer, v any) {
	name := cmp.Or(s.element, s.name)
	switch v := v.(type) {
	case string:
		w.Text(name, v)
	case []any:
		if s.has(wrapped) && len(v) > 0 {
			w.Open(s.name)
			defer w.Close(s.name)
		}
		for _, item := range v {
			s.item.toXML(w, item)
		}
	case object:
		attributes := ""
		if name == "Grantee" {
			attributes = fmt.Sprintf(` xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type=%q`, v.text("Type"))
			v = v.with(object{"Type": nil})
		}
		w.Open(name + attributes)
		for _, f := range s.fields {
			f.toXML(w, v[f.name])
		}
		w.Close(name)
	}
}

// xmlDocument returns the document with a value inside the elements of a path.
func xmlDocument(path string, s shape, v any) []byte {
	var w s3xml.Writer
	elements := strings.FieldsFunc(path, func(c rune) bool { return c == '/' })
	for _, name := range elements {
		w.Open(name)
	}
	s.toXML(&w, v)
	for _, name := range slices.Backward(elements) {
		w.Close(name)
	}
	return w.B
}

func tagsDocument(path string, tags object) []byte {
	list := []any{}
	for _, key := range tags.keys() {
		list = append(list, object{"Key": key, "Value": tags[key]})
	}
	return xmlDocument(path, listOf("", tagShape()), list)
}
