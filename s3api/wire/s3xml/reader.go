package s3xml

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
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
//
// It cannot use xml.Decoder, which rejects XML 1.1 and references to control characters. S3 accepts both, because keys may
// contain any character. The decoder would also make a DeleteObjects of 1,000 keys a sixth slower.
type Reader struct {
	b     []byte
	pos   int
	open  []string // local names of the open elements, outermost first
	full  []string // their full names, for matching end tags
	empty bool     // the innermost open element was <tag/>: its end is implied
}

// clone returns a Reader at the same position, to look ahead.
func (r *Reader) clone() *Reader {
	ahead := *r
	ahead.open, ahead.full = slices.Clone(r.open), slices.Clone(r.full)
	return &ahead
}

// NewReader returns a Reader of b, which must not change while it is used.
func NewReader(b []byte) *Reader {
	return &Reader{b: bytes.TrimPrefix(b, []byte("\xef\xbb\xbf"))}
}

func (r *Reader) fail(format string, args ...any) error {
	return &SyntaxError{Offset: r.pos, Detail: fmt.Sprintf(format, args...)}
}

// unknown rejects an element, as S3 does. Ignoring it could widen a filter or a delete, or confirm a setting that is
// not in force.
func (r *Reader) unknown(name string) error {
	return &SyntaxError{Offset: r.pos, Detail: fmt.Sprintf("unknown element %q", name), Unknown: name}
}

// invalid rejects the text of an element, or the element itself if it is not among the known ones.
func (r *Reader) invalid(name, text string, known ...string) error {
	if !slices.Contains(known, name) {
		return r.unknown(name)
	}
	return r.fail("%s is %q", name, text)
}

func (r *Reader) exceeds(limit int, unit string) error {
	return &SyntaxError{Offset: r.pos, Detail: fmt.Sprintf("more than %d %s", limit, unit), Limit: limit, Unit: unit}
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
	if err := r.declaration(); err != nil {
		return "", err
	}
	if err := r.misc(); err != nil {
		return "", err
	}
	if r.pos >= len(r.b) || r.b[r.pos] != '<' {
		return "", r.fail("no root element")
	}
	return r.startTag()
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
	if r.empty {
		return "", false, r.leave()
	}
	if err := r.misc(); err != nil {
		return "", false, err
	}
	if r.pos >= len(r.b) {
		return "", false, r.fail("document ends inside %q", r.open[len(r.open)-1])
	}
	if r.b[r.pos] != '<' {
		return "", false, r.fail("text inside %q", r.open[len(r.open)-1])
	}
	if r.has("</") {
		return "", false, r.endTag()
	}
	name, err = r.startTag()
	return name, err == nil, err
}

// Text reads the text of the innermost open element, which must have no
// children, and leaves it.
func (r *Reader) Text() (string, error) {
	if len(r.open) == 0 {
		return "", r.fail("no open element")
	}
	if r.empty {
		return "", r.leave()
	}
	var out []byte
	for {
		rest := r.b[r.pos:]
		i := bytes.IndexByte(rest, '<')
		if i < 0 {
			return "", r.fail("document ends inside %q", r.open[len(r.open)-1])
		}
		var err error
		if out, err = r.text(out, rest[:i]); err != nil {
			return "", err
		}
		r.pos += i
		switch {
		case r.has("</"):
			return string(out), r.endTag()
		case r.has("<![CDATA["):
			body, err := r.until("<![CDATA[", "]]>")
			if err != nil {
				return "", err
			}
			if err := r.characters(body); err != nil {
				return "", err
			}
			out = appendNormalized(out, body)
		case r.has("<!--"):
			if err := r.comment(); err != nil {
				return "", err
			}
		case r.has("<?"):
			if err := r.instruction(); err != nil {
				return "", err
			}
		default:
			name := r.open[len(r.open)-1]
			return "", &SyntaxError{Offset: r.pos, Detail: fmt.Sprintf("element inside %q", name), Unknown: name}
		}
	}
}

// End checks that nothing but comments and white space follows the root element.
func (r *Reader) End() error {
	if len(r.open) != 0 {
		return r.fail("%q is open", r.open[len(r.open)-1])
	}
	if err := r.misc(); err != nil {
		return err
	}
	if r.pos != len(r.b) {
		return r.fail("more after the root element")
	}
	return nil
}

func (r *Reader) has(s string) bool {
	return len(r.b)-r.pos >= len(s) && string(r.b[r.pos:r.pos+len(s)]) == s
}

