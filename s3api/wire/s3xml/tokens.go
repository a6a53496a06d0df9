package s3xml

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// tagBytesMax limits a tag, because the decoder needs more than ten times its size for its attributes.
const tagBytesMax = 16 << 10

// tokens reads the tags and texts of a document with xml.Decoder.
//
// Keys may contain any character, and S3 accepts references to all of them. The decoder rejects control characters,
// U+FFFE and U+FFFF, and silently turns a surrogate into U+FFFD. So it must not see numeric references: "&#x1;" is
// escaped as "&#13;x1;", which it decodes to "\rx1;". It turns all other carriage returns into line feeds, so each one in
// its result begins a reference.
type tokens struct {
	input   input
	decoder *xml.Decoder
	begin   int       // where the decoder began in input.doc
	raw     []byte    // the source of the latest token
	added   int       // bytes that the escapes of references have added so far
	end     xml.Token // follows the latest token, if that was <tag/>
}

const (
	escapedReference = "&#13;"       // for "&#"
	escapedFFFE      = "&#xD;xfffe;" // for the character itself
	escapedFFFF      = "&#xD;xffff;"
)

// escapes returns what the decoder must not see, each with its replacement.
func escapes() [][2]string {
	return [][2]string{{"&#", escapedReference}, {"\ufffe", escapedFFFE}, {"\uffff", escapedFFFF}}
}

func newTokens(doc []byte) *tokens {
	for _, e := range escapes() {
		if bytes.Contains(doc, []byte(e[0])) {
			doc = bytes.ReplaceAll(doc, []byte(e[0]), []byte(e[1]))
		}
	}
	t := &tokens{input: input{doc: doc}}
	t.seek(0)
	return t
}

func (t *tokens) clone() *tokens {
	ahead := *t
	ahead.seek(t.position())
	return &ahead
}

// seek continues at a position between two tokens.
func (t *tokens) seek(position int) {
	t.begin, t.input.read = position, position
	t.decoder = xml.NewDecoder(&t.input)
}

// position returns the end of the latest token in input.doc, and offset the same in the original document.
func (t *tokens) position() int { return t.begin + int(t.decoder.InputOffset()) }
func (t *tokens) offset() int   { return t.position() - t.added }

func (t *tokens) fail(format string, args ...any) error {
	return &SyntaxError{Offset: t.offset(), Detail: fmt.Sprintf(format, args...)}
}

// skipDeclaration reads <?xml ...?> at the very beginning. Unlike the decoder, it accepts XML 1.1, because that allows
// clients to name keys with control characters.
func (t *tokens) skipDeclaration() error {
	declaration, _, found := bytes.Cut(t.input.doc, []byte("?>"))
	attributes, ok := bytes.CutPrefix(declaration, []byte("<?xml"))
	if !found || !ok || len(attributes) == 0 || !isSpace(attributes[:1]) {
		return nil
	}
	token, _ := newTokens(fmt.Appendf(nil, "<xml%s>", attributes)).next()
	tag, _ := token.(xml.StartElement) // a malformed one has no version
	version, encoding := "", "utf-8"
	for _, a := range tag.Attr {
		switch a.Name.Local {
		case "version":
			version = a.Value
		case "encoding":
			encoding = a.Value
		}
	}
	if version != "1.0" && version != "1.1" {
		return t.fail("XML version %q", version)
	}
	if !strings.EqualFold(encoding, "utf-8") && !strings.EqualFold(encoding, "us-ascii") {
		return t.fail("encoding %q, want UTF-8", encoding)
	}
	t.seek(len(declaration) + len("?>"))
	return nil
}

// next returns an xml.StartElement, an xml.EndElement, an xml.CharData that is valid until the next call, or nil at the
// end of the document. It skips comments and processing instructions. Errors: *SyntaxError.
func (t *tokens) next() (xml.Token, error) {
	if t.end != nil {
		end := t.end
		t.end = nil
		return end, nil
	}
	for {
		token, err := t.decode()
		if err != nil {
			return nil, err
		}
		switch value := token.(type) {
		case xml.StartElement:
			if bytes.HasSuffix(t.raw, []byte("/>")) { // a clone would not know that the end is due
				t.end, err = t.decode()
			}
			return token, err
		case xml.CharData:
			if bytes.Contains(t.raw, []byte("&#")) {
				return t.unescape(value)
			}
			return token, nil
		case xml.Directive:
			return nil, t.fail("document types and the like are not accepted")
		case xml.ProcInst:
			if strings.EqualFold(value.Target, "xml") {
				return nil, t.fail("bad processing instruction")
			}
		case xml.Comment:
		default:
			return token, nil
		}
	}
}

// nextAfterSpace is like next, but also skips white space.
func (t *tokens) nextAfterSpace() (xml.Token, error) {
	for {
		token, err := t.next()
		if _, ok := token.(xml.CharData); !ok || !isSpace(t.raw) {
			return token, err
		}
	}
}

// decode returns the decoder's next token, or nil at the end of the document.
func (t *tokens) decode() (xml.Token, error) {
	from := t.position()
	rest := t.input.doc[from:]
	t.input.limit = len(t.input.doc)
	if len(rest) > tagBytesMax && rest[0] == '<' && rest[1] != '!' && rest[1] != '?' {
		t.input.limit = from + tagBytesMax
	}
	token, err := t.decoder.RawToken()
	t.raw = t.input.doc[from:t.position()]
	if bytes.IndexByte(t.raw, '&') >= 0 {
		t.added += bytes.Count(t.raw, []byte(escapedReference)) * (len(escapedReference) - len("&#"))
	}
	if err == nil || errors.Is(err, io.EOF) {
		return token, nil
	}
	if t.input.read == t.input.limit && t.input.limit < len(t.input.doc) {
		return nil, t.fail("a tag of more than %d bytes", tagBytesMax)
	}
	if syntax, ok := errors.AsType[*xml.SyntaxError](err); ok {
		return nil, t.fail("%.200s", strings.ToValidUTF8(syntax.Msg, "\ufffd"))
	}
	return nil, t.fail("bad processing instruction")
}

// unescape restores a CDATA section, and resolves the numeric references of any other text.
func (t *tokens) unescape(text []byte) (xml.Token, error) {
	if bytes.HasPrefix(t.raw, []byte("<![CDATA[")) {
		for _, e := range slices.Backward(escapes()) {
			text = bytes.ReplaceAll(text, []byte(e[1]), []byte(e[0]))
		}
		return xml.CharData(text), nil
	}
	out := make(xml.CharData, 0, len(text))
	for {
		plain, rest, found := bytes.Cut(text, []byte("\r"))
		out = append(out, plain...)
		if !found {
			return out, nil
		}
		number, after, closed := bytes.Cut(rest, []byte(";"))
		digits, hex := bytes.CutPrefix(number, []byte("x"))
		base := 10
		if hex {
			base = 16
		}
		n, err := strconv.ParseUint(string(digits), base, 31)
		if !closed || err != nil || !utf8.ValidRune(rune(n)) {
			return nil, t.fail("bad reference %.16q", "&#"+string(number))
		}
		out = utf8.AppendRune(out, rune(n))
		text = after
	}
}

func isSpace(b []byte) bool { return len(bytes.TrimLeft(b, " \t\r\n")) == 0 }

// input provides a document to the decoder, up to a limit that moves with each token.
type input struct {
	io.Reader // nil: the decoder uses only ReadByte

	doc         []byte
	read, limit int
}

func (in *input) ReadByte() (byte, error) {
	if in.read >= in.limit {
		return 0, io.EOF
	}
	in.read++
	return in.doc[in.read-1], nil
}
