package topology

import "testing"

func TestLevelsAreParsedAsTheyArePrinted(t *testing.T) {
	for _, text := range []string{"auto", "none", "redundant-disks", "drives=1", "drives=4", "node", "node+drive", "zone", "zone+drive"} {
		if l, err := ParseLevel(" " + text + "\n"); err != nil || l.String() != text {
			t.Errorf("%q is parsed as %q with error %v, want the same level", text, l, err)
		}
	}
	for _, text := range []string{"", "drives", "drives=0", "drives=5", "drives=-1", "auto+drive", "none+drive", "drives=1+drive", "rack"} {
		if l, err := ParseLevel(text); err == nil {
			t.Errorf("%q is parsed as %q, want an error", text, l)
		}
	}
}
