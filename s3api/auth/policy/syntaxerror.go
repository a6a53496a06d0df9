package policy

import (
	"bytes"
	"fmt"
	"strings"
	"unicode/utf8"
)

// lineAt returns the line number of an offset in a document. It returns 0 if the document has only one line.
func lineAt(doc []byte, at int) int {
	if bytes.IndexByte(doc, '\n') < 0 {
		return 0
	}
	return 1 + bytes.Count(doc[:min(max(at, 0), len(doc))], []byte("\n"))
}

// describePosition describes the position of an offset in a document.
func describePosition(doc []byte, at int) string {
	if line := lineAt(doc, at); line > 0 {
		return fmt.Sprintf("line %d", line)
	}
	return fmt.Sprintf("character %d", 1+utf8.RuneCount(doc[:min(max(at, 0), len(doc))]))
}

// findSyntaxError finds common mistakes in JSON, such as comments and typographic quotes, which a decoder reports only
// as invalid characters. It returns "" if there are none.
func findSyntaxError(doc []byte) (at int, why string) {
	before := byte(0) // the last character that is not a space; a quote represents a whole text
	comma, open := 0, 0
	for i := 0; i < len(doc); {
		c := doc[i]
		r, size := utf8.DecodeRune(doc[i:])
		switch {
		case strings.IndexByte(" \t\r\n", c) >= 0:
			i++
			continue
		case c == '/' || c == '#':
			return i, "JSON has no comments: remove this one"
		case c == '\'':
			return i, `texts are in double quotes ("), not in single ones`
		case c >= utf8.RuneSelf:
			return i, describeNonASCII(r)
		case open == 0 && before == '}':
			return i, "something follows the document"
		case (c == '}' || c == ']') && before == ',':
			return comma, "remove the comma before " + string(c)
		case strings.IndexByte(`"{[`, c) >= 0 && before != 0 && strings.IndexByte(`"}]`, before) >= 0:
			return i, "a comma is missing before this"
		case c == ',':
			comma = i
		case c == '{' || c == '[':
			open++
		case c == '}' || c == ']':
			open--
		case c == '"':
			if size = textBytes(doc[i:]); size == 0 {
				return i, "the text that begins here has no closing quote"
			}
		}
		before = c
		i += size
	}
	return 0, ""
}

// textBytes returns the length of the text at the start of a document, including its quotes. It returns 0 if the text
// does not end on the same line.
func textBytes(doc []byte) int {
	for i := 1; i < len(doc) && doc[i] != '\n'; i++ {
		switch doc[i] {
		case '"':
			return i + 1
		case '\\':
			i++
		}
	}
	return 0
}

// describeNonASCII describes the error that a non-ASCII character outside of texts causes.
func describeNonASCII(r rune) string {
	switch r {
	case '“', '”', '„', '‟', '«', '»', '‘', '’', '‚', '″':
		return fmt.Sprintf(`replace the typographic quotes (%c) by straight ones (")`, r)
	case '\u00a0', '\u2007', '\u202f', '\u3000', '\u200b', '\u2060', '\ufeff':
		return fmt.Sprintf("replace the special space (U+%04X) by an ordinary one", r)
	}
	return fmt.Sprintf("the character U+%04X is only allowed in texts", r)
}
