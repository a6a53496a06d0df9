//go:build ruleguard

// golangci-lint interprets this file: see gocritic in .golangci.yml. It keeps its results when only this file changes, so
// run "golangci-lint cache clean" after an edit.

package layering

import "github.com/quasilyte/go-ruleguard/dsl"

// mixedOperators rejects a condition whose meaning depends on the precedence of && over ||. An operand in parentheses is
// another kind of node, and does not match.
//
// Only findings on new lines count. A condition of several lines usually grows at its end, so the finding is at the last
// operand of &&.
func mixedOperators(m dsl.Matcher) {
	m.Match(`$_ || $_ && $last`, `$_ && $last || $_`).
		At(m["last"]).
		Report(`condition mixes && and ||: add parentheses, or name its parts`)
}
