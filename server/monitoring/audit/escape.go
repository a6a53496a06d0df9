package audit

import "unicode/utf8"

// escape appends text from a client for a JSON string, at most about max bytes of it. Any input remains text on a
// single line, even for readers that know more line separators than JSON does.
func escape(b []byte, s string, max int) []byte {
	if len(s) > max {
		for max > 0 && !utf8.RuneStart(s[max]) {
			max--
		}
		s = s[:max]
	}
	const digits = "0123456789abcdef"
	from := 0
	for i := 0; i < len(s); {
		c := s[i]
		if c >= ' ' && c < 0x7f && c != '"' && c != '\\' {
			i++
			continue
		}
		r, n := rune(c), 1
		if c >= utf8.RuneSelf {
			if r, n = utf8.DecodeRuneInString(s[i:]); r != utf8.RuneError && r > 0x9f && r != 0x2028 && r != 0x2029 {
				i += n
				continue
			}
		}
		b = append(b, s[from:i]...)
		if c == '"' || c == '\\' {
			b = append(b, '\\', c)
		} else {
			b = append(b, '\\', 'u', digits[r>>12&15], digits[r>>8&15], digits[r>>4&15], digits[r&15])
		}
		i += n
		from = i
	}
	return append(b, s[from:]...)
}
