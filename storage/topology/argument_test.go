package topology

import "testing"

func TestArgumentIsQuotedForTheShell(t *testing.T) {
	for text, want := range map[string]string{"b1:/mnt/disk1": "b1:/mnt/disk1", "/mnt/my disk": `"/mnt/my disk"`, `a"$b`: `"a\"\$b"`, "": `""`} {
		if got := ShellArgument(text); got != want {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}
