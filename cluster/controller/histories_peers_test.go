package controller

import (
	"testing"

	"cairn/cluster/controller/generation"
)

func TestLateAnnouncementDoesNotTakeANodeOutOfItsGeneration(t *testing.T) {
	first, next := generation.ID{}, generation.ID{Number: 1}
	sent := func(process string, id, heard generation.ID) peerGeneration {
		return peerGeneration{ID: id, Heard: heard, process: process}
	}
	for name, c := range map[string]struct {
		known, arrives peerGeneration
		ignored        bool
	}{
		"before the entry":   {sent("p", next, next), sent("p", first, next), true},
		"before the promise": {sent("p", first, next), sent("p", first, first), true},
		"entry":              {sent("p", first, next), sent("p", next, next), false},
		"repetition":         {sent("p", next, next), sent("p", next, next), false},
		"snapshot":           {sent("p", next, next), sent("q", first, first), false},
		"given up":           {sent("p", first, first), sent("p", generation.Unknown(), first), false},
	} {
		if got := c.arrives.isOvertakenBy(c.known); got != c.ignored {
			t.Errorf("%s: ignored is %v, want %v", name, got, c.ignored)
		}
	}
}
