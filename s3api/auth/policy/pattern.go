package policy

import (
	"bytes"
	"strings"
	"unicode/utf8"
)

// Patterns are compiled. The character many matches any text, and one matches one character. A variable is its name
// between open and shut. So the characters * and ? in the value of a variable match only themselves. Documents with
// control characters are rejected.
const (
	many    = '\x01'
	one     = '\x02'
	open    = '\x03'
	shut    = '\x04'
	instead = '\x05' // before the default value of a variable
)

// compile compiles a text of a document to a pattern. With wild, * and ? are wildcards. ok is false if the text has an
// unknown variable.
func (p *parser) compile(s string, wild bool) (pattern string, ok bool) {
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if !p.variables || !strings.HasPrefix(s[i:], "${") {
			switch {
			case wild && s[i] == '*':
				b.WriteByte(many)
			case wild && s[i] == '?':
				b.WriteByte(one)
			default:
				b.WriteByte(s[i])
			}
			continue
		}
		name, _, closed := strings.Cut(s[i+2:], "}")
		if !closed {
			return "", false
		}
		i += len(name) + 2
		if name == "*" || name == "?" || name == "$" {
			b.WriteString(name)
			continue
		}
		key, missing, given := strings.Cut(name, ",")
		key, known := keyName(strings.TrimSpace(key), p.form)
		if !known {
			return "", false
		}
		b.WriteByte(open)
		b.WriteString(key)
		if missing = strings.TrimSpace(missing); given {
			if len(missing) < 2 || missing[0] != '\'' || missing[len(missing)-1] != '\'' {
				return "", false
			}
			b.WriteByte(instead)
			b.WriteString(missing[1 : len(missing)-1])
		}
		b.WriteByte(shut)
	}
	return b.String(), true
}

func hasVariable(pattern string) bool { return strings.IndexByte(pattern, open) >= 0 }

// fill appends a pattern with its variables replaced by the values of the request. ok is false if a variable without a
// default does not have exactly one value. In this case, the pattern matches nothing.
//
// The result ends where the values alone are too long for a text of textBytes. It then matches that text as little as
// the whole would, so the limit changes no decision.
func (e *evaluation) fill(b []byte, pattern string, textBytes int) (filled []byte, ok bool) {
	room := utf8.UTFMax * (textBytes + 1) // a character can be longer in another case
	for {
		at := strings.IndexByte(pattern, open)
		if !e.spend(1 + max(at, 0)) {
			return nil, false
		}
		if at < 0 {
			return append(b, pattern...), true
		}
		b = append(b, pattern[:at]...)
		end := at + strings.IndexByte(pattern[at:], shut)
		key, missing, given := pattern[at+1:end], "", false
		if i := strings.IndexByte(key, instead); i >= 0 {
			key, missing, given = key[:i], key[i+1:], true
		}
		switch values := e.values(key); {
		case (len(values) == 1 || len(values) == 2 && key == "aws:userid") && e.spend(len(values[0])) && !hasControl(values[0]):
			if len(values[0]) >= room {
				return append(b, values[0][:room]...), true
			}
			b, room = append(b, values[0]...), room-len(values[0])
		case len(values) == 0 && given:
			b = append(b, missing...)
		default:
			return nil, false
		}
		pattern = pattern[end+1:]
	}
}

func hasControl(s string) bool {
	for i := range len(s) {
		if s[i] < ' ' {
			return true
		}
	}
	return false
}

// match is stepCounter.match outside of a decision, for short texts such as the names of actions.
func match(pattern, text []byte) bool { return new(stepCounter).match(pattern, text) }

// match reports whether a text matches a pattern.
func (w *stepCounter) match(pattern, text []byte) bool {
	same := 0 // most patterns begin with plain text, and most texts differ there
	for same < len(pattern) && same < len(text) && pattern[same] == text[same] && text[same] > one {
		same++
	}
	if !w.spend(1 + same) {
		return false
	}
	if same == len(pattern) || pattern[same] > one {
		return same == len(pattern) && same == len(text)
	}
	p, t, star, from := same, same, -1, 0
	for t < len(text) {
		switch {
		case !w.spend(1):
			return false
		case p == len(pattern)-1 && pattern[p] == many:
			return true
		case p < len(pattern) && pattern[p] == many:
			star, from = p, t
			p++
		case p < len(pattern) && pattern[p] == one:
			p++
			for t++; t < len(text) && text[t]&0xc0 == 0x80; t++ { // the rest of a character
				w.steps++
			}
		case p < len(pattern) && pattern[p] == text[t]:
			p, t = p+1, t+1
		case star >= 0:
			from++
			p, t = star+1, from
		default:
			return false
		}
	}
	for p < len(pattern) && pattern[p] == many && w.spend(1) {
		p++
	}
	return p == len(pattern)
}

// matchARN compares ARNs part by part: a star does not match a colon, except in the last part.
func (w *stepCounter) matchARN(pattern, text []byte) bool {
	for range 5 {
		p, t := bytes.IndexByte(pattern, ':'), bytes.IndexByte(text, ':')
		if p < 0 || t < 0 {
			w.steps += len(text) / 16 // IndexByte compares many bytes in one step
			break
		}
		if !w.spend(p+t) || !w.match(pattern[:p], text[:t]) {
			return false
		}
		pattern, text = pattern[p+1:], text[t+1:]
	}
	return w.match(pattern, text)
}

// isWild reports whether a pattern can match more than one text.
func isWild(pattern string) bool { return strings.ContainsAny(pattern, "\x01\x02\x03") }

// wildcards compiles a text that cannot have variables to a pattern.
func wildcards(s string) string { return strings.NewReplacer("*", "\x01", "?", "\x02").Replace(s) }