// until consumes open, everything up to end, and end. It returns the bytes between open and end.
func (r *Reader) until(open, end string) ([]byte, error) {
	i := bytes.Index(r.b[r.pos+len(open):], []byte(end))
	if i < 0 {
		return nil, r.fail("%q without %q", open, end)
	}
	body := r.b[r.pos+len(open) : r.pos+len(open)+i]
	r.pos += len(open) + i + len(end)
	return body, nil
}

func (r *Reader) comment() error {
	body, err := r.until("<!--", "-->")
	if err == nil && (bytes.Contains(body, []byte("--")) || bytes.HasSuffix(body, []byte("-"))) {
		err = r.fail("-- inside a comment")
	}
	if err == nil {
		err = r.characters(body)
	}
	return err
}

func (r *Reader) instruction() error {
	body, err := r.until("<?", "?>")
	if err != nil {
		return err
	}
	name, rest := localName(body)
	if name == "" || strings.EqualFold(name, "xml") || len(rest) > 0 && !isSpace(rest[0]) {
		return r.fail("bad processing instruction")
	}
	return r.characters(body)
}

// declaration consumes <?xml ...?> at the very beginning. It also accepts XML 1.1, because that allows clients to name
// keys with control characters.
func (r *Reader) declaration() error {
	if !r.has("<?xml") || len(r.b) <= r.pos+5 || !isSpace(r.b[r.pos+5]) {
		return nil
	}
	body, err := r.until("<?xml", "?>")
	if err != nil {
		return err
	}
	attrs := map[string]string{}
	if err := r.attributes(body, func(name, value string) { attrs[name] = value }); err != nil {
		return err
	}
	if v := attrs["version"]; v != "1.0" && v != "1.1" {
		return r.fail("XML version %q", v)
	}
	if e, ok := attrs["encoding"]; ok && !strings.EqualFold(e, "utf-8") && !strings.EqualFold(e, "us-ascii") {
		return r.fail("encoding %q, want UTF-8", e)
	}
	return nil
}

// misc consumes white space, comments and processing instructions.
func (r *Reader) misc() error {
	for r.pos < len(r.b) {
		switch {
		case isSpace(r.b[r.pos]):
			r.pos++
		case r.has("<!--"):
			if err := r.comment(); err != nil {
				return err
			}
		case r.has("<?"):
			if err := r.instruction(); err != nil {
				return err
			}
		case r.has("<!"):
			return r.fail("document types and the like are not accepted")
		default:
			return nil
		}
	}
	return nil
}

// startTag consumes a start tag and returns its local name.
func (r *Reader) startTag() (string, error) {
	end := tagEnd(r.b[r.pos:])
	if end < 0 {
		return "", r.fail("unfinished tag")
	}
	body := r.b[r.pos+1 : r.pos+end]
	empty := len(body) > 0 && body[len(body)-1] == '/'
	if empty {
		body = body[:len(body)-1]
	}
	full, rest := localName(body)
	if full == "" || len(rest) > 0 && !isSpace(rest[0]) {
		return "", r.fail("bad tag")
	}
	if err := r.attributes(rest, nil); err != nil {
		return "", err
	}
	if len(r.open) >= depthMax {
		return "", r.exceeds(depthMax, "elements nested")
	}
	local := full
	if i := strings.IndexByte(full, ':'); i >= 0 {
		if local = full[i+1:]; local == "" || i == 0 || strings.IndexByte(local, ':') >= 0 {
			return "", r.fail("bad name %q", full)
		}
	}
	r.pos += end + 1
	r.open, r.full, r.empty = append(r.open, local), append(r.full, full), empty
	return local, nil
}

func (r *Reader) endTag() error {
	i := bytes.IndexByte(r.b[r.pos:], '>')
	if i < 0 {
		return r.fail("unfinished tag")
	}
	name := bytes.TrimRight(r.b[r.pos+2:r.pos+i], " \t\r\n")
	if want := r.full[len(r.full)-1]; string(name) != want {
		return r.fail("</%s> where </%s> is due", name, want)
	}
	r.pos += i + 1
	return r.leave()
}

func (r *Reader) leave() error {
	r.open, r.full, r.empty = r.open[:len(r.open)-1], r.full[:len(r.full)-1], false
	return nil
}

