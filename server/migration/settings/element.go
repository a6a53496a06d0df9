package settings

import (
	"bytes"
	"encoding/xml"
	"slices"
	"strings"
)

// element is a part of a setting's XML document. Unknown elements are kept, so that cairn's checks see them.
type element struct {
	XMLName  xml.Name
	Text     string     `xml:",chardata"`
	Children []*element `xml:",any"`
}

func newElement(name, text string, children ...*element) *element {
	return &element{xml.Name{Local: name}, text, children}
}

func (e *element) name() string { return e.XMLName.Local }

// all returns the children with a name. e may be nil.
func (e *element) all(name string) []*element {
	if e == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(e.Children), func(c *element) bool { return c.name() != name })
}

// find returns the first element at a path below e, or nil.
func (e *element) find(path ...string) *element {
	for _, name := range path {
		found := e.all(name)
		if len(found) == 0 {
			return nil
		}
		e = found[0]
	}
	return e
}

// text returns the text at a path, or "".
func (e *element) text(path ...string) string {
	if e = e.find(path...); e == nil {
		return ""
	}
	return e.Text
}

// remove removes the children with a name, and reports whether there was one. e may be nil.
func (e *element) remove(name string) bool {
	if e.find(name) == nil {
		return false
	}
	e.Children = slices.DeleteFunc(e.Children, func(c *element) bool { return c.name() == name })
	return true
}

// encode returns the document without attributes and namespaces.
func (e *element) encode() []byte {
	b := bytes.NewBufferString("<" + e.name() + ">")
	if len(e.Children) == 0 {
		_ = xml.EscapeText(b, []byte(e.Text)) // a Buffer does not fail
	}
	for _, c := range e.Children {
		b.Write(c.encode())
	}
	return append(b.Bytes(), "</"+e.name()+">"...)
}

// canonical returns a text that is equal for documents that differ only in order, or in elements that are empty or
// false.
func (e *element) canonical() string {
	var parts []string
	for _, c := range e.Children {
		if text := c.canonical(); text != "" {
			parts = append(parts, "<"+c.name()+">"+text+"</>")
		}
	}
	if len(e.Children) == 0 && e.Text != "false" {
		return strings.TrimSpace(e.Text)
	}
	slices.Sort(parts)
	return strings.Join(parts, "")
}

// parseElement returns the root of a document, or nil if it is not XML.
func parseElement(doc []byte) *element {
	e := &element{}
	if xml.Unmarshal(doc, e) != nil {
		return nil
	}
	return e
}
