package seal

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestKeysAreNotPrinted(t *testing.T) {
	k := Key(bytes.Repeat([]byte{0xab}, len(Key{})))
	var out strings.Builder
	fmt.Fprintf(&out, "%v %x %d %#v %s %v %+v\n", k, k, k, k, &k, []Key{k}, struct{ K Key }{k})
	slog.New(slog.NewTextHandler(&out, nil)).Info("", "key", k)
	slog.New(slog.NewJSONHandler(&out, nil)).Info("", "key", k)
	if n := strings.Count(out.String(), hidden); n != 9 {
		t.Errorf("%d of 9 keys are hidden:\n%s", n, &out)
	}
}

// In this mode, the standard library refuses AES-GCM, and Seal panics.
func TestStackTraceHasNoKey(t *testing.T) {
	const mode = "fips140=only"
	if os.Getenv("GODEBUG") == mode {
		Key(bytes.Repeat([]byte{0xab}, len(Key{}))).Seal(nil, "")
		return
	}
	if testing.CoverMode() != "" {
		t.Skip("coverage changes what the compiler inlines")
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestStackTraceHasNoKey$")
	cmd.Env = append(os.Environ(), "GODEBUG="+mode)
	out, _ := cmd.CombinedOutput()
	if !bytes.Contains(out, []byte("Key.Seal(")) || bytes.Contains(out, []byte("0xab, 0xab")) {
		t.Errorf("want a stack trace without the key:\n%s", out)
	}
}
