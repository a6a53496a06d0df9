package terminal

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"
)

func TestArgumentsStayText(t *testing.T) {
	type key string
	for _, c := range []struct {
		format string
		arg    any
		want   string
	}{
		{"%s\t\n", "\x1b[2J\a\r\n\t\x7f", `\u001b[2J\u0007\r\n\t\u007f` + "\t\n"},
		{"%s", "\u009b\u202e\u2028\U000e0041\x9b", `\u009b\u202e\u2028\udb40\udc41\x9b`},
		{"%s", `Müller 日本語 a\n`, `Müller 日本語 a\n`},
		{"%q", "a\n", `"a\n"`},
		{"%s", key("a\n"), `a\n`},
		{"%v", errors.New("a\n"), `a\n`},
		{"%v", []string{"a\n"}, `[a\n]`},
		{"%-4s|", time.Second, "1s  |"},
		{"%5.1f", 1.26, "  1.3"},
		{"%s", Formatted("a\tb\n\r"), "a\tb\n\\r"},
		{"%s", Join([]string{"a\t", "b"}, "\t"), "a\\t\tb"},
		{"%s", Indent("a\r\nb\nc\r", "# "), "a\n# b\n# c\\r"},
	} {
		var b strings.Builder
		if _, err := Fprintf(&b, c.format, c.arg); err != nil || b.String() != c.want {
			t.Errorf("%q with %#v prints %q, %v; want %q", c.format, c.arg, b.String(), err, c.want)
		}
	}
}

func TestJSONIsEscapedAndKeepsItsValues(t *testing.T) {
	const text = "\\\x7f\u009b\u202e\U000e0041\nü"
	var b strings.Builder
	var got string
	if err := errors.Join(NewEncoder(&b).Encode(text), json.Unmarshal([]byte(b.String()), &got)); err != nil || got != text {
		t.Errorf("decoded %q, %v; want %q", got, err, text)
	}
	if want := `"\\\u007f\u009b\u202e\udb40\udc41\nü"` + "\n"; b.String() != want {
		t.Errorf("encoded %q, want %q", b.String(), want)
	}
}
