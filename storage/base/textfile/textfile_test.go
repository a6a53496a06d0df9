package textfile

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"
)

// wideOf returns text as an editor saves it in UTF-16: with a byte order mark.
func wideOf(text string, little bool) string {
	var b strings.Builder
	for _, u := range utf16.Encode([]rune("\ufeff" + text)) {
		if little {
			b.Write([]byte{byte(u), byte(u >> 8)})
		} else {
			b.Write([]byte{byte(u >> 8), byte(u)})
		}
	}
	return b.String()
}

func TestDecode(t *testing.T) {
	const text = "key: Grüße 😀\nsecond: 1\n"
	windows := strings.ReplaceAll(text, "\n", "\r\n")
	for name, saved := range map[string]string{
		"as it is":              text,
		"byte order mark":       "\xef\xbb\xbf" + text,
		"Windows":               windows,
		"Windows with mark":     "\xef\xbb\xbf" + windows,
		"UTF-16":                wideOf(windows, true),
		"UTF-16, big end first": wideOf(text, false),
		"line ends of old Macs": strings.ReplaceAll(text, "\n", "\r"),
	} {
		if got, err := Decode([]byte(saved)); err != nil || got != text {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
	if got, err := Decode([]byte("a\ufffd")); err != nil || got != "a\ufffd" {
		t.Errorf("U+FFFD in UTF-8: %q, %v", got, err)
	}
	for name, c := range map[string]struct{ saved, want string }{
		"cp1252":              {"a: 1\nname: Gr\xfc\xdfe\n", "line 2 is not UTF-8"},
		"cp1252 after a mark": {"\xef\xbb\xbfGr\xfc\xdfe\n", "line 1 is not UTF-8"},
		"no mark":             {wideOf(text, true)[2:], "nor UTF-16 with a byte order mark"},
		"binary":              {"a\nb\x00", "line 2 is not UTF-8"},
		"cut off":             {wideOf(text, true)[:9], "line 1 is not UTF-8"},
		"half a character":    {wideOf(text, true)[:2] + "\x3d\xd8a\x00", "line 1 is not UTF-8"},
		"UTF-32":              {"\xff\xfe\x00\x00a\x00\x00\x00", "line 1 is not UTF-8"},
		"larger than can be":  {strings.Repeat("x", BytesMax+1), "larger than 4 MiB"},
	} {
		if got, err := Decode([]byte(c.saved)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

func TestReadLine(t *testing.T) {
	path := filepath.Join(t.TempDir(), "secret")
	for saved, want := range map[string]string{"s3cret\n": "s3cret", "\n  s3 cret \r\n\r\n": "s3 cret", wideOf("s3cret\r\n", true): "s3cret"} {
		if err := os.WriteFile(path, []byte(saved), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := ReadLine(path); err != nil || got != want {
			t.Errorf("%q: %q, %v", saved, got, err)
		}
	}
	for saved, want := range map[string]error{"": ErrEmpty, "\xef\xbb\xbf \n": ErrEmpty, "a\nb\n": ErrLines} {
		if err := os.WriteFile(path, []byte(saved), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := ReadLine(path); !errors.Is(err, want) || !strings.Contains(err.Error(), path) {
			t.Errorf("%q: %q, %v", saved, got, err)
		}
	}
	if _, err := ReadLine(path + "-missing"); !errors.Is(err, os.ErrNotExist) {
		t.Error(err)
	}
}

func TestReadPEM(t *testing.T) {
	path := filepath.Join(t.TempDir(), "tls.crt")
	const text = "name: Grüße\n-----BEGIN CERTIFICATE-----\nMA==\n-----END CERTIFICATE-----\n"
	windows := strings.ReplaceAll(text, "\n", "\r\n")
	codePage := strings.ReplaceAll(strings.ReplaceAll(text, "ü", "\xfc"), "ß", "\xdf")
	for saved, want := range map[string]string{text: text, windows: text, "\xef\xbb\xbf" + text: text, wideOf(windows, true): text, codePage: codePage} {
		if err := os.WriteFile(path, []byte(saved), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := ReadPEM(path); err != nil || string(got) != want {
			t.Errorf("%q: %q, %v", saved, got, err)
		}
	}
	for saved, want := range map[string]string{
		"": "holds no certificate", "0\x82\x01\x00\xff": "binary form", "a\x00": "holds no certificate", "key: x\n": "holds no certificate",
	} {
		if err := os.WriteFile(path, []byte(saved), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := ReadPEM(path); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), path) {
			t.Errorf("%q: %q, %v", saved, got, err)
		}
	}
	if _, err := ReadPEM(path + "-missing"); !errors.Is(err, os.ErrNotExist) {
		t.Error(err)
	}
}