// tagEnd returns the index of the '>' that ends the tag at the start of b, or -1.
func tagEnd(b []byte) int {
	quote := byte(0)
	for i, c := range b {
		switch {
		case quote != 0:
			if c == quote {
				quote = 0
			}
		case c == '"' || c == '\'':
			quote = c
		case c == '>':
			return i
		}
	}
	return -1
}

// localName splits a name off b.
func localName(b []byte) (string, []byte) {
	i := 0
	for i < len(b) {
		c := b[i]
		letter := 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || c == '_'
		if !letter && (i == 0 || !('0' <= c && c <= '9' || c == '-' || c == '.' || c == ':')) {
			break
		}
		i++
	}
	return string(b[:i]), b[i:]
}

// attributes checks name="value" pairs and passes them to fn, if fn is not nil.
func (r *Reader) attributes(b []byte, fn func(name, value string)) error {
	for {
		trimmed := bytes.TrimLeft(b, " \t\r\n")
		if len(trimmed) == 0 {
			return nil
		}
		if len(trimmed) == len(b) {
			return r.fail("no white space before an attribute")
		}
		name, rest := localName(trimmed)
		rest = bytes.TrimLeft(rest, " \t\r\n")
		if name == "" || len(rest) == 0 || rest[0] != '=' {
			return r.fail("bad attribute")
		}
		rest = bytes.TrimLeft(rest[1:], " \t\r\n")
		if len(rest) == 0 || rest[0] != '"' && rest[0] != '\'' {
			return r.fail("attribute without quotes")
		}
		end := bytes.IndexByte(rest[1:], rest[0])
		if end < 0 {
			return r.fail("unfinished attribute")
		}
		value := rest[1 : 1+end]
		if bytes.IndexByte(value, '<') >= 0 {
			return r.fail("< in an attribute")
		}
		if _, err := r.text(nil, value); err != nil {
			return err
		}
		if fn != nil {
			fn(name, string(value))
		}
		b = rest[end+2:]
	}
}

// text appends raw with its references resolved and its line endings normalized.
func (r *Reader) text(out, raw []byte) ([]byte, error) {
	if err := r.characters(raw); err != nil {
		return nil, err
	}
	if bytes.Contains(raw, []byte("]]>")) {
		return nil, r.fail("]]> in text")
	}
	for {
		i := bytes.IndexByte(raw, '&')
		if i < 0 {
			return appendNormalized(out, raw), nil
		}
		out = appendNormalized(out, raw[:i])
		raw = raw[i+1:]
		end := bytes.IndexByte(raw, ';')
		if end < 0 || end > 10 {
			return nil, r.fail("& without a reference")
		}
		c, ok := reference(string(raw[:end]))
		if !ok {
			return nil, r.fail("reference &%s;", raw[:end])
		}
		out = utf8.AppendRune(out, c)
		raw = raw[end+1:]
	}
}

// reference resolves a reference. It accepts control characters, because keys may contain them. XML 1.0 has no way to
// write them.
func reference(s string) (rune, bool) {
	switch s {
	case "lt":
		return '<', true
	case "gt":
		return '>', true
	case "amp":
		return '&', true
	case "quot":
		return '"', true
	case "apos":
		return '\'', true
	}
	if len(s) < 2 || s[0] != '#' {
		return 0, false
	}
	digits, base := s[1:], 10
	if digits[0] == 'x' {
		digits, base = digits[1:], 16
	}
	n, err := strconv.ParseUint(digits, base, 32)
	if err != nil || n > utf8.MaxRune || !utf8.ValidRune(rune(n)) || strings.IndexByte(digits, '_') >= 0 {
		return 0, false
	}
	return rune(n), true
}

// characters checks that b is UTF-8 without control characters.
func (r *Reader) characters(b []byte) error {
	if !utf8.Valid(b) {
		return r.fail("not UTF-8")
	}
	for _, c := range b {
		if c < 0x20 && !isSpace(c) {
			return r.fail("control character")
		}
	}
	return nil
}

// appendNormalized appends text with \r\n and \r turned into \n, as XML requires.
func appendNormalized(out, b []byte) []byte {
	for {
		i := bytes.IndexByte(b, '\r')
		if i < 0 {
			return append(out, b...)
		}
		out = append(append(out, b[:i]...), '\n')
		b = b[i+1:]
		if len(b) > 0 && b[0] == '\n' {
			b = b[1:]
		}
	}
}

func isSpace(c byte) bool { return c == ' ' || c == '\t' || c == '\n' || c == '\r' }
