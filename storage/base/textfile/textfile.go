// Package textfile reads text files that people wrote: configuration, secrets, tokens, documents.
// Editors save the same text in several ways (with a byte order mark, as UTF-16, with Windows line
// endings). All of them give the same text here, or an error that names the cause.
package textfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// BytesMax is the maximum size of a file. No text that a person writes comes close to it, but a wrong path (a disk
// image, a device) does.
const BytesMax = 4 << 20

var (
	// ErrEmpty is the error for a file without text where some is needed.
	ErrEmpty = errors.New("the file is empty")
	// ErrLines is the error for several lines where one is needed.
	ErrLines = errors.New("the file holds several lines, and one is expected")
)

// Read returns the text of the file at path: see Decode.
func Read(path string) (string, error) {
	data, err := read(path)
	if err != nil {
		return "", err
	}
	text, err := Decode(data)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}

// read returns the content of the file, or enough of it for Decode to reject it.
func read(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, BytesMax+1))
}

// ReadLine returns the only line of text in the file at path, without the space around it: a secret, a token, a
// password.
func ReadLine(path string) (string, error) {
	text, err := Read(path)
	if err != nil {
		return "", err
	}
	line, err := Line(text)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return line, nil
}

// ReadPEM returns the file of certificates or keys at path for a PEM parser. It works like Read, but does not change
// text between the blocks, which such files often have in some code page.
func ReadPEM(path string) ([]byte, error) {
	data, err := read(path)
	if err != nil {
		return nil, err
	}
	const begin = "-----BEGIN "
	text, err := Decode(data)
	switch {
	case err == nil && strings.Contains(text, begin):
		return []byte(text), nil
	case len(data) <= BytesMax && bytes.Contains(data, []byte(begin)):
		return data, nil
	case bytes.HasPrefix(data, []byte{0x30}): // an ASN.1 sequence
		err = errors.New("the file is in binary form (DER or PFX); wanted is PEM, text with lines like -----BEGIN CERTIFICATE-----. Convert it with openssl x509, openssl pkey or openssl pkcs12")
	case err == nil:
		err = errors.New("the file holds no certificate and no key; wanted is PEM, text with lines like -----BEGIN CERTIFICATE-----")
	}
	return nil, fmt.Errorf("%s: %w", path, err)
}

// Line returns the only line of text, without the space and the empty lines around it.
func Line(text string) (string, error) {
	text = strings.TrimSpace(text)
	switch {
	case text == "":
		return "", ErrEmpty
	case strings.Contains(text, "\n"):
		return "", ErrLines
	}
	return text, nil
}

// Decode returns data as UTF-8 with lines that end in "\n" and without a byte order mark. It reads UTF-8, and UTF-16
// with a byte order mark. Other encodings cannot be distinguished, so Decode rejects them with a message that says what
// to do.
func Decode(data []byte) (string, error) {
	if len(data) > BytesMax {
		return "", fmt.Errorf("the file is larger than %d MiB: it can't be the text that is expected here", BytesMax>>20)
	}
	var text string
	switch {
	case bytes.HasPrefix(data, []byte{0xff, 0xfe, 0, 0}), bytes.HasPrefix(data, []byte{0, 0, 0xfe, 0xff}):
		return "", errors.New("the file is saved as UTF-32: save it as UTF-8")
	case bytes.HasPrefix(data, []byte{0xff, 0xfe}):
		return wide(data[2:], binary.LittleEndian)
	case bytes.HasPrefix(data, []byte{0xfe, 0xff}):
		return wide(data[2:], binary.BigEndian)
	default:
		text = string(bytes.TrimPrefix(data, []byte{0xef, 0xbb, 0xbf}))
	}
	if i := strings.IndexByte(text, 0); i >= 0 {
		return "", fmt.Errorf("line %d holds a NUL byte: this is no text, or it is saved as UTF-16 without a byte order mark. Save it as UTF-8", LineOf(text, i))
	}
	if !utf8.ValidString(text) {
		i := 0
		for r, n := utf8.DecodeRuneInString(text); r != utf8.RuneError || n > 1; r, n = utf8.DecodeRuneInString(text[i:]) {
			i += n
		}
		return "", fmt.Errorf("line %d is not UTF-8 (byte 0x%02x): it may be saved in a code page of Windows (\"ANSI\"). Save it as UTF-8", LineOf(text, i), text[i])
	}
	return lines(text), nil
}

// wide decodes UTF-16 without its byte order mark.
func wide(data []byte, order binary.ByteOrder) (string, error) {
	if len(data)%2 != 0 {
		return "", errors.New("the file begins as UTF-16 and ends in half a character: it is cut off. Save it again, as UTF-8")
	}
	units := make([]uint16, len(data)/2)
	for i := range units {
		units[i] = order.Uint16(data[2*i:])
	}
	text := string(utf16.Decode(units))
	if i := strings.IndexAny(text, "\x00\ufffd"); i >= 0 {
		return "", fmt.Errorf("line %d is not valid UTF-16, although the file is marked as such. Save it as UTF-8", LineOf(text, i))
	}
	return lines(text), nil
}

func lines(text string) string {
	return strings.ReplaceAll(strings.ReplaceAll(text, "\r\n", "\n"), "\r", "\n")
}

// LineOf returns the number of the line that contains byte i. The first line is 1.
func LineOf(text string, i int) int { return 1 + strings.Count(text[:i], "\n") }

// Invisible describes a character in a line that keeps it from being read as YAML, and that people cannot see. It
// returns "" if there is none. The first line is 1.
func Invisible(text string, line int) string {
	lines := strings.Split(text, "\n")
	if line < 1 || line > len(lines) {
		return ""
	}
	is := lines[line-1]
	if strings.Contains(is[:len(is)-len(strings.TrimLeft(is, " \t"))], "\t") {
		return "the line begins with a tab: use spaces"
	}
	for _, r := range is {
		if r > unicode.MaxASCII && unicode.IsSpace(r) || r == '\ufeff' || r == '\u200b' || r == '：' {
			return fmt.Sprintf("the line holds the character %U, which only looks like a space or a colon (or like nothing): retype that part", r)
		}
	}
	return ""
}
