package overview

import (
	"strings"
	"testing"

	"cairn/server/status"
)

func TestAdviceOfFullStoreNamesMoves(t *testing.T) {
	const plain, then = "To get space, delete objects, or add a drive.", " If the store stays full, delete objects, or add a drive."
	const stalled = "delete some objects so that it can continue." + then
	for name, c := range map[string]struct {
		status status.Status
		want   string
	}{
		"no moves":    {status.Status{}, plain},
		"repair":      {status.Status{Moves: []status.Move{{Kind: status.MoveRepair}}}, plain},
		"rewrite":     {status.Status{Moves: []status.Move{{Kind: status.MoveReencode}}}, stalled},
		"balancing":   {status.Status{Moves: []status.Move{{Kind: status.MoveEven}}}, stalled},
		"old objects": {status.Status{Redundancy: status.Redundancy{ReencodeObjects: 1}}, stalled},
		"old copies":  {status.Status{Redundancy: status.Redundancy{GarbageQueue: 1}}, "when it is reclaimed." + then},
	} {
		c.status.Space = &status.Space{Full: true, Advice: plain, Remedy: "delete objects, or add a drive."}
		AddMovesToAdvice(&c.status)
		if got := c.status.Space.Advice; !strings.HasSuffix(got, c.want) {
			t.Errorf("%s: the advice is %q, want it to end with %q", name, got, c.want)
		}
	}
	roomy := status.Status{Space: &status.Space{}, Moves: []status.Move{{Kind: status.MoveReencode}}}
	if AddMovesToAdvice(&roomy); roomy.Space.Advice != "" {
		t.Errorf("a store with space gets the advice %q", roomy.Space.Advice)
	}
}
