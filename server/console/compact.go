package console

import (
	"bytes"
	"strings"
)

// compactScript removes comments and spaces that browsers do not need. The line numbers of errors stay the same.
//
// It knows only strings in single quotes, and keeps the rest of a line after any other quote or a slash. No literal may
// span lines.
func compactScript(text []byte) []byte {
	out := make([]byte, 0, len(text))
	for line := range bytes.Lines(text) {
		out = append(appendCompactLine(out, bytes.TrimSpace(line)), '\n')
	}
	return out
}

func appendCompactLine(out, line []byte) []byte {
	separates := func(c byte) bool { return strings.IndexByte(",:;={}()?&|", c) >= 0 }
	quoted, escaped := false, false
	for i, c := range line {
		switch {
		case quoted:
			quoted, escaped = escaped || c != '\'', !escaped && c == '\\'
		case c == '\'':
			quoted = true
		case bytes.HasPrefix(line[i:], []byte("//")):
			return out
		case c == '`' || c == '"' || c == '/':
			return append(out, line[i:]...)
		case c == ' ' && (separates(line[i-1]) || separates(line[i+1])):
			continue
		}
		out = append(out, c)
	}
	return out
}
