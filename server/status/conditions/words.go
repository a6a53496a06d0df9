package conditions

import (
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"cairn/server/status"
	"cairn/storage/topology"
)

const (
	namesMax     = 2  // drives or nodes that a shared warning names; 'cairn status --all' lists the others
	addressesMax = 10 // nodes that it names with their addresses, when one of these is needed for --join

)

// list joins names, and counts those beyond a limit. A single one is never left out, because its count is no shorter.
func list(names []string, limit int) string {
	last := len(names) - 1
	switch {
	case last == 0:
		return names[0]
	case last > limit:
		return fmt.Sprintf("%s and %d more", strings.Join(names[:limit], ", "), len(names)-limit)
	}
	return strings.Join(names[:last], ", ") + " and " + names[last]
}

// onlyNode is the name of the only node of a store that is no cluster. It has no meaning to operators.
const onlyNode = "node-1"

// nodeName returns "node b1", or "this node".
func nodeName(name string) string {
	if name == onlyNode {
		return "this node"
	}
	return "node " + name
}

// sentence makes a sentence of words that may lack their subject.
func sentence(text string) string {
	if strings.HasPrefix(text, "is ") || strings.HasPrefix(text, "holds ") {
		return "It " + text
	}
	first, size := utf8.DecodeRuneInString(text)
	if size == 0 || strings.HasPrefix(text, "cairn ") {
		return text
	}
	return string(unicode.ToUpper(first)) + text[size:]
}

// recent reports whether the time of day says when something happened.
func (v *View) recent(t time.Time) bool { return v.Now.Sub(t).Abs() < 24*time.Hour }

func (v *View) at(t time.Time) string {
	if v.recent(t) {
		return t.UTC().Format("at 15:04 UTC")
	}
	return t.UTC().Format("on 2006-01-02")
}

func (v *View) since(t time.Time) string { return "since" + v.at(t)[len("at"):] }

// dated returns a format with "since 12:14 UTC" filled in, or the plain words if the time is unknown.
func (v *View) dated(plain, format string, since *time.Time) string {
	if since == nil {
		return plain
	}
	return fmt.Sprintf(format, v.since(*since))
}

func earliest(a, b *time.Time) *time.Time {
	if a == nil || (b != nil && b.Before(*a)) {
		return b
	}
	return a
}

// quoted returns a step as it appears in a text.
func quoted(step status.Step) string {
	words := []string{"cairn"}
	for _, word := range step {
		words = append(words, topology.ShellArgument(word))
	}
	return "'" + strings.Join(words, " ") + "'"
}
