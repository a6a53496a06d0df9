// Package mail sends events and alarms as mail with SMTP. One message becomes one mail. Several
// waiting messages are combined, so that a busy bucket does not fill a mailbox.
//
// A connection begins with TLS on port 465 (or if the configuration says so). Elsewhere, TLS begins
// as soon as the server offers it (STARTTLS). A password is sent only over TLS, or to this machine.
// The subject describes the message. Repeated messages have the same Message-ID.
package mail

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	netmail "net/mail"
	"net/smtp"
	"os"
	"strconv"
	"time"

	"cairn/server/events/target"
	"cairn/server/netutil/dialtls"
)

// Config contains the mail server, the sender and the recipients.
type Config struct {
	Server   string   // HOST:PORT
	From     string   // address
	To       []string // addresses
	User     string   // default: no login
	Password string
	OAuth    OAuth          // logs in with a token instead of a password
	FirstTLS bool           // TLS from the first byte, as on port 465; default: as soon as the server offers it
	TLS      dialtls.Config // if any field is set, nothing is sent without TLS
	Timeout  time.Duration  // of connecting, and of each response except the one to a mail's text; default 10 s
}

const (
	toMax     = 50
	batchMax  = 100     // messages in one mail
	bodyBytes = 1 << 20 // a mail gets no further messages beyond this size
	tlsPort   = "465"
	// textTimeout is how long a server may take to process the text of a mail (RFC 5321, 4.5.3.2.6), because it may scan
	// the mail for viruses. A client with a shorter timeout sends the mail again, and the recipients get both.
	textTimeout = 10 * time.Minute
)

// Validate reports a problem with the configuration.
func (c Config) Validate() error {
	if _, port, err := net.SplitHostPort(c.Server); err != nil || port == "" {
		return errors.New("mail: give the server as HOST:PORT, as in smtp.example.com:587")
	}
	if len(c.To) == 0 || len(c.To) > toMax {
		return fmt.Errorf("mail: give 1 to %d addresses to send to", toMax)
	}
	for _, a := range append([]string{c.From}, c.To...) {
		if _, err := netmail.ParseAddress(a); err != nil {
			return fmt.Errorf("mail: %q is no address: want one like ops@example.com", a)
		}
	}
	switch {
	case c.OAuth != (OAuth{}):
		if c.User == "" || c.Password != "" {
			return errors.New("mail: OAuth needs the user whose mailbox sends, and no password")
		}
		if err := c.OAuth.validate(); err != nil {
			return err
		}
	case (c.User == "") != (c.Password == ""):
		return errors.New("mail: give both the user and the password, or neither")
	}
	if c.Timeout < 0 {
		return errors.New("mail: the timeout is negative")
	}
	return c.TLS.Validate()
}

type sender struct {
	conf   Config
	host   string
	tls    *tls.Config
	from   string
	to     []string
	tokens *tokens // nil: log in with a password, or not at all
}

// Open returns the target. It does not connect yet.
func Open(c Config) (target.Target, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	host, port, err := net.SplitHostPort(c.Server)
	if err != nil {
		return nil, err
	}
	if c.Timeout == 0 {
		c.Timeout = 10 * time.Second
	}
	c.FirstTLS = c.FirstTLS || port == tlsPort
	s := &sender{conf: c, host: host, from: bare(c.From)}
	for _, a := range c.To {
		s.to = append(s.to, bare(a))
	}
	if s.tls, err = c.TLS.Client(); err != nil {
		return nil, err
	}
	if s.tls.ServerName == "" {
		s.tls.ServerName = host
	}
	if c.OAuth != (OAuth{}) {
		s.tokens = newTokens(c.OAuth, c.Timeout)
	}
	return s, nil
}

// bare returns an address without the name that precedes it.
func bare(address string) string {
	if a, err := netmail.ParseAddress(address); err == nil { // as verified by Validate
		return a.Address
	}
	return address
}

// Close implements target.Target.
func (s *sender) Close() error {
	if s.tokens != nil {
		s.tokens.client.CloseIdleConnections()
	}
	return nil
}

// SendTimeout implements target.SlowTarget.
func (s *sender) SendTimeout() time.Duration { return textTimeout + 4*s.conf.Timeout }

// Check logs in and sends the sender and the recipients, but no mail. If the server rejects any of these addresses,
// Check returns an error, because the operator who runs it can correct the address.
func (s *sender) Check(ctx context.Context) error {
	return s.with(ctx, func(c *smtp.Client, _ *patientConn) error {
		refused, err := s.envelope(c)
		if err == nil && len(refused) > 0 {
			err = refused[0]
		}
		return err
	})
}

