// Package textfile reads text files that people wrote: configuration, secrets, tokens, documents.
// Editors save the same text in several ways (with a byte order mark, as UTF-16, with Windows line
// endings). All of them give the same text here, or an error that names the cause.
package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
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

// ReadPEM returns the file of certificates or keys at path for a PEM parser. It works like Read, but does not check
// text between the blocks, which such files often have in some code page.
func ReadPEM(path string) ([]byte, error) {
	data, err := read(path)
	if err != nil {
		return nil, err
	}
	text, err := decode(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if !strings.Contains(text, "-----BEGIN ") {
		return nil, fmt.Errorf("%s: the file holds no certificate and no key; wanted is PEM, text with lines like "+
			"-----BEGIN CERTIFICATE-----. Convert a file in binary form (DER or PFX) with openssl x509, openssl pkey or openssl pkcs12", path)
	}
	return []byte(text), nil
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
// with a byte order mark, and rejects everything else.
func Decode(data []byte) (string, error) {
	text, err := decode(data)
	if err != nil {
		return "", err
	}
	replaced := strings.Count(text, "\ufffd") > bytes.Count(data, []byte("\ufffd")) // what is not valid UTF-16
	if replaced || !utf8.ValidString(text) || strings.Contains(text, "\x00") {
		line := LineOf(text, strings.IndexAny(text, "\x00\ufffd")) // this also finds invalid bytes
		return "", fmt.Errorf("line %d is not UTF-8 text, nor UTF-16 with a byte order mark. Save it as UTF-8", line)
	}
	return text, nil
}

// decode is Decode without the check of the characters.
func decode(data []byte) (string, error) {
	if len(data) > BytesMax {
		return "", fmt.Errorf("the file is larger than %d MiB: it can't be the text that is expected here", BytesMax>>20)
	}
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	return strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(text)), err
}

// LineOf returns the number of the line that contains byte i. The first line is 1.
func LineOf(text string, i int) int { return 1 + strings.Count(text[:i], "\n") }
