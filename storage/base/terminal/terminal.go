// Package terminal prints the output of commands, so that text from users, clients and other stores stays text.
//
// Only a format string can end a line or a column. Every argument passes through Escape, so no caller has to know
// where a text comes from.
package terminal

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// Escape replaces control characters, invisible characters and those that change the direction of text with their JSON
// escapes, such as \n and \u001b. Bytes that are not UTF-8 become \xNN. Escaping the result again does not change it.
func Escape(text string) string { return escape(text, "") }

func escape(text, keep string) string {
	var b strings.Builder
	b.Grow(len(text))
	for text != "" {
		r, size := utf8.DecodeRuneInString(text)
		switch {
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&b, `\x%02x`, text[0])
		case unicode.IsGraphic(r) || strings.ContainsRune(keep, r):
			b.WriteString(text[:size])
		case r == '\n':
			b.WriteString(`\n`)
		case r == '\r':
			b.WriteString(`\r`)
		case r == '\t':
			b.WriteString(`\t`)
		default:
			for _, unit := range utf16.AppendRune(nil, r) {
				fmt.Fprintf(&b, `\u%04x`, unit)
			}
		}
		text = text[size:]
	}
	return b.String()
}

// Formatted is an argument whose line feeds and tabs are cairn's own, and stay. All other characters are still escaped.
type Formatted string

// Join escapes the elements, and puts a separator such as a tab between them.
func Join(elements []string, separator string) Formatted {
	escaped := make([]string, len(elements))
	for i, e := range elements {
		escaped[i] = Escape(e)
	}
	return Formatted(strings.Join(escaped, separator))
}

// Indent puts a prefix before all lines of a text except the first, so that none of them looks like other output.
func Indent(text, prefix string) Formatted {
	return Formatted(strings.NewReplacer("\r\n", "\n"+prefix, "\n", "\n"+prefix).Replace(text))
}

// Fprintf is fmt.Fprintf with escaped arguments.
func Fprintf(w io.Writer, format string, args ...any) (int, error) {
	if false {
		_ = fmt.Sprintf(format, args...) // makes go vet check the formats of callers
	}
	return fmt.Fprintf(w, format, arguments(args)...)
}

// Fprintln is fmt.Fprintln with escaped arguments.
func Fprintln(w io.Writer, args ...any) (int, error) { return fmt.Fprintln(w, arguments(args)...) }

func arguments(args []any) []any {
	out := make([]any, len(args))
	for i, arg := range args {
		switch arg := arg.(type) {
		case Formatted:
			out[i] = escape(string(arg), "\n\t")
		case int: // may be the width of %*s
			out[i] = arg
		default:
			out[i] = argument{arg}
		}
	}
	return out
}

// argument escapes a value of any type after it is formatted, so that %q does not escape twice.
type argument struct{ value any }

// Format implements fmt.Formatter.
func (a argument) Format(f fmt.State, verb rune) {
	fmt.Fprint(f, Escape(fmt.Sprintf(fmt.FormatString(f, verb), a.value)))
}

// NewEncoder returns a JSON encoder that also escapes what encoding/json does not, such as U+009B, which begins an
// escape sequence. Programs decode the same values.
func NewEncoder(w io.Writer) *json.Encoder { return json.NewEncoder(jsonWriter{w}) }

// jsonWriter gets a whole value in each write, so no character is split.
type jsonWriter struct{ w io.Writer }

func (j jsonWriter) Write(p []byte) (int, error) {
	if _, err := Fprintf(j.w, "%s", Formatted(p)); err != nil {
		return 0, err
	}
	return len(p), nil
}
