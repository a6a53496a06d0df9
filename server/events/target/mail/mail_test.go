package mail

import (
	"bufio"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/quotedprintable"
	"net"
	netmail "net/mail"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/server/events/target"
	"cairn/server/netutil/dialtls"
)

// server implements enough of SMTP to receive mail. If a command begins with a key of refuse, the server responds with
// that line.
type server struct {
	addr   string
	refuse map[string]string
	offers []string                 // response to EHLO; default: AUTH PLAIN
	tls    *tls.Config              // for STARTTLS
	taken  func(text string) string // returns the response to a mail's text; "": it is accepted
	login  func(method, first string, ask func(string) string) string
	mu     sync.Mutex
	mails  []string
	said   []string
}

func start(t *testing.T) *server {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &server{addr: l.Addr().String(), refuse: map[string]string{}}
	var all sync.WaitGroup
	all.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			all.Go(func() { s.serve(c) })
		}
	})
	t.Cleanup(func() { l.Close(); all.Wait() })
	return s
}

func (s *server) serve(c net.Conn) {
	defer c.Close()
	in := bufio.NewReader(c)
	fmt.Fprint(c, "220 test\r\n")
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			return
		}
		line = strings.TrimSpace(line)
		s.mu.Lock()
		s.said = append(s.said, line)
		answer := "250 ok"
		for begin, refusal := range s.refuse {
			if strings.HasPrefix(line, begin) {
				answer = refusal
			}
		}
		s.mu.Unlock()
		switch {
		case strings.HasPrefix(line, "EHLO"):
			offers := s.offers
			if offers == nil {
				offers = []string{"AUTH PLAIN"}
			}
			answer = "250-test"
			for i, o := range offers {
				answer += "\r\n250" + map[bool]string{true: " ", false: "-"}[i == len(offers)-1] + o
			}
		case line == "STARTTLS":
			fmt.Fprint(c, "220 go\r\n")
			c = tls.Server(c, s.tls)
			in = bufio.NewReader(c)
			continue
		case strings.HasPrefix(line, "AUTH"):
			answer = "235 in"
			if s.login != nil {
				method, first, _ := strings.Cut(strings.TrimPrefix(line, "AUTH "), " ")
				answer = s.login(method, decode(first), func(question string) string {
					fmt.Fprint(c, "334 "+base64.StdEncoding.EncodeToString([]byte(question))+"\r\n")
					said, _ := in.ReadString('\n')
					return decode(strings.TrimSpace(said))
				})
			}
		case line == "QUIT":
			fmt.Fprint(c, "221 bye\r\n")
			return
		case line == "DATA":
			fmt.Fprint(c, "354 go\r\n")
			var text strings.Builder
			for {
				l, err := in.ReadString('\n')
				if err != nil {
					return
				}
				if l == ".\r\n" {
					break
				}
				text.WriteString(strings.TrimPrefix(l, "."))
			}
			if s.taken != nil {
				if no := s.taken(text.String()); no != "" {
					fmt.Fprint(c, no+"\r\n")
					continue
				}
			}
			s.mu.Lock()
			s.mails = append(s.mails, text.String())
			s.mu.Unlock()
		}
		fmt.Fprint(c, answer+"\r\n")
	}
}

func decode(s string) string {
	text, err := base64.StdEncoding.DecodeString(s)
	if err != nil {
		return err.Error()
	}
	return string(text)
}

func open(t *testing.T, c Config) target.Target {
	t.Helper()
	to, err := Open(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { to.Close() })
	return to
}

func message(key, body string) target.Message {
	return target.Message{ID: "id-" + key, Bucket: "photos", Key: key, Event: "ObjectCreated:Put", Time: time.Unix(1_800_000_000, 0), Body: []byte(body)}
}

