package mail

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	netmail "net/mail"
	"strings"
	"testing"
	"time"

	"cairn/server/events/target"
	"cairn/server/netutil/dialtls"
	"cairn/test/testkit/targettest"
	"cairn/test/testkit/tier"
)

// TestStartTLS: a private authority also works with STARTTLS, and if TLS is configured, a connection without it is
// rejected.
func TestStartTLS(t *testing.T) {
	ca := targettest.NewCA(t)
	s := start(t)
	s.offers, s.tls = []string{"STARTTLS", "AUTH LOGIN"}, ca.Server()
	s.tls.ClientAuth = tls.NoClientCert
	c := Config{Server: s.addr, From: "cairn@example.com", To: []string{"ops@example.com"}, TLS: dialtls.Config{CAPEM: ca.PEM()}}
	if n, err := open(t, c).Send(t.Context(), []target.Message{message("a", "{}")}); n != 1 || err != nil {
		t.Error(n, err)
	}
	c.TLS.CAPEM = ""
	if err := open(t, c).Check(t.Context()); err == nil || !strings.Contains(err.Error(), "ca-pem") {
		t.Errorf("an authority that nobody knows: %v", err)
	}
	c.TLS.Insecure = true
	if err := open(t, c).Check(t.Context()); err != nil {
		t.Error(err)
	}
	s.offers = nil
	if err := open(t, c).Check(t.Context()); err == nil || !strings.Contains(err.Error(), "STARTTLS") {
		t.Errorf("a server that no longer offers TLS: %v", err)
	}
}

// TestLogin: the login uses a method that the server offers.
func TestLogin(t *testing.T) {
	grants, issued := "good", 0
	issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("grant_type") != "client_credentials" || r.FormValue("client_id") != "app" || r.FormValue("client_secret") != "secret" || r.FormValue("scope") != "mail" {
			w.WriteHeader(http.StatusUnauthorized)
			_ = json.NewEncoder(w).Encode(map[string]string{"error": "invalid_client", "error_description": "AADSTS7000215: Invalid client secret"})
			return
		}
		issued++
		_ = json.NewEncoder(w).Encode(map[string]any{"access_token": grants, "expires_in": "3599", "token_type": "Bearer"})
	}))
	defer issuer.Close()
	s := start(t)
	s.login = func(method, first string, ask func(string) string) string {
		var who string
		switch method {
		case "PLAIN":
			who = strings.ReplaceAll(first, "\x00", "/")
		case "LOGIN":
			who = "/" + ask("User Name\x00") + "/" + ask("Password")
		case "XOAUTH2":
			if who = first; first != "user=u\x01auth=Bearer good\x01\x01" {
				return "535 5.7.3 " + ask(`{"status":"401"}`) + "unsuccessful"
			}
			return "235 in"
		}
		if who != "/u/p" {
			return "535 " + who
		}
		return "235 in"
	}
	password := Config{Server: s.addr, From: "cairn@example.com", To: []string{"ops@example.com"}, User: "u", Password: "p"}
	token := password
	token.Password, token.OAuth = "", OAuth{TokenURL: issuer.URL, ClientID: "app", ClientSecret: "secret", Scope: "mail"}
	for _, c := range []struct {
		offers string
		conf   Config
		fails  string
	}{
		{"PLAIN LOGIN", password, ""}, {"LOGIN XOAUTH2", password, ""}, {"LOGIN XOAUTH2", token, ""}, {"PLAIN", token, "XOAUTH2"},
	} {
		s.offers = []string{"AUTH " + c.offers}
		to := open(t, c.conf)
		for range 2 {
			if err := to.Check(t.Context()); (err == nil) != (c.fails == "") || err != nil && !strings.Contains(err.Error(), c.fails) {
				t.Errorf("%s: %v", c.offers, err)
			}
		}
	}
	if issued != 1 {
		t.Errorf("%d tokens for two logins", issued)
	}
	s.offers = []string{"AUTH XOAUTH2"}
	to := open(t, token)
	grants = "revoked"
	if err := to.Check(t.Context()); err == nil || !strings.Contains(err.Error(), "5.7.3") {
		t.Errorf("a token that the server refuses: %v", err)
	}
	grants = "good"
	if err := to.Check(t.Context()); err != nil {
		t.Errorf("after another one: %v", err)
	}
	token.OAuth.ClientSecret = "old"
	if err := open(t, token).Check(t.Context()); err == nil || !strings.Contains(err.Error(), "AADSTS7000215") || strings.Contains(err.Error(), "old") {
		t.Errorf("another secret: %v", err)
	}
}

// TestOneAddressIsGone: the other recipients get the mail, which names the rejected address.
func TestOneAddressIsGone(t *testing.T) {
	s := start(t)
	s.refuse["RCPT TO:<bob@example.com>"] = "550 5.1.1 no such user"
	to := open(t, Config{Server: s.addr, From: "cairn@example.com", To: []string{"ann@example.com", "bob@example.com"}})
	if n, err := to.Send(t.Context(), []target.Message{message("a", "{}")}); n != 1 || err != nil || len(s.mails) != 1 || !strings.Contains(s.mails[0], "bob@example.com: 550") {
		t.Errorf("%d, %v: %q", n, err, s.mails)
	}
	if err := to.Check(t.Context()); err == nil || !strings.Contains(err.Error(), "bob") {
		t.Errorf("who sets it up learns nothing: %v", err)
	}
	s.refuse["RCPT TO:<ann@example.com>"] = "550 5.1.1 no such user"
	if n, err := to.Send(t.Context(), []target.Message{message("a", "{}")}); n != 0 || err == nil || len(s.mails) != 1 {
		t.Errorf("nobody is left: %d, %v", n, err)
	}
}

