//go:build brokers

package mail

import (
	"errors"
	"strings"
	"testing"
	"time"

	"cairn/server/events/target"
	"cairn/server/netutil/dialtls"
	"cairn/test/testkit/brokers"
	"cairn/test/testkit/targettest"
)

// TestExim uses Debian's mail server with a certificate from a private authority. The server is killed, and
// receives the mail that failed when it is back.
func TestExim(t *testing.T) {
	ca := targettest.NewCA(t)
	cert, key := ca.Pair()
	srv := brokers.StartExim(t, cert, key)
	c := Config{
		Server: srv.Address, From: "Speicher Köln <cairn@mail.test>", To: []string{"Ann Müller <ann@mail.test>", "gone@mail.test", "ops@mail.test"},
		User: "cairn", Password: "secret", TLS: dialtls.Config{CAPEM: ca.PEM()},
	}
	to := open(t, c)
	if err := to.Check(t.Context()); err == nil || !strings.Contains(err.Error(), "gone@mail.test") {
		t.Errorf("an address that is gone: %v", err)
	}
	large := message("b", `"`+strings.Repeat("x", brokers.EximBytesMax)+`"`)
	batch := []target.Message{message("a", `{"n":1}`), large, message("c", `{"n":3}`)}
	if n, err := target.Deliver(t.Context(), to, batch); n != 1 || !errors.As(err, new(*target.Rejected)) {
		t.Errorf("a mail that is too large: %d, %v", n, err)
	}
	if n, err := target.Deliver(t.Context(), to, batch[2:]); n != 1 || err != nil {
		t.Errorf("behind it: %d, %v", n, err)
	}
	arrived := func(mails int) {
		t.Helper()
		for deadline := time.Now().Add(30 * time.Second); strings.Count(srv.Box(t), "Message-ID: <id-") < 2*mails; time.Sleep(20 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("%d mails to two mailboxes:\n%s", mails, srv.Box(t))
			}
		}
	}
	arrived(2)
	if box := srv.Box(t); !strings.Contains(box, "=?utf-8?q?Speicher_K=C3=B6ln?= <cairn@mail.test>") || !strings.Contains(box, "gone@mail.test: 550") {
		t.Errorf("%s", box)
	}

	srv.Stop()
	later := []target.Message{message("d", `{"n":4}`)}
	if n, err := target.Deliver(t.Context(), to, later); n != 0 || err == nil || errors.As(err, new(*target.Rejected)) {
		t.Errorf("without the server, the mail must stay in the queue: %d, %v", n, err)
	}
	srv.Start()
	if n, err := target.Deliver(t.Context(), to, later); n != 1 || err != nil {
		t.Errorf("when the server is back: %d, %v", n, err)
	}
	arrived(3)

	c.Password = "old"
	if err := open(t, c).Check(t.Context()); err == nil || !strings.Contains(err.Error(), "535") {
		t.Errorf("another password: %v", err)
	}
}