// TestSend: an alarm becomes a readable mail, several events become one mail, and their contents cannot add headers.
func TestSend(t *testing.T) {
	s := start(t)
	to := open(t, Config{Server: s.addr, From: "cairn@example.com", To: []string{"ops@example.com", "Ann <ann@example.com>"}, User: "u", Password: "p"})
	if err := to.Check(t.Context()); err != nil {
		t.Fatal(err)
	}
	alarm := message("", `{"State":"ALARM","Title":"Drive /ü is full\r\nBcc: all@example.com","Text":"Add drives\n.\nQUIT","Severity":"warning"}`)
	if n, err := to.Send(t.Context(), []target.Message{alarm}); n != 1 || err != nil {
		t.Fatal(n, err)
	}
	if n, err := to.Send(t.Context(), []target.Message{message("a", `{"a":1}`), message("b", `{"b":2}`)}); n != 2 || err != nil {
		t.Fatal(n, err)
	}
	if len(s.mails) != 2 {
		t.Fatalf("%d mails", len(s.mails))
	}
	for i, want := range []struct{ subject, text string }{{"[cairn] ALARM: Drive /ü is full  Bcc: all@example.com", "Add drives\r\n.\r\nQUIT"}, {"[cairn] ObjectCreated:Put photos/a, and 1 more", `"b": 2`}} {
		m, err := netmail.ReadMessage(strings.NewReader(s.mails[i]))
		if err != nil {
			t.Fatal(err)
		}
		subject, err := (&mime.WordDecoder{}).DecodeHeader(m.Header.Get("Subject"))
		if err != nil || subject != want.subject || m.Header.Get("Bcc") != "" || m.Header.Get("Message-Id") == "" {
			t.Errorf("subject %q, header %v, %v", subject, m.Header, err)
		}
		if text, err := io.ReadAll(quotedprintable.NewReader(m.Body)); err != nil || !strings.Contains(string(text), want.text) {
			t.Errorf("text %q, %v", text, err)
		}
	}
	if all := strings.Join(s.said, "\n"); !strings.Contains(all, "RCPT TO:<ann@example.com>") || !strings.Contains(all, "AUTH PLAIN") {
		t.Errorf("said %s", all)
	}
}

// TestRefused: an error that concerns a mailbox is a problem of the target. Only a mail that is too large is a problem
// of the message.
func TestRefused(t *testing.T) {
	s := start(t)
	to := open(t, Config{Server: s.addr, From: "cairn@example.com", To: []string{"ops@example.com"}, Timeout: 5 * time.Second})
	var rejected *target.Rejected
	s.refuse["RCPT"] = "550 nobody here"
	if n, err := to.Send(t.Context(), []target.Message{message("a", "{}")}); n != 0 || err == nil || errors.As(err, &rejected) || !strings.Contains(err.Error(), "nobody here") {
		t.Errorf("no mailbox: %d, %v", n, err)
	}
	if err := to.Check(t.Context()); err == nil {
		t.Error("the check sees nothing")
	}
	delete(s.refuse, "RCPT")
	s.refuse["MAIL"] = "421 later"
	if _, err := to.Send(t.Context(), []target.Message{message("a", "{}")}); err == nil || errors.As(err, &rejected) {
		t.Errorf("later: %v", err)
	}
	nobody := open(t, Config{Server: "127.0.0.1:1", From: "a@b.c", To: []string{"a@b.c"}, Timeout: time.Second})
	if err := nobody.Check(t.Context()); err == nil {
		t.Error("nobody there, and all is well")
	}
}

func TestValidate(t *testing.T) {
	good := Config{Server: "h:25", From: "a@b.c", To: []string{"a@b.c"}}
	if err := good.Validate(); err != nil {
		t.Fatal(err)
	}
	for what, change := range map[string]func(*Config){
		"no port": func(c *Config) { c.Server = "h" }, "nobody": func(c *Config) { c.To = nil }, "no address": func(c *Config) { c.To = []string{"ops"} },
		"a header": func(c *Config) { c.From = "a@b.c\r\nBcc: x@y.z" }, "no password": func(c *Config) { c.User = "u" }, "time": func(c *Config) { c.Timeout = -1 },
		"TLS":                     func(c *Config) { c.TLS = dialtls.Config{CertFile: "x"} },
		"OAuth without a mailbox": func(c *Config) { c.OAuth = OAuth{TokenURL: "https://h/t", ClientID: "i", ClientSecret: "s"} }, "OAuth in plain text": func(c *Config) {
			c.User, c.OAuth = "u", OAuth{TokenURL: "http://h/t", ClientID: "i", ClientSecret: "s"}
		},
	} {
		bad := good
		change(&bad)
		if err := bad.Validate(); err == nil || !strings.HasPrefix(err.Error(), "mail: ") && what != "TLS" {
			t.Errorf("%s: %v", what, err)
		}
	}
}
