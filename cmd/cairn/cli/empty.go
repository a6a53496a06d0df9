package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"cairn/server/config"
)

// rejectEmpty rejects empty flags and arguments. They usually come from an unset shell variable, and the command would
// take them as omitted, which often selects everything. The tag allowempty marks a value whose empty text is stored or
// passed on.
//
// It examines the words of the command line, because the parser drops the empty entries of lists.
func rejectEmpty(parsed *kong.Context) error {
	begin := 0
	for _, p := range parsed.Path {
		if p.Resolved {
			continue
		}
		end := max(begin, len(parsed.Args)-len(p.Remainder()))
		words, value := parsed.Args[begin:end], p.Positional
		begin = end
		if f := p.Flag; f != nil && !isSetting(f) && !f.IsBool() && len(words) > 0 {
			words, value = []string{valueOfFlag(words)}, f.Value
		}
		if value == nil || value.Tag.Has("allowempty") {
			continue
		}
		if slices.ContainsFunc(words, func(word string) bool { return isEmptyValue(value, word) }) {
			return fmt.Errorf("%s is empty, so nothing was changed: specify a value, or leave it out", value.ShortSummary())
		}
	}
	return config.RejectEmpty(parsed)
}

// valueOfFlag returns the value in "--name value" or "--name=value".
func valueOfFlag(words []string) string {
	last := words[len(words)-1]
	if _, value, joined := strings.Cut(last, "="); joined && strings.HasPrefix(last, "--") {
		return value
	}
	return last
}

// isEmptyValue also finds the blank entries of a list, which commands trim.
func isEmptyValue(v *kong.Value, word string) bool {
	if !v.IsSlice() {
		return word == ""
	}
	entries := []string{word}
	if v.Flag != nil && v.Tag.Sep != -1 {
		entries = strings.Split(word, string(v.Tag.Sep))
	}
	return slices.ContainsFunc(entries, func(entry string) bool { return strings.TrimSpace(entry) == "" })
}
