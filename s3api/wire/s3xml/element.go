package s3xml

import (
	"math"
	"slices"
)

// Element is a part of a response, or of a document that is changed before it is checked. Unknown elements are kept, so
// that the checks see them.
type Element struct {
	Name     string
	Value    string // its text, if it has no children
	Children []*Element
}

// NewElement returns an element with a text or with children.
func NewElement(name, value string, children ...*Element) *Element {
	return &Element{name, value, children}
}

// elementsMax limits the elements of a document in ParseElement.
const elementsMax = 64 * LifecycleRulesMax

// ParseElement reads a document whose root has this name. Errors: *SyntaxError.
func ParseElement(b []byte, root string) (*Element, error) {
	r := NewReader(b)
	if err := r.Root(root); err != nil {
		return nil, err
	}
	return readTree(r, root, elementsMax)
}

// ParseResponse reads a response of a server, whatever its root is. The caller must limit its size. Errors: *SyntaxError.
func ParseResponse(b []byte) (*Element, error) {
	r := NewReader(b)
	root, err := r.enterRoot()
	if err != nil {
		return nil, err
	}
	return readTree(r, root, math.MaxInt)
}

// readTree reads the rest of a document with at most limit elements, after the start of its root.
func readTree(r *Reader, root string, limit int) (*Element, error) {
	e, count := &Element{Name: root}, 0
	if err := e.read(r, &count, limit); err != nil {
		return nil, err
	}
	if err := r.End(); err != nil {
		return nil, err
	}
	return e, nil
}

func (e *Element) read(r *Reader, count *int, limit int) (err error) {
	*count++
	if *count > limit {
		return r.exceeds(limit, "elements")
	}
	if _, parent, _ := r.clone().Child(); !parent { // Text reports the errors
		e.Value, err = r.Text()
		return err
	}
	for {
		name, ok, err := r.Child()
		if !ok {
			return err
		}
		child := &Element{Name: name}
		if err := child.read(r, count, limit); err != nil {
			return err
		}
		e.Children = append(e.Children, child)
	}
}

// All returns the elements at a path below e. e may be nil.
func (e *Element) All(path ...string) (found []*Element) {
	if e == nil {
		return nil
	}
	if len(path) == 0 {
		return []*Element{e}
	}
	for _, c := range e.Children {
		if c.Name == path[0] {
			found = append(found, c.All(path[1:]...)...)
		}
	}
	return found
}

// Texts returns the texts of all elements at a path.
func (e *Element) Texts(path ...string) (texts []string) {
	for _, c := range e.All(path...) {
		texts = append(texts, c.Value)
	}
	return texts
}

// Find returns the first element at a path below e, or nil.
func (e *Element) Find(path ...string) *Element {
	for _, name := range path {
		found := e.All(name)
		if len(found) == 0 {
			return nil
		}
		e = found[0]
	}
	return e
}

// Text returns the text at a path, or "".
func (e *Element) Text(path ...string) string {
	if e = e.Find(path...); e == nil {
		return ""
	}
	return e.Value
}

// Omit removes the children with a name, and reports whether there was one. e may be nil.
func (e *Element) Omit(name string) bool {
	return e.OmitIf(name, func(*Element) bool { return true })
}

// OmitIf is like Omit for the children that meet a condition.
func (e *Element) OmitIf(name string, condition func(*Element) bool) bool {
	if e == nil {
		return false
	}
	before := len(e.Children)
	e.Children = slices.DeleteFunc(e.Children, func(c *Element) bool { return c.Name == name && condition(c) })
	return len(e.Children) < before
}

// Encode returns the document without attributes and namespaces.
func (e *Element) Encode() []byte {
	var w Writer
	e.write(&w)
	return w.B
}

func (e *Element) write(w *Writer) {
	if len(e.Children) == 0 {
		w.Text(e.Name, e.Value)
		return
	}
	w.Open(e.Name)
	for _, c := range e.Children {
		c.write(w)
	}
	w.Close(e.Name)
}
