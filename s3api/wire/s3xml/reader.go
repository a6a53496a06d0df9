package s3xml

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"slices"
	"strings"
)

// depthMax limits the nesting of elements. S3's documents need four levels.
const depthMax = 16

// SyntaxError means that a document is not well-formed or does not have the expected structure: MalformedXML.
type SyntaxError struct {
	Offset  int // bytes into the document
	Detail  string
	Limit   int // if not 0, the document has more than this number of Unit
	Unit    string
	Unknown string // the element, if the fault is that cairn does not know it
}

func (e *SyntaxError) Error() string {
	return fmt.Sprintf("%s at byte %d", e.Detail, e.Offset)
}

// Reader reads one document in memory. As at S3, it compares names without their namespace prefix, and it checks the
// form of attributes but ignores them. The zero value is not usable: see NewReader.
type Reader struct {
	tokens *tokens
	open   []xml.Name // the open elements, outermost first
}

// clone returns a Reader at the same position, to look ahead.
func (r *Reader) clone() *Reader {
	return &Reader{tokens: r.tokens.clone(), open: slices.Clone(r.open)}
}

// NewReader returns a Reader of b, which must not change while it is used.
func NewReader(b []byte) *Reader {
	return &Reader{tokens: newTokens(bytes.TrimPrefix(b, []byte("\ufeff")))}
}

func (r *Reader) fail(format string, args ...any) error {
	return r.tokens.fail(format, args...)
}

// unknown rejects an element, as S3 does. Ignoring it could widen a filter or a delete, or confirm a setting that is
// not in force.
func (r *Reader) unknown(name string) error {
	return &SyntaxError{Offset: r.tokens.offset(), Detail: fmt.Sprintf("unknown element %q", name), Unknown: name}
}

// invalid rejects the text of an element, or the element itself if it is not among the known ones.
func (r *Reader) invalid(name, text string, known ...string) error {
	if !slices.Contains(known, name) {
		return r.unknown(name)
	}
	return r.fail("%s is %q", name, text)
}

func (r *Reader) exceeds(limit int, unit string) error {
	return &SyntaxError{Offset: r.tokens.offset(), Detail: fmt.Sprintf("more than %d %s", limit, unit), Limit: limit, Unit: unit}
}

// Root enters the document's root element, which must have this name.
func (r *Reader) Root(name string) error {
	got, err := r.enterRoot()
	if err != nil {
		return err
	}
	if got != name && got != modelName(name) {
		return r.fail("root element %q, want %q", got, name)
	}
	return nil
}

// enterRoot enters the document's root element and returns its name.
func (r *Reader) enterRoot() (string, error) {
	if err := r.tokens.skipDeclaration(); err != nil {
		return "", err
	}
	token, err := r.tokens.nextAfterSpace()
	if err != nil {
		return "", err
	}
	start, ok := token.(xml.StartElement)
	if !ok {
		return "", r.fail("no root element")
	}
	return start.Name.Local, r.enter(start.Name)
}

// modelName returns the name that a root element's type has in S3's model. Some SDKs, such as early releases of version
// 3 for JavaScript, send that name.
func modelName(root string) string {
	switch root {
	case "CompleteMultipartUpload":
		return "CompletedMultipartUpload"
	case "LifecycleConfiguration":
		return "BucketLifecycleConfiguration"
	case "LegalHold", "Retention":
		return "ObjectLock" + root
	}
	return root
}

// Child enters the next child of the innermost open element, or leaves that
// element (ok is false) if there is none. Text between children must be white space.
func (r *Reader) Child() (name string, ok bool, err error) {
	if len(r.open) == 0 {
		return "", false, r.fail("no open element")
	}
	token, err := r.tokens.nextAfterSpace()
	if err != nil {
		return "", false, err
	}
	switch token := token.(type) {
	case xml.StartElement:
		if err := r.enter(token.Name); err != nil {
			return "", false, err
		}
		return token.Name.Local, true, nil
	case xml.EndElement:
		return "", false, r.leave(token.Name)
	case xml.CharData:
		return "", false, r.fail("text inside %q", r.innermost().Local)
	default:
		return "", false, r.fail("document ends inside %q", r.innermost().Local)
	}
}

// Text reads the text of the innermost open element, which must have no
// children, and leaves it.
func (r *Reader) Text() (string, error) {
	if len(r.open) == 0 {
		return "", r.fail("no open element")
	}
	name := r.innermost().Local
	var text strings.Builder
	for {
		token, err := r.tokens.next()
		if err != nil {
			return "", err
		}
		switch token := token.(type) {
		case xml.CharData:
			text.Write(token)
		case xml.EndElement:
			return text.String(), r.leave(token.Name)
		case xml.StartElement:
			return "", &SyntaxError{Offset: r.tokens.offset(), Detail: fmt.Sprintf("element inside %q", name), Unknown: name}
		default:
			return "", r.fail("document ends inside %q", name)
		}
	}
}

// End checks that nothing but comments and white space follows the root element.
func (r *Reader) End() error {
	if len(r.open) != 0 {
		return r.fail("%q is open", r.innermost().Local)
	}
	token, err := r.tokens.nextAfterSpace()
	if err == nil && token != nil {
		return r.fail("more after the root element")
	}
	return err
}

func (r *Reader) innermost() xml.Name { return r.open[len(r.open)-1] }

func (r *Reader) enter(name xml.Name) error {
	if len(r.open) >= depthMax {
		return r.exceeds(depthMax, "elements nested")
	}
	if strings.Contains(name.Local, ":") {
		return r.fail("bad name %q", name.Local)
	}
	r.open = append(r.open, name)
	return nil
}

func (r *Reader) leave(name xml.Name) error {
	want := r.innermost()
	if name != want {
		return r.fail("</%s> where </%s> is due", fullName(name), fullName(want))
	}
	r.open = r.open[:len(r.open)-1]
	return nil
}

func fullName(name xml.Name) string { return strings.TrimPrefix(name.Space+":"+name.Local, ":") }