// envelope sends the sender and the recipients of a mail. It returns the errors of rejected recipients, and an error if
// all of them were rejected.
func (s *sender) envelope(c *smtp.Client) (refused []error, err error) {
	if err := c.Mail(s.from); err != nil {
		return nil, fmt.Errorf("mail: the server refuses the sender %s: %w", s.from, err)
	}
	for _, to := range s.to {
		err := c.Rcpt(to)
		if err == nil {
			continue
		}
		err = fmt.Errorf("mail: the server refuses the address %s: %w", to, err)
		if !isServerResponse(err) {
			return nil, err
		}
		refused = append(refused, err)
	}
	if len(refused) == len(s.to) {
		return nil, errors.Join(refused...)
	}
	return refused, nil
}

// Send implements target.Target. If the server rejects the text of a mail, Send tries again with fewer messages: the
// mail may be too large, or the server may reject only one of the messages.
func (s *sender) Send(ctx context.Context, batch []target.Message) (acked int, err error) {
	most := batchMax
	for acked < len(batch) {
		n, size := 0, 0
		for acked+n < len(batch) && n < most && (n == 0 || size+len(batch[acked+n].Body) <= bodyBytes) {
			size += len(batch[acked+n].Body)
			n++
		}
		err := s.send(ctx, batch[acked:acked+n])
		var text *contentError
		switch {
		case err == nil:
			acked += n
		case errors.As(err, &text) && n > 1:
			most = n / 2
		case text != nil:
			return acked, text.forSingleMessage()
		default:
			return acked, err
		}
	}
	return acked, nil
}

func (s *sender) send(ctx context.Context, some []target.Message) error {
	return s.with(ctx, func(c *smtp.Client, conn *patientConn) error {
		refused, err := s.envelope(c)
		if err != nil {
			return err
		}
		text := s.compose(some, refused)
		if _, most := c.Extension("SIZE"); most != "" {
			if n, err := strconv.Atoi(most); err == nil && n > 0 && len(text) > n {
				return &contentError{tooLarge: true, err: fmt.Errorf("mail: the server takes %d bytes, and this has %d", n, len(text))}
			}
		}
		w, err := c.Data()
		if err != nil {
			return asContentError(err)
		}
		if _, err := w.Write(text); err != nil {
			return err
		}
		conn.wait = textTimeout
		err = w.Close()
		conn.wait = s.conf.Timeout
		return asContentError(err)
	})
}

// patientConn is a connection with a separate timeout for each response of the server.
type patientConn struct {
	net.Conn
	wait time.Duration
}

func (c *patientConn) Read(b []byte) (int, error) {
	if err := c.SetReadDeadline(time.Now().Add(c.wait)); err != nil {
		return 0, err
	}
	return c.Conn.Read(b)
}

func (c *patientConn) Write(b []byte) (int, error) {
	if err := c.SetWriteDeadline(time.Now().Add(c.wait)); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}

// with calls fn with a connection that has logged in. The connection ends with ctx.
func (s *sender) with(ctx context.Context, fn func(*smtp.Client, *patientConn) error) error {
	plain, err := (&net.Dialer{Timeout: s.conf.Timeout}).DialContext(ctx, "tcp", s.conf.Server)
	if err != nil {
		return fmt.Errorf("mail: %w", err)
	}
	defer plain.Close()
	stop := context.AfterFunc(ctx, func() { plain.Close() })
	defer stop()
	patient := &patientConn{plain, s.conf.Timeout}
	conn := net.Conn(patient)
	if s.conf.FirstTLS {
		conn = tls.Client(conn, s.tls)
	}
	c, err := smtp.NewClient(conn, s.host)
	if err != nil {
		return fmt.Errorf("mail: %s does not speak SMTP here: %w", s.conf.Server, err)
	}
	if name, err := os.Hostname(); err == nil {
		if err := c.Hello(name); err != nil {
			return fmt.Errorf("mail: %w", err)
		}
	}
	if err := s.encrypt(c); err != nil {
		return err
	}
	if s.conf.User != "" {
		if err := s.login(ctx, c); err != nil {
			return fmt.Errorf("mail: logging in as %s: %w", s.conf.User, err)
		}
	}
	if err := fn(c, patient); err != nil {
		return err
	}
	_ = c.Quit() // the server has already accepted the mail
	return nil
}

// encrypt starts TLS if the connection does not use it yet and the server offers it.
func (s *sender) encrypt(c *smtp.Client) error {
	if s.conf.FirstTLS {
		return nil
	}
	if ok, _ := c.Extension("STARTTLS"); !ok {
		if s.conf.TLS != (dialtls.Config{}) {
			return fmt.Errorf("mail: %s offers no TLS (STARTTLS), and there are settings for it: remove them, or add tls=true if TLS begins with the connection", s.conf.Server)
		}
		return nil
	}
	if err := c.StartTLS(s.tls); err != nil {
		if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
			return fmt.Errorf("mail: the certificate of %s: %w: give the certificate of its authority, or its own if it is self-signed, as ca-pem", s.conf.Server, err)
		}
		return fmt.Errorf("mail: TLS with %s: %w", s.conf.Server, err)
	}
	return nil
}