// TestRefusedText: only a message that the server permanently rejects is dropped, and it does not delay later ones.
func TestRefusedText(t *testing.T) {
	const most = 3000
	for name, c := range map[string]struct {
		offers    []string
		taken     func(text string) string
		large     string // body of the second of five
		rejected  bool
		delivered int // by one call of Deliver
	}{
		"too large together":       {taken: limit(most, "552 5.3.4 too big"), delivered: 5},
		"one is too large":         {taken: limit(most, "552 5.2.3 too big"), large: strings.Repeat("x", most), rejected: true, delivered: 1},
		"says its limit":           {offers: []string{"SIZE 3000"}, taken: limit(most, "421 never sent"), large: strings.Repeat("x", most), rejected: true, delivered: 1},
		"too large, no more words": {taken: limit(most, "552 no"), large: strings.Repeat("x", most), rejected: true, delivered: 1},
		"looks like spam":          {taken: word("pills", "554 5.7.1 spam"), large: "pills", rejected: true, delivered: 1},
		"the mailbox is full":      {taken: limit(0, "552 5.2.2 mailbox full")},
		"full, and no more words":  {taken: limit(0, "552 exceeded storage allocation")},
		"the account is suspended": {taken: limit(0, "554 5.2.0 send as denied")},
		"no space on the server":   {taken: limit(0, "452 4.3.1 later")},
		"no limit":                 {offers: []string{"SIZE"}, delivered: 5},
		"no limit, in other words": {offers: []string{"SIZE 0"}, delivered: 5},
	} {
		t.Run(name, func(t *testing.T) {
			s := start(t)
			s.offers, s.taken = c.offers, c.taken
			to := open(t, Config{Server: s.addr, From: "cairn@example.com", To: []string{"ops@example.com"}, Timeout: 5 * time.Second})
			var batch []target.Message
			for i := range 5 {
				body := fmt.Sprintf(`{"n":%d,"x":%q}`, i, strings.Repeat("x", 800))
				if i == 1 && c.large != "" {
					body = c.large
				}
				batch = append(batch, message(fmt.Sprint(i), body))
			}
			n, err := target.Deliver(t.Context(), to, batch)
			if n != c.delivered || errors.As(err, new(*target.Rejected)) != c.rejected || (err == nil) != (n == len(batch)) {
				t.Fatalf("%d, %v", n, err)
			}
			if c.rejected {
				if n, err := target.Deliver(t.Context(), to, batch[2:]); n != 3 || err != nil {
					t.Errorf("behind it: %d, %v", n, err)
				}
			}
		})
	}
}

func limit(most int, no string) func(string) string {
	return func(text string) string {
		if len(text) > most {
			return no
		}
		return ""
	}
}

func word(w, no string) func(string) string {
	return func(text string) string {
		if strings.Contains(text, w) {
			return no
		}
		return ""
	}
}

// TestSlowAnswer: if a server needs long only to accept the mail's text, it gets the mail once.
func TestSlowAnswer(t *testing.T) {
	tier.CI(t)
	s := start(t)
	s.taken = func(string) string { time.Sleep(time.Second); return "" }
	to := open(t, Config{Server: s.addr, From: "cairn@example.com", To: []string{"ops@example.com"}, Timeout: time.Second / 4})
	if n, err := to.Send(t.Context(), []target.Message{message("a", "{}")}); n != 1 || err != nil {
		t.Error(n, err)
	}
	if p, ok := to.(target.SlowTarget); !ok || p.SendTimeout() < 10*time.Minute {
		t.Error("whoever sends gives up sooner")
	}
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	began := time.Now()
	if err := open(t, Config{Server: silent.Addr().String(), From: "a@b.c", To: []string{"a@b.c"}, Timeout: time.Second / 4}).Check(t.Context()); err == nil || time.Since(began) > 5*time.Second {
		t.Errorf("a server that never says a word: %v after %v", err, time.Since(began))
	}
}

// TestHeaders: names in any language and many addresses fit into SMTP's maximum line length.
func TestHeaders(t *testing.T) {
	s := start(t)
	c := Config{Server: s.addr, From: "Speicher Köln <cairn@example.com>"}
	for i := range toMax {
		c.To = append(c.To, fmt.Sprintf("Jürgen Müller-Lüdenscheidt der %d. <juergen.mueller-luedenscheidt-%d@example.com>", i, i))
	}
	alarm := message("", fmt.Sprintf(`{"State":"ALARM","Title":%q,"Text":"x"}`, strings.Repeat("ü", 300)))
	if n, err := open(t, c).Send(t.Context(), []target.Message{alarm}); n != 1 || err != nil {
		t.Fatal(n, err)
	}
	head, _, _ := strings.Cut(s.mails[0], "\r\n\r\n")
	for line := range strings.SplitSeq(head, "\r\n") {
		if len(line) > 160 || strings.ContainsFunc(line, func(r rune) bool { return r > 126 }) {
			t.Errorf("a line of %d bytes: %q", len(line), line)
		}
	}
	m, err := netmail.ReadMessage(strings.NewReader(s.mails[0]))
	if err != nil {
		t.Fatal(err)
	}
	to, err := m.Header.AddressList("To")
	if err != nil || len(to) != toMax || to[7].Name != "Jürgen Müller-Lüdenscheidt der 7." {
		t.Errorf("%v, %v", to, err)
	}
	if from, err := m.Header.AddressList("From"); err != nil || len(from) != 1 || from[0].Name != "Speicher Köln" {
		t.Errorf("%v, %v", from, err)
	}
}
