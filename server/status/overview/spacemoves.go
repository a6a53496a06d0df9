package overview

import (
	"cmp"
	"slices"
	"strings"

	"cairn/server/status"
)

// AddMovesToAdvice tells the operator of a full store that space may return without new drives, because data is stored
// twice while it is rewritten or moved. It needs the moves and the space of s.
func AddMovesToAdvice(s *status.Status) {
	if s.Space == nil || !s.Space.Full {
		return
	}
	var first string
	switch r := &s.Redundancy; {
	case r.ReencodeObjects > 0 || slices.ContainsFunc(s.Moves, func(m status.Move) bool { return m.Kind != status.MoveRepair }):
		first = "Data is being rewritten or moved, and the space of its old copies returns when they are reclaimed. " +
			"If that work makes no progress, delete some objects so that it can continue."
	case r.LeftoverBytes > 0 || r.GarbageQueue > 0:
		first = "The space of deleted, rewritten or moved data returns when it is reclaimed."
	case r.InterruptedBytes > 0:
		first = "The space of writes that a crash has interrupted returns after a day: see 'cairn status --all'."
	default:
		return
	}
	then := cmp.Or(s.Space.Remedy, s.Space.Advice, "Delete objects, or add drives.")
	s.Space.Advice = first + " If the store stays full, " + strings.ToLower(then[:1]) + then[1:]
}
