package console

import (
	"path"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// searchTextMax limits the text of a search, in characters, because each name is compared with all of it.
const searchTextMax = 255

// searchTerm is a part of the text of a search, between spaces.
type searchTerm struct {
	in   func(folded string) bool
	path bool // it has a slash
}

type searchTerms []searchTerm

// parseSearchTerms splits the text of a search. * stands for any characters, and ? for one.
func parseSearchTerms(text string) (all searchTerms) {
	for w := range strings.FieldsSeq(fold(text)) {
		in := func(s string) bool { return strings.Contains(s, w) }
		if strings.ContainsAny(w, "*?") {
			pattern := "(?s)" + strings.NewReplacer(`\\`, `\\`, `\*`, ".*", `\?`, ".").Replace(regexp.QuoteMeta(w))
			if len(path.Ext(w)) > 1 { // *.doc does not mean a.docx
				pattern += "$"
			}
			in = regexp.MustCompile(pattern).MatchString // it is quoted, and fold returns valid UTF-8
		}
		all = append(all, searchTerm{in, strings.Contains(w, "/")})
	}
	return all
}

// match reports whether a path has all words. One of them must be in the last name or have a slash: otherwise, the
// files of a folder that matches would bury the other results.
func (all searchTerms) match(key string) bool {
	if len(all) == 0 {
		return true
	}
	key = fold(key)
	name := strings.TrimSuffix(key, "/")
	name = name[strings.LastIndexByte(name, '/')+1:]
	own := false
	for _, w := range all {
		switch {
		case w.in(name):
			own = true
		case !w.in(key):
			return false
		case w.path:
			own = true
		}
	}
	return own
}

// fold makes names comparable: it removes accents, and the difference between upper and lower case.
func fold(s string) string {
	if !strings.ContainsFunc(s, func(r rune) bool { return r >= utf8.RuneSelf }) {
		return strings.ToLower(s)
	}
	var b strings.Builder
	for _, r := range norm.NFKD.String(s) {
		switch r = unicode.ToLower(r); r { // Unicode does not decompose these letters
		case 'ß':
			b.WriteString("ss")
		case 'æ':
			b.WriteString("ae")
		case 'œ':
			b.WriteString("oe")
		case 'ø':
			b.WriteByte('o')
		case 'ł':
			b.WriteByte('l')
		case 'đ':
			b.WriteByte('d')
		case 'ı':
			b.WriteByte('i')
		case 'ς':
			b.WriteRune('σ')
		default:
			if r < 0x300 || r > 0x36f { // the marks of other scripts are vowels, or make another letter
				b.WriteRune(r)
			}
		}
	}
	return norm.NFC.String(b.String())
}
