package mail

import (
	"bytes"
	"encoding/json"
	"fmt"
	"mime"
	"mime/quotedprintable"
	netmail "net/mail"
	"strings"
	"time"

	"cairn/server/events/target"
)

// compose returns a mail with one or more messages. Its recipients are informed of those that the server rejected.
func (s *sender) compose(some []target.Message, refused []error) []byte {
	first := &some[0]
	subject, text := describe(first)
	if len(some) > 1 {
		subject = fmt.Sprintf("%s, and %d more", subject, len(some)-1)
		for i := range some[1:] {
			_, more := describe(&some[i+1])
			text += "\n\n" + more
		}
	}
	for _, err := range refused {
		text += "\n\n" + clean(err.Error())
	}
	var b bytes.Buffer
	header := func(name, value string) { fmt.Fprintf(&b, "%s: %s\r\n", name, value) }
	header("From", address(s.conf.From))
	var to []string
	for _, a := range s.conf.To {
		to = append(to, address(a))
	}
	header("To", strings.Join(to, ",\r\n "))
	header("Subject", fold(mime.QEncoding.Encode("utf-8", clean(subject))))
	header("Date", first.Time.Format(time.RFC1123Z))
	header("Message-ID", "<"+first.DeduplicationID()+"@"+s.from[strings.LastIndexByte(s.from, '@')+1:]+">")
	header("Auto-Submitted", "auto-generated")
	header("MIME-Version", "1.0")
	header("Content-Type", "text/plain; charset=utf-8")
	header("Content-Transfer-Encoding", "quoted-printable")
	b.WriteString("\r\n")
	w := quotedprintable.NewWriter(&b)
	_, _ = w.Write([]byte(strings.ReplaceAll(text, "\n", "\r\n"))) // to memory
	_ = w.Close()
	return b.Bytes()
}

// describe returns the subject and the text of a message. For an alarm, the text is a readable description.
func describe(m *target.Message) (subject, text string) {
	var alarm struct{ State, Title, Text, Severity, Store, Since string }
	if json.Unmarshal(m.Body, &alarm) == nil && alarm.Title != "" {
		return "[cairn] " + alarm.State + ": " + alarm.Title, fmt.Sprintf("%s\n\n%s\n\nSince %s, store %s, %s.\n", alarm.Title, alarm.Text, alarm.Since, alarm.Store, alarm.Severity)
	}
	subject = "[cairn] " + m.Event
	if m.Bucket != "" {
		subject += " " + m.Bucket + "/" + m.Key
	}
	var nice bytes.Buffer
	if json.Indent(&nice, m.Body, "", "  ") != nil {
		return subject, string(m.Body)
	}
	return subject, nice.String()
}

const subjectMax = 200

// clean removes characters that could end a header or be invisible in it.
func clean(s string) string {
	s = strings.Map(func(r rune) rune {
		if r < ' ' || r == 0x7f {
			return ' '
		}
		return r
	}, s)
	if len(s) > subjectMax {
		s = strings.ToValidUTF8(s[:subjectMax], "") + "..."
	}
	return s
}

// address returns an address in the format of a header. The name in it may need an encoding.
func address(text string) string {
	a, err := netmail.ParseAddress(text)
	if err != nil { // Validate would have found this
		return text
	}
	if a.Name == "" {
		return a.Address
	}
	return fold(a.String())
}

// fold puts each encoded word on a separate line, because header lines have a maximum length.
func fold(s string) string { return strings.ReplaceAll(s, "?= =?", "?=\r\n =?") }
