package console

import (
	"bytes"
	"regexp"
	"strings"
	"unicode"
)

// compactScript removes comments, spaces and punctuation that browsers do not need. The line numbers of errors stay the same.
//
// It keeps the rest of a line after a double quote, a slash or a nested template. No literal or head of a loop may
// span lines, and no body may be an empty statement.
func compactScript(text []byte) []byte {
	out := make([]byte, 0, len(text))
	for line := range bytes.Lines(text) {
		out = append(appendCompactLine(out, bytes.TrimSpace(line)), '\n')
	}
	out = regexp.MustCompile(`(?m)^(export )?const\b`).ReplaceAll(out, []byte("${1}let")) // it only forbids assignments
	// A word or a closing brace cannot continue the previous statement, so the line break ends it. No list needs its last comma.
	return regexp.MustCompile(`;(\n+[a-zA-Z}])|,(\n+[})\]])`).ReplaceAll(out, []byte("$1$2"))
}

func appendCompactLine(out, line []byte) []byte {
	separates := func(c byte) bool { return strings.IndexByte(",:;={}()[]?&|<>*!'", c) >= 0 }
	quoted, escaped := false, false
	for i, c := range line {
		switch rest := line[i:]; {
		case quoted:
			quoted, escaped = escaped || c != '\'', !escaped && c == '\\'
		case c == '\'':
			quoted = true
		case bytes.HasPrefix(rest, []byte("//")):
			return out
		case c == '`':
			n := templateLength(rest)
			return appendCompactLine(append(out, rest[:n]...), rest[n:])
		case c == '"' || c == '/':
			return append(out, rest...)
		case bytes.HasPrefix(rest, []byte("; }")):
			continue
		case c == '(' && len(out) > 0 && separates(out[len(out)-1]) && soleParameter(rest) != nil:
			name := soleParameter(rest)
			return appendCompactLine(append(out, name...), rest[len(name)+2:])
		case c == ' ' && (i == 0 || separates(line[i-1]) || separates(line[i+1]) || (line[i-1] == '+') != (line[i+1] == '+')):
			continue
		}
		out = append(out, c)
	}
	return out
}

// soleParameter returns x if text begins with the arrow function "(x) =>", and otherwise nil.
func soleParameter(text []byte) []byte {
	name, _, found := bytes.Cut(text[1:], []byte(") =>"))
	if !found || len(name) == 0 || bytes.ContainsFunc(name, func(r rune) bool { return !unicode.IsLetter(r) }) {
		return nil
	}
	return name
}

// templateLength returns the length of the template literal at the start of text, or that of the whole text if the next
// backtick may not be its end.
func templateLength(text []byte) int {
	body, _, closed := bytes.Cut(text[1:], []byte("`"))
	if !closed || bytes.ContainsRune(body, '\\') || bytes.Count(body, []byte("{")) != bytes.Count(body, []byte("}")) {
		return len(text)
	}
	return len(body) + 2
}

// compactStyle removes comments, spaces, line breaks and semicolons that browsers do not need. Lines must end with
// punctuation or a comment.
func compactStyle(text []byte) []byte {
	return regexp.MustCompile(`(?m)("[^"]*"|'[^']*')|/\*.*?\*/|^ +|\n|; (\})| *([{};,>]) *|(:) `).ReplaceAll(text, []byte("$1$2$3$4"))
}
